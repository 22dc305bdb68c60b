"""The stream features of Redis 8.2 to 8.8: propagation, persistence, expiry and blocking."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.types.stream import Stream
from redoubt.data.types.value import size_of
from redoubt.persist.codec.formats import REDIS_7_4, REDIS_8_6
from redoubt.persist.rdb.payload import FOOTER_BYTES, BadPayload, dump, restore, sealed, version_of
from redoubt.persist.value_types.registry import type_of
from redoubt.resp.replies import NULL_ARRAY, OK, ErrorReply
from redoubt.resp.requests import RequestParser
from redoubt.state.server import Session
from tests.redoubt.commands.recorded import Recorded
from tests.redoubt.commands.streams.test_stream import SMALL_NODES, delivery, waiting, with_group
from tests.redoubt.harness import START_MS, Harness

NEW_ID = f"{START_MS}-0"
LOCAL_FIELDS = (b"seen-time", b"active-time", b"radix-tree-keys", b"radix-tree-nodes")
WRITES = [
    "XADD s * f v",
    "XADD s IDMP p a * f v",
    "XADD s IDMP p b MAXLEN 0 ACKED * f v",
    "XADD s IDMP q a MAXLEN ~ 3 * f v",
    "XADD s DELREF MAXLEN 5 * f v",
    "XCFGSET s IDMP-MAXSIZE 1",
    "XREADGROUP GROUP g bob COUNT 2 STREAMS s >",
    "XREADGROUP GROUP g carol COUNT 2 CLAIM 0 STREAMS s >",
    "XACK s g 2-1 4-1",
    "XACKDEL s g ACKED IDS 2 2-1 3-1",
    "XDELEX s DELREF IDS 1 1-1",
    "XNACK s g SILENT IDS 2 3-1 1-1",
    "XNACK s g FATAL IDS 1 5-1 FORCE",
    "XAUTOCLAIM s g bob 5 0",
    "XTRIM s MAXLEN ~ 0 ACKED",
    "XTRIM s MINID ~ 4 DELREF",
    "XSETID s 9999999999999-0 MAXDELETEDID 0-0",
    "XGROUP DELCONSUMER s g carol",
]


def stream_of(harness: Harness) -> Stream:
    stream = harness.node.state.keyspaces[0].get(b"s")
    assert isinstance(stream, Stream)
    return stream


def info(recorded: Recorded, *names: bytes) -> list[Any]:
    reply: Any = recorded.ask("XINFO STREAM s")
    return [reply[reply.index(name) + 1] for name in names]


def without(reply: Any, names: tuple[bytes, ...]) -> Any:
    if not isinstance(reply, list):
        return reply
    return [without(item, names) for at, item in enumerate(reply) if not at or reply[at - 1] not in names]


def state_of(harness: Harness, *ignored: bytes) -> Any:
    """Return XINFO STREAM FULL, and the order of the released entries."""
    released = stream_of(harness).groups[b"g"].released
    order = [] if released is None else [key % (1 << 128) for keys, _ in released.chunks() for key in keys]
    reply = harness.connect().ask("XINFO", "STREAM", "s", "FULL", "COUNT", 0)
    return without(reply, (*LOCAL_FIELDS, *ignored)), order


def replayed(commands: list[list[bytes]]) -> Harness:
    """Run commands as a replica or the AOF loader does."""
    harness = Harness(*SMALL_NODES)
    state = harness.node.state
    session = Session(state, 0, RequestParser(), "master", "", is_master_link=True)
    for argv in commands:
        assert not isinstance(state.dispatcher.execute(session, argv), ErrorReply), argv
    return harness


@pytest.mark.parametrize(
    ("line", "propagated"),
    [
        ("XDELEX s IDS 2 1-1 9-9", ["XDEL s 1-1"]),
        ("XDELEX s DELREF IDS 2 1-1 3-1", ["XACK s g 1-1", "XDEL s 1-1 3-1"]),
        ("XDELEX s ACKED IDS 1 1-1", []),
        ("XACKDEL s g IDS 2 1-1 3-1", ["XACK s g 1-1", "XDEL s 1-1"]),
        ("XTRIM s MAXLEN 5 KEEPREF", ["XTRIM s MAXLEN = 5"]),
        ("XTRIM s MAXLEN 5 DELREF", ["XACK s g 1-1", "XTRIM s MAXLEN = 5"]),
        ("XTRIM s MAXLEN 0 ACKED", ["XDEL s 2-1", "XSETID s 6-1 MAXDELETEDID 0-0"]),
        ("XADD s KEEPREF 7-1 f v", ["XADD s 7-1 f v"]),
        ("XADD s DELREF MINID 2 7-1 f v", ["XADD s 7-1 f v", "XACK s g 1-1", "XTRIM s MAXLEN = 6"]),
        ("XADD s IDMP p a * f v", [f"XADD s {NEW_ID} f v", f"XIDMPRECORD s p a {NEW_ID}"]),
        ("XREADGROUP GROUP g alice COUNT 1 CLAIM 0 STREAMS s >", [delivery("alice", "1-1", 2)]),
        ("XNACK s g FAIL IDS 1 1-1", ["XNACK s g FAIL IDS 1 1-1"]),
        ("XNACK s g FAIL IDS 1 2-1", []),
        ("XCFGSET s IDMP-MAXSIZE 100", []),
    ],
)
def test_a_command_propagates_as_its_older_equivalent(line: str, propagated: list[str]) -> None:
    recorded = with_group(*SMALL_NODES)
    recorded.ask("XACK s g 2-1")
    assert recorded.propagates(line) == propagated


@given(st.lists(st.sampled_from(WRITES), max_size=12))
def test_the_state_survives_replication_dump_and_copy(lines: list[str]) -> None:
    recorded = with_group(*SMALL_NODES)
    for line in lines:
        recorded.ask(line)
    master, stream = recorded.harness, stream_of(recorded.harness)
    expected = state_of(master)
    assert master.node.state.keyspaces[0].value_bytes == size_of(stream) == size_of(stream.copy())
    assert state_of(replayed([line.encode().split() for line in recorded.propagation.lines])) == expected
    assert state_of(replayed([[b"RESTORE", b"s", b"0", dump(stream)]])) == expected
    recorded.ask("COPY s copy")
    for line in WRITES:
        recorded.ask(line)
    recorded.ask("RENAME copy s")
    assert state_of(master) == expected


def with_all_state() -> Recorded:
    recorded = with_group()
    for line in ("XCFGSET s IDMP-DURATION 7", "XADD s IDMP p a * f v", "XNACK s g FAIL IDS 2 2-1 1-1"):
        recorded.ask(line)
    return recorded


def test_the_state_survives_an_aof_rewrite_even_if_an_idempotent_entry_is_deleted() -> None:
    recorded = with_all_state()
    recorded.ask(f"XDEL s {NEW_ID}")
    stream = stream_of(recorded.harness)
    loaded = replayed(list(type_of(stream).rewrite_commands(b"s", stream.snapshot_view())))
    assert state_of(loaded) == state_of(recorded.harness)


def test_a_payload_has_the_oldest_version_that_holds_the_stream() -> None:
    recorded = with_group()
    versions = []
    for line in ("PING", "XNACK s g FAIL IDS 1 1-1", "XACK s g 1-1", "XADD s IDMP p a * f v"):
        recorded.ask(line)
        payload = dump(stream_of(recorded.harness))
        assert dump(restore(payload)) == payload
        versions.append((payload[0], version_of(payload)))
    assert versions == [(19, 10), (27, 14), (19, 10), (26, 13)]


def test_a_loaded_stream_announces_the_version_that_it_needs() -> None:
    payload = dump(stream_of(with_all_state().harness))
    assert replayed([[b"RESTORE", b"s", b"0", payload]]).node.state.limits.stream_rdb_version == 14


@pytest.mark.parametrize(("rdb_format", "type_byte"), [(REDIS_8_6, 26), (REDIS_7_4, 19)])
def test_an_older_format_keeps_released_entries_pending(rdb_format: Any, type_byte: int) -> None:
    stream = stream_of(with_all_state().harness)
    payload = dump(stream, rdb_format=rdb_format)
    loaded = restore(payload)
    assert payload[0] == type_byte and isinstance(loaded, Stream)
    assert type_of(loaded).comparable_parts(loaded, 0) == type_of(stream).comparable_parts(stream, 0)
    assert loaded.groups[b"g"].consumers[b""].pending.total == 2
    assert (loaded.producers is not None) == (type_byte == 26)


def test_every_truncated_payload_is_refused() -> None:
    body = dump(stream_of(with_all_state().harness))[:-FOOTER_BYTES]
    for length in range(1, len(body)):
        with pytest.raises(BadPayload):
            restore(sealed(body[:length], 14))


def test_an_idempotent_id_expires_and_frees_its_memory() -> None:
    recorded = Recorded("--stream-idmp-duration", "2")
    first = recorded.ask("XADD s IDMP p a * f v")
    recorded.harness.advance(1999)
    assert recorded.ask("XADD s IDMP p a * f v") == first
    recorded.harness.advance(1)
    assert recorded.ask("XADD s IDMP p a * f v") != first
    assert info(recorded, b"idmp-duration", b"iids-tracked", b"iids-added", b"iids-duplicates") == [
        2,
        1,
        2,
        1,
    ]
    producers = stream_of(recorded.harness).producers
    assert producers is not None
    size_bytes = producers.size_bytes
    recorded.harness.advance(2000)
    recorded.ask("XADD s * f v")
    assert not producers.records and producers.size_bytes < size_bytes


def test_a_replica_never_adds_the_duplicate_that_redis_propagates() -> None:
    replica = replayed([b"XADD s IDMP p a 1-1 f v".split(), b"XADD s IDMP p expired * f v".split()])
    assert stream_of(replica).length == 1


def test_claim_takes_released_entries_then_the_longest_idle_then_new_entries() -> None:
    recorded = with_group()
    for line in ("XREADGROUP GROUP g alice COUNT 3 STREAMS s >", "XNACK s g FAIL IDS 2 5-1 4-1"):
        recorded.ask(line)
    recorded.ask("XCLAIM s g alice 0 3-1 IDLE 500 JUSTID")
    recorded.harness.advance(100)
    recorded.ask("XCLAIM s g alice 0 1-1")
    reply: Any = recorded.ask("XREADGROUP GROUP g bob CLAIM 100 STREAMS s >")
    assert [(entry[0], *entry[2:]) for entry in reply[0][1]] == [
        (b"5-1", START_MS + 100, 1),
        (b"4-1", START_MS + 100, 1),
        (b"3-1", 600, 1),
        (b"2-1", 100, 1),
        (b"6-1", 0, 0),
    ]
    assert recorded.ask("XREADGROUP GROUP g bob CLAIM 1 STREAMS s >") is NULL_ARRAY


def test_a_blocked_claim_is_served_when_an_entry_is_released_or_becomes_idle() -> None:
    recorded = with_group()
    assert recorded.ask("XGROUP SETID s g $") == OK
    line = "XREADGROUP GROUP g bob BLOCK 0 COUNT 1 CLAIM 1000 STREAMS s >"
    first, second = waiting(recorded, line), waiting(recorded, line)
    recorded.ask("XNACK s g SILENT IDS 1 2-1")
    assert first.replies() == [[[b"s", [[b"2-1", [b"f", b"v2"], START_MS, 0]]]]]
    recorded.harness.advance(999)
    assert second.replies() == []
    recorded.harness.advance(101)
    replies: Any = second.replies()
    assert replies[0][0][1][0][0] == b"1-1"
    assert recorded.propagation.lines[-1].startswith("XCLAIM s g bob 0 1-1 ")
    assert recorded.harness.node.state.blocking.claiming == {}


@pytest.mark.parametrize("policy", ["DELREF", "ACKED"])
def test_a_trim_in_several_portions_is_repeated_by_its_propagated_commands(policy: str) -> None:
    master, replica = Recorded(), Recorded()
    for number in range(1, 4500):
        master.ask(f"XADD s {number} f v")
    for line in ("XGROUP CREATE s g $", "XCLAIM s g bob 0 4300 4400 FORCE"):
        master.ask(line)
    replica.client.ask("RESTORE", "s", 0, master.ask("DUMP s"))
    for line in master.propagates(f"XTRIM s MAXLEN 5 {policy}"):
        replica.ask(line)
    assert master.ask("XLEN s") == 5
    for line in ("XRANGE s - +", "XPENDING s g"):
        assert replica.ask(line) == master.ask(line)
