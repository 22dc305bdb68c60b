"""The PEP 517 build backend: setuptools, with the compilers as build requirements only when they are used.

By default a wheel is compiled if this machine can compile it, and interpreted otherwise. REDOUBT_MYPYC=0 asks
for an interpreted wheel. REDOUBT_MYPYC=1 asks for a compiled wheel and makes any failure an error.
A missing Lua source is always an error: a network fault must not select the weaker sandbox.
On other systems than Linux, only REDOUBT_MYPYC=0 gives a wheel, because a backend cannot see the extras.

An editable install is always interpreted, because a `.so` file beside a `.py` file hides every later edit.
"""

from __future__ import annotations

import os
import sys
import tomllib
from typing import Final

from setuptools import build_meta
from setuptools.build_meta import (
    build_editable,
    build_sdist,
    get_requires_for_build_editable,
    get_requires_for_build_sdist,
    prepare_metadata_for_build_editable,
    prepare_metadata_for_build_wheel,
)

from redoubt_build.commands import compiling
from redoubt_build.lua_source import LuaSourceError
from redoubt_build.modules import ROOT
from redoubt_build.toolchain import obstacle

__all__ = [
    "build_editable",
    "build_sdist",
    "build_wheel",
    "get_requires_for_build_editable",
    "get_requires_for_build_sdist",
    "get_requires_for_build_wheel",
    "prepare_metadata_for_build_editable",
    "prepare_metadata_for_build_wheel",
]

Settings = dict[str, str | list[str] | None] | None

REQUIRED: Final = "1"
DISABLED: Final = "0"
NEEDS_LINUX: Final = """The Redoubt server runs only on Linux, and this system is {system}.
To run the server here, use a container: make image
To install only the kubectl plugin, run: REDOUBT_MYPYC=0 pip install '.[kubectl]'"""


def get_requires_for_build_wheel(config_settings: Settings = None) -> list[str]:
    """Return the compilers and the server's dependencies, whose types mypyc reads, if they will be used."""
    if not _should_compile():
        return []
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    extras = project["optional-dependencies"]
    return [*extras["compile"], *extras["server"]]


def build_wheel(
    wheel_directory: str, config_settings: Settings = None, metadata_directory: str | None = None
) -> str:
    """Build the wheel and return its file name."""
    if _should_compile():
        try:
            with compiling():
                return str(build_meta.build_wheel(wheel_directory, config_settings, metadata_directory))
        except LuaSourceError as missing:
            sys.exit(str(missing))
        except (Exception, SystemExit) as error:  # mypyc and setuptools report errors by exiting
            if _mode() == REQUIRED:
                raise
            _warn_of_fallback(f"compilation failed ({error})")
    return str(build_meta.build_wheel(wheel_directory, config_settings, metadata_directory))


def _should_compile() -> bool:
    if _mode() == DISABLED:
        return False
    if sys.platform != "linux":
        sys.exit(NEEDS_LINUX.format(system=sys.platform))
    reason = obstacle()
    if reason and _mode() == REQUIRED:
        sys.exit(f"REDOUBT_MYPYC=1 requires the compiled server, but {reason}")
    if reason:
        _warn_of_fallback(reason)
    return not reason


def _mode() -> str:
    mode = os.environ.get("REDOUBT_MYPYC", "")
    if mode not in ("", REQUIRED, DISABLED):
        sys.exit(f"REDOUBT_MYPYC must be 0, 1 or unset, not {mode!r}.")
    return mode


def _warn_of_fallback(reason: str) -> None:
    sys.stderr.write(f"WARNING: Building the slower, interpreted Redoubt server, because {reason}\n")
