"""The leader Lease is short while the API server is fast, and a leader never acts beyond the Lease."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt_operator.runtime.lease_term import LeaseTerm
from redoubt_operator.runtime.settings import LeaseTimes


@pytest.mark.parametrize(
    ("latencies_s", "duration_s"),
    [
        ([], 15),
        ([0.01] * 11, 5),
        ([0.01] * 11 + [2.5], 11),
        ([2.5] * 11, 15),
        ([2.5] * 11 + [0.01] * 11, 5),
    ],
)
def test_the_duration_follows_the_latency(latencies_s: list[float], duration_s: int) -> None:
    term, now_s = LeaseTerm(LeaseTimes()), 0.0
    for latency_s in latencies_s:
        term.confirm(term.propose(now_s), now_s, now_s + latency_s)
        now_s += max(1.0, latency_s)
    assert term.propose(now_s) == duration_s


@given(st.integers(0, 12), st.lists(st.tuples(st.floats(0, 5), st.booleans())))
def test_a_term_ends_before_a_standby_may_take_over(fast: int, writes: list[tuple[float, bool]]) -> None:
    """In the worst case, a standby sees each write at once, even if the leader gets no response."""
    term, now_s = LeaseTerm(LeaseTimes()), 0.0
    for latency_s, is_answered in [(0.0, True)] * fast + writes:
        duration_s = term.propose(now_s)
        assert term.ends_at_s < now_s + duration_s
        if is_answered:
            term.confirm(duration_s, now_s, now_s + latency_s)
            assert now_s < term.ends_at_s < now_s + duration_s
        now_s += max(1.0, latency_s)
