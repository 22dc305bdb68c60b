"""What FLUSHALL ASYNC and UNLINK drop is freed bit by bit, and counted."""

from __future__ import annotations

import pytest

from redoubt.data.keyspace.lazy_free import LONG_STRING_BYTES, STRING_BYTES_AT_ONCE
from redoubt.data.native.buckets.entries import IS_PACKED
from tests.redoubt.harness import Client, Harness


def lazily(client: Client) -> tuple[int, int]:
    """Return how many objects wait to be freed, and how many have been."""
    fields = client.info("memory")
    return int(fields["lazyfree_pending_objects"]), int(fields["lazyfreed_objects"])


@pytest.mark.parametrize("command", ["SADD", "HSET", "ZADD"])
def test_a_large_value_that_is_unlinked_counts_as_one_object_and_goes_with_the_ticks(command: str) -> None:
    harness = Harness()
    client = harness.connect()
    words = [
        f"{number}" if at or command != "SADD" else f"m{number}" for number in range(1000) for at in (0, 1)
    ]
    client.ask(command, "large", *words)
    client.ask("SADD", "small", "a")
    assert client.ask("UNLINK", "large", "small") == 2
    assert lazily(client) == (1, 0)
    assert client.ask("DBSIZE") == 0
    harness.advance(200)
    assert lazily(client) == (0, 1)
    client.ask("CONFIG", "RESETSTAT")
    assert lazily(client) == (0, 0)


def test_the_keys_of_a_database_that_is_flushed_lazily_are_counted() -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("MSET", *range(600))
    client.ask("FLUSHALL", "ASYNC")
    assert lazily(client) == (300, 0)
    harness.advance(200)
    assert lazily(client) == (0, 300)
    client.ask("DEL", "nothing")
    client.ask("FLUSHALL", "SYNC")
    assert lazily(client) == (0, 300)


def test_a_running_snapshot_includes_a_key_that_is_unlinked_later() -> None:
    harness = Harness("--snapshot-mode", "forkless")
    client = harness.connect()
    client.ask("SADD", "large", *[f"member:{number}" for number in range(1000)])
    client.ask("BGSAVE")
    client.ask("UNLINK", "large")
    harness.advance(2000)
    restarted = Harness(files=harness.files).connect()
    assert restarted.ask("SCARD", "large") == 1000


def members(count: int) -> list[str]:
    return [f"member:{number:060}" for number in range(count)]


@pytest.mark.parametrize(
    "call",
    [
        ["DEL", "large"],
        ["SET", "large", "x"],
        ["SDIFFSTORE", "large", "nothing"],
        ["RENAME", "small", "large"],
        ["FLUSHALL"],
        ["PEXPIREAT", "large", "1"],
    ],
    ids=lambda call: call[0],
)
def test_every_removal_of_a_large_value_frees_it_lazily(call: list[str]) -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("SADD", "small", "a")
    client.ask("SADD", "large", *members(10_000))
    client.ask(*call)
    assert lazily(client)[0] == 1
    harness.advance(200)
    assert lazily(client)[0] == 0


@pytest.mark.parametrize(
    "call", [["RENAME", "large", "other"], ["MOVE", "large", "1"]], ids=lambda call: call[0]
)
def test_a_large_value_that_goes_elsewhere_stays_whole(call: list[str]) -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("SADD", "large", *members(10_000))
    client.ask(*call)
    harness.advance(200)
    if call[0] == "MOVE":
        client.ask("SELECT", 1)
    assert client.ask("SCARD", client.ask("RANDOMKEY")) == 10_000
    assert client.ask("SISMEMBER", client.ask("RANDOMKEY"), members(7000)[-1]) == 1


def test_an_async_flush_frees_large_values_incrementally() -> None:
    harness = Harness()
    client = harness.connect()
    for number in range(3):
        client.ask("SADD", f"large:{number}", *members(10_000))
    keyspace = harness.node.state.keyspaces[0]
    client.ask("FLUSHALL", "ASYNC")
    assert len(keyspace.discarded.buckets) == 1
    keyspace.release(1)
    assert len(keyspace.discarded.buckets) > 300
    harness.advance(200)
    assert keyspace.discarded.buckets == []


@pytest.mark.parametrize("then", [["PING"], ["SWAPDB", "0", "1"]], ids=lambda call: call[0])
def test_a_snapshot_that_began_before_a_flush_holds_large_values_whole(then: list[str]) -> None:
    harness = Harness("--snapshot-mode", "forkless")
    client = harness.connect()
    client.ask("SADD", "large", *members(10_000))
    client.ask("BGSAVE")
    client.ask("FLUSHALL", "ASYNC")
    client.ask(*then)
    harness.advance(5000)
    assert Harness(files=harness.files).connect().ask("SCARD", "large") == 10_000


FILLINGS = {
    "list": lambda texts: [["RPUSH", "large", *texts]],
    "sorted set": lambda texts: [["ZADD", "large", *(word for text in texts for word in (1, text))]],
    "stream": lambda texts: [
        *(["XADD", "large", "*", "field", text * 10] for text in texts[::10]),
        ["XGROUP", "CREATE", "large", "group", "0"],
        ["XREADGROUP", "GROUP", "group", "me", "STREAMS", "large", ">"],
    ],
}


@pytest.mark.parametrize("kind", FILLINGS)
def test_lazy_freeing_of_a_chunked_value_leaves_its_copy_intact(kind: str) -> None:
    harness = Harness()
    client = harness.connect()
    for call in FILLINGS[kind](members(17_000)):
        client.ask(*call)
    client.ask("COPY", "large", "copy")
    before = client.ask("DUMP", "copy")
    client.ask("DEL", "large")
    keyspace = harness.node.state.keyspaces[0]
    keyspace.release(1)
    assert len(keyspace.discarded.values) == 1
    harness.advance(200)
    assert keyspace.discarded.is_empty()
    assert client.ask("DUMP", "copy") == before


def test_a_snapshot_that_began_before_a_flush_holds_every_key_of_a_large_table() -> None:
    harness = Harness("--snapshot-mode", "forkless")
    client = harness.connect()
    client.ask("MSET", *range(24_000))
    client.ask("BGSAVE")
    client.ask("FLUSHALL")
    assert lazily(client) == (12_000, 0)
    harness.advance(5000)
    assert lazily(client) == (0, 12_000)
    assert Harness(files=harness.files).connect().ask("DBSIZE") == 12_000


def with_long_strings(*keys: str) -> tuple[Harness, Client]:
    harness = Harness()
    client = harness.connect()
    for key in keys:
        client.ask("SET", key, b"x" * LONG_STRING_BYTES)
    return harness, client


@pytest.mark.skipif(not IS_PACKED, reason="interpreted, no pages are dropped")
@pytest.mark.parametrize("change", [("PING",), ("APPEND", "long", "x")])
@pytest.mark.parametrize("deletion", [("DEL", "long"), ("SET", "long", "short"), ("FLUSHALL",)])
def test_a_long_string_loses_its_pages_some_at_a_time(change, deletion) -> None:
    harness, client = with_long_strings("long")
    client.ask(*change)
    client.ask(*deletion)
    keyspace = harness.node.state.keyspaces[0]
    for slices in (1, 2):
        keyspace.release(1)
        zeros = keyspace.discarded.strings[0].count(0)
        assert zeros == slices * STRING_BYTES_AT_ONCE
    harness.advance(200)
    assert keyspace.discarded.is_empty()


def test_a_long_string_stays_whole_for_another_key_and_for_a_snapshot() -> None:
    harness, client = with_long_strings("long", "growable")
    client.ask("SETRANGE", "growable", 0, "x")
    client.ask("COPY", "long", "copy")
    as_a_snapshot_holds_it = harness.node.state.keyspaces[0].get(b"growable")
    for key in ("long", "growable"):
        client.ask("DEL", key)
        harness.advance(200)
    assert client.ask("GET", "copy").count(b"x") == LONG_STRING_BYTES
    assert as_a_snapshot_holds_it.content().count(b"x") == LONG_STRING_BYTES


def test_deleted_long_strings_do_not_pile_up() -> None:
    harness, client = with_long_strings("a", "b", "c")
    client.ask("DEL", "a", "b", "c")
    assert len(harness.node.state.keyspaces[0].discarded.strings) == 1
