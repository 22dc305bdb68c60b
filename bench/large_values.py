"""Measure the longest pause that background work on large values causes.

    python -m bench.large_values [--only WORD] [--rounds 3] [--write docs/reference/benchmarks.md]

As in `bench.pauses`, an in-process node is timed in CPU time. Each dataset goes through these phases, and no
time slice may take 2 ms:

- writes, and a snapshot with writes between its time slices,
- an interrupted and a complete full sync on a replica,
- an AOF rewrite as commands, a slot migration and a flush.

A virtual machine counts steal time as CPU time. To show that noise, each cell has the median of the rounds
before the worst, and the last line times constant work. Use the Python in `.venv-compiled`.
"""

from __future__ import annotations

import argparse
import gc
import hashlib
import logging
import statistics
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from bench.hot_path import START_MS, serve_all_slots, start, take
from bench.pauses import PAUSE_MS_MAX, Pauses
from bench.support.report import WRITE_HELP, Report
from bench.support.workloads import Words
from redoubt.build import BUILD
from redoubt.cluster.migration.source import SLICE_BYTES, SLICE_KEYS
from redoubt.cluster.migration.staging import Staging
from redoubt.cluster.migration.stream import SlotStream
from redoubt.data.key_slot import key_slot
from redoubt.data.keyspace.memory import release_slice
from redoubt.data.keyspace.slot_tables import absorb, continue_absorb
from redoubt.interfaces import LISTEN_CLIENT
from redoubt.persist.aof.command_writer import CommandWriter
from redoubt.persist.snapshot.forkless import Snapshot, begin_snapshot
from redoubt.replication.discard import Discard
from redoubt.replication.sync_receiver import SyncReceiver
from redoubt.resp.replies import encode_command
from redoubt.runtime.loop import GC_THRESHOLDS
from redoubt.runtime.monotonic import clock_us
from redoubt.runtime.system.free_pages import FreePages

TITLE: Final = "Large values"
LARGE: Final = 500_000
# The size of one socket read.
READ_BYTES: Final = 256 * 1024
# The number of elements that change between two time slices. The changes are timed together.
CHANGES: Final = 4
STEADY_PIECES: Final = 30_000
# All keys use this hash tag.
KEY: Final = b"{large}"
DUE_MS: Final = b"%d" % (START_MS + 10**9)
TEXT: Final = b" ".join(b"%d" % number for number in Random(1).choices(range(5000), k=14_000))[: 64 << 10]


class Shape(NamedTuple):
    """A dataset of `parts` elements, and the commands that create or change one element."""

    name: str
    parts: int
    commands: Callable[[int], list[Words]]
    before: tuple[Words, ...] = ()


def shapes() -> Iterator[Shape]:
    """Yield the datasets."""
    score = Random(1).randrange
    yield Shape("sorted set of 500,000", LARGE, lambda at: [[b"ZADD", KEY, b"%d" % score(999), b"m:%d" % at]])
    yield Shape("set of 500,000", LARGE, lambda at: [[b"SADD", KEY, b"member:%d" % at]])
    yield Shape("hash of 500,000", LARGE, lambda at: [[b"HSET", KEY, b"field:%d" % at, b"value:%d" % at]])
    yield Shape("hash of 500,000 fields with TTLs", LARGE, timed_field)
    yield Shape("list of 2,000,000", 4 * LARGE, lambda at: [[b"RPUSH", KEY, b"element:%d" % at]])
    small_packs = [b"CONFIG", b"SET", b"list-max-listpack-size", b"1"]
    yield Shape("list of 500,000 listpacks", LARGE, lambda at: [[b"RPUSH", KEY, b"%d" % at]], (small_packs,))
    # Parsing a command of several megabytes is slow in itself, so create these values beforehand.
    lumps = tuple([b"HSET", KEY, b"lump:%d" % at, TEXT * 64] for at in range(16))
    yield Shape("hash with 16 values of 4 MiB", 64, lambda at: [[b"HSET", KEY, b"%d" % at, b"value"]], lumps)
    group = [b"XGROUP", b"CREATE", KEY, b"group", b"0", b"MKSTREAM"]
    yield Shape("stream of 500,000, all pending", LARGE, pending_entry, (group,))
    zeros = [b"SETBIT", KEY, b"%d" % ((64 << 23) - 1), b"0"]
    yield Shape("string of 64 MiB", 1024, lambda at: [[b"SETRANGE", KEY, b"%d" % (at << 16), TEXT]], (zeros,))
    yield Shape("1,024 strings of 64 KiB", 1024, long_string)
    zstd = [b"CONFIG", b"SET", b"value-compression", b"zstd"]
    yield Shape("1,024 compressed strings of 64 KiB", 1024, long_string, (zstd,))
    yield Shape("833 hashes of 600", LARGE, lambda at: [[b"HSET", key_of(at // 600), b"f:%d" % at, DUE_MS]])
    yield Shape("5,000 sets of 100", LARGE, lambda at: [[b"SADD", key_of(at // 100), b"m:%d" % at]])
    yield Shape("100,000 hashes with a field TTL", 100_000, lambda at: timed_field(at, key_of(at)))
    tracking = [b"CLIENT", b"TRACKING", b"ON"]
    yield Shape("1,000,000 tracked keys", 2 * LARGE, tracked_key, (tracking,))
    yield Shape("array of 500,000", LARGE, lambda at: [[b"ARSET", KEY, b"%d" % at, b"element:%d" % at]])
    bloom = [b"BF.RESERVE", KEY, b"0.01", b"10000000"]
    yield Shape("Bloom filter of 14 MB", 100_000, lambda at: [[b"BF.ADD", KEY, b"%d" % at]], (bloom,))
    # The first path imports the JSON libraries, which is a pause that occurs once per process.
    document = ([b"JSON.SET", KEY, b"$", b"{}"], *json_member(0))
    yield Shape("JSON object of 100,000", 100_000, json_member, document)


def key_of(number: int) -> bytes:
    return b"%s%d" % (KEY, number)


def long_string(at: int) -> list[Words]:
    return [[b"SET", key_of(at), TEXT]]


def json_member(at: int) -> list[Words]:
    return [[b"JSON.SET", KEY, b"$.member%d" % at, b'{"id":%d,"name":"value"}' % at]]


def timed_field(at: int, key: bytes = KEY) -> list[Words]:
    """Return the commands that set a hash field with a TTL."""
    field = b"field:%d" % at
    return [[b"HSET", key, field, b"value"], [b"HPEXPIREAT", key, DUE_MS, b"FIELDS", b"1", field]]


def pending_entry(at: int) -> list[Words]:
    """Return the commands that add a stream entry and deliver it to a consumer."""
    reading = [b"XREADGROUP", b"GROUP", b"group", b"consumer", b"STREAMS", KEY, b">"]
    return [[b"XADD", KEY, b"*", b"field", b"%d" % at], reading]


def tracked_key(at: int) -> list[Words]:
    """Return the commands that set a key and read it."""
    return [[b"SET", key_of(at), b"value"], [b"GET", key_of(at)]]


class Server:
    """An in-process node that serves all slots, and one client."""

    def __init__(self) -> None:
        self.node = start(argparse.Namespace(maxmemory="0", cluster=True))
        self.state = self.node.state
        self.state.latency.clock_us = clock_us
        self.link = self.node.accepted(LISTEN_CLIENT, "127.0.0.1:50000", "127.0.0.1:6379", START_MS)
        serve_all_slots(self.node, self.link)

    def run(self, commands: list[Words], pauses: Pauses) -> None:
        """Time each command separately."""
        for words in commands:
            pauses.timed(partial(take, self.node, self.link, encode_command(words), START_MS))


def written(snapshot: Snapshot, slices: Pauses, between: Callable[[], None]) -> bytes:
    """Write a snapshot in time slices, and call `between` after each."""
    chunks: list[bytes] = []
    while not snapshot.is_done:
        slices.timed(partial(snapshot.write_slice, clock_us))
        chunks += snapshot.take()
        between()
    return b"".join(chunks)


def load(payload: bytes, steps: Pauses, is_broken_off: bool) -> None:
    """Load a full sync as a replica does. If `is_broken_off`, load most of it and then free it."""
    data = b"$%d\r\n%s" % (len(payload), payload[: len(payload) * 9 // 10] if is_broken_off else payload)
    transfer = SyncReceiver(Server().state, "bench", "0" * 40, 0)
    for at in range(0, len(data), READ_BYTES):
        transfer.feed(data[at : at + READ_BYTES])
        while steps.timed(transfer.advance):
            pass
    assert transfer.is_done != is_broken_off
    discard = Discard()
    steps.timed(partial(discard.add, steps.timed(transfer.abandon if is_broken_off else transfer.install)))
    last_reference = [transfer]
    del transfer
    steps.timed(last_reference.clear)
    while not discard.is_empty():
        steps.timed(partial(discard.tick, clock_us))


def move(server: Server, slices: Pauses) -> None:
    """Run the source's and the target's side of a slot migration, including the final handover."""
    stream = SlotStream(server.state.keyspaces, 1 << key_slot(KEY))
    stream.send_parts()
    staging = Staging(Server().state)
    while not stream.is_snapshot_done:
        slices.timed(partial(stream.advance, SLICE_KEYS, SLICE_BYTES))
        for batch in stream.take_keys():
            slices.timed(partial(staging.add, batch, True))
        while staging.is_behind:
            slices.timed(staging.advance)
    target = staging.state.keyspaces[0]
    slices.timed(partial(absorb, target, staging.hidden[0]))
    while slices.timed(partial(continue_absorb, target)):
        pass


def measure(shape: Shape) -> dict[str, Pauses]:
    """Run all phases for one dataset, and return the pauses by phase."""
    found = {
        name: Pauses() for name in ("write", "snapshot", "replica", "rewrite", "slot migration", "flush")
    }
    server, random = Server(), Random(1)
    keyspaces = server.state.keyspaces
    server.run(list(shape.before), Pauses())
    for at in range(shape.parts):
        server.run(shape.commands(at), found["write"])

    def change() -> None:
        commands = [words for _ in range(CHANGES) for words in shape.commands(random.randrange(shape.parts))]
        found["write"].timed(partial(server.run, commands, Pauses()))

    payload = written(begin_snapshot(server.state), found["snapshot"], change)
    for is_broken_off in (True, False):
        load(payload, found["replica"], is_broken_off)
        gc.collect()  # Free the replica.
    written(Snapshot(keyspaces, CommandWriter(), []), found["rewrite"], change)
    move(server, found["slot migration"])
    gc.collect()  # Free the target.
    server.run([[b"FLUSHALL"]], found["flush"])
    while found["flush"].timed(partial(release_slice, keyspaces, clock_us)):
        pass
    return found


def longest_of(shape: Shape) -> dict[str, float]:
    """Run one round, and return the longest pause of each phase in milliseconds."""
    gc.collect()  # Free the previous round's data.
    return {what: max(pauses.durations_ms) for what, pauses in measure(shape).items()}


def steadiness() -> str:
    """Measure the machine's noise by repeating a checksum that takes about one time slice."""
    pieces, data = Pauses(), bytes(1 << 19)
    for _ in range(STEADY_PIECES):
        pieces.timed(partial(hashlib.md5, data, usedforsecurity=False))
    median_ms, longest_ms = statistics.median(pieces.durations_ms), max(pieces.durations_ms)
    return f"noise ({STEADY_PIECES:,} equal checksums): median {median_ms:.1f} ms, max {longest_ms:.1f} ms"


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Measure the longest pause that background work on large values causes."
    )
    parser.add_argument("--only", default="", help="Run only the datasets whose name contains this text.")
    parser.add_argument("--rounds", type=int, default=3, help="Number of rounds.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write, BUILD)
    logging.disable()
    FreePages()  # Configures the allocator as in a server.
    gc.set_threshold(*GC_THRESHOLDS)
    for shape in shapes():
        if options.only in shape.name:
            rounds = [longest_of(shape) for _ in range(options.rounds)]
            for what in rounds[0]:
                longest_ms = [found[what] for found in rounds]
                median_ms = statistics.median(longest_ms)
                verdict = "" if max(longest_ms) < PAUSE_MS_MAX else ", over the limit"
                report.figure(shape.name, f"{median_ms:.1f} ({max(longest_ms):.1f}) ms{verdict}", column=what)
    print(steadiness())
    report.close()


if __name__ == "__main__":
    main()
