"""Bloom filter commands.

`redisbloom_values.jsonl` has filters that RedisBloom made on Redis 8.8. Each line has the arguments of
BF.RESERVE, the number of added items, and the module's replies. Binary data is hexadecimal.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from redoubt.persist.rdb.payload import FOOTER_BYTES, sealed
from redoubt.resp.replies import OK, Boolean, ErrorReply, MapReply, SimpleString
from tests.redoubt.harness import Client, Harness
from tests.redoubt.replication.network import pair

RECORDED = [
    json.loads(line) for line in Path(__file__).with_name("redisbloom_values.jsonl").read_text().splitlines()
]
each_recording = pytest.mark.parametrize("recorded", RECORDED, ids=lambda one: str(one["reserve"]))


@pytest.fixture
def client() -> Client:
    return Harness("--maxmemory", "8mb", "--maxmemory-policy", "noeviction").connect()


def chunks_of(client: Client, key: str = "k") -> list[list[Any]]:
    chunks = [client.ask("BF.SCANDUMP", key, 0)]
    while (chunk := client.ask("BF.SCANDUMP", key, chunks[-1][0])) != [0, b""]:
        chunks.append(chunk)
    return chunks


def assert_is_as_recorded(client: Client, recorded: dict[str, Any]) -> None:
    answers = client.ask("BF.MEXISTS", "k", *[f"other:{number}" for number in range(1000)])
    assert [number for number, answer in enumerate(answers) if answer] == recorded["false_positives"]
    assert [[iterator, data.hex()] for iterator, data in chunks_of(client)] == recorded["scandump"]
    info = [SimpleString(one.encode()) if isinstance(one, str) else one for one in recorded["info"]]
    assert client.ask("BF.INFO", "k") == info


@each_recording
def test_the_same_commands_give_the_filter_of_redisbloom(client: Client, recorded: dict[str, Any]) -> None:
    if recorded["reserve"]:
        assert client.ask("BF.RESERVE", "k", *recorded["reserve"]) == OK
    answers = client.ask("BF.MADD", "k", *[f"item:{number}" for number in range(recorded["items"])])
    assert [number for number, answer in enumerate(answers) if not answer] == recorded["reported_as_present"]
    assert_is_as_recorded(client, recorded)


@each_recording
def test_a_payload_of_redisbloom_restores(client: Client, recorded: dict[str, Any]) -> None:
    payload = bytes.fromhex(recorded["dump"])
    assert client.ask("RESTORE", "k", 0, payload) == OK
    assert_is_as_recorded(client, recorded)
    if len(recorded["scandump"]) == 2:  # The scaled filter has compressed bits, and LZF output can differ.
        assert client.ask("DUMP", "k")[:-FOOTER_BYTES] == payload[:-FOOTER_BYTES]


@each_recording
def test_the_chunks_of_redisbloom_load(client: Client, recorded: dict[str, Any]) -> None:
    for iterator, data in recorded["scandump"]:
        assert client.ask("BF.LOADCHUNK", "k", iterator, bytes.fromhex(data)) == OK
    assert_is_as_recorded(client, recorded)


def test_a_large_filter_moves_in_several_chunks(client: Client) -> None:
    client.ask("BF.INSERT", "k", "CAPACITY", 10**6, "ITEMS", *range(50))
    assert [client.ask("BF.LOADCHUNK", "copy", *chunk) for chunk in chunks_of(client)] == [OK] * 3
    assert client.ask("BF.MEXISTS", "copy", *range(51)) == [1] * 50 + [0]


def test_resp3_has_booleans_and_maps(client: Client) -> None:
    assert client.ask("BF.ADD", "k", "a") == 1
    assert client.ask("BF.INFO", "k", "capacity") == [100]
    client.ask("HELLO", 3)
    assert client.ask("BF.MADD", "k", "a", "b") == [Boolean(False), Boolean(True)]
    assert client.ask("BF.INFO", "k", "capacity") == MapReply([(SimpleString(b"Capacity"), 100)])
    assert client.ask("EVAL", "return redis.call('BF.EXISTS', KEYS[1], 'a') + 1", 1, "k") == 2


@pytest.mark.parametrize(
    ("call", "error"),
    [
        ("BF.RESERVE new x 1", "ERR bad error rate"),
        ("BF.RESERVE new 1 1", "ERR error rate must be in the range"),
        ("BF.RESERVE new 5e-324 1", "ERR could not create filter"),
        ("BF.RESERVE new 0.1 0", "ERR capacity must be in the range [1, 1073741824]"),
        ("BF.RESERVE new 0.1 1 EXPANSION", "ERR no expansion"),
        ("BF.RESERVE new 0.1 1 EXPANSION -1", "ERR expansion must be in the range [0, 32768]"),
        ("BF.RESERVE new 0.1 1 EXPANSION 2 NONSCALING", "Nonscaling filters cannot expand"),
        ("BF.RESERVE new 1e-300 1073741824", "ERR the Bloom filter would need"),
        ("BF.RESERVE new 0.01 10000000", "OOM the Bloom filter needs"),
        ("BF.RESERVE k 0.1 1", "ERR item exists"),
        ("BF.INSERT new NOCREATE ITEMS a", "ERR not found"),
        ("BF.INSERT new ERROR 2 ITEMS a", "Bad error rate"),
        ("BF.INSERT new CAPACITY 5 ITEMS", "ERR wrong number of arguments"),
        ("BF.INSERT new x ITEMS a", "Unknown argument received"),
        ("BF.ADD k b", "ERR non scaling filter is full"),
        ("BF.ADD text a", "WRONGTYPE"),
        ("BF.INFO k x", "Invalid information value"),
        ("BF.LOADCHUNK new 1 x", "ERR received bad data"),
        ("BF.LOADCHUNK new 2 x", "ERR not found"),
        ("BF.LOADCHUNK k 1 x", "ERR received bad data"),
        ("BF.LOADCHUNK k 99 x", "ERR invalid offset"),
        ("BF.LOADCHUNK k 10 xx", "ERR invalid chunk"),
    ],
)
def test_an_invalid_call_changes_nothing(client: Client, call: str, error: str) -> None:
    client.ask("SET", "text", "v")
    client.ask("BF.INSERT", "k", "CAPACITY", 1, "NONSCALING", "ITEMS", "a")
    before = chunks_of(client)
    assert client.ask(*call.split()).text.startswith(error.encode())
    assert (client.ask("DBSIZE"), chunks_of(client)) == (2, before)


@pytest.mark.parametrize("byte", [b"\x00", b"\x3f", b"\xff"])
def test_corrupt_data_is_refused_or_gives_a_working_filter(client: Client, byte: bytes) -> None:
    client.ask("BF.INSERT", "k", "CAPACITY", 1, "ITEMS", "a")
    header, body = chunks_of(client)[0][1], client.ask("DUMP", "k")[:-FOOTER_BYTES]
    calls = [("BF.LOADCHUNK", "k", 1, header[:at] + byte + header[at + 1 :]) for at in range(len(header))]
    calls += [("RESTORE", "k", 0, sealed(body[:at] + byte + body[at + 1 :])) for at in range(1, len(body))]
    for call in calls:
        client.ask("DEL", "k")
        if client.ask(*call) != OK:
            assert client.ask("EXISTS", "k") == 0
            continue
        is_added = not isinstance(client.ask("BF.ADD", "k", "b"), ErrorReply)
        assert client.ask("RESTORE", "k", 0, client.ask("DUMP", "k"), "REPLACE") == OK
        assert client.ask("BF.EXISTS", "k", "b") == is_added


def test_a_replica_gets_only_the_items_that_fitted_into_maxmemory() -> None:
    network, master, replica = pair("--maxmemory", "4mb")
    client = master.connect()
    sizing = ("CAPACITY", 50, "ERROR", "1e-9", "EXPANSION", 32768)
    *answers, error = client.ask("BF.INSERT", "k", *sizing, "ITEMS", *range(60))
    assert answers == [1] * 50 and error.text.startswith(b"OOM ")
    network.settle()
    assert chunks_of(replica.connect()) == chunks_of(client)
