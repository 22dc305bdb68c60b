"""Benchmarks.

Every module at this level is a command, and `python -m bench.NAME --help` lists its options. A command prints
its results, and `--write` stores them in docs/reference/benchmarks.md. Read `server.py` first. `support/` has
the code that several commands share.
"""

import sys

from bench.support.moved_commands import FormerNameFinder

sys.meta_path.append(FormerNameFinder())
