"""A placement spreads hot slots, and leaves the others where they are."""

import pytest

from redoubt_operator.model.observation import SlotStats
from redoubt_operator.plan.scaling.hot_slots import spread_hot_slots

PLACED = {0: [0, 1, 2], 1: [3, 4, 5]}


@pytest.mark.parametrize(
    ("rates", "size_bytes", "second"),
    [
        ((90_000, 80_000), 1000, [0, 3, 4, 5]),
        ((90_000, 0), 1000, [3, 4, 5]),
        ((900, 800), 1000, [3, 4, 5]),
        ((90_000, 80_000), 2**30, [3, 4, 5]),
    ],
    ids=["two-hot-slots", "one-hot-slot", "quiet", "too-large"],
)
def test_a_slot_moves_only_if_that_helps(rates: tuple[int, int], size_bytes: int, second: list[int]) -> None:
    stats = [SlotStats(slot, 1, size_bytes, commands_per_minute=rate) for slot, rate in enumerate(rates)]
    spread = spread_hot_slots(PLACED, stats)
    assert spread[1] == second and spread_hot_slots(spread, stats) == spread
