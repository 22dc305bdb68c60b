"""Phases that fragment the heap: changing value sizes, mass deletion and expiry.

Each phase leaves a few live values on most pages, and then writes values that do not fit into the gaps.
"""

from __future__ import annotations

import time
from typing import Final

from campaigns.memory.checks import check_contents
from campaigns.memory.dataset import Dataset, Series
from campaigns.memory.round import LEVELS, Round
from campaigns.memory.values import ExpiringStrings, Strings
from testbed.pods.client import Violation, has_error
from testbed.pods.shard import Shard, serve_all_slots, wait_until

SMALL_BYTES: Final = (100, 300, 400)
LARGE_BYTES: Final = (2000, 6000, 20_000)
# A cache must hold this share of a fresh server's entries, this soon after a change of value size.
CAPACITY_MIN: Final = 0.85
CAPACITY_S_MAX: Final = 60.0
# A cache receives this multiple of maxmemory in each value size.
CACHE_TURNOVER: Final = 1.5
ENTRY_OVERHEAD_BYTES: Final = 50
TTL_MS_MAX: Final = 3000
# As in Redis, active expiry slows down when few keys are expired. A read deletes the rest.
STALE_SHARE: Final = 0.5


def value_sizes(round: Round) -> None:
    """Fill with strings, delete most of them, and fill again with another size."""
    data = round.data
    for size_bytes in _changing_sizes(round):
        data.thin(round.random.choice((0.6, 0.9)))
        data.fill(round.random.choice(LEVELS), [data.new_series(Strings, size_bytes)])


def cache(round: Round) -> None:
    """Change the value size of a cache with popular keys, and compare its capacity with a fresh server."""
    data = round.data
    data.thin(1.0)
    data.is_roomy = False
    capacities: dict[Series, int] = {}
    for size_bytes in _changing_sizes(round):
        series = data.new_series(Strings, size_bytes)
        capacities[series] = _fresh_capacity(round, size_bytes)
        deadline = time.monotonic() + CAPACITY_S_MAX
        _write_to_cache(data, series, CACHE_TURNOVER)
        while (share := _held_share(data, capacities)) < CAPACITY_MIN:
            if time.monotonic() > deadline:
                raise Violation(
                    f"with {size_bytes}-byte values, the cache holds {share:.0%} of a fresh server"
                )
            _write_to_cache(data, series, CACHE_TURNOVER / 5)


def mass_deletion(round: Round) -> None:
    """Delete most or all of a full dataset, and immediately fill with other types."""
    data = round.data
    round.fill()
    data.thin(round.random.choice((0.5, 0.75, 0.9)))
    data.fill(1.0, data.mixture())
    check_contents(data)
    round.shard.master.client.must("FLUSHALL", round.random.choice(("ASYNC", "SYNC")))
    data.series.clear()
    data.fill(1.0, data.mixture())


def expiry(round: Round) -> None:
    """Let most keys of a full server expire while larger values take their place."""
    data, client = round.data, round.shard.master.client
    data.make_room(0.2)
    series = data.new_series(ExpiringStrings, round.random.choice(SMALL_BYTES))
    data.fill(round.random.choice(LEVELS), [series])
    expiring = list(series.batches(index for index in series.present() if index % 8))
    for batch in expiring:
        commands = [
            b"PEXPIRE %b %d\r\n" % (series.kind.key(index), 1 + index % TTL_MS_MAX) for index in batch
        ]
        if has_error(raw := client.exchange(b"".join(commands))):
            raise Violation(f"PEXPIRE failed: {raw[raw.index(b'-') :][:200]!r}")
        for index in batch:
            series.versions[index] = 0
    all_expired_s = time.monotonic() + TTL_MS_MAX / 1000
    larger = data.new_series(Strings, round.random.choice(LARGE_BYTES))
    with_ttl = sum(one.count for one in data.series if isinstance(one.kind, ExpiringStrings))

    def has_expired() -> bool:
        data.fill(0.9, [larger])
        keyspace = client.info("keyspace")["db0"]
        expires = int(keyspace.partition("expires=")[2].partition(",")[0])
        return expires <= with_ttl * (1 + STALE_SHARE) and time.monotonic() > all_expired_s

    wait_until(has_expired, "the keys have expired")
    for batch in expiring:
        client.exchange(b"".join(b"EXISTS %b\r\n" % series.kind.key(index) for index in batch))
    data.fill(1.0, [larger])


def _changing_sizes(round: Round) -> list[int]:
    sizes = [round.random.choice(SMALL_BYTES), round.random.choice(LARGE_BYTES)]
    round.random.shuffle(sizes)
    return sizes


def _write_to_cache(data: Dataset, series: Series, turnover: float) -> None:
    """Add entries, and read every tenth older key again. Those keys survive on pages that empty otherwise."""
    entries = int(turnover * data.profile.maxmemory_bytes / (series.kind.size_bytes + ENTRY_OVERHEAD_BYTES))
    for _ in range(0, entries, series.batch_entries):
        data.append(series)
        newest = len(series.versions)
        popular = range((newest - series.batch_entries) // 20 * 10, newest // 2, 10)
        data.shard.master.client.exchange(b"".join(b"STRLEN %b\r\n" % series.kind.key(at) for at in popular))


def _fresh_capacity(round: Round, size_bytes: int) -> int:
    """Return the number of entries of this size that a new server holds."""
    member = round.start_member("fresh-server")
    serve_all_slots(member)
    data = Dataset(Shard(member, member), round.random)
    data.fill(1.0, [data.new_series(Strings, size_bytes)])
    capacity = int(member.client.must("DBSIZE"))
    round.remove_member(member)
    return capacity


def _held_share(data: Dataset, capacities: dict[Series, int]) -> float:
    """Return how much of a fresh server the entries would fill. Entries of an earlier size also count."""
    check_contents(data)
    return sum(series.count / capacity for series, capacity in capacities.items())
