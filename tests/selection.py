"""Assigns the markers by which `tools/test` divides the tests between its steps.

A new test needs no entry here: the steps select complementary markers, so every test runs in some step.
"""

from __future__ import annotations

import re
from collections.abc import Set
from functools import cache
from pathlib import Path
from typing import Final

TESTS: Final = Path(__file__).parent
# A test with none of these markers is a unit test.
NOT_UNIT: Final = frozenset({"process", "differential", "cluster", "slow"})
# These tests run the server's code in the test process. They run compiled, because mypyc has its own
# integers, attributes and type checks.
SERVER: Final = ("redoubt/", "sim/", "differential/", "follow/", "recovery/", "compatibility/test_files.py")
# Here the interpreted server runs other code: the Python twins of the kernels, and another Lua binding.
USES_TWINS: Final = tuple(
    f"redoubt/{name}/" for name in ("commands", "core", "data", "resp", "runtime", "scripting", "value_types")
)
# Compiled code cannot be traced, and can silently ignore a replaced attribute.
DEPENDS_ON_BUILD: Final = re.compile(r"compiled|interpreted|PACKED|skip\(|skipif|settrace|setattr|mock")
# The subjects of these tests are never compiled.
SAME_IN_BOTH_BUILDS: Final = ("redoubt/search/", "redoubt/data/knn/")
# `make test` has the tests with processes in these places. `make test-e2e` has all others.
QUICK_PROCESS_TESTS: Final = (
    "redoubt/", "differential/", "platforms/", "backup/test_backup.py", "clients/test_redis_py.py",
    "compatibility/test_files.py", "test_aof_files.py", "test_rdb_files.py",
)  # fmt: skip
LONG_PROCESS_TESTS: Final = ("redoubt/runtime/test_hard_limit.py", "redoubt/runtime/test_memory_limits.py")


def derived_markers(path: str, markers: Set[str]) -> list[str]:
    """Return the additional markers of a test. `path` is the test's file, relative to this directory."""
    derived = ["server"] if path.startswith(SERVER) else []
    if markers.isdisjoint(NOT_UNIT):
        if not path.startswith(SERVER) or _differs_when_interpreted(path):
            derived.append("interpreted")
    elif "slow" in markers or path in LONG_PROCESS_TESTS or not path.startswith(QUICK_PROCESS_TESTS):
        derived.append("scenario")
    return derived


@cache
def _differs_when_interpreted(path: str) -> bool:
    if path.startswith(SAME_IN_BOTH_BUILDS):
        return False
    return path.startswith(USES_TWINS) or bool(DEPENDS_ON_BUILD.search((TESTS / path).read_text("utf-8")))
