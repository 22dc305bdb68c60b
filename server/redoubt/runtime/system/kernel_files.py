"""Reads the small text files in /proc and /sys, for the other modules of this package.

The server does not import pathlib, which takes 0.4 MB.
"""

from __future__ import annotations

import os


def kernel_text(root: str, name: str) -> str:
    """Return the stripped content of a file below `root`, or an empty string if the file cannot be read."""
    try:
        with open(os.path.join(root, name), encoding="utf-8", errors="replace") as file:
            return file.read().strip()
    except OSError:
        return ""
