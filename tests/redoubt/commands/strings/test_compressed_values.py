"""Commands on compressed values: the same answers, files and propagation as without compression."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from redoubt.data.storage.compression import CompressedText, CompressionStats
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.hash import Hash
from redoubt.data.types.value import GrowableText, size_of
from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Client, Harness
from tests.redoubt.reports.test_memory_sums import Writer, check_sums

TEXT = b"".join(b'{"id":%d,"plan":"free"},' % number for number in range(100))
OTHER = TEXT.replace(b"free", b"paid")
LENGTH = len(TEXT)
ON = ("--value-compression", "lz4", "--value-compression-min-bytes", "64")


def both(*words: str) -> list[Harness]:
    """Return a server without compression and one with it."""
    return [Harness(*words), Harness(*ON, *words)]


def stats_of(harness: Harness) -> CompressionStats:
    return harness.node.state.limits.compression.stats


def stored(harness: Harness, key: bytes) -> Any:
    return harness.node.state.keyspaces[0].get(key)


@pytest.mark.parametrize(
    "command",
    [
        ["GET", "k"], ["GETRANGE", "k", 5, 40], ["GETRANGE", "k", -40, -3], ["SUBSTR", "k", 0, -1],
        ["STRLEN", "k"], ["MGET", "k", "l", "missing"], ["GETDEL", "k"], ["GETSET", "k", "v"],
        ["GETEX", "k", "EX", 10], ["GETEX", "k", "PERSIST"], ["SET", "k", "v", "GET"],
        ["SET", "k", OTHER, "XX", "GET"], ["SETNX", "k", OTHER], ["MSETNX", "new", OTHER, "k", "v"],
        ["APPEND", "k", "tail"], ["APPEND", "new", TEXT], ["SETRANGE", "k", 3, "patch"],
        ["SETRANGE", "k", LENGTH + 100, "patch"], ["SETRANGE", "k", 3, ""], ["GETBIT", "k", 77],
        ["SETBIT", "k", 77, 1], ["BITCOUNT", "k"], ["BITCOUNT", "k", 3, 900, "BIT"], ["BITPOS", "k", 1, 700],
        ["BITOP", "XOR", "d", "k", "l"], ["BITOP", "NOT", "d", "k"], ["BITFIELD", "k", "GET", "u8", 100],
        ["BITFIELD", "k", "INCRBY", "i16", 80, 5], ["BITFIELD", "k", "SET", "u8", "#2", 5, "GET", "u8", "#2"],
        ["BITFIELD_RO", "k", "GET", "i64", 9], ["LCS", "k", "l"], ["LCS", "k", "l", "LEN"], ["INCR", "k"],
        ["INCRBYFLOAT", "k", "1.5"], ["DECRBY", "k", 3], ["PFADD", "k", "x"], ["PFCOUNT", "k"],
        ["SORT", "names", "BY", "nosort", "GET", "*"], ["SORT", "names", "ALPHA", "BY", "*"],
        ["SORT", "names", "BY", "*"], ["OBJECT", "ENCODING", "k"], ["TYPE", "k"], ["EXISTS", "k", "k"],
        ["DUMP", "k"], ["COPY", "k", "new"], ["RENAME", "k", "l"], ["RENAMENX", "k", "new"], ["MOVE", "k", 1],
        ["DEL", "k", "l"], ["UNLINK", "k"], ["LPUSH", "k", "v"], ["HGET", "k", "f"], ["SADD", "k", "m"],
        ["DEBUG", "DIGEST-VALUE", "k"], ["EVAL", "return redis.call('GET', KEYS[1]) .. 'x'", 1, "k"],
        ["EVAL", "return redis.call('SET', KEYS[1], redis.call('GET', KEYS[2]))", 2, "k", "l"],
        ["SCAN", 0, "TYPE", "string"],
    ],
    ids=lambda command: " ".join(str(word)[:20] for word in command),
)  # fmt: skip
def test_command_on_a_compressed_string(command: list[Any]) -> None:
    replies, contents = [], []
    for harness in both("--enable-debug-command", "yes"):
        client = harness.connect()
        client.ask("MSET", "k", TEXT, "l", OTHER)
        client.ask("RPUSH", "names", "k", "l")
        replies.append(client.ask(*command))
        contents.append((client.ask("DEBUG", "DIGEST"), client.ask("MGET", "k", "l", "d", "new")))
        check_sums(harness.node.state.keyspaces)
    assert replies[0] == replies[1]
    assert contents[0] == contents[1]


HASH_COMMANDS: list[list[Any]] = [
    ["HGET", "h", "f"], ["HMGET", "h", "f", "g", "x"], ["HGETALL", "h"], ["HVALS", "h"], ["HKEYS", "h"],
    ["HSTRLEN", "h", "f"], ["HEXISTS", "h", "f"], ["HSET", "h", "f", "1"], ["HSET", "h", "n", TEXT],
    ["HSETNX", "h", "f", "x"], ["HDEL", "h", "f"], ["HINCRBY", "h", "f", 1], ["HINCRBYFLOAT", "h", "f", "1"],
    ["HRANDFIELD", "h", 3, "WITHVALUES"], ["HRANDFIELD", "h", -5, "WITHVALUES"], ["HSCAN", "h", 0],
    ["HEXPIRE", "h", 100, "FIELDS", 1, "f"], ["COPY", "h", "new"], ["RENAME", "h", "new"], ["DUMP", "h"],
    ["HGETDEL", "h", "FIELDS", 1, "f"], ["HGETEX", "h", "PX", 5000, "FIELDS", 1, "f"],
    ["HSETEX", "h", "PX", 5000, "FIELDS", 1, "f", OTHER], ["OBJECT", "ENCODING", "h"],
    ["SORT", "names", "BY", "nosort", "GET", "*->f"], ["SORT", "names", "ALPHA", "BY", "*->f"],
    ["DEBUG", "DIGEST-VALUE", "h"],
]  # fmt: skip


@pytest.mark.parametrize(
    "command", HASH_COMMANDS, ids=lambda words: " ".join(str(word)[:20] for word in words)
)
def test_command_on_a_hash_with_compressed_fields(command: list[Any]) -> None:
    replies, contents = [], []
    for harness in both("--enable-debug-command", "yes"):
        client = harness.connect()
        client.ask("HSET", "h", "f", TEXT, "g", OTHER, "short", "1")
        client.ask("RPUSH", "names", "h", "missing")
        replies.append(client.ask(*command))
        contents.append(
            (client.ask("DEBUG", "DIGEST"), client.ask("HGETALL", "h"), client.ask("HGETALL", "new"))
        )
        check_sums(harness.node.state.keyspaces)
    assert replies[0] == replies[1]
    assert contents[0] == contents[1]
    assert stats_of(harness).kept >= 2


def test_fields_are_compressed_in_tables_and_not_in_packs() -> None:
    harness = Harness(*ON, "--hash-max-listpack-value", "5000")
    client = harness.connect()
    client.ask("HSET", "packed", "f", TEXT)
    assert stats_of(harness).kept == 0
    client.ask("CONFIG", "SET", "hash-max-listpack-value", 64)
    client.ask("HSET", "table", "f", TEXT, "g", "short")
    table = stored(harness, b"table").table
    assert isinstance(table.get(b"f"), CompressedText) and table.get(b"g") == b"short"
    twin = stored(harness, b"table").copy()
    assert isinstance(twin, Hash) and twin.table is not None and twin.table.get(b"f") is table.get(b"f")
    assert client.ask("MEMORY", "USAGE", "table") < LENGTH


def test_info_reports_compression_and_resetstat_clears_the_counters() -> None:
    harness = Harness(*ON)
    client = harness.connect()
    client.ask(
        "MSET", "k", TEXT, "noise", Random(1).randbytes(4096), "useless", Random(2).randbytes(99).hex()
    )
    client.ask("GET", "k")
    said = info_of(client)
    assert said["compressed_values"] == 1
    usage = size_of(stored(harness, b"k"))
    assert said["compressed_bytes"] == usage
    assert said["compression_saved_bytes"] == size_of_bytes(TEXT) - usage
    names = ("compressions", "compressions_useless", "compressions_skipped", "decompressions")
    assert [said[name] for name in names] == [1, 1, 1, 1]
    assert said["compression_usec"] >= 0 and said["decompression_usec"] >= 0
    client.ask("CONFIG", "RESETSTAT")
    said = info_of(client)
    assert [said[name] for name in names] == [0, 0, 0, 0]
    assert said["compressed_values"] == 1


def info_of(client: Client) -> dict[str, int]:
    found = client.info("memory") | client.info("stats")
    return {name: int(value) for name, value in found.items() if "compress" in name}


class LongWriter(Writer):
    """Draws texts of which many are worth compressing."""

    def text(self) -> bytes:
        return b"%d" % self.random.randrange(300) * self.random.choice((1, 1, 60, 200))


@pytest.mark.parametrize("name", ["lz4", "zstd"])
def test_no_sequence_of_commands_shows_a_difference(name: str) -> None:
    words = ("--appendonly", "yes", "--enable-debug-command", "yes")
    plain, packed = both(*words)
    clients = [plain.connect(), packed.connect()]
    assert clients[1].ask("CONFIG", "SET", "value-compression", name) == OK
    writer = LongWriter(5, "")
    for step in range(1500):
        ask_both(clients, writer.command())
        if step % 10 == 0:
            ask_both(clients, ["DUMP", writer.key()])
        if step % 100 == 0:
            plain.advance(50)
            packed.advance(50)
            ask_both(clients, ["DEBUG", "DIGEST"])
            check_sums(packed.node.state.keyspaces)
    assert stats_of(packed).kept > 100
    assert stats_of(packed).values > 10
    logs = [[data for path, data in harness.files.items() if "incr" in path] for harness in (plain, packed)]
    assert logs[0] == logs[1] != []


def ask_both(clients: list[Client], command: list[Any]) -> None:
    expected, found = (client.ask(*command) for client in clients)
    assert expected == found, command


def test_removing_a_compressed_value_updates_the_statistics() -> None:
    harness = Harness(*ON)
    client = harness.connect()
    for ending in (
        ["DEL", "k"],
        ["FLUSHALL"],
        ["SET", "k", "v"],
        ["APPEND", "k", "v"],
        ["SET", "k", TEXT, "PX", 1],
    ):
        client.ask("SET", "k", TEXT)
        assert stats_of(harness).values == 1
        client.ask(*ending)
        harness.advance(200)
        assert (stats_of(harness).values, stats_of(harness).saved_bytes()) == (0, 0), ending
        client.ask("FLUSHALL")


def test_a_string_changed_in_place_stays_plain_until_it_is_written_whole() -> None:
    harness = Harness(*ON)
    client = harness.connect()
    client.ask("SET", "k", TEXT)
    assert isinstance(stored(harness, b"k"), CompressedText)
    client.ask("APPEND", "k", "x")
    assert isinstance(stored(harness, b"k"), GrowableText)
    client.ask("SET", "k", TEXT)
    assert isinstance(stored(harness, b"k"), CompressedText)


def test_used_memory_is_that_of_the_compressed_form() -> None:
    used = []
    for harness in both():
        client = harness.connect()
        client.ask("SET", "k", TEXT)
        used.append(harness.node.state.keyspaces[0].value_bytes)
        usage = client.ask("MEMORY", "USAGE", "k")
        assert used[-1] < usage < used[-1] + 700
    assert used[1] < used[0] * 3 / 4


def test_compression_directives_apply_only_to_later_writes() -> None:
    harness = Harness()
    client = harness.connect()
    assert client.ask("CONFIG", "GET", "value-compression*") == [
        b"value-compression",
        b"no",
        b"value-compression-min-bytes",
        b"1024",
    ]
    client.ask("SET", "before", TEXT)
    assert client.ask("CONFIG", "SET", "value-compression", "zstd") == OK
    client.ask("MSET", "k", TEXT, "short", TEXT[:1023])
    assert client.ask("CONFIG", "SET", "value-compression-min-bytes", "1000b") == OK
    client.ask("SET", "shorter", TEXT[:1023])
    assert client.ask("CONFIG", "SET", "value-compression", "no") == OK
    client.ask("SET", "after", TEXT)
    forms = [type(stored(harness, key)) for key in (b"before", b"k", b"short", b"shorter", b"after")]
    assert forms == [bytes, CompressedText, bytes, CompressedText, bytes]
    assert client.ask("MGET", "before", "k", "after") == [TEXT] * 3
    refused = client.ask("CONFIG", "SET", "value-compression", "gzip")
    assert isinstance(refused, ErrorReply) and b"argument" in refused.text


@pytest.mark.parametrize("is_preamble", ["yes", "no"])
def test_files_hold_standard_forms_and_are_compressed_again_when_loaded(is_preamble: str) -> None:
    words = ("--appendonly", "yes", "--aof-use-rdb-preamble", is_preamble)
    files: list[dict[str, bytes]] = []
    for harness in both(*words):
        client = harness.connect()
        client.ask("MSET", "k", TEXT, "l", OTHER)
        client.ask("HSET", "h", "f", TEXT, "g", "1")
        client.ask("SAVE")
        client.ask("BGREWRITEAOF")
        harness.advance(3000)
        files.append(harness.files)
    assert {path: len(data) for path, data in files[0].items()} == {
        path: len(data) for path, data in files[1].items()
    }
    again = Harness(*ON, *words, files=files[0])
    again.advance(1000)
    assert again.connect().ask("MGET", "k", "l") == [TEXT, OTHER]
    assert isinstance(stored(again, b"k"), CompressedText)


def test_a_restored_value_is_compressed_and_dumps_as_before() -> None:
    plain, packed = both()
    source, target = plain.connect(), packed.connect()
    source.ask("SET", "k", TEXT)
    payload = source.ask("DUMP", "k")
    assert target.ask("RESTORE", "k", 0, payload) == OK
    assert isinstance(stored(packed, b"k"), CompressedText)
    assert target.ask("DUMP", "k") == payload
