"""Files, payloads and full syncs have the format that their reader understands."""

from __future__ import annotations

import pytest

from redoubt.data.storage.limits import Limits
from redoubt.data.types.hash import Hash
from redoubt.persist.codec.formats import format_of_server
from redoubt.persist.rdb import payload
from redoubt.persist.snapshot.stream_version import StreamVersion
from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import START_MS, Client, Harness
from tests.redoubt.replication.network import pair, replication_of

DUE_MS = START_MS + 1_000_000
DUMP = "/data/dump.rdb"


def fill(client: Client, count: int = 3) -> None:
    client.ask("HSET", "h", *(word for number in range(count) for word in (f"f{number}", "v" * 20)))
    client.ask("HPEXPIREAT", "h", DUE_MS, "FIELDS", 1, "f0")
    client.ask("HPEXPIREAT", "h", DUE_MS + 1, "FIELDS", 1, "f1")


def content(client: Client) -> tuple[object, object]:
    return sorted(client.ask("HGETALL", "h")), client.ask("HPEXPIRETIME", "h", "FIELDS", 3, "f0", "f1", "f2")


@pytest.mark.parametrize("count", [3, 2000])
def test_valkeys_format_holds_the_field_ttls(count: int) -> None:
    harness = Harness("--rdb-format", "valkey")
    client = harness.connect()
    client.ask("SAVE")
    assert harness.files[DUMP][:9] == b"REDIS0010"
    fill(client, count)
    client.ask("SAVE")
    assert harness.files[DUMP][:9] == b"VALKEY080"
    restarted = Harness(files=dict(harness.files)).connect()
    assert content(restarted) == content(client)
    dumped = client.ask("DUMP", "h")
    assert (dumped[0], payload.version_of(dumped)) == (22, 80)
    assert restarted.ask("RESTORE", "h", 0, dumped, "REPLACE") == OK
    assert content(restarted) == content(client)


@pytest.mark.parametrize(
    ("setting", "options", "magic"),
    [
        ("auto", "capa psync2", b"REDIS0012"),
        ("valkey", "capa psync2", b"VALKEY080"),
        ("auto", "version 9.1.0", b"VALKEY080"),
        ("valkey", "capa redoubt version 7.4.0", b"REDIS0012"),
        ("valkey", "capa redoubt capa rdb-14 version 9.0.0", b"REDIS0012"),
    ],
)
def test_a_full_sync_has_the_format_that_the_replica_announces(
    setting: str, options: str, magic: bytes
) -> None:
    harness = Harness("--rdb-format", setting, "--repl-diskless-sync-delay", "0")
    fill(harness.connect())
    replica = harness.connect()
    assert replica.ask("REPLCONF", "capa", "eof", *options.split()) == OK
    replica.received = b""
    replica.send(b"PSYNC ? -1\r\n")
    harness.advance(100)
    assert replica.received.split(b"\r\n", 2)[2][:9] == magic


@pytest.mark.parametrize("request_line", ["PSYNC ? -1", "SYNC"])
def test_valkey_8_is_refused_before_a_snapshot_that_it_cannot_load(request_line: str) -> None:
    harness = Harness()
    client, replica = harness.connect(), harness.connect()
    fill(client)
    replica.ask("REPLCONF", "version", "8.1.1")
    reply = replica.ask(*request_line.split())
    assert isinstance(reply, ErrorReply) and b"hash field TTLs" in reply.text
    assert client.info("stats")["sync_full"] == "0"


def test_a_restored_hash_reaches_replicas_in_the_oldest_format() -> None:
    network, master, replica = pair()
    client = master.connect()
    fill(client)
    dumped = client.ask("DUMP", "h")
    client.ask("DEL", "h")
    offset = replication_of(master).offset
    client.ask("RESTORE", "h", 0, dumped)
    network.settle()
    backlog = replication_of(master).stream.backlog
    assert backlog is not None
    plain = payload.restore(dumped)
    assert isinstance(plain, Hash)
    plain.persist(b"f0")
    plain.persist(b"f1")
    assert payload.dump(plain) in b"".join(backlog.since(offset + 1))
    assert content(replica.connect()) == content(client)
    assert content(client)[1] == [DUE_MS, DUE_MS + 1, -1]


@pytest.mark.parametrize("fields_per_time", [1, 1500])
def test_a_large_restored_hash_keeps_every_field_ttl_on_the_replica(fields_per_time: int) -> None:
    network, master, replica = pair()
    client = master.connect()
    fields = [f"f{number}" for number in range(3000)]
    client.ask("HSET", "h", "lasting", "v", *(word for field in fields for word in (field, "v" * 400)))
    for first in range(0, len(fields), fields_per_time):
        client.ask(
            "HPEXPIREAT",
            "h",
            DUE_MS + first,
            "FIELDS",
            fields_per_time,
            *fields[first : first + fields_per_time],
        )
    dumped = client.ask("DUMP", "h")
    assert payload.is_large(payload.restore(dumped))
    assert client.ask("RESTORE", "copy", DUE_MS, dumped, "ABSTTL") == OK
    network.settle()
    for reader in (client, replica.connect()):
        assert reader.ask("PEXPIRETIME", "copy") == DUE_MS
        for name, *words in (("HMGET",), ("HPEXPIRETIME", "FIELDS", 3001)):
            assert reader.ask(name, "copy", *words, "lasting", *fields) == client.ask(
                name, "h", *words, "lasting", *fields
            )


@pytest.mark.parametrize(
    ("info", "name"),
    [
        ({"redis_version": "7.0.15"}, "redis-7.0"),
        ({"redis_version": "8.0.2"}, "redis-7.4"),
        ({"redis_version": "8.6.2"}, "redis-8.6"),
        ({"redis_version": "8.10.0"}, "redis-8.8"),
        ({"redis_version": "7.2.4", "valkey_version": "8.1.1"}, "redis-7.0"),
        ({"redis_version": "7.2.4", "valkey_version": "9.0.3"}, "valkey"),
        ({"redis_version": "7.2.4", "valkey_version": "10.0.0"}, "valkey-9.1"),
        ({"redis_version": "7.2.4", "redoubt_version": "0.1.0"}, "auto"),
        ({"redis_version": "unknown"}, "redis-7.0"),
        ({}, "auto"),
    ],
)
def test_tools_choose_the_format_by_the_targets_release(info: dict[str, str], name: str) -> None:
    assert format_of_server(info).name == name


def test_the_stream_version_falls_only_after_a_snapshot_that_saw_everything() -> None:
    limits = Limits()
    limits.stream_rdb_version = 14
    StreamVersion(limits, sees_all_keys=False).complete(0)
    overtaken = StreamVersion(limits, sees_all_keys=True)
    last = StreamVersion(limits, sees_all_keys=True)
    overtaken.complete(0)
    assert (last.version, limits.earlier_stream_rdb_version) == (14, 14)
    limits.stream_rdb_version = 13  # A command creates state during the snapshot.
    last.complete(0)
    after = StreamVersion(limits, sees_all_keys=True)
    after.complete(0)
    assert (after.version, StreamVersion(limits, sees_all_keys=True).version) == (13, 0)


@pytest.mark.parametrize(
    ("setting", "version"), [("auto", 14), ("redis-8.6", 13), ("redis-7.4", 10), ("valkey", 10)]
)
def test_a_stream_with_newer_state_is_written_for_the_named_server(setting: str, version: int) -> None:
    harness = Harness("--rdb-format", setting)
    client = harness.connect()
    client.pipeline("XADD s IDMP p i * f v", "XADD s 99999999999999-1 f v", "XGROUP CREATE s g 0")
    client.pipeline("XREADGROUP GROUP g c STREAMS s >", "XNACK s g FAIL IDS 1 99999999999999-1", "SAVE")
    assert harness.files[DUMP][:9] == b"REDIS%04d" % version
    assert payload.version_of(client.ask("DUMP", "s")) == version
    restarted = Harness(files=dict(harness.files)).connect()
    assert (restarted.ask("XLEN", "s"), restarted.ask("XPENDING", "s", "g")[0]) == (2, 2)
    assert payload.version_of(restarted.ask("DUMP", "s")) == version
    client.pipeline("DEL s", "SAVE", "SAVE")
    assert harness.files[DUMP][:9] == b"REDIS0010"
