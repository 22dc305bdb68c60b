"""JSON from and for other servers: the encoding of Redis 8.8, numbers that lose digits, and deep documents.

The library ijson at the revision of RedisJSON 8.8.0 encoded each text in `redis_json_values.jsonl`. The
module stores that library's output as the only field of a value.
"""

from __future__ import annotations

import json
import logging
from decimal import Decimal
from pathlib import Path
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings.json_text import has_rounded_number, reformatted
from redoubt.data.json.nodes import text_of
from redoubt.data.keyspace.database import Keyspace
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.payload import BadPayload, restore, sealed
from redoubt.persist.rdb.reader import RdbReader
from redoubt.persist.snapshot.forkless import begin_snapshot, drained
from redoubt.resp.replies import OK
from tests.redoubt.harness import Harness
from tests.redoubt.json_values import module_value

LINES = Path(__file__).with_name("redis_json_values.jsonl").read_text().splitlines()
SAMPLES = [(one["text"].encode(), bytes.fromhex(one["binary"])) for one in map(json.loads, LINES)]
PADDING = b'"%b"' % (b"x" * 5000)


def payload_of(content: bytes, encoding_version: int) -> bytes:
    return sealed(b"\x07" + module_value(content, encoding_version), 14)


def file_of(content: bytes, encoding_version: int) -> bytes:
    return b"REDIS0014\x07\x01k" + module_value(content, encoding_version) + b"\xff" + bytes(8)


def test_binary_documents_restore_as_the_text_that_the_client_wrote() -> None:
    client = Harness().connect()
    for text, binary in SAMPLES:
        assert client.ask("RESTORE", "k", 0, payload_of(binary, 4), "REPLACE") == OK
        assert client.ask("JSON.GET", "k") == reformatted(text)


def test_a_large_binary_document_loads_in_steps_from_any_pieces() -> None:
    text, binary = SAMPLES[0]
    data = file_of(b"\x98\xc8" + binary * 200, 4)
    keyspace = Keyspace(0, Random(1), False)
    reader, pauses = RdbReader("dump.rdb", DatasetLoader([keyspace], 0)), 0
    for at in range(0, len(data), 1001):
        reader.feed(data[at : at + 1001])
        while reader.advance(1 << 20):
            pauses += 1
    assert reader.is_done and pauses > 10
    assert text_of(keyspace.get(b"k").root) == reformatted(b"[%b]" % b",".join([text] * 200))


@pytest.mark.parametrize(
    ("binary", "reason"),
    [
        ("", "EOF"),
        ("9bffffffffffffffff", "EOF"),
        ("0101", "trailing bytes"),
        ("a10101", "key must be a string"),
        ("61ff", "invalid UTF-8"),
        ("f97e00", "out of range"),
        ("d85442007c", "out of range"),
        ("3bffffffffffffffff", "out of range"),
        ("9fff", "unsupported CBOR item 0x9f"),
        ("4100", "unsupported CBOR item 0x41"),
        ("c24100", "unsupported CBOR tag 2"),
        ("d8554100", "malformed typed array"),
        ("81" * 129 + "01", "recursion limit"),
    ],
)
def test_a_malformed_binary_document_is_refused_with_the_reason(binary: str, reason: str) -> None:
    with pytest.raises(BadPayload, match=reason):
        restore(payload_of(bytes.fromhex(binary), 4))


@given(st.integers(-(10**22), 10**22), st.text("0019", max_size=22), st.none() | st.integers(-400, 200))
def test_a_number_counts_as_rounded_if_its_value_changes(
    whole: int, fraction: str, exponent: int | None
) -> None:
    number = f"{whole}.{fraction}".rstrip(".") + ("" if exponent is None else f"e{exponent}")
    is_changed = Decimal(number) != Decimal(reformatted(number.encode()).decode())
    assert has_rounded_number(b'["1.234567890123456789", %b]' % number.encode()) == is_changed


@pytest.mark.parametrize("padding", [b"0", PADDING], ids=["small", "large"])
@pytest.mark.parametrize(
    ("number", "is_rounded"),
    [
        (b"1.234567890123456789", True),
        (b"0.30000000000000003", True),
        (b"18446744073709551617", True),
        (b"1e-400", True),
        (b"0.30000000000000004", False),
        (b"1.500000000000000000000E+2", False),
    ],
)
def test_a_key_whose_numbers_change_is_logged(
    number: bytes, is_rounded: bool, padding: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    text = b'{"a":%b,"n":%b}' % (padding, number)
    node = Harness("--dir", "/data", files={"/data/dump.rdb": file_of(text, 3)})
    node.advance(1000)
    assert node.connect().ask("RESTORE", "restored", 0, payload_of(text, 3)) == OK
    keys = [line.rpartition(" ")[2] for line in caplog.messages if line.startswith("Rounded numbers")]
    assert keys == (["'k'", "'restored'"] if is_rounded else [])


@pytest.mark.parametrize(
    "inner", [b"", PADDING, b",".join([b"1"] * 3000)], ids=["small", "string", "members"]
)
@pytest.mark.parametrize(("rdb_format", "keys"), [("auto", []), ("redis-8.6", ["'128'", "'beside'"])])
def test_an_export_names_the_documents_that_redis_cannot_load(
    inner: bytes, rdb_format: str, keys: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    node = Harness("--rdb-format", rdb_format)
    client = node.connect()
    for levels in (127, 128):
        assert client.ask("JSON.SET", levels, "$", b"[" * levels + inner + b"]" * levels) == OK
    assert client.ask("JSON.SET", "beside", "$", b"[%b,%b]" % (PADDING, b"[" * 127 + b"]" * 127)) == OK
    with caplog.at_level(logging.WARNING):
        list(drained(begin_snapshot(node.node.state)))
    assert sorted(line.split()[3] for line in caplog.messages if "more than 127 levels" in line) == keys
