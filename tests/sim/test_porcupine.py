"""Porcupine checks simulated histories, also with eviction, expiry and the end of the mode."""

from __future__ import annotations

import pytest

from tests.sim.linearizability import NotLinearizable, Operation
from tests.sim.porcupine import check_appends, check_volatile
from tests.sim.seeds import seeds
from tests.sim.synchronous_schedules import ConfigurationSchedule, Schedule, VolatileSchedule

pytestmark = pytest.mark.process


@pytest.mark.parametrize(
    "wrong",
    [Operation(b"", 3, 4, b""), Operation(b"", 3, 4, b"0002,"), Operation(b"0002,", 3, 4, 10)],
    ids=["stale read", "dirty read", "lost write"],
)
def test_porcupine_finds_each_anomaly(wrong: Operation) -> None:
    history = [Operation(b"0001,", 1, 2, 5), Operation(b"", 1, 4, b""), Operation(b"0003,", 1)]
    check_appends(history, b"0001,")
    check_appends(history, b"0001,0003,")
    with pytest.raises(NotLinearizable):
        check_appends([*history, wrong], b"0001,")


def test_a_volatile_key_may_vanish_but_not_return() -> None:
    history = [Operation(b"a", 1, 2, b""), Operation(b"", 3, 4, b"a"), Operation(b"", 5, 6, b"")]
    check_volatile(history)
    with pytest.raises(NotLinearizable):
        check_volatile([*history, Operation(b"", 7, 8, b"a")])


@pytest.mark.parametrize("kind", [Schedule, ConfigurationSchedule])
def test_both_checkers_accept_a_schedule(kind: type[Schedule]) -> None:
    kind(2).run(uses_porcupine=True)


@pytest.mark.parametrize("seed", seeds(100, test=2))
def test_evicted_and_expired_keys_stay_deleted_through_faults(seed: int) -> None:
    schedule = VolatileSchedule(seed)
    schedule.run(uses_porcupine=True)
    assert schedule.evicted and schedule.expired
