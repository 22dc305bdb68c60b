"""Selects the seeds and parameters of a simulated test.

Continuous integration runs the first seed. `make proof` runs the count that each test names.
`SIM_SEEDS=N` runs N seeds of every test.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any

import pytest

from tests.effort import effort


def seeds(proof: int, test: int = 1) -> list[Any]:
    """Return the seeds 0, 1, ... as test parameters. `proof` and `test` are the counts of the two runs."""
    return sampled(range(int(os.environ.get("SIM_SEEDS", effort(test=test, proof=proof)))), 0)


def sampled(values: Iterable[Any], *fast: Any) -> list[Any]:
    """Return values as test parameters. All but the `fast` values are marked `slow`."""
    return [pytest.param(value, marks=[] if value in fast else [pytest.mark.slow]) for value in values]
