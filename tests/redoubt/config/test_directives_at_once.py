"""A directive that CONFIG SET changes holds with its reply, and a lower limit needs no write to be kept."""

from __future__ import annotations

import itertools

import pytest

from redoubt.dispatch.admission import MASTER_DOWN, NO_REPLICAS, READ_ONLY
from redoubt.resp.replies import OK, Reply
from tests.redoubt.harness import Client, Harness

KEYS = 8000


def filled(policy: str) -> tuple[Harness, Client, int]:
    """Return a server with keys of 1000 bytes each, and what they occupy."""
    harness = Harness("--maxmemory-policy", policy)
    client = harness.connect()
    for number in range(KEYS):
        harness.node.dispatcher.execute(client.session, [b"SET", b"key:%d" % number, b"x" * 1000])
    return harness, client, harness.node.maintenance.evictor.counted_bytes()


def test_a_lower_maxmemory_evicts_in_time_slices_without_a_write() -> None:
    harness, client, used = filled("allkeys-lru")
    assert client.ask("CONFIG", "SET", "maxmemory", used // 4) == OK
    left = [KEYS]
    while harness.node.state.scheduler.due_ms:
        harness.advance(1)
        size = client.ask("DBSIZE")
        assert isinstance(size, int)
        left.append(size)
    assert left[-1] == pytest.approx(KEYS // 4, rel=0.2)
    assert max(before - after for before, after in itertools.pairwise(left)) <= 1000  # one slice
    assert len(left) > 2


def test_grown_client_buffers_cause_eviction_without_a_write() -> None:
    harness, client, used = filled("allkeys-lru")
    client.ask("CONFIG", "SET", "maxmemory", used + 1_000_000)
    harness.advance(100)
    assert client.ask("DBSIZE") == KEYS
    reader = harness.connect()
    reader.reads = False
    reader.send(b"GET key:1\r\n" * 3000)
    harness.advance(3000)
    size = client.ask("DBSIZE")
    assert isinstance(size, int)
    assert size < KEYS


def test_without_eviction_a_lower_maxmemory_deletes_nothing() -> None:
    harness, client, used = filled("noeviction")
    client.ask("CONFIG", "SET", "maxmemory", used // 4)
    harness.advance(1000)
    assert client.ask("DBSIZE") == KEYS


def test_a_refused_change_of_several_directives_evicts_nothing() -> None:
    harness, client, used = filled("allkeys-lru")
    client.ask("CONFIG", "SET", "maxmemory", used // 4, "notify-keyspace-events", "unknown")
    harness.advance(1000)
    assert client.ask("DBSIZE") == KEYS


def changed(client: Client, name: str, value: str, *call: str) -> Reply:
    """Change a directive, and return what the very next command answers."""
    assert client.ask("CONFIG", "SET", name, value) == OK
    return client.ask(*call)


def test_the_replicas_that_a_write_needs_are_asked_for_at_once() -> None:
    client = Harness().connect()
    assert changed(client, "min-replicas-to-write", "1", "SET", "a", "1") == NO_REPLICAS
    assert changed(client, "min-replicas-to-write", "0", "SET", "a", "1") == OK


def test_replica_read_and_write_directives_apply_at_once() -> None:
    client = Harness().connect()
    client.ask("REPLICAOF", "master", "6379")
    assert changed(client, "replica-serve-stale-data", "no", "GET", "a") == MASTER_DOWN
    assert changed(client, "replica-serve-stale-data", "yes", "GET", "a") is None
    assert client.ask("SET", "a", "1") == READ_ONLY
    assert changed(client, "replica-read-only", "no", "SET", "a", "1") == OK
