"""Installations outside the checkout: from a wheel, from the sdist and from a git repository.

No package is downloaded. pip installs `redoubt[server,cli]` into an environment that has links to the
packages of these extras and to nothing else, so a package that is missing from an extra fails a test.
Compiling the whole server takes minutes and runs in `make proof`. `test_build.py` compiles a miniature server
instead.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
import venv
import zipfile
from importlib.metadata import distribution
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from testbed.processes import server_process

ROOT = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
# The commit that a release passes in REDOUBT_REVISION.
RELEASED = "12345678"
WHOLE_COMPILE = [pytest.mark.proof, pytest.mark.timeout(3600)]


@pytest.mark.parametrize(
    "command, extra",
    [("server", "server"), ("operator", "operator"), ("kubectl", "kubectl"), ("backup", "backup")],
)
def test_command_without_its_dependencies_names_the_extra(command: str, extra: str) -> None:
    start = (
        f"import sys; sys.path[:0] = ['server', 'operator']; sys.argv = ['x', '--help'];"
        f"from redoubt import launch; sys.exit(launch.{command}())"
    )
    # -S: without site-packages, as in an environment that got `pip install redoubt` alone.
    ended = subprocess.run([sys.executable, "-S", "-c", start], cwd=ROOT, capture_output=True, text=True)
    assert ended.returncode == 1
    assert ended.stderr.strip().endswith(
        f"Install it with: {sys.executable} -m pip install 'redoubt[{extra}]'"
    )
    assert "Traceback" not in ended.stderr
    assert extra in PROJECT["optional-dependencies"]


def test_every_command_of_the_distribution_starts_by_launch() -> None:
    assert {target.partition(":")[0] for target in PROJECT["scripts"].values()} == {"redoubt.launch"}


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The sources as they are now, committed to a repository of their own: setuptools writes beside them."""
    copy = tmp_path_factory.mktemp("repository")
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(listing, cwd=ROOT, capture_output=True, check=True).stdout
    for name in filter(None, names.decode().split("\0")):
        if (ROOT / name).is_file():
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, copy / name)
    git(copy, "init", "--quiet")
    git(copy, "add", "--all")
    git(copy, "commit", "--quiet", "--message=all")
    return copy


@pytest.fixture(scope="module")
def archive(repository: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The sdist, built as in a release."""
    place = tmp_path_factory.mktemp("dist")
    script = "import sys; from redoubt_build import backend; backend.build_sdist(sys.argv[1])"
    environment = {"REDOUBT_REVISION": RELEASED, "PYTHONPATH": "server", "PATH": "/usr/bin:/bin"}
    command = [sys.executable, "-c", script, place]
    subprocess.run(command, cwd=repository, check=True, capture_output=True, env=environment)
    [built] = place.glob("redoubt-*.tar.gz")
    return built


@pytest.mark.process
def test_source_archive_has_manifests_charts_docs_and_the_commit(archive: Path) -> None:
    with tarfile.open(archive) as packed:
        members = {name.partition("/")[2] for name in packed.getnames()}
        revision = packed.extractfile(f"{archive.name.removesuffix('.tar.gz')}/revision.txt")
        assert revision is not None and revision.read() == RELEASED.encode()
        readme = packed.extractfile(f"{archive.name.removesuffix('.tar.gz')}/README.md")
        assert readme is not None
        linked = set(re.findall(r"\]\(([\w./-]+)\)", readme.read().decode()))
    assert linked and linked <= members
    assert {
        "manifests/crd.yaml",
        "charts/redoubt-operator/Chart.yaml",
        "systemd/redoubt-server.service",
    } <= members
    assert {"server/redoubt/main.py", "operator/redoubt_operator/main.py", "LICENSE"} <= members
    assert {
        "server/redoubt/data/native/buckets/entries.pyx",
        "server/redoubt/data/native/memory/allocation.pxd",
        "server/redoubt/data/native/buckets/entry_numbers.pxi",
        "server/redoubt/scripting/binding/embedded_lua.h",
        "server/redoubt_build/LICENSE-Lua.txt",
    } <= members  # for compiling
    assert {
        "server/redoubt/data/native/buckets/entries.pyi",
        "server/redoubt_build/backend.py",
        "bench/hot_path.py",
        "bench/training.py",
        "bench/support/command_rows/catalog.py",
        "bench/support/traffic/tuned.py",
        "bench/support/pod_rows/tuned.py",
    } <= members
    assert not [name for name in members if name.startswith("tests")]


@pytest.mark.process
@pytest.mark.parametrize(
    "way, variables, build",
    [
        pytest.param("wheel", {"REDOUBT_MYPYC": "0"}, "interpreted", id="wheel-opted-out"),
        pytest.param("repository", {"CC": "no-such-compiler"}, "interpreted", id="repository-without-gcc"),
        *(
            pytest.param(way, {}, "compiled", id=f"{way}-by-default", marks=WHOLE_COMPILE)
            for way in ("wheel", "archive", "repository")
        ),
    ],
)
def test_an_installed_server_answers_the_installed_command_line(
    way: str,
    variables: dict[str, str],
    build: str,
    repository: Path,
    archive: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv("PYTHONPATH", raising=False)
    for name in ("REDOUBT_MYPYC", "REDOUBT_OPT_LEVEL", "REDOUBT_PROFILED"):
        monkeypatch.delenv(name, raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    extras = ("server", "cli", "compile") if build == "compiled" else ("server", "cli")
    python = environment_for(extras, tmp_path / "environment")
    source, revision = archive.as_uri(), RELEASED
    if way == "repository":
        source, revision = f"git+{repository.as_uri()}", git(repository, "rev-parse", "--short=8", "HEAD")
    elif way == "wheel":
        pip(python, "wheel", "--no-deps", "--wheel-dir", str(tmp_path), source)
        [wheel] = tmp_path.glob("redoubt-*.whl")
        with zipfile.ZipFile(wheel) as packed:
            assert not [name for name in packed.namelist() if name.startswith(("redoubt_build", "bench"))]
            assert [name for name in packed.namelist() if name.endswith("/LICENSE-Lua.txt")]
        source = wheel.as_uri()
    pip(python, "install", "--no-compile", f"redoubt[server,cli] @ {source}")

    def said_by(program: str, *words: str) -> str:
        command = [python.with_name(program), *words]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=30)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout.strip()

    monkeypatch.setenv("REDOUBT_SERVER", str(python.with_name("redoubt-server")))
    level = " optimization=plain" if build == "compiled" else ""
    version = f"Redoubt server v={PROJECT['version']} sha={revision}{level} build={build}"
    assert said_by("redoubt-server", "--version") == version
    with server_process() as server:
        port = str(server.port)
        assert said_by("redoubt-cli", "-p", port, "SET", "greeting", "hello") == "OK"
        assert said_by("redoubt-cli", "-p", port, "GET", "greeting") == "hello"
        assert server.terminate() == 0, server.log()


def environment_for(extras: tuple[str, ...], place: Path) -> Path:
    """Make an environment that has setuptools and what these extras bring; return its Python.

    The packages are links to those of the environment that runs the tests.
    """
    venv.create(place, symlinks=True)
    [packages] = place.glob("lib/python3*/site-packages")
    wanted = ["setuptools", *(line for extra in extras for line in PROJECT["optional-dependencies"][extra])]
    linked = set()
    while wanted:
        requirement = Requirement(wanted.pop())
        project = canonicalize_name(requirement.name)
        if project in linked or (requirement.marker and not requirement.marker.evaluate()):
            continue
        linked.add(project)
        found = distribution(requirement.name)
        for name in {file.parts[0] for file in found.files or ()} - {"..", "__pycache__"}:
            (packages / name).symlink_to(Path(str(found.locate_file(name))).resolve())
        wanted += found.requires or ()
    return place / "bin" / "python"


def pip(python: Path, *words: str) -> None:
    """Run the tests' pip for another environment, without an index and without the machine's settings."""
    command = [sys.executable, "-m", "pip", "--python", str(python), "--isolated", words[0], "--quiet"]
    done = subprocess.run(
        [*command, "--no-index", "--no-cache-dir", "--no-build-isolation", *words[1:]],
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr


def git(place: Path, *words: str) -> str:
    identity = ["-c", "user.name=Nobody", "-c", "user.email=nobody@example.org"]
    command = ["git", *identity, *words]
    return subprocess.run(command, cwd=place, capture_output=True, text=True, check=True).stdout.strip()
