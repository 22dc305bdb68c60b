"""Makes a simulation's seed enough to reproduce its run.

The order of keys follows Python's `hash`, whose secret protects a real server from crafted collisions. The
secret is chosen before any code runs, so a program that simulates servers restarts itself with a fixed one.
"""

from __future__ import annotations

import os
import sys


def pin_hash_seed() -> None:
    """Restart this program with PYTHONHASHSEED=0, unless it runs with that. Call this before any work."""
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], os.environ | {"PYTHONHASHSEED": "0"})
