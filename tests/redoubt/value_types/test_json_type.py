"""JSON in RDB form. valkey-json on Valkey 9.1 wrote the payloads in `valkey_json_values.jsonl`."""

from __future__ import annotations

import json
from pathlib import Path
from random import Random

import pytest

from redoubt.data.json.builder import parse
from redoubt.data.json.nodes import text_of
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.types.json_document import JsonDocument
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.payload import FOOTER_BYTES, dump, restore, sealed
from redoubt.persist.rdb.reader import RdbReader
from redoubt.resp.replies import OK
from tests.redoubt.harness import Harness
from tests.redoubt.json_values import minified, module_value

LARGE = minified({"lines": ["x" * 500] * 200})


def test_the_values_of_the_real_module_restore_and_are_written_alike() -> None:
    client = Harness().connect()
    lines = Path(__file__).with_name("valkey_json_values.jsonl").read_text().splitlines()
    assert len(lines) == 3
    for sample in map(json.loads, lines):
        payload = bytes.fromhex(sample["dump"])
        assert client.ask("RESTORE", "k", 0, payload, "REPLACE") == OK
        assert client.ask("JSON.GET", "k") == sample["text"].encode()
        assert dump(restore(payload), False)[:-FOOTER_BYTES] == payload[:-FOOTER_BYTES]


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (module_value(b"1", 5), b"version 5 of the module type 'ReJSON-RL'. Migrate with redoubt-follow"),
        (module_value(b"1", 0), b"version 0 of the module type 'ReJSON-RL'"),
        (module_value(b"[1,]"), b"trailing comma"),
    ],
)
def test_an_unreadable_value_is_refused_by_name(value: bytes, message: bytes) -> None:
    assert message in Harness().connect().ask("RESTORE", "k", 0, sealed(b"\x07" + value)).text


@pytest.mark.parametrize("is_aborted", [False, True])
def test_a_large_document_is_parsed_in_steps(is_aborted: bool) -> None:
    keyspace = Keyspace(0, Random(1), False)
    reader = RdbReader("large.rdb", DatasetLoader([keyspace], 0))
    reader.feed(b"REDIS0010\x07\x01k" + module_value(LARGE) + b"\xff" + bytes(8))
    assert all(reader.advance(2048) for _ in range(12))
    if is_aborted:
        reader.give_up(keyspace.discarded)
        assert len(keyspace) == 0
    else:
        reader.take(b"")
        assert text_of(keyspace.get(b"k").root) == LARGE


def test_freeing_a_document_leaves_its_copy_intact() -> None:
    document = JsonDocument(parse(LARGE))
    copy = document.copy()
    while document.free_some(1):
        pass
    assert text_of(copy.root) == LARGE
