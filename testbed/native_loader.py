"""Import the libraries that `tests.native` built in place of their Python twins.

`python -m testbed.native_loader [SERVER OPTIONS]` runs a server with the libraries of the pytest run that
started it. This module is separate from the builder so that a server imports as little as possible.
"""

from __future__ import annotations

import os
import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from typing import Final

# Passes the libraries to child processes, as MODULE=PATH lines.
VARIABLE: Final = "REDOUBT_NATIVE_MODULES"
# The value of LD_PRELOAD for a process that loads the libraries. Only a run with the sanitizers sets it.
SANITIZER_VARIABLE: Final = "REDOUBT_SANITIZER"


class Finder:
    """An import hook that finds a fixed set of modules."""

    def __init__(self, libraries: dict[str, Path]) -> None:
        self.libraries = libraries

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        return spec_from_file_location(name, self.libraries[name]) if name in self.libraries else None


def activate(libraries: dict[str, Path]) -> None:
    """Use these libraries in this process, and in the servers that the test harness starts."""
    too_late = sorted(libraries.keys() & sys.modules.keys())
    assert not too_late, f"the Python twins of {too_late} are already imported"
    sys.meta_path.insert(0, Finder(libraries))
    os.environ[VARIABLE] = encoded(libraries)


def encoded(libraries: dict[str, Path]) -> str:
    """Return the value of VARIABLE for these libraries."""
    return "\n".join(f"{name}={path}" for name, path in libraries.items())


def active() -> dict[str, Path]:
    """Return the libraries that this process or its parent activated."""
    pairs = [line.split("=", 1) for line in os.environ.get(VARIABLE, "").splitlines()]
    return {name: Path(path) for name, path in pairs}


def is_sanitized() -> bool:
    """Return whether the libraries are built with ASan and UBSan."""
    return bool(os.environ.get(SANITIZER_VARIABLE))


def command() -> list[str]:
    """Return the command that starts a server with the active libraries."""
    words = [sys.executable, "-m", "testbed.native_loader"]
    if not is_sanitized():
        return words
    return ["/usr/bin/env", f"LD_PRELOAD={os.environ[SANITIZER_VARIABLE]}", *words]


if __name__ == "__main__":
    activate(active())
    if is_sanitized():  # Any memory limit would enable the slab heap, in which ASan sees no overflow.
        vars(import_module("redoubt.data.native.memory.heap"))["enable"] = lambda _: False
    sys.exit(import_module("redoubt.main").main())
