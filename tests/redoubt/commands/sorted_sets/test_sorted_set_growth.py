"""The work of sorted set and geospatial commands grows no faster than their documented complexity.

Compiled code cannot be traced, so a separate process counts the steps of the interpreted source.
"""

from __future__ import annotations

import pickle
import subprocess
import sys
from typing import Any

import pytest

from redoubt.data.native.sorted_sets import score_index
from testbed.processes import ROOT, environment
from tests.redoubt.twins import load_source

SMALL, LARGE = 600, 6000
# The work of these calls must not depend on the size of the keys.
FLAT = [
    "ZINTERCARD 2 scores scores LIMIT 3",
    "ZINTERCARD 2 plain scores LIMIT 3",
    "ZDIFF 2 one scores",
    "ZINTER 2 scores one",
    "ZRANGEBYSCORE scores -inf +inf LIMIT 500 3",
    "ZREVRANGEBYSCORE scores +inf -inf LIMIT 500 3",
    "ZRANGEBYLEX words - + LIMIT 500 3",
    "ZLEXCOUNT words [m2 (m4",
    "ZCOUNT scores 5 500",
    "ZREVRANK scores m300",
    "ZRANDMEMBER scores 5",
    "GEOSEARCH places FROMLONLAT 1 1 BYRADIUS 1 km COUNT 1 ANY",
    "ZREMRANGEBYSCORE scores 300 303",
    "ZPOPMAX scores 3",
]


def dataset(size: int) -> list[str]:
    names = [f"m{number}" for number in range(size)]
    return [
        "FLUSHALL",
        "ZADD one 1 m1",
        "ZADD scores " + " ".join(f"{number} {name}" for number, name in enumerate(names)),
        "ZADD words " + " ".join(f"0 {name}" for name in names),
        "SADD plain " + " ".join(names),
        "GEOADD places " + " ".join(f"1 1 {name}" for name in names),
    ]


def count_steps(work: list[tuple[list[str], str]]) -> list[int]:
    """Return the steps of each command, after its setup commands."""
    calls = [([line.encode().split() for line in setup], [line.encode().split()]) for setup, line in work]
    counter = subprocess.run(
        [sys.executable, "-m", "tests.redoubt.commands.count_steps"],
        input=pickle.dumps(calls),
        capture_output=True,
        cwd=ROOT,
        env={**environment(), "PYTHONPATH": str(ROOT / "server")},
    )
    assert counter.returncode == 0, counter.stderr.decode()
    return list(pickle.loads(counter.stdout))


@pytest.mark.process
def test_early_exits_and_short_ranges_do_not_grow_with_the_key() -> None:
    steps = count_steps(
        [(dataset(size) if line is FLAT[0] else [], line) for size in (SMALL, LARGE) for line in FLAT]
    )
    counts = zip(FLAT, steps[: len(FLAT)], steps[len(FLAT) :], strict=True)
    assert [(line, small, large) for line, small, large in counts if large > 3 * small] == []


@pytest.mark.process
def test_a_difference_with_many_small_keys_takes_the_sum_of_their_sizes() -> None:
    few, many = count_steps([(dataset(SMALL), "ZDIFF 2 scores one"), ([], "ZDIFF 21 scores" + " one" * 20)])
    assert many < 2 * few


def test_a_rank_takes_logarithmically_many_steps_in_the_number_of_rows() -> None:
    twin = load_source(score_index)
    twin.ROW_BUILT = 4
    steps = []

    def count(*_: Any) -> Any:
        steps[-1] += 1
        return count

    for size in (400, 40_000):
        builder = twin.ScoreIndexBuilder()
        builder.extend([(b"%d" % number, float(number)) for number in reversed(range(size))])
        index = builder.finish()
        index.lookup = None
        index.at(size // 2)
        steps.append(0)
        before = sys.gettrace()
        sys.settrace(count)
        try:
            index.add(size / 3, b"new")
            found = index.at(size // 2), index.rank_of(size / 2, b"")
        finally:
            sys.settrace(before)
        assert found == ((b"%d" % (size // 2 - 1), size / 2 - 1), size // 2 + 1)
    assert steps[1] < 2 * steps[0]
