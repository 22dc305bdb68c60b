"""The setuptools commands that record the commit and add the compiled modules to a wheel.

setup.py calls `run_setup`. The commit goes into revision.txt, where `redoubt.build` reads it. The backend
decides whether to compile, so metadata, sdist and editable builds never start a compiler.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

from redoubt_build import cache
from redoubt_build.extensions import Build
from redoubt_build.modules import ROOT
from redoubt_build.progress import report

REVISION_FILE: Final = "revision.txt"
OPTIMIZATION_FILE: Final = "optimization.txt"

_is_compiling = False


@contextmanager
def compiling() -> Iterator[None]:
    """Make `run_setup` compile the server. setuptools runs setup.py in the backend's process."""
    global _is_compiling
    _is_compiling = True
    try:
        yield
    finally:
        _is_compiling = False


def run_setup() -> None:
    """Run the setuptools command that is on the command line."""
    # A new directory each time: a module left from an earlier build would end up in the wheel.
    with tempfile.TemporaryDirectory(prefix="redoubt-build-") as directory:
        setup(
            # This placeholder gives the wheel its platform tag. CompileServer builds the real extensions.
            ext_modules=[Extension("redoubt", [])] if _is_compiling else [],
            cmdclass={"build_py": BuildWithRevision, "build_ext": CompileServer, "sdist": SdistWithRevision},
            options={"build": {"build_base": directory}},
        )


class BuildWithRevision(build_py):  # type: ignore[misc]
    """Writes the abbreviated commit beside the modules, for --version and INFO."""

    def run(self) -> None:
        super().run()
        target = Path(self.build_lib) / "redoubt" / REVISION_FILE
        if not self.editable_mode and target.parent.is_dir():
            target.write_text(revision(), encoding="ascii")


class SdistWithRevision(sdist):  # type: ignore[misc]
    """Writes the abbreviated commit into the source distribution, which has no repository."""

    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        super().make_release_tree(base_dir, files)
        (Path(base_dir) / REVISION_FILE).write_text(revision(), encoding="ascii")


class CompileServer(build_ext):  # type: ignore[misc]
    """Builds the extension modules, or copies them from the cache."""

    def run(self) -> None:
        if not _is_compiling:
            return
        target = Path(self.build_lib)
        build = Build(Path(self.build_temp), target)
        (target / "redoubt").mkdir(parents=True, exist_ok=True)
        (target / "redoubt" / OPTIMIZATION_FILE).write_text(build.optimization, encoding="ascii")
        key = cache.key(build.describe())
        if cache.restore(key, target):
            report(f"The server is unchanged: reusing the cached build {key}")
            return
        report(f"Starting the {build.optimization} build on {build.jobs} CPUs")
        build.run()
        try:
            cache.store(key, target)
        except OSError as error:
            self.warn(f"the build could not be cached: {error}")


def revision() -> str:
    """Return the abbreviated commit: from REDOUBT_REVISION, else from the sdist, else from git."""
    given = os.environ.get("REDOUBT_REVISION", "")
    if given:
        return given[:12]
    archived = ROOT / REVISION_FILE
    if archived.is_file():
        return archived.read_text(encoding="ascii").strip()
    command = ["git", "rev-parse", "--short=8", "HEAD"]
    try:
        return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.strip()
    except OSError, subprocess.CalledProcessError:
        return "00000000"
