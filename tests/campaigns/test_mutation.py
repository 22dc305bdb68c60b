"""Mutation testing generates mutants, and reports those that no test kills."""

from __future__ import annotations

from pathlib import Path

import pytest

from campaigns.mutation.command import main
from campaigns.mutation.mutants import mutants_in, mutated_source
from campaigns.mutation.runner import ROOT, nearest_tests, select_mutants, survivors
from campaigns.mutation.targets import TARGETS, MutationTarget

SOURCE = """
LIMIT: int = 3

def is_due(age: int, is_new: bool) -> bool:
    assert age >= 0
    return age >= LIMIT and not is_new
"""
TARGET = MutationTarget(("ages.py",), ("test_*.py",))


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """A project with one module and a test that covers part of the module."""
    root = tmp_path / "project"
    root.mkdir()
    (root / "ages.py").write_text(SOURCE)
    (root / "pytest.ini").write_text("[pytest]\npythonpath = .\n")
    (root / "test_ages.py").write_text(
        "from ages import is_due\n\ndef test_age():\n    assert is_due(9, False) and not is_due(2, False)\n"
    )
    return root


def test_conditions_and_numbers_are_mutated_only_in_executable_code() -> None:
    assert [(mutant.line, mutant.change) for mutant in mutants_in("ages.py", SOURCE)] == [
        (2, "3  ->  6"),
        (6, "age >= LIMIT and (not is_new)  ->  age >= LIMIT or not is_new"),
        (6, "not is_new  ->  is_new"),
        (6, "age >= LIMIT  ->  age > LIMIT"),
        (6, "age >= LIMIT  ->  age < LIMIT"),
    ]


def test_a_source_has_one_fault_at_a_time() -> None:
    assert mutated_source(SOURCE, 3).splitlines()[-1].strip() == "return age > LIMIT and (not is_new)"
    assert mutated_source(SOURCE, 0).splitlines()[0] == "LIMIT: int = 6"


def test_a_place_is_a_file_or_a_line_of_it(tree: Path) -> None:
    assert len(select_mutants(tree, ["ages.py"], (TARGET,))) == 5
    assert [mutant.number for mutant in select_mutants(tree, ["ages.py:2"], (TARGET,))] == [0]


def test_an_unsupported_file_is_refused_with_the_list_of_targets() -> None:
    with pytest.raises(SystemExit, match=r"README\.md is none of .*: .*plan/planner\.py"):
        main(["README.md"])


def test_the_nearest_tests_come_first_and_properties_last() -> None:
    tests = nearest_tests(ROOT, "operator/redoubt_operator/plan/rollout/rolling_update.py")
    assert tests[0] == "tests/redoubt_operator/plan/rollout/test_rolling_update.py"
    assert tests[-1] == "tests/redoubt_operator/plan/test_properties.py"
    assert (
        nearest_tests(ROOT, "server/redoubt/cluster/failover/voting.py")[0]
        == "tests/redoubt/cluster/test_voting.py"
    )


def test_every_pattern_of_a_target_matches_a_file() -> None:
    patterns = [pattern for target in TARGETS for pattern in (*target.files, *target.tests)]
    assert [pattern for pattern in patterns if not any(ROOT.glob(pattern))] == []


@pytest.mark.process
def test_surviving_mutants_are_reported_and_the_source_is_restored(
    tree: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    found = list(survivors(tree, select_mutants(tree, [], (TARGET,)), 2, (TARGET,)))
    assert [mutant.change for mutant in found] == ["age >= LIMIT  ->  age > LIMIT", "3  ->  6"]
    assert capsys.readouterr().out.count("noticed ") == 3
    assert (tree / "ages.py").read_text() == SOURCE


@pytest.mark.process
def test_tests_that_fail_without_a_fault_prove_nothing(tree: Path) -> None:
    (tree / "test_ages.py").write_text("def test_age():\n    assert False\n")
    with pytest.raises(SystemExit, match=r"without any fault: test_ages\.py"):
        list(survivors(tree, select_mutants(tree, [], (TARGET,)), 1, (TARGET,)))


@pytest.mark.process
def test_a_fault_meets_only_the_tests_that_run_its_line(tree: Path) -> None:
    (tree / "ages.py").write_text(
        "def older(age: int) -> int:\n    return age + 1\n\n"
        "def younger(age: int) -> int:\n    return age - 1\n"
    )
    log = tree.parent / "log"
    (tree / "test_ages.py").write_text(
        "from pathlib import Path\n\nfrom ages import older, younger\n\n"
        f"LOG = Path({str(log)!r})\n\n"
        "def note(word):\n    with LOG.open('a') as log:\n        log.write(word)\n\n"
        "def test_older():\n    note('o')\n    assert older(1) == 2\n\n"
        "def test_younger():\n    note('y')\n    assert younger(1) == 0\n"
    )
    assert list(survivors(tree, select_mutants(tree, ["ages.py:2"], (TARGET,)), 1, (TARGET,))) == []
    assert sorted(log.read_text()) == ["o", "o", "y"], "each once without the fault, and one with it"


@pytest.mark.process
def test_an_endless_loop_is_noticed(tree: Path) -> None:
    (tree / "ages.py").write_text(
        "def three() -> int:\n    count = 0\n    while count != 3:\n        count += 1\n    return count\n"
    )
    (tree / "test_ages.py").write_text("from ages import three\n\ndef test():\n    assert three() == 3\n")
    assert [mutant.change for mutant in select_mutants(tree, ["ages.py:4"], (TARGET,))] == ["1  ->  2"]
    assert list(survivors(tree, select_mutants(tree, ["ages.py:4"], (TARGET,)), 2, (TARGET,))) == []


@pytest.mark.process
def test_functions_of_every_kind_are_made_wrong(tree: Path) -> None:
    (tree / "ages.py").write_text(
        "from functools import cache\n\n"
        "class Age:\n    def __init__(self, years):\n        self.years = years\n\n"
        "    @property\n    def is_full(self):\n        return self.years >= 18\n\n"
        "    @staticmethod\n    def limit():\n        return 19\n\n"
        "@cache\ndef twice(age):\n    return age * 2\n\n"
        "def thrice(age):\n    def inner():\n        return age * 3\n    return inner()\n"
    )
    (tree / "test_ages.py").write_text(
        "from ages import Age, thrice, twice\n\ndef test():\n"
        "    assert (Age(18).is_full, Age(17).is_full, Age.limit()) == (True, False, 19)\n"
        "    assert (twice(1), thrice(1)) == (2, 3)\n"
    )
    mutants = select_mutants(tree, [], (TARGET,))
    assert [mutant.line for mutant in mutants] == [9, 9, 9, 13, 17, 21]
    assert list(survivors(tree, mutants, 2, (TARGET,))) == []
