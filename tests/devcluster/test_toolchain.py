"""Finding, downloading and building the control plane, with stand-ins for go and the package channel."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from devcluster import prebuilt, toolchain
from devcluster.progress import Progress

FAKE_GO = """
case "$1" in
version) echo "go version go1.26.1 linux/amd64" ;;
list) printf 'a\\nb\\n' ;;
install)
  echo a >&2; echo b >&2
  for name in server kube-apiserver kube-controller-manager kube-scheduler kubectl; do
    echo "#!/bin/sh" > "$GOBIN/$name"; chmod +x "$GOBIN/$name"
  done
  [ -z "$FAIL" ] || { echo "cannot find module" >&2; exit 1; } ;;
esac
"""


def write_program(path: Path, script: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def no_package(prefix: Path, specs: tuple[str, ...]) -> None:
    raise prebuilt.NoPackage(specs[0])


@pytest.fixture(autouse=True)
def only_fakes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A cache of our own, and a PATH with a go that builds at once; returns its directory."""
    monkeypatch.setenv("REDOUBT_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", f"{tmp_path / 'path'}:/usr/bin:/bin")
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    monkeypatch.delenv("REDOUBT_KUBERNETES", raising=False)
    write_program(tmp_path / "path" / "go", FAKE_GO)
    write_program(tmp_path / "path" / "kubectl", "echo Client Version: v1.32.4")
    monkeypatch.setattr(prebuilt, "_run_installer", no_package)
    return tmp_path / "path"


@pytest.mark.parametrize(("wanted", "package"), [("", "1.34.3"), ("1.29", "1.29.4"), ("1.31", "1.31.4")])
def test_a_version_with_a_package_is_downloaded_once_and_needs_no_go(
    only_fakes: Path, monkeypatch: pytest.MonkeyPatch, wanted: str, package: str
) -> None:
    asked = []
    monkeypatch.setattr(
        prebuilt, "_run_installer", lambda prefix, specs: (asked.append(specs), prefix.mkdir())
    )
    monkeypatch.setenv("REDOUBT_KUBERNETES", wanted)
    (only_fakes / "go").unlink()
    assert toolchain.binaries() == toolchain.binaries()
    assert asked == [(f"kubernetes-server=={package}", f"kubernetes-client=={package}", "etcd==3.4.16")]


def test_an_interrupted_download_is_repeated_and_does_not_start_a_build(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def interrupted(prefix: Path, specs: tuple[str, ...]) -> None:
        prefix.mkdir()
        raise RuntimeError("connection reset")

    monkeypatch.setattr(prebuilt, "_run_installer", interrupted)
    for _ in range(2):
        with pytest.raises(RuntimeError, match="connection reset"):
            toolchain.binaries()


@pytest.mark.parametrize(("wanted", "built"), [("1.29", "v1.29."), ("1.34", "v1.37."), ("1.37.3", "v1.37.")])
def test_a_version_without_a_package_is_built(
    monkeypatch: pytest.MonkeyPatch, wanted: str, built: str
) -> None:
    monkeypatch.setenv("REDOUBT_KUBERNETES", wanted)
    etcd = Path(toolchain.binaries()["etcd"])
    assert etcd.exists() and etcd.parent.name.startswith(f"kubernetes-{built}")


def test_a_version_with_only_a_package_is_not_replaced_by_another(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDOUBT_KUBERNETES", "1.31")
    with pytest.raises(prebuilt.NoPackage):
        toolchain.binaries()


def test_an_unknown_version_is_refused_with_the_known_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDOUBT_KUBERNETES", "1.3")
    with pytest.raises(
        RuntimeError, match=r"'1\.3'\. Use one of 1\.29, 1\.30, 1\.31, 1\.32, 1\.33, 1\.34, 1\.37\."
    ):
        toolchain.binaries()


def test_an_unpinned_version_needs_all_programs_in_that_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assets = tmp_path / "assets"
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(assets))
    monkeypatch.setenv("REDOUBT_KUBERNETES", "1.99")
    for name in toolchain.PROGRAMS:
        write_program(assets / name, "echo etcd Version: 3.6.1" if name == "etcd" else "echo v1.99.2")
    assert toolchain.binaries() == {name: str(assets / name) for name in toolchain.PROGRAMS}

    write_program(assets / "kube-scheduler", "echo v1.98.0")
    with pytest.raises(RuntimeError, match=r"lacks kube-scheduler for Kubernetes 1\.99"):
        toolchain.binaries()


def test_missing_programs_are_built_once_into_the_cache(tmp_path: Path) -> None:
    found = toolchain.binaries()
    assert set(found) == set(toolchain.PROGRAMS)
    assert all(Path(path).is_relative_to(tmp_path / "cache") for path in found.values())
    (tmp_path / "path" / "go").unlink()
    assert toolchain.binaries() == found


def test_a_fitting_program_is_used_as_it_is(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_program(tmp_path / "assets" / "kube-apiserver", "echo Kubernetes v1.34.9")
    write_program(tmp_path / "assets" / "kube-scheduler", "echo Kubernetes v1.35.9")
    write_program(tmp_path / "assets" / "etcd", "echo etcd Version: 3.6.1")
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(tmp_path / "assets"))
    found = toolchain.binaries()
    assert found["kube-apiserver"] == str(tmp_path / "assets" / "kube-apiserver")
    assert found["etcd"] == str(tmp_path / "assets" / "etcd")
    assert found["kube-scheduler"] != str(tmp_path / "assets" / "kube-scheduler")
    assert found["kubectl"] != str(tmp_path / "path" / "kubectl")


def test_a_failed_build_says_why_and_is_not_taken_for_a_finished_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FAIL", "1")
    with pytest.raises(RuntimeError, match="cannot find module"):
        toolchain.binaries()
    monkeypatch.delenv("FAIL")
    assert Path(toolchain.binaries()["etcd"]).exists()


def test_progress_on_a_pipe_is_few_plain_lines() -> None:
    out = io.StringIO()
    step = Progress("building", out)
    for count in range(100):
        step.update(f"{count} packages")
    step.done()
    assert out.getvalue().splitlines()[0] == "building ..."
    assert out.getvalue().count("\n") == 2
