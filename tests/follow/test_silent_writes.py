"""Without PSYNC, every write is found: by its keyspace notification, or in the command statistics."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from threading import Event
from typing import Any
from uuid import uuid4

import pytest
from hypothesis import Phase, given, settings

from redoubt.command_table.declare import WRITE, Row, all_rows
from redoubt.follow import target_shards
from redoubt.follow.checks import Evictions
from redoubt.follow.cutover import Cutover
from redoubt.follow.notifications import Listener
from redoubt.follow.ownership import origin_of
from redoubt.follow.reader import Reader
from redoubt.follow.replicators import ScanReplicator
from redoubt.follow.silent_writes import ANY_KEY, EMPTIED, SilentWrites
from redoubt.follow.source_masters import SourceMasters
from redoubt.follow.values import difference
from redoubt.follow.write_fence import WriteFence
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.source import SourceTopology
from testbed.follow import set_keys
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask
from testbed.processes import ServerProcess, redis_process
from testbed.reference_servers import reference_program
from tests.effort import effort
from tests.redoubt.commands.calls import calls_of

pytestmark = pytest.mark.process

KEYS = [b"k1", b"k2", b"{tag}k3", b"user:1", b"\xff\x00"]
SEEDS = {
    "string": ["SET @ 1"],
    "bitmap": ["SET @ 1"],
    "generic": ["RPUSH @ 2 1", "EXPIRE @ 1000"],
    "list": ["RPUSH @ foo bar foo"],
    "set": ["SADD @ foo bar"],
    "hash": ["HSET @ foo 1 bar 2"],
    "sorted-set": ["ZADD @ 1 foo 2 bar"],
    "geo": ["GEOADD @ 1 1 foo"],
    "hyperloglog": ["PFADD @ foo"],
    "array": ["ARSET @ 0 foo bar"],
    "vector_set": ["VADD @ VALUES 1 1 foo", "VADD @ VALUES 1 2 bar"],
    "stream": [
        "XADD @ 1 a b",
        "XADD @ 2 a b",
        "XGROUP CREATE @ foo 0",
        "XREADGROUP GROUP foo bar STREAMS @ >",
    ],
}
# MIGRATE would connect to the drawn host.
WRITES = [row for row in all_rows() if row.flags & WRITE and row.documentation.group in SEEDS]
WRITES = [row for row in WRITES if row.name != "migrate"]


@contextmanager
def newest_redis() -> Iterator[ServerProcess]:
    with redis_process(*AT_ONCE, "--maxmemory", "200mb", program=reference_program("redis-8.8")) as source:
        yield source


def plausible(word: bytes, group: str) -> bytes:
    """Turn drawn words into indexes and stream IDs that exist."""
    if word.isdigit() and int(word) > 3:
        return b"%d" % (int(word) % 3)
    return b"1" if group == "stream" and word in (b"", b"x y") else word


def test_every_write_command_of_redis_notifies_or_is_swept() -> None:
    with newest_redis() as source:
        [shard] = SourceTopology(ConnectionOptions(), [address(source)]).source_shards()
        reader, listener = Reader(shard.find), Listener(shard)
        silent_writes, effective = SilentWrites(reader), set()
        listener.begin()

        def check(row: Row, words: list[bytes]) -> None:
            group = row.documentation.group
            seeds = [line.encode().replace(b"@", key).split() for line in SEEDS[group] for key in KEYS[:3]]
            type_name = reader.execute_checked([[b"FLUSHALL"], *seeds, [b"TYPE", KEYS[0]]])[-1].text
            before = reader.read(0, KEYS).keys
            listener.receive()
            silent_writes.poll()
            call = [*row.name.encode().split(b"|"), *(plausible(word, group) for word in words)]
            reader.execute([[b"MULTI"], call, [b"EXEC"]])  # A transaction never blocks.
            after, now_ms = reader.read(0, KEYS)
            changed = {(0, key) for key in KEYS if difference(before[key], after[key], now_ms)}
            effective.update([row.name] if changed else [])
            is_notified = changed <= set(listener.receive())
            assert is_notified or silent_writes.poll() & {type_name, ANY_KEY, EMPTIED}, call

        for row in WRITES:
            options = settings(max_examples=effort(test=5, proof=200), phases=[Phase.generate], database=None)
            options(given(calls_of(row))(with_row(check, row)))()
        assert len(effective) > len(WRITES) // 2 and {"vrem", "xack"} & effective
        listener.end()
        reader.close()


def with_row(check: Callable[[Row, list[bytes]], None], row: Row) -> Callable[[Any], None]:
    return lambda call: check(row, call[0])


def test_only_writes_without_a_notification_cause_a_sweep() -> None:
    with newest_redis() as source:
        [shard] = SourceTopology(ConnectionOptions(), [address(source)]).source_shards()
        with closing(Reader(shard.find)) as reader:
            silent_writes = SilentWrites(reader)
            silent_writes.poll()
            for line, scopes in (
                ("SET a 1", set()),
                ("XADD log * a b", set()),
                ("HOTKEYS GET", set()),
                ("VCARD vectors", set()),
                ("VADD vectors VALUES 1 1 a", {b"vectorset"}),
                ("CONFIG RESETSTAT", {ANY_KEY}),
                ("GET a", set()),
            ):
                ask(source, *line.split())
                assert silent_writes.poll() == scopes, line


LATE_WRITES = (
    "VADD old VALUES 2 1 2 second",
    "VADD new VALUES 2 1 2 first",
    "VREM gone first",
    'VSETATTR tagged first {"a":1}',
    "XREADGROUP GROUP group reader STREAMS log >",
)
READS = ("VCARD old", "VCARD new", "EXISTS gone", "VGETATTR tagged first", "XPENDING log group")


@pytest.mark.parametrize("resets_statistics", [False, True])
def test_a_cutover_has_the_silent_writes_from_just_before_the_pause(
    resets_statistics: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    with newest_redis() as source, server_process(*AT_ONCE) as server:
        set_keys(source, 300)
        for key in ("old", "gone", "tagged"):
            ask(source, "VADD", key, "VALUES", 2, 1, 1, "first")
        ask(source, "XADD", "log", "1-1", "a", "b")
        ask(source, "XGROUP", "CREATE", "log", "group", 0)
        pause = WriteFence.close

        def write_and_pause(fence: WriteFence, pause_ms: int) -> None:
            for line in (*LATE_WRITES, *["CONFIG RESETSTAT"] * resets_statistics):
                assert not isinstance(ask(source, *line.split()), ErrorReply)
            pause(fence, pause_ms)

        monkeypatch.setattr(WriteFence, "close", write_and_pause)
        outcome = cut_over(source, server)
        assert (outcome["message"], outcome["verifiedKeys"]) == ("", 304)
        for line in READS:
            assert ask(server, *line.split()) == ask(source, *line.split()), line


def test_a_source_that_hides_its_statistics_needs_stopped_writers(monkeypatch: pytest.MonkeyPatch) -> None:
    info = Reader.info
    monkeypatch.setattr(Reader, "info", lambda self, name: {} if name == "commandstats" else info(self, name))
    with newest_redis() as source, server_process(*AT_ONCE) as server:
        set_keys(source, 3)
        assert "hides INFO commandstats" in cut_over(source, server)["message"]
        assert cut_over(source, server, writersStopped=True)["verifiedKeys"] == 3


def cut_over(source: ServerProcess, server: ServerProcess, **request: bool) -> dict[str, Any]:
    """Copy the source by scanning, and run a cutover in this process."""
    sources = SourceTopology(ConnectionOptions(), [address(source)])
    shards, target = sources.source_shards(), target_shards.connect(ConnectionOptions(), [address(server)])
    target.shards[0].origin = origin_of(sources, shards, target)
    replicator = ScanReplicator(shards, target, lambda keys: None)
    replicator.begin()
    while replicator.is_scanning:
        replicator.step()
    order = {"id": str(uuid4()), "holdMs": 60_000, **request}
    cutover = Cutover(replicator, SourceMasters(sources), target, order, Evictions(), Event())
    while (outcome := cutover.step()) is None:
        replicator.step()
    cutover.close()
    replicator.end()
    target.close()
    return outcome
