"""`tools/publish` pushes images and charts to a registry, and what can be pulled there is what was built.

The images of these tests hold one file, since only their way is of interest; `make release-check` sends the
real ones on it (`published.py`).
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from devcluster import toolchain
from testbed.utilities import program
from tests.charts.installation import ROOT
from tests.packaging.registry import Registry, running_registry

TAG = "trial"


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[Registry]:
    with running_registry(tmp_path) as running:
        yield running


def publish(*words: str | Path, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [ROOT / "tools" / "publish", *words]
    surroundings = {name: text for name, text in os.environ.items() if name != "REDOUBT_REALNODE"}
    return subprocess.run(
        command, env=surroundings | environment, capture_output=True, text=True, timeout=120
    )


def storage_in(place: Path) -> dict[str, str]:
    """Return the environment in which buildah keeps its images in a directory, and needs no runtime."""
    folders = "".join(f'{name} = "{place / name}"\n' for name in ("graphroot", "runroot"))
    (place / "storage.conf").write_text(f'[storage]\ndriver = "vfs"\n{folders}', encoding="ascii")
    return {"CONTAINERS_STORAGE_CONF": str(place / "storage.conf"), "BUILDAH_ISOLATION": "chroot"}


# No cluster is needed, but helm is, which comes from the toolchain of devcluster.
@pytest.mark.cluster
def test_published_charts_are_pulled_by_their_version_and_name_the_images(
    registry: Registry, tmp_path: Path
) -> None:
    subprocess.run([ROOT / "tools" / "charts", tmp_path, f"{registry.address}/redoubt"], check=True)
    packed = sorted(tmp_path.glob("*.tgz"))
    done = publish(f"{registry.address}/redoubt", *packed, IMAGES="0")
    assert (done.returncode, done.stderr) == (0, "")
    for archive, address in zip(packed, done.stdout.split(), strict=True):
        name, _, version = archive.stem.rpartition("-")
        place, _, digest = address.partition("@")
        assert place == f"{registry.address}/redoubt/charts/{name}:{version}"
        about = registry.configuration(f"redoubt/charts/{name}", digest)
        assert (about["name"], about["version"], about["appVersion"]) == (name, version, version)
        [layer] = registry.manifest(f"redoubt/charts/{name}", version)["layers"]
        assert registry.ask(f"/v2/redoubt/charts/{name}/blobs/{layer['digest']}") == archive.read_bytes()

    chart = f"oci://{registry.address}/redoubt/charts/redoubt-operator"
    command = [str(toolchain.helm()), "template", "redoubt-operator", chart, "--plain-http"]
    rendered = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    images = set(re.findall(r"(\S+/redoubt-(?:server|operator)):[0-9.]+$", rendered, re.MULTILINE))
    assert images == {f"{registry.address}/redoubt/redoubt-{name}" for name in ("server", "operator")}


@pytest.mark.process
def test_published_images_are_pulled_by_name_tag_and_digest(registry: Registry, tmp_path: Path) -> None:
    own = storage_in(tmp_path)
    for name in ("redoubt-server", "redoubt-operator"):
        (tmp_path / "Dockerfile").write_text(f'FROM scratch\nCOPY Dockerfile /\nENTRYPOINT ["{name}"]\n')
        build = [program("buildah"), "build", "--quiet", "--tag", f"{name}:{TAG}", str(tmp_path)]
        built = subprocess.run(build, env=os.environ | own, capture_output=True, text=True)
        assert built.returncode == 0, built.stderr
    done = publish(f"{registry.address}/redoubt", VERSION=TAG, **own)
    assert (done.returncode, done.stderr) == (0, "")
    for name, address in zip(("redoubt-server", "redoubt-operator"), done.stdout.split(), strict=True):
        place, _, digest = address.partition("@")
        assert place == f"{registry.address}/redoubt/{name}:{TAG}"
        assert registry.configuration(f"redoubt/{name}", digest)["config"]["Entrypoint"] == [name]
        assert registry.manifest(f"redoubt/{name}", digest) == registry.manifest(f"redoubt/{name}", TAG)


@pytest.mark.parametrize(
    "words, environment, said",
    [
        ([], {}, "Expected the host and path of a registry, found ''"),
        (
            ["https://127.0.0.1:1/x"],
            {},
            "Expected the host and path of a registry, found 'https://127.0.0.1:1/x'",
        ),
        (["127.0.0.1:1/x"], {"VERSION": "never-built"}, "Image redoubt-server:never-built was not found."),
        (["127.0.0.1:1/x", "/no/chart.tgz"], {"IMAGES": "0"}, "Chart /no/chart.tgz was not found."),
    ],
)
def test_publish_fails_with_a_message_for_invalid_input(
    words: list[str], environment: dict[str, str], said: str, tmp_path: Path
) -> None:
    done = publish(*words, **storage_in(tmp_path), **environment)
    assert (done.returncode, done.stdout, done.stderr.splitlines()[0]) == (1, "", said)
