"""Identifies the build for `--version`, INFO and benchmark results: compiled or interpreted, and the commit.

A wheel has the commit in `revision.txt` next to this module. A checkout has it in `.git`.
"""

from __future__ import annotations

import os
import sys
from typing import Final

UNKNOWN: Final = "00000000"
SHOWN_DIGITS: Final = 8


def source_revision() -> str:
    """Return the abbreviated commit of the source, zeros if unknown."""
    package = os.path.dirname(os.path.abspath(__file__))
    try:
        return _text(package, "revision.txt")
    except OSError:
        return checked_out(os.path.dirname(os.path.dirname(package)))


def optimization() -> str:
    """Return "release", "plain" or "quick" for a compiled server, and otherwise an empty string."""
    try:
        return _text(os.path.dirname(os.path.abspath(__file__)), "optimization.txt")
    except OSError:
        return ""


def checked_out(root: str) -> str:
    """Return the abbreviated commit of the checkout at `root`, or zeros if there is none.

    This reads the files in gitrepository-layout(5), because the server must not depend on git.
    """
    try:
        directory = os.path.join(root, ".git")
        if os.path.isfile(directory):  # a linked worktree
            directory = os.path.join(root, _text(root, ".git").removeprefix("gitdir: "))
        head = _text(directory, "HEAD")
        if not head.startswith("ref: "):
            return head[:SHOWN_DIGITS]
        name = head.removeprefix("ref: ")
        shared = directory
        if os.path.isfile(os.path.join(directory, "commondir")):
            shared = os.path.join(directory, _text(directory, "commondir"))
        if os.path.isfile(os.path.join(shared, name)):
            return _text(shared, name)[:SHOWN_DIGITS]
        for line in _text(shared, "packed-refs").splitlines():
            if line.endswith(" " + name):
                return line[:SHOWN_DIGITS]
    except OSError:
        pass
    return UNKNOWN


def install_advice(extra: str) -> str:
    """Say how to add an extra. A pip of another environment would look for Redoubt in the package index."""
    return f"Install it with: {sys.executable} -m pip install 'redoubt[{extra}]'"


def _text(directory: str, name: str) -> str:
    with open(os.path.join(directory, name), encoding="ascii") as file:
        return file.read().strip()


BUILD: Final = "interpreted" if __file__.endswith((".py", ".pyc")) else "compiled"
