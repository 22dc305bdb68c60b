"""Assigns the markers by which `tools/test` divides the tests between its steps.

A new test needs no entry here: the steps select complementary markers, so every test runs in some step.
A unit test of the server runs in both builds only if the interpreted run can find other faults. That applies
to the areas with Python twins of the kernels, and to tests that trace or patch the server.
"""

from __future__ import annotations

import ast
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
USES_TWINS: Final = (
    "redoubt/commands/", "redoubt/core/", "redoubt/data/", "redoubt/resp/", "redoubt/runtime/",
    "redoubt/scripting/", "redoubt/value_types/", "redoubt/persist/test_key_batch.py",
    "redoubt/persist/test_rdb_batches.py",
)  # fmt: skip
# Compiled code cannot be traced, and can silently ignore a replaced attribute.
DEPENDS_ON_BUILD: Final = re.compile(r"compiled|interpreted|PACKED|\bskip\(|skipif|settrace|setattr|mock")
ALL_TESTS: Final = "*"
# The subjects of these tests are never compiled.
SAME_IN_BOTH_BUILDS: Final = ("redoubt/search/", "redoubt/data/knn/")
# `make test` has the tests with processes in these places. `make test-e2e` has all others.
QUICK_PROCESS_TESTS: Final = (
    "redoubt/", "differential/", "platforms/", "backup/test_backup.py", "clients/test_redis_py.py",
    "compatibility/test_files.py", "test_aof_files.py", "test_rdb_files.py",
)  # fmt: skip
LONG_PROCESS_TESTS: Final = ("redoubt/runtime/test_hard_limit.py", "redoubt/runtime/test_memory_limits.py")


def derived_markers(path: str, name: str, markers: Set[str]) -> list[str]:
    """Return the additional markers of a test.

    `path` is the test's file, relative to this directory. `name` is its top-level function or class.
    """
    derived = ["server"] if path.startswith(SERVER) else []
    if markers.isdisjoint(NOT_UNIT):
        if not path.startswith(SERVER) or _differs_when_interpreted(path, name):
            derived.append("interpreted")
    elif "slow" in markers or path in LONG_PROCESS_TESTS or not path.startswith(QUICK_PROCESS_TESTS):
        derived.append("scenario")
    return derived


def _differs_when_interpreted(path: str, name: str) -> bool:
    if path.startswith(SAME_IN_BOTH_BUILDS):
        return False
    return path.startswith(USES_TWINS) or not _dependent_tests_in(path).isdisjoint({name, ALL_TESTS})


@cache
def _dependent_tests_in(path: str) -> set[str]:
    return dependent_tests((TESTS / path).read_text("utf-8"))


def dependent_tests(source: str) -> set[str]:
    """Return the tests of a module that depend on the build. Shared code that does so adds `ALL_TESTS`."""
    lines = [number for number, line in enumerate(source.split("\n"), 1) if DEPENDS_ON_BUILD.search(line)]
    names, first = set(), 1
    for node in ast.parse(source).body if lines else ():
        is_dependent = any(first <= number <= node.end_lineno for number in lines)
        first = node.end_lineno + 1  # Decorators and comments belong to the statement that follows them.
        if is_dependent and not _has_matching_uses(node):
            name = getattr(node, "name", "")
            names.add(name if name.startswith("test_") else ALL_TESTS)
    return names


def _has_matching_uses(node: ast.stmt) -> bool:
    """Return whether the pattern also finds the uses of an import, as for `PACKED` but not for `patch`."""
    if not isinstance(node, ast.ImportFrom) or DEPENDS_ON_BUILD.search(node.module or ""):
        return False
    return not any(one.asname for one in node.names)
