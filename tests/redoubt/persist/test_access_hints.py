"""How keys were used survives a restart: counters of LFU, and idle times of LRU."""

from __future__ import annotations

import pytest

from redoubt.persist.rdb.payload import dump
from tests.redoubt.harness import Harness

KEYS = 300


def again(harness: Harness, policy: str) -> Harness:
    """Save, and start another server on the file."""
    harness.connect().ask("SAVE")
    files = dict(harness.files)
    later = Harness("--maxmemory-policy", policy, files=files)
    later.turn()
    return later


@pytest.mark.parametrize("policy", ["allkeys-lfu", "volatile-lfu"])
def test_counters_are_kept_under_lfu(policy: str) -> None:
    harness = Harness("--maxmemory-policy", policy)
    client = harness.connect()
    for number in range(KEYS):
        client.ask("RESTORE", f"key:{number}", 0, dump(b"v"), "FREQ", number % 256)
    later = again(harness, policy).connect()
    assert [later.ask("OBJECT", "FREQ", f"key:{number}") for number in range(KEYS)] == [
        number % 256 for number in range(KEYS)
    ]


@pytest.mark.parametrize("policy", ["allkeys-lru", "volatile-lru", "allkeys-lrm"])
def test_each_key_keeps_its_own_idle_time(policy: str) -> None:
    harness = Harness("--maxmemory-policy", policy)
    client = harness.connect()
    for number in range(KEYS):
        client.ask("RESTORE", number, number % 2 * 10**9, dump(b"v"), "IDLETIME", number * 1001)
    harness.advance(9000)
    for server in (client, again(harness, policy).connect()):
        idle = [server.ask("OBJECT", "IDLETIME", number) for number in range(KEYS)]
        assert idle == [number * 1001 + 9 for number in range(KEYS)]


@pytest.mark.parametrize(
    ("policy", "mark"),
    [
        ("allkeys-lru", b"\xf8\x00"),
        ("allkeys-lfu", b"\xf9\x05"),
        ("noeviction", b""),
        ("volatile-ttl", b""),
    ],
)
def test_a_hint_is_written_only_under_a_policy_that_uses_it(policy: str, mark: bytes) -> None:
    harness = Harness("--maxmemory-policy", policy, "--rdbcompression", "no")
    client = harness.connect()
    client.ask("SET", "k", "text")
    client.ask("SAVE")
    before, _, _ = harness.files["/data/dump.rdb"].partition(b"\x00\x01k\x04text")
    assert before.endswith(b"\xfb\x01\x00" + mark)


def test_a_policy_that_counts_nothing_drops_the_hints() -> None:
    harness = Harness("--maxmemory-policy", "allkeys-lfu")
    harness.connect().ask("SET", "k", "v")
    assert again(harness, "noeviction").connect().ask("GET", "k") == b"v"
