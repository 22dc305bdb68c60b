"""Access stamps: their range, the LFU counter, and the agreement of the kernel with its twin."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.native.buckets import policy
from redoubt.data.native.buckets.ranks import RANK_FREQUENCY, RANK_RECENCY
from tests.redoubt.twins import twin_of

NOW_MS = 1_700_000_000_000
DAY_MS = 86_400_000


def policy_of(rank: int, module=policy) -> policy.Policy:
    made = module.Policy()
    made.rank, made.now_ms, made.started_ms = rank, NOW_MS, NOW_MS
    return made


@given(
    st.sampled_from([RANK_RECENCY, RANK_FREQUENCY]),
    st.integers(-1, 2**32 - 1),
    st.integers(0, 2**42),
    st.tuples(st.integers(0, 2**31 - 1), st.integers(0, 2**31 - 1)),
    st.tuples(st.integers(0, 2**40), st.integers(0, 255)),
)
def test_the_kernel_agrees_with_its_twin(rank, stamp, now_ms, settings, use) -> None:
    results = []
    for module in (policy, twin_of(policy)):
        one = policy_of(rank, module)
        one.now_ms, (one.log_factor, one.decay_minutes) = now_ms, settings
        accessed_ms, counter = one.accessed_ms(stamp), one.stored_counter(stamp)
        changed = one.stamp(*use), one.touched(stamp), one.incremented(counter, one.draw())
        ranked = one.counter(stamp), one.decay(accessed_ms), one.frequency_score(counter, accessed_ms)
        results.append((accessed_ms, counter, changed, ranked))
    assert results[0] == results[1]


# The documentation of lfu-log-factor 10: about 10 after 100 accesses, 18 after 1,000, 142 after 100,000.
@pytest.mark.parametrize(
    ("accesses", "low", "high"), [(1, 6, 6), (100, 8, 14), (1000, 15, 24), (100_000, 120, 175)]
)
def test_the_counter_rises_logarithmically(accesses: int, low: int, high: int) -> None:
    lfu, stamp = policy_of(RANK_FREQUENCY), -1
    for _ in range(accesses):
        stamp = lfu.touched(stamp)
    assert low <= lfu.counter(stamp) <= high


@pytest.mark.parametrize(("minutes", "decay", "left"), [(3, 1, 2), (3, 3, 4), (100, 1, 0), (100, 0, 5)])
def test_the_counter_falls_with_time_and_not_below_zero(minutes: int, decay: int, left: int) -> None:
    lfu = policy_of(RANK_FREQUENCY)
    lfu.decay_minutes = decay
    assert lfu.counter(lfu.stamp(minutes * 60_000, 5)) == left


def test_a_stamp_survives_a_change_of_the_policy() -> None:
    lru, lfu = policy_of(RANK_RECENCY), policy_of(RANK_FREQUENCY)
    assert lru.accessed_ms(lfu.stamp(7000, 200)) == lfu.accessed_ms(lru.stamp(7000, 0)) == NOW_MS - 7000
    assert lfu.stored_counter(lru.stamp(7000, 0)) == 5


def test_an_idle_time_beyond_the_range_stays_old() -> None:
    lru = policy_of(RANK_RECENCY)
    stamp = lru.stamp(1000 * DAY_MS, 0)
    lru.now_ms += 30 * DAY_MS
    assert lru.accessed_ms(stamp) < NOW_MS - 180 * DAY_MS
