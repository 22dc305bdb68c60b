"""`.ci/run` reaches every test, and stops or continues after a failure. Scripts stand in for the Pythons."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections import defaultdict
from itertools import combinations
from pathlib import Path

import pytest

from testbed.processes import ROOT
from tests import selection

pytestmark = pytest.mark.process

FAKE = """#!/bin/bash
(IFS='|'; echo "$0|$*|") >>calls
[[ "$0 $*" != *"${FAILING:-no call}"* ]]
"""
PROGRAMS = [".venv-compiled/bin/python", "tools/install"]
PROGRAMS += [f".venv/bin/{name}" for name in ("python", "ruff", "mypy", "lint-imports")]


def run_ci(root: Path, **variables: str) -> tuple[int, str]:
    """Return the exit status and the calls."""
    for name in PROGRAMS:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(FAKE)
        (root / name).chmod(0o755)
    (root / ".ci").mkdir()
    for name in (".ci/run", "Makefile", "tools/test", "pyproject.toml", "setup.py"):
        shutil.copy(ROOT / name, root / name)
    done = subprocess.run(["bash", ".ci/run"], cwd=root, env={"PATH": os.environ["PATH"], **variables})
    return done.returncode, (root / "calls").read_text()


def test_every_kind_of_test_runs_and_only_unit_tests_run_twice(tmp_path: Path) -> None:
    status, calls = run_ci(tmp_path)
    assert (status, calls.count("tools/install|compiled")) == (0, 1)
    steps = [compile(one, "-m", "eval") for one in re.findall(r"pytest\|.*\|-m\|(.*)\|tests\|", calls)]
    kinds = [set(one) for count in range(5) for one in combinations(selection.NOT_UNIT, count)]
    for path in selection.TESTS.rglob("test_*.py"):
        for kind in kinds:
            derived = selection.derived_markers(str(path.relative_to(selection.TESTS)), "test_any", kind)
            markers = defaultdict(bool, dict.fromkeys([*kind, *derived], True))
            runs = sum(eval(step, {}, markers) for step in steps)
            assert runs == (2 if derived == ["server", "interpreted"] else 1), (path, kind)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("def test_a(): reply_skip()", set()),
        ("from sizes import PACKED\ndef test_a(): PACKED", {"test_a"}),
        ("@pytest.mark.skipif(x)\ndef test_a(): pass", {"test_a"}),
        ("pytestmark = pytest.mark.skipif(x)", {selection.ALL_TESTS}),
        ("def helper(patch): patch.setattr(x)", {selection.ALL_TESTS}),
        ("from unittest.mock import patch", {selection.ALL_TESTS}),
    ],
)
def test_a_test_depends_on_the_build_through_its_own_or_shared_code(source: str, expected: set[str]) -> None:
    assert selection.dependent_tests(f"{source}\ndef test_other(): pass") == expected


@pytest.mark.parametrize("keep_going", ["", "1"])
@pytest.mark.parametrize("failing", ["bin/mypy", "--basic", "and scenario"])
def test_a_failed_step_fails_the_run(tmp_path: Path, failing: str, keep_going: str) -> None:
    status, calls = run_ci(tmp_path, FAILING=failing, KEEP_GOING=keep_going)
    assert status != 0
    assert ("rights_in_use" in calls) == bool(keep_going)
