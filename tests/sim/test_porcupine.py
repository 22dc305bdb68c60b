"""Porcupine finds the anomalies of simulated histories, also with eviction and expiry."""

from __future__ import annotations

import pytest

from tests.sim.linearizability import NotLinearizable, Operation
from tests.sim.porcupine import check_appends, check_volatile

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
