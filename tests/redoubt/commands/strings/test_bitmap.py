"""Bitmap commands: what is changed in place, what is propagated, and what differs from the judge of 7.0."""

from __future__ import annotations

import pytest

from redoubt.data.types.value import PAGE_BYTES, GrowableText, TextView, size_of, snapshot_view_of
from redoubt.resp.replies import ErrorReply
from tests.redoubt.commands.recorded import Recorded


@pytest.mark.parametrize(
    ("line", "propagated"),
    [
        ("SETBIT b 7 1", ["SETBIT b 7 1"]),
        ("SETBIT b 1 1", []),  # it is set
        ("SETBIT b 15 0", ["SETBIT b 15 0"]),  # the string grows
        ("GETBIT b 1", []),
        ("BITFIELD b GET u8 0", []),
        ("BITFIELD b SET u8 0 96", []),
        ("BITFIELD b SET u8 0 97", ["BITFIELD b SET u8 0 97"]),
        ("BITFIELD b OVERFLOW FAIL INCRBY u8 0 255", []),
        ("BITFIELD b OVERFLOW FAIL SET u8 8 256", ["BITFIELD b OVERFLOW FAIL SET u8 8 256"]),  # it grows
        ("BITFIELD_RO b GET u8 0", []),
        ("BITOP NOT d b", ["BITOP NOT d b"]),
        ("BITOP AND d missing", []),
        ("BITOP AND b missing", ["BITOP AND b missing"]),
        ("BITOP DIFF d b missing", ["SET d `"]),
        ("BITOP ONE b missing", ["DEL b"]),
        ("BITOP ONE d b missing", ["BITOP XOR d b missing"]),
        ("BITOP ONE d b missing missing", ["SET d `"]),
        ("BITOP ANDOR d missing missing", []),
        ("BITCOUNT b", []),
        ("BITPOS b 1", []),
    ],
)
def test_bitmap_writes_without_effect_are_not_propagated(line: str, propagated: list[str]) -> None:
    recorded = Recorded()
    recorded.ask("SET b `")
    assert recorded.propagates(line) == propagated


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("BITCOUNT missing x 1", b"ERR value is not an integer or out of range"),
        ("BITCOUNT missing 0 1 FOO", b"ERR syntax error"),
        ("BITCOUNT missing 0 1 BIT 2", b"ERR syntax error"),
        ("BITPOS missing 1 x", b"ERR value is not an integer or out of range"),
        ("BITPOS missing 1 0 1 FOO", b"ERR syntax error"),
        ("BITFIELD b SET u8 #576460752303423488 1", b"ERR bit offset is not an integer or out of range"),
        ("SETBIT b 4294967296 1", b"ERR bit offset is not an integer or out of range"),
    ],
)
def test_wrong_words_are_refused_also_without_a_key(line: str, error: bytes) -> None:
    assert Recorded().ask(line) == ErrorReply(error)


def test_the_furthest_bit_follows_the_limit_of_strings() -> None:
    recorded = Recorded("--proto-max-bulk-len", "1mb")
    assert recorded.ask(f"SETBIT b {8 * 1024 * 1024} 1") == ErrorReply(
        b"ERR bit offset is not an integer or out of range"
    )
    assert recorded.ask(f"SETBIT b {8 * 1024 * 1024 - 1} 1") == 0
    assert recorded.ask("STRLEN b") == 1024 * 1024


def test_a_bit_of_a_large_string_is_set_in_place() -> None:
    recorded = Recorded()
    recorded.ask("SETBIT b 80000000 1")
    keyspace = recorded.harness.node.state.keyspaces[0]
    value = keyspace.get(b"b")
    assert isinstance(value, GrowableText)
    buffer = value.buffer
    recorded.ask("SETBIT b 5 1")
    recorded.ask("BITFIELD b SET u8 800 255")
    assert keyspace.get(b"b") is value and value.buffer is buffer
    assert recorded.ask("BITCOUNT b") == 10
    assert recorded.ask("BITPOS b 1 1") == 800
    assert recorded.ask("BITPOS b 1 102") == 80000000


def test_the_sum_of_sizes_follows_every_change() -> None:
    recorded = Recorded()
    keyspace = recorded.harness.node.state.keyspaces[0]
    for line in (
        "SETBIT a 100 1",
        "SETBIT a 10000 1",
        "SET n 12",
        "SETBIT n 3 0",
        "BITFIELD f SET i64 1000 -1 INCRBY u8 5000 3",
        "BITOP OR d a f n",
        "BITOP NOT a d",
        "PFADD h a b c",
        "PFADD h d",
        "PFCOUNT h",
        "PFMERGE g h",
        "PFDEBUG TODENSE h",
        "PFMERGE g h",
        "BITOP AND a missing",
    ):
        assert not isinstance(recorded.ask(line), ErrorReply)
        values = [keyspace.get(key) for key in keyspace.all_keys()]
        assert keyspace.value_bytes == sum(size_of(value) for value in values if value is not None)


def test_a_snapshot_keeps_the_bits_from_before_a_change() -> None:
    recorded = Recorded()
    recorded.ask(f"SETBIT b {8 * 3 * PAGE_BYTES - 1} 0")
    view = snapshot_view_of(recorded.harness.node.state.keyspaces[0].get(b"b"))
    assert isinstance(view, TextView)
    recorded.ask("SETBIT b 0 1")
    recorded.ask(f"BITFIELD b SET i64 {8 * 2 * PAGE_BYTES - 5} -1")
    assert recorded.ask("BITCOUNT b") == 65
    assert view.slice(0, 3 * PAGE_BYTES) == bytes(3 * PAGE_BYTES)
