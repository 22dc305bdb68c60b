"""Victims are compared across buckets, slots and databases, however the keys are distributed."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.eviction import Evictor
from redoubt.data.keyspace.slot_tables import absorb

NOW_MS = 1_700_000_000_000
# Whether the server is a shard, and the database and the name of the busy keys and of the unused keys.
LAYOUTS = {
    "databases": (False, (0, b"busy:%d"), (1, b"page:%d")),
    "a key per slot": (True, (0, b"busy:%d"), (0, b"page:%d")),
    "a busy slot": (True, (0, b"{busy}%d"), (0, b"page:%d")),
    "an unused slot": (True, (0, b"busy:%d"), (0, b"{page}%d")),
}


def evictor_of(policy: str, is_cluster: bool, databases: int = 2) -> Evictor:
    evictor = Evictor([Keyspace(number, Random(1), is_cluster) for number in range(databases)])
    evictor.tracking.set_clock(NOW_MS)
    evictor.set_policy(0, policy, 10, 1)
    return evictor


def evict_one(evictor: Evictor) -> bytes | None:
    key = evictor.victims.next_key()
    if key is not None:
        evictor.keyspaces[evictor.victims.database].evict(key)
    return key


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize(
    "policy", ["allkeys-lru", "allkeys-lfu", "allkeys-lrm", "volatile-lru", "volatile-ttl"]
)
def test_busy_keys_outlive_a_stream_of_unused_keys(policy: str, layout: str) -> None:
    is_cluster, (busy_database, busy), (page_database, page) = LAYOUTS[layout]
    evictor = evictor_of(policy, is_cluster)
    if policy.startswith("volatile"):
        for number in range(3000):
            evictor.keyspaces[0].set(b"permanent:%d" % number, b"v")
    for number in range(1500):
        evictor.tracking.set_clock(NOW_MS + 10 * number)
        for session in range(200 if number % 100 == 0 else 0):
            evictor.keyspaces[busy_database].set_until(busy % session, b"v", 3 * NOW_MS)
        evictor.keyspaces[page_database].set_until(page % number, b"v", 2 * NOW_MS + number)
        if number >= 600:
            assert b"page" in evict_one(evictor)


def test_a_key_that_was_used_again_stays_a_little_longer() -> None:
    evictor = evictor_of("allkeys-lru", False)
    idle_ms: tuple[list[int], list[int]] = [], []
    for number in range(3000):
        evictor.tracking.set_clock(NOW_MS + 20 * number)
        for _ in range(1 + number % 2):
            evictor.keyspaces[0].set(b"%d" % number, b"v")
        if number >= 500:
            idle_ms[int(evict_one(evictor)) % 2].append(evictor.victims.idle_ms)
    assert 1.15 < sum(idle_ms[1][-500:]) / sum(idle_ms[0][-500:]) < 1.5


def test_a_small_database_of_unused_keys_goes_before_a_large_busy_one() -> None:
    evictor = evictor_of("allkeys-lru", False)
    for number in range(20):
        evictor.keyspaces[1].set(b"page:%d" % number, b"v")
    evictor.tracking.set_clock(NOW_MS + 1000)
    for number in range(10_000):
        evictor.keyspaces[0].set(b"busy:%d" % number, b"v")
    assert {evict_one(evictor) for _ in range(20)} == {b"page:%d" % number for number in range(20)}


def test_a_candidate_that_is_used_or_loses_its_ttl_stays() -> None:
    evictor = evictor_of("volatile-lru", False)
    keyspace = evictor.keyspaces[0]
    for number in range(100):
        evictor.tracking.set_clock(NOW_MS + 100 * number)
        keyspace.set_until(b"%d" % number, b"v", 2 * NOW_MS)
    assert evict_one(evictor) == b"0"
    keyspace.lookup(b"1", NOW_MS)
    keyspace.persist(b"2")
    keyspace.delete(b"3")
    assert (evict_one(evictor), evictor.victims.idle_ms) == (b"4", 9500)


def test_the_last_evictable_key_is_found_among_imported_slots() -> None:
    evictor, arrived = evictor_of("volatile-lru", True), Keyspace(0, Random(1), True)
    evictor.keyspaces[0].set(b"own", b"v")
    for number in range(7000):
        arrived.set_until(b"%d" % number, b"v", 2 * NOW_MS if number == 4321 else 0)
    absorb(evictor.keyspaces[0], arrived)
    assert [evict_one(evictor), evict_one(evictor)] == [b"4321", None]


def test_every_key_of_many_databases_can_be_evicted() -> None:
    evictor = evictor_of("allkeys-lfu", False, 200)
    for keyspace in evictor.keyspaces:
        keyspace.set(b"key", b"v")
    assert [evict_one(evictor) for _ in range(201)] == [b"key"] * 200 + [None]
