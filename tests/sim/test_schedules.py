"""Random fault schedules against the planner and the servers together. See `schedules.py`.

`SIM_SEEDS=500 pytest tests/sim/test_schedules.py` runs more of each kind. Seeds that once failed are kept.
"""

from __future__ import annotations

import pytest

from tests.marks import SLOW_MODULE
from tests.sim.schedules import KINDS, Kind, play
from tests.sim.seeds import seeds

pytestmark = SLOW_MODULE


@pytest.mark.parametrize("kind", KINDS.values(), ids=lambda kind: kind.name)
@pytest.mark.parametrize("seed", seeds(6))
def test_a_random_fault_schedule_ends_healthy_and_loses_no_promised_write(kind: Kind, seed: int) -> None:
    play(kind, seed)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "seed"),
    [
        ("volumes", 72),  # a yielding node whose successor has a new address
        ("volumes", 82),
        ("volumes", 100),
        ("wild", 79),
        ("operator", 114),
        ("operator", 118),
        ("operator", 34),  # a lost shard's new master runs beside a member that still has the slots
        ("volumes", 80),  # a yielding master knows its successor as a replica at an old address
        ("wild", 84),  # a yielding master has the same epoch as another master
    ],
)
def test_seeds_that_once_failed(kind: str, seed: int) -> None:
    play(KINDS[kind], seed)
