"""The autoscaler can be left alone: over weeks it keeps its target, stays steady and still saves memory.

`Weeks.run` fails as soon as the autoscaler has caused a miss of the target by 5 points for over ten minutes.
"""

from __future__ import annotations

import math
from dataclasses import replace
from random import Random

import pytest

from redoubt_operator.model.observation import SlotStats
from tests.effort import effort
from tests.marks import SLOW_MODULE
from tests.redoubt_operator.plan.scaling.weeks import Traffic, Weeks

pytestmark = SLOW_MODULE

DAYS = effort(test=2, proof=21)
SHARDS_ONLY = {"memory": None, "shard_bounds": {"min": 2, "max": 12}}


def daily(hour: float, peak_mib: float = 600) -> Traffic:
    """The night has 5% of the traffic. The day starts suddenly at 7, and peaks at 14."""
    level = 0.6 + 0.4 * math.sin((hour % 24 - 7) / 14 * math.pi) if 7 <= hour % 24 < 21 else 0.05
    return Traffic(peak_mib * level, 40_000 * level)


def warning(weeks: Weeks) -> str:
    [event] = [one for one in weeks.world.events if one.reason == "AutoscalingIneffective"]
    assert weeks.world.status["autoscaling"]["warning"] == event.because
    return event.because


@pytest.mark.parametrize("delay", [None, "24h"])
def test_an_oversized_cache_shrinks_to_its_daily_peak(delay: str | None) -> None:
    weeks = Weeks(scaleDownDelay=delay).run(DAYS + 1, daily)
    assert (weeks.harm_s, weeks.reversals) == (0, 0) and 1100 < weeks.sizes[-1][1] <= 1536


def test_nights_without_an_estimate_do_not_prevent_a_scale_down() -> None:
    weeks = Weeks().run(DAYS + 1, lambda hour: replace(daily(hour), reads_per_s=daily(hour).reads_per_s / 4))
    assert (weeks.harm_s, weeks.reversals) == (0, 0) and weeks.sizes[-1][1] <= 1536


@pytest.mark.parametrize("seed", range(effort(test=1, proof=20)))
def test_two_weeks_with_flushes_replica_reads_skew_and_operator_outages(seed: int) -> None:
    random = Random(seed)
    flushes, outages, replica_reads = ({random.randrange(14 * 24) for _ in range(3)} for _ in range(3))

    def application(hour: float) -> Traffic:
        return replace(
            daily(hour, 900),
            hot_slots={7: 0.3},
            is_flushed=int(hour) in flushes,
            is_operator_down=int(hour) in outages,
            replica_share=0.99 * (int(hour) in replica_reads),
        )

    weeks = Weeks(3, 1, shard_bounds={"min": 2, "max": 6}).run(14, application)
    assert weeks.reversals == 0 and math.prod(weeks.sizes[-1]) <= 2560


def test_a_peak_that_the_operator_missed_is_not_taken_for_calm() -> None:
    weeks = Weeks().run(DAYS, lambda hour: replace(daily(hour, 1900), is_operator_down=6 < hour < 22))
    assert weeks.sizes == [(1, 4096)]


def test_the_scale_down_of_a_weekend_is_undone_and_not_repeated() -> None:
    weeks = Weeks().run(DAYS + 7, lambda hour: daily(hour, 400 if hour % 168 < 48 else 1900))
    assert weeks.sizes == [(1, 4096), (1, 1024), (1, 768), (1, 4096)]


def test_a_scale_down_on_a_wrong_estimate_is_undone_and_not_repeated() -> None:
    weeks = Weeks().run(DAYS + 1, lambda _: Traffic(1500, estimate_error=10))
    assert weeks.sizes == [(1, 4096), (1, 1024), (1, 4096)]


def test_a_scan_does_not_undo_a_good_scale_down() -> None:
    weeks = Weeks().run(2, lambda hour: Traffic(450, hit_ratio_max=0.4 if 30 < hour < 33 else 0.99))
    assert weeks.sizes == [(1, 4096), (1, 1024)]
    assert weeks.world.status["autoscaling"]["lastStep"]["result"] == "Confirmed"


@pytest.mark.parametrize(
    ("traffic", "memory_mib"),
    [
        (Traffic(1500), [4096]),
        (Traffic(300, stored_mib=300), [4096, 1024]),
        (Traffic(3000), [4096, 6144]),
        (Traffic(100, hit_ratio_max=0.6), [4096, 6144]),
    ],
    ids=["full", "mostly-empty", "too-small", "memory-does-not-help"],
)
def test_reads_on_replicas_count(traffic: Traffic, memory_mib: list[int]) -> None:
    weeks = Weeks(1, 1).run(DAYS, lambda _: replace(traffic, replica_share=0.99))
    assert [memory for _, memory in weeks.sizes] == memory_mib
    assert "replicas serve reads" in weeks.world.status["cache"]["message"]


@pytest.mark.parametrize("delay", [None, "10m"])
def test_a_cache_that_refills_slowly_keeps_its_size(delay: str | None) -> None:
    weeks = Weeks(scaleDownDelay=delay).run(DAYS, lambda hour: Traffic(1900, stored_mib=hour % 24 * 300))
    assert weeks.sizes == [(1, 4096)]


@pytest.mark.parametrize(
    ("reports_slots", "steps", "text"), [(True, 0, "Slot 7 holds almost all"), (False, 1, "did not raise")]
)
def test_shards_do_not_multiply_for_one_hash_tag(reports_slots: bool, steps: int, text: str) -> None:
    traffic = Traffic(3000, tagged_slot=7, reports_slots=reports_slots)
    weeks = Weeks(3, **SHARDS_ONLY).run(DAYS / 2, lambda _: traffic)
    assert len(weeks.sizes) == 1 + steps and text in warning(weeks)


@pytest.mark.parametrize(
    ("reports_slots", "steps", "text"), [(True, 0, "Slot 7 alone overloads"), (False, 1, "did not relieve")]
)
def test_a_hot_key_causes_no_oscillation(reports_slots: bool, steps: int, text: str) -> None:
    traffic = Traffic(100, 70_000, stored_mib=100, hot_slots={7: 0.9}, reports_slots=reports_slots)
    weeks = Weeks(3, **SHARDS_ONLY, commandsPerSecond=50_000).run(DAYS / 2, lambda _: traffic)
    assert len(weeks.sizes) == 1 + steps and text in warning(weeks)


def test_several_hot_slots_are_spread_instead_of_adding_shards(monkeypatch: pytest.MonkeyPatch) -> None:
    hot = {7: 0.3, 8: 0.3, 9: 0.3}
    stats = [SlotStats(slot, 1, commands_per_minute=10**6 * (slot in hot)) for slot in (*hot, 8000, 16000)]
    monkeypatch.setattr(
        "tests.redoubt_operator.world.figures_of",
        lambda server, _: tuple(one for one in stats if server.slots >> one.slot & 1),
    )
    weeks = Weeks(3, **SHARDS_ONLY, commandsPerSecond=50_000)
    weeks.run(DAYS / 2, lambda _: Traffic(100, 90_000, hot_slots=hot))
    assert weeks.sizes == [(3, 4096)]
    assert [(weeks.world.master(shard).server.slots >> 7 & 7).bit_count() for shard in range(3)] == [1, 1, 1]


@pytest.mark.parametrize(("commands_per_s", "shards"), [(400_000, [8, 7]), (4000, [8, 6, 4])])
def test_shards_go_gradually_and_leave_room_for_the_commands(commands_per_s: int, shards: list[int]) -> None:
    weeks = Weeks(8, **SHARDS_ONLY).run(2.2, lambda _: Traffic(100, commands_per_s))
    assert [count for count, _ in weeks.sizes] == shards
