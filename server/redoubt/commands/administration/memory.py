"""MEMORY: report the memory usage of keys and of the server, and release free memory.

The numbers come from `redoubt.reports.memory_report` and `redoubt.data.storage.sizes`. MALLOC-STATS describes
Python's allocator, so its output differs from Redis's.

Reference: the MEMORY pages of the Redis documentation.
"""

from __future__ import annotations

import gc
import sys
from typing import TYPE_CHECKING, Final

from redoubt.access.check import permitting_selectors
from redoubt.access.selector import READ
from redoubt.command_table.declare import ADMIN, NOSCRIPT, READONLY, RO, SERVER, command, container
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import OF_ALL_SHARDS, TO_ALL_SHARDS
from redoubt.commands.arguments import Arguments
from redoubt.data.key_slot import key_slot
from redoubt.data.keyspace.memory import usage_of
from redoubt.data.storage.sizes import EXPIRY_BYTES
from redoubt.data.types.value import type_name
from redoubt.reports.key_prefixes import (
    PREFIX_BYTES_MAX,
    SAMPLES_DEFAULT,
    SAMPLES_MAX,
    KeySample,
    delimited_prefix,
)
from redoubt.reports.memory_doctor import doctor_text
from redoubt.reports.memory_report import MemoryReport
from redoubt.reports.memory_sample import SampleStep
from redoubt.resp.replies import OK, CommandError, Double, MapReply, Reply, Verbatim

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.state.server import Session

NUMBER_MAX: Final = (1 << 62) - 1
# MEMORY SAMPLE shortens longer key names, which keeps its replies small.
NAME_BYTES_MAX: Final = 256

container("MEMORY", group=SERVER, since="4.0.0", summary="Inspect memory usage.")


@command(
    "MEMORY USAGE",
    "key [SAMPLES count]",
    group=SERVER,
    flags=READONLY,
    key_flags=RO,
    memory=Memory.READS,
    since="4.0.0",
    complexity="O(1)",
    summary="Return the memory usage of a key in bytes, including its value and table overhead.",
)
def memory_usage(ctx: Session, argv: list[bytes]) -> Reply:
    """Validate SAMPLES but ignore it, because values track their own sizes."""
    arguments = Arguments(argv, 3)
    while arguments.has_more():
        if not arguments.skip_with_value(b"SAMPLES") or arguments.integer() < 0:
            raise arguments.syntax_error()
    value = ctx.db.peek(argv[2], ctx.now_ms)
    return None if value is None else usage_of(ctx.db, argv[2], value)


@command(
    "MEMORY STATS",
    group=SERVER,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(N) for N clients",
    summary="Return a breakdown of the server's memory usage.",
    tips=OF_ALL_SHARDS,
)
def memory_stats(ctx: Session, argv: list[bytes]) -> Reply:
    """Return Redis's fields in Redis's order, followed by Redoubt's four "parts" fields."""
    report = MemoryReport(ctx.state)
    dataset = report.used - report.overhead
    ratio = Double(report.fragmentation_ratio())
    pairs: list[tuple[bytes, Reply]] = [
        (b"peak.allocated", report.peak),
        (b"total.allocated", report.used),
        (b"startup.allocated", report.start_bytes),
        (b"replication.backlog", report.backlog_bytes),
        (b"clients.slaves", report.replica_bytes),
        (b"clients.normal", report.client_bytes),
        (b"cluster.links", report.link_bytes),
        (b"aof.buffer", report.log_bytes),
        (b"lua.caches", report.script_bytes.get("used_memory_scripts_eval", 0)),
        (b"functions.caches", report.script_bytes.get("used_memory_functions", 0)),
    ]
    for keyspace in ctx.state.keyspaces:
        if len(keyspace):
            sizes: list[tuple[bytes, Reply]] = [
                (b"overhead.hashtable.main", keyspace.table_bytes()),
                (b"overhead.hashtable.expires", keyspace.expiring_count * EXPIRY_BYTES),
                (b"overhead.hashtable.slot-to-keys", 0),  # the main table is already organized by slot
            ]
            pairs.append((b"db.%d" % keyspace.database, MapReply(sizes)))
    pairs += [
        (b"overhead.total", report.overhead),
        (b"keys.count", report.keys),
        (b"keys.bytes-per-key", report.dataset // report.keys if report.keys else 0),
        (b"dataset.bytes", dataset),
        (b"dataset.percentage", Double(100 * dataset / max(report.used, 1))),
        (b"peak.percentage", Double(100 * report.used / max(report.peak, 1))),
        (b"allocator.allocated", report.accounted()),
        (b"allocator.active", report.resident_bytes),
        (b"allocator.resident", report.resident_bytes),
        (b"allocator-fragmentation.ratio", ratio),
        (b"allocator-fragmentation.bytes", report.fragmentation_bytes()),
        (b"allocator-rss.ratio", Double(1.0)),
        (b"allocator-rss.bytes", 0),
        (b"rss-overhead.ratio", Double(1.0)),
        (b"rss-overhead.bytes", 0),
        (b"fragmentation", ratio),
        (b"fragmentation.bytes", report.fragmentation_bytes()),
        (b"parts.keys", report.parts.keys),
        (b"parts.expires", report.parts.expiries),
        (b"parts.values", report.parts.values),
        (b"parts.overhead", report.buffers + report.fragmentation_bytes()),
    ]
    return MapReply(pairs)


@command(
    "MEMORY PREFIXES",
    "[DELIMITER delimiter] [DEPTH depth:integer] [COUNT count] [SAMPLES samples:integer]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT,
    memory=Memory.BOUNDED,
    since="8.8.0",
    complexity="O(N) for N samples",
    summary="Estimate the memory of the largest key prefixes from a sample of all databases.",
    tips=OF_ALL_SHARDS,
)
def memory_prefixes(ctx: Session, argv: list[bytes]) -> Reply:
    delimiter, depth, count, samples = b":", 1, 20, SAMPLES_DEFAULT
    arguments = Arguments(argv, 2)
    while arguments.has_more():
        if arguments.skip_with_value(b"DELIMITER"):
            delimiter = arguments.word()
        elif arguments.skip_with_value(b"DEPTH"):
            depth = _positive(arguments, b"DEPTH", PREFIX_BYTES_MAX)
        elif arguments.skip_with_value(b"COUNT"):
            count = _positive(arguments, b"COUNT", SAMPLES_MAX)
        elif arguments.skip_with_value(b"SAMPLES"):
            samples = _positive(arguments, b"SAMPLES", SAMPLES_MAX)
        else:
            raise arguments.syntax_error()
    if not delimiter:
        raise CommandError(b"ERR DELIMITER must not be empty")
    sample = KeySample(ctx.state.keyspaces, samples)
    rows: list[Reply] = []
    for usage in sample.grouped([delimited_prefix(key.name, delimiter, depth) for key in sample.keys], count):
        fields: list[tuple[bytes, Reply]] = [
            (b"prefix", usage.name),
            (b"bytes", round(usage.size_bytes)),
            (b"keys", round(usage.keys)),
            (b"samples", usage.samples),
        ]
        rows.append(MapReply(fields))
    pairs: list[tuple[bytes, Reply]] = [
        (b"keys.count", sample.key_count),
        (b"keys.sampled", len(sample.keys)),
        (b"total.bytes", sample.total_bytes),
        (b"unattributed.bytes", sample.unattributed_bytes()),
        (b"prefixes", rows),
    ]
    return MapReply(pairs)


@command(
    "MEMORY SAMPLE",
    "cursor [SAMPLES samples:integer] [MINBYTES bytes:integer]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT,
    memory=Memory.BOUNDED,
    since="8.8.0",
    complexity="O(1) for each call, and O(N) for a complete iteration over N keys",
    summary="Iterate over all databases, and return a weighted sample of the keys that includes the largest.",
    tips=("nondeterministic_output", "request_policy:special", "response_policy:special"),
)
def memory_sample(ctx: Session, argv: list[bytes]) -> Reply:
    """Return the next cursor, the number of examined keys, and a row for each selected key."""
    samples, certain_bytes = SAMPLES_DEFAULT, NUMBER_MAX
    arguments = Arguments(argv, 2)
    cursor = arguments.integer_between(0, NUMBER_MAX, b"ERR invalid cursor")
    while arguments.has_more():
        if arguments.skip_with_value(b"SAMPLES"):
            samples = _positive(arguments, b"SAMPLES", NUMBER_MAX)
        elif arguments.skip_with_value(b"MINBYTES"):
            certain_bytes = _positive(arguments, b"MINBYTES", NUMBER_MAX)
        else:
            raise arguments.syntax_error()
    assert ctx.row is not None
    selectors = permitting_selectors(ctx.user, ctx.row, argv, ctx.database)
    if not any(one.may_use_every_key(READ) and one.databases is None for one in selectors):
        raise CommandError(b"NOPERM MEMORY SAMPLE requires read access to all keys of all databases")
    step = SampleStep(ctx.state.keyspaces, samples, certain_bytes)
    cursor = step.run(cursor)
    rows: list[Reply] = [_sampled_key(keyspace, key, weight) for keyspace, key, weight in step.selected]
    return [b"%d" % cursor, step.examined, rows]


def _sampled_key(keyspace: Keyspace, key: bytes, weight: float) -> Reply:
    value = keyspace.get(key)
    assert value is not None
    size, has_ttl = usage_of(keyspace, key, value), int(keyspace.expire_at(key) != 0)
    name = key[:NAME_BYTES_MAX]
    return [name, len(key), keyspace.database, key_slot(key), type_name(value), size, has_ttl, Double(weight)]


def _positive(arguments: Arguments, option: bytes, maximum: int) -> int:
    return arguments.integer_between(1, maximum, b"ERR %s must be between 1 and %d" % (option, maximum))


@command(
    "MEMORY DOCTOR",
    group=SERVER,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(N) for N clients",
    summary="Report memory problems and suggest remedies.",
    tips=OF_ALL_SHARDS,
)
def memory_doctor(ctx: Session, argv: list[bytes]) -> Reply:
    return Verbatim(doctor_text(ctx.state).encode())


@command(
    "MEMORY MALLOC-STATS",
    group=SERVER,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(1)",
    summary="Return statistics of Python's memory allocator.",
    tips=OF_ALL_SHARDS,
)
def memory_malloc_stats(ctx: Session, argv: list[bytes]) -> Reply:
    generations = " ".join(map(str, gc.get_count()))
    blocks = sys.getallocatedblocks()
    text = f"allocator: pymalloc\nallocated blocks: {blocks}\ncollector counts: {generations}\n"
    return Verbatim(text.encode())


@command(
    "MEMORY PURGE",
    group=SERVER,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(N) for N live Python containers",
    summary="Release unused memory to the operating system.",
    tips=TO_ALL_SHARDS,
)
def memory_purge(ctx: Session, argv: list[bytes]) -> Reply:
    """Clear the interpreter's free lists, then return the allocator's free memory to the OS."""
    gc.collect()
    ctx.state.process.release_memory()
    return OK
