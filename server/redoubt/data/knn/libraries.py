"""Imports the libraries of the `search` extra at first use, or explains why they are not available.

OpenBLAS and OpenMP start one thread per CPU by default, and reserve a large buffer for each. Those threads
would exceed a container's limits and would not survive a fork, so both libraries are limited to one thread.
"""

from __future__ import annotations

import os
import sys
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Final

from redoubt.build import install_advice
from redoubt.resp.replies import CommandError

LIBRARIES: Final = ("numpy", "pyroaring", "sortedcontainers", "faiss")
# The private memory that the libraries and the search modules take.
LOADED_BYTES: Final = 17 << 20
# This code stays in the text when another error quotes the error. See `redoubt.persist.replay.errors`.
NO_LIBRARY: Final = b"[NOLIBRARY]"
# Some libraries explain a failure over many lines, and end with its cause.
REASON_CHARACTERS_MAX: Final = 300
_FIRST_REASONS: Final[dict[str, str]] = {}


def limit_threads() -> None:
    """Configure one thread. This takes effect only before the first import of numpy and faiss."""
    os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1")


def unloaded_bytes() -> int:
    """Return the memory that `load` would take."""
    return 0 if "faiss" in sys.modules else LOADED_BYTES


@cache
def load() -> None:
    """Import the libraries, or raise CommandError."""
    limit_threads()
    for name in LIBRARIES:
        if imported(name) is None:
            raise missing(name)


def imported(name: str) -> ModuleType | None:
    """Return a module, or None if it is not installed. Raise CommandError if the module fails to load."""
    try:
        return import_module(name)
    except Exception as error:  # A library can raise anything, as numpy does on an unsupported CPU.
        if isinstance(error, ModuleNotFoundError) and error.name in (name, name.partition(".")[0]):
            return None
        reason = " ".join(str(error).split())[-REASON_CHARACTERS_MAX:] or type(error).__name__
        # A second import of a half-loaded extension fails with a message that hides the cause.
        reason = _FIRST_REASONS.setdefault(name, reason)
        raise library_error(f"cannot load the Python package {name}: {reason}") from None


def missing(name: str) -> CommandError:
    """Return the error for a library that is not installed."""
    return library_error(f"the Python package {name} is missing. {install_advice('search')}")


def library_error(text: str) -> CommandError:
    """Return the error of a valid command that this installation cannot run."""
    return CommandError(b"ERR %b %b" % (NO_LIBRARY, os.fsencode(text)))
