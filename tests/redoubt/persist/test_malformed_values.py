"""RESTORE refuses values that are well-formed byte by byte, but on which later commands would fail."""

from __future__ import annotations

import pytest

from redoubt.data.encodings import listpack
from redoubt.persist.codec import constants
from redoubt.persist.rdb.payload import sealed
from redoubt.resp.replies import OK, ErrorReply, Reply
from tests.redoubt.harness import Harness
from tests.redoubt.persist.old_encodings import length, string

BAD_DATA = ErrorReply(b"ERR Bad data format")
LONGER_ENTRIES = {
    "integer-as-string": b"\x8212\x03",
    "negative-integer-as-string": b"\x82-1\x03",
    "7-bits-in-13": b"\xc0\x7f\x02",
    "13-bits-in-16": b"\xf1\x00\xf0\x03",
    "16-bits-in-24": b"\xf2\xff\x7f\x00\x04",
    "24-bits-in-32": b"\xf3\xff\xff\x7f\x00\x05",
    "32-bits-in-64": b"\xf4\xff\xff\xff\x7f\x00\x00\x00\x00\x09",
    "63-bytes-with-12-bit-length": b"\xe0\x3f" + b"x" * 63 + b"\x41",
    "4095-bytes-with-32-bit-length": b"\xf0\xff\x0f\x00\x00" + b"x" * 4095 + b"\x20\x84",
}


def restore(body: bytes) -> Reply:
    return Harness().connect().ask("RESTORE", "key", 0, sealed(body, constants.REDIS_VERSION_MAX))


@pytest.mark.parametrize("name", LONGER_ENTRIES)
def test_a_field_that_a_lookup_would_miss_is_refused(name: str) -> None:
    """Lookups compare encoded entries. HSET would add the field again, and the dump would be invalid."""
    longer = listpack.assemble(LONGER_ENTRIES[name] + listpack.encode(b"value"), 2)
    shortest = listpack.build([listpack.text_at(longer, listpack.FIRST), b"value"])
    assert restore(bytes([constants.TYPE_HASH_LISTPACK]) + string(longer)) == BAD_DATA
    assert restore(bytes([constants.TYPE_HASH_LISTPACK]) + string(shortest)) == OK


def test_a_field_expiry_time_above_64_bits_is_refused() -> None:
    """The time is the sum of two stored numbers. The next snapshot could not copy it."""
    head = bytes([constants.TYPE_HASH_TIMES]) + (2**63 - 1).to_bytes(8, "little") + length(1)
    assert restore(head + length(1) + string(b"field") + string(b"value")) == OK
    assert restore(head + length(2) + string(b"field") + string(b"value")) == BAD_DATA


def stream(*nodes: tuple[int, int]) -> bytes:
    """Return a stream with one entry per node. A node is the milliseconds of its ID and of its entry."""
    body = bytes([constants.TYPE_STREAM, len(nodes)])
    for node_ms, entry_ms in nodes:
        texts = b"1 0 1 field 0 2 %d 0 value 4" % (entry_ms - node_ms)
        body += string((node_ms << 64).to_bytes(16, "big")) + string(listpack.build(texts.split()))
    return body + b"".join(map(length, (len(nodes), 99, 0, 0)))


def test_a_stream_entry_outside_the_range_of_its_node_is_refused() -> None:
    """A search by ID would look for the entry in another node."""
    assert restore(stream((1, 4), (5, 5))) == OK
    assert restore(stream((1, 5), (5, 6))) == BAD_DATA
    assert restore(stream((1, 1), (5, 4))) == BAD_DATA


@pytest.mark.parametrize("trim", ["PING", "XTRIM key MINID 5"])
@pytest.mark.parametrize("new_id", ["3-0", "2-1"])
def test_a_stream_whose_last_id_was_lowered_below_a_deleted_entry_is_valid(trim: str, new_id: str) -> None:
    client = Harness().connect()
    first_id = "1-0" if trim == "PING" else "3-0"
    client.pipeline(f"XADD key {first_id} a 1", "XADD key 5 a 1", "XDEL key 5", trim)
    assert client.pipeline("XSETID key 5 MAXDELETEDID 1", "XSETID key 2") == [OK, OK]
    assert client.ask("XADD", "key", new_id, "a", 2) == new_id.encode()
    payload = client.ask("DUMP", "key")
    assert isinstance(payload, bytes)
    assert client.ask("RESTORE", "copy", 0, payload) == OK
    assert client.pipeline(f"XDEL key {new_id}", f"XDEL copy {new_id}") == [1, 1]
