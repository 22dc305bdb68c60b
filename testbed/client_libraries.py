"""Install client libraries into the cache at first use, for the tests and the benchmarks.

Celery pins versions that must not bind the rest of the project, ioredis is JavaScript, and Jedis is Java.
Each list of packages gets its own directory. pip, npm and Maven use the registries that the machine
configures. Ruby and its libraries come from Debian.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from devcluster.prebuilt import locked
from devcluster.progress import Progress
from devcluster.state import cache_directory
from testbed import debian
from testbed.utilities import program

INSTALL_SECONDS_MAX: Final = 900


def python_with(*packages: str) -> str:
    """Return a Python interpreter that has these packages from PyPI."""
    return str(_installed("python", _make_python, *packages) / "bin" / "python")


def python_source_of(package: str) -> Path:
    """Return the unpacked source distribution of a package from PyPI."""
    return next(path for path in _installed("source", _make_source, package).iterdir() if path.is_dir())


def node_path_with(*packages: str) -> str:
    """Return a NODE_PATH that has these packages from npm."""
    program("node")
    return str(_installed("node", _make_node, *packages))


def ruby_with(*packages: str) -> tuple[str, dict[str, str]]:
    """Return Ruby, and the environment variables with which Ruby finds these packages from Debian."""
    root = debian.unpack_with_dependencies(*packages)

    def found(*patterns: str) -> list[str]:
        """A dependency that the machine already has is not unpacked."""
        return [str(one) for base in (root, Path("/")) for pattern in patterns for one in base.glob(pattern)]

    places = {
        "LD_LIBRARY_PATH": found("usr/lib/*-linux-gnu"),
        "RUBYLIB": found("usr/lib/ruby/vendor_ruby", "usr/lib/ruby/[0-9]*", "usr/lib/*/ruby/[0-9]*"),
        "GEM_PATH": found("usr/share/rubygems-integration/*", "usr/lib/ruby/gems/*"),
    }
    return found("usr/bin/ruby[0-9]*")[0], {name: os.pathsep.join(one) for name, one in places.items()}


def class_path_with(pom: str) -> str:
    """Return a class path that has the dependencies of a Maven project."""
    program("java")
    return f"{_installed('java', _make_java, pom)}/*"


def _installed(name: str, make: Callable[..., None], *packages: str) -> Path:
    digest = hashlib.sha256("\n".join(packages).encode()).hexdigest()[:8]
    place = cache_directory() / "clients" / f"{name}-{digest}"
    with locked(place):
        if not (place / "complete").exists():
            step = Progress(f"installing the {name} clients")
            shutil.rmtree(place, ignore_errors=True)
            make(place, *packages)
            (place / "complete").touch()
            step.done()
    return place


def _make_python(place: Path, *packages: str) -> None:
    _run([sys.executable, "-m", "venv", "--without-pip", str(place)])
    pip = [sys.executable, "-m", "pip", "--python", str(place / "bin" / "python")]
    _run([*pip, "install", "--quiet", "--no-compile", *packages])


def _make_source(place: Path, package: str) -> None:
    options = ["--quiet", "--no-deps", "--no-binary", package.partition("==")[0]]
    with tempfile.TemporaryDirectory() as home:
        _run([sys.executable, "-m", "pip", "download", *options, "--dest", home, package])
        shutil.unpack_archive(next(Path(home).iterdir()), place)


def _make_node(place: Path, *packages: str) -> None:
    with tempfile.TemporaryDirectory() as home:
        Path(home, "package.json").write_text('{"private": true}\n', encoding="ascii")
        _run([program("npm"), "install", "--no-audit", "--no-fund", "--prefix", home, *packages])
        shutil.copytree(Path(home, "node_modules"), place)


def _make_java(place: Path, pom: str) -> None:
    with tempfile.TemporaryDirectory() as home:
        project = Path(home, "pom.xml")
        project.write_text(pom, encoding="ascii")
        copy = ["dependency:copy-dependencies", f"-DoutputDirectory={home}/jars"]
        _run([program("mvn"), "--quiet", "--batch-mode", "--file", str(project), *copy])
        shutil.copytree(Path(home, "jars"), place)


def _run(command: list[str]) -> None:
    done = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_SECONDS_MAX)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} failed: {(done.stderr or done.stdout).strip()[-500:]}")
