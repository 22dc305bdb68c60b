"""The general server metrics: memory, keys, clients, commands, latency and traffic.

A command has its own latency histogram only after it has been sampled, because 240 histograms of 21 buckets
would make every scrape expensive. The histograms for the classes read, write and other always exist.

Importing this module registers the families. Persistence, replication and the cluster register their own.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import DURATION_BITS_MAX, READONLY, WRITE, Row, all_rows
from redoubt.command_table.gates import GATE_BUSY
from redoubt.reports import metrics
from redoubt.reports.memory_report import MemoryReport
from redoubt.reports.metrics import Family, Sample, counter, gauge, histogram, labels
from redoubt.state.clients import CHANNEL, PATTERN, SHARD_CHANNEL
from redoubt.version import REDOUBT_VERSION

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

DURATION_BOUNDS_S: Final = [(1 << bits) / 1_000_000 for bits in range(DURATION_BITS_MAX)]
_BOUNDS_US: Final = [float(1 << bits) for bits in range(DURATION_BITS_MAX)]

UP: Final = gauge("redis_up", "Always 1 while the server responds.")
INSTANCE: Final = gauge(
    "redis_instance_info",
    "Always 1. The labels give the role, versions, mode and eviction policy of the server.",
)
UPTIME: Final = gauge("redis_uptime_in_seconds", "Seconds since the server started.")
START: Final = gauge("redis_start_time_seconds", "Unix time at which the server started.")

MEMORY_USED: Final = gauge("redis_memory_used_bytes", "Memory used by the dataset and buffers, in bytes.")
MEMORY_DATASET: Final = gauge("redis_memory_used_dataset_bytes", "Used memory excluding overhead, in bytes.")
MEMORY_OVERHEAD: Final = gauge(
    "redis_memory_used_overhead_bytes", "Memory used by key tables, TTLs and buffers, in bytes."
)
MEMORY_START: Final = gauge(
    "redis_memory_used_startup_bytes", "Memory that the process used at startup, in bytes."
)
MEMORY_RSS: Final = gauge("redis_memory_used_rss_bytes", "Resident set size (RSS) of the process in bytes.")
MEMORY_PEAK: Final = gauge("redis_memory_used_peak_bytes", "Peak used memory in bytes.")
MEMORY_MAX: Final = gauge("redis_memory_max_bytes", "Value of maxmemory in bytes, or 0 if unlimited.")
MEMORY_RATIO: Final = gauge(
    "redis_mem_fragmentation_ratio", "Ratio of RSS to the memory that the server accounts for."
)
MEMORY_UNCOUNTED: Final = gauge(
    "redis_mem_not_counted_for_eviction_bytes",
    "Bytes in replica buffers, which do not count toward maxmemory.",
)
MEMORY_PART: Final = gauge(
    "redoubt_memory_bytes", "Memory in bytes by component (label part). The components add up to the RSS."
)

COMPRESSED: Final = gauge("redoubt_compressed_values", "Number of strings and hash fields stored compressed.")
COMPRESSED_BYTES: Final = gauge("redoubt_compressed_bytes", "Memory used by compressed values, in bytes.")
COMPRESSION_SAVED: Final = gauge(
    "redoubt_compression_saved_bytes", "Memory saved by value compression, in bytes."
)
COMPRESSIONS: Final = counter(
    "redoubt_compressions_total",
    "Number of values considered for compression, by result: kept (stored compressed), useless (saved too "
    "little) or skipped (looked random).",
)
COMPRESSION_TIME: Final = counter("redoubt_compression_seconds_total", "Seconds spent compressing values.")
DECOMPRESSIONS: Final = counter("redoubt_decompressions_total", "Number of reads that decompressed a value.")
DECOMPRESSION_TIME: Final = counter(
    "redoubt_decompression_seconds_total", "Seconds spent decompressing values."
)

DB_KEYS: Final = gauge("redis_db_keys", "Number of keys, by database.")
DB_EXPIRING: Final = gauge("redis_db_keys_expiring", "Number of keys with a TTL, by database.")
DB_TTL: Final = gauge(
    "redis_db_avg_ttl_seconds", "Average TTL in seconds of the keys that have a TTL, by database."
)
EXPIRED: Final = counter("redis_expired_keys_total", "Number of keys deleted because their TTL expired.")
EXPIRED_FIELDS: Final = counter(
    "redis_expired_subkeys_total", "Number of hash fields deleted because their TTL expired."
)
EVICTED: Final = counter("redis_evicted_keys_total", "Number of keys evicted because of maxmemory.")
EVICTED_CLIENTS: Final = counter(
    "redis_evicted_clients_total", "Number of clients disconnected because of maxmemory-clients."
)
HITS: Final = counter("redis_keyspace_hits_total", "Number of key lookups that found the key.")
MISSES: Final = counter("redis_keyspace_misses_total", "Number of key lookups that did not find the key.")

CLIENTS: Final = gauge(
    "redis_connected_clients", "Number of client connections, excluding replication links."
)
CLIENTS_BLOCKED: Final = gauge("redis_blocked_clients", "Number of clients that are blocked in a command.")
CLIENTS_MAX: Final = gauge("redis_max_clients", "Value of maxclients.")
CLIENTS_RESERVED: Final = gauge(
    "redoubt_reserved_connections",
    "Number of open control-plane connections beyond maxclients.",
)
SCRIPT_BUSY: Final = gauge("redoubt_script_busy", "1 while a long script makes commands fail with BUSY.")
ACCEPTED: Final = counter("redis_connections_received_total", "Number of connections accepted.")
REJECTED: Final = counter(
    "redis_rejected_connections_total", "Number of connections rejected because of maxclients."
)
CHANNELS: Final = gauge("redis_pubsub_channels", "Number of Pub/Sub channels with subscribers.")
PATTERNS: Final = gauge("redis_pubsub_patterns", "Number of Pub/Sub patterns with subscribers.")
SHARD_CHANNELS: Final = gauge("redis_pubsubshard_channels", "Number of shard channels with subscribers.")
TRACKING: Final = gauge(
    "redis_tracking_clients", "Number of clients with tracking enabled for client-side caching."
)
TRACKED_KEYS: Final = gauge("redis_tracking_total_keys", "Number of keys tracked for client-side caching.")
TRACKED_ITEMS: Final = gauge(
    "redis_tracking_total_items", "Number of key and client pairs tracked for client-side caching."
)
TRACKED_PREFIXES: Final = gauge(
    "redis_tracking_total_prefixes", "Number of key prefixes tracked in BCAST mode."
)
INPUT: Final = counter("redis_net_input_bytes_total", "Bytes read from clients.")
OUTPUT: Final = counter("redis_net_output_bytes_total", "Bytes written to clients.")

PROCESSED: Final = counter("redis_commands_processed_total", "Number of commands processed.")
RATE: Final = gauge(
    "redis_instantaneous_ops_per_sec",
    "Throughput in commands per second, averaged over the last 1.6 seconds.",
)
ERRORS: Final = counter("redis_errors_total", "Number of error replies, by error code.")
CALLS: Final = counter("redis_commands_total", "Number of calls, by command.")
DURATION: Final = counter(
    "redis_commands_duration_seconds_total",
    "Execution time in seconds, by command. Estimated from sampled calls.",
)
CALLS_REJECTED: Final = counter(
    "redis_commands_rejected_calls_total", "Number of calls rejected before execution, by command."
)
CALLS_FAILED: Final = counter(
    "redis_commands_failed_calls_total", "Number of calls that failed during execution, by command."
)
CLASS_LATENCY: Final = histogram(
    "redoubt_command_latency_seconds",
    "Latency of sampled calls in seconds, by command class: read, write or other.",
)
LATENCY: Final = histogram(
    "redis_commands_latencies_usec", "Latency of sampled calls in microseconds, by command."
)

CPU_SYSTEM: Final = counter("redis_cpu_sys_seconds_total", "System CPU time of the server in seconds.")
CPU_USER: Final = counter("redis_cpu_user_seconds_total", "User CPU time of the server in seconds.")
CPU_CHILD_SYSTEM: Final = counter(
    "redis_cpu_sys_children_seconds_total", "System CPU time of child processes in seconds."
)
CPU_CHILD_USER: Final = counter(
    "redis_cpu_user_children_seconds_total", "User CPU time of child processes in seconds."
)


def identity(state: ServerState) -> list[Sample]:
    """Collect the versions, the role and the uptime."""
    about = labels(
        [
            ("role", "slave" if state.replication.is_replica else "master"),
            ("redis_version", state.config.reported_version()),
            ("redoubt_version", REDOUBT_VERSION),
            ("redis_mode", "cluster" if state.config.is_cluster_mode else "standalone"),
            ("maxmemory_policy", state.config.maxmemory_policy),
            ("os", state.process.operating_system),
            ("tcp_port", str(state.config.port)),
            ("run_id", state.run_id),
            ("process_id", str(state.process.pid)),
        ]
    )
    return [
        UP.sample(1),
        INSTANCE.sample(1, about),
        UPTIME.sample((state.now_ms - state.start_ms) // 1000),
        START.sample(state.unix_of(state.start_ms) // 1000),
    ]


def memory(state: ServerState) -> list[Sample]:
    """Collect the memory breakdown."""
    report = MemoryReport(state)
    samples = [
        MEMORY_USED.sample(report.used),
        MEMORY_DATASET.sample(report.used - report.overhead),
        MEMORY_OVERHEAD.sample(report.overhead),
        MEMORY_START.sample(report.start_bytes),
        MEMORY_RSS.sample(report.resident_bytes),
        MEMORY_PEAK.sample(report.peak),
        MEMORY_MAX.sample(state.config.maxmemory),
        MEMORY_RATIO.sample(round(report.fragmentation_ratio(), 4)),
        MEMORY_UNCOUNTED.sample(report.uncounted),
    ]
    for part, size in (
        ("keys", report.parts.keys),
        ("expires", report.parts.expiries),
        ("values", report.parts.values),
        ("buffers", report.buffers),
        ("startup", report.start_bytes),
        ("fragmentation", report.fragmentation_bytes()),
    ):
        samples.append(MEMORY_PART.sample(size, f'part="{part}"'))
    return samples


def compression(state: ServerState) -> list[Sample]:
    """Collect the savings and the CPU time of value-compression."""
    stats = state.limits.compression.stats
    return [
        COMPRESSED.sample(stats.values),
        COMPRESSED_BYTES.sample(stats.packed_bytes),
        COMPRESSION_SAVED.sample(stats.saved_bytes()),
        COMPRESSIONS.sample(stats.kept, 'result="kept"'),
        COMPRESSIONS.sample(stats.useless, 'result="useless"'),
        COMPRESSIONS.sample(stats.skipped, 'result="skipped"'),
        COMPRESSION_TIME.sample(stats.pack_us / 1_000_000),
        DECOMPRESSIONS.sample(stats.readings),
        DECOMPRESSION_TIME.sample(stats.read_us / 1_000_000),
    ]


def keys(state: ServerState) -> list[Sample]:
    """Collect key counts, expirations, evictions, hits and misses."""
    counters = state.statistics
    samples = [
        EXPIRED.sample(counters.expired_keys),
        EXPIRED_FIELDS.sample(counters.expired_fields),
        EVICTED.sample(counters.evicted_keys),
        EVICTED_CLIENTS.sample(counters.evicted_clients),
        HITS.sample(counters.keyspace_hits),
        MISSES.sample(counters.keyspace_misses),
    ]
    for keyspace in state.keyspaces:
        label = f'db="db{keyspace.database}"'
        samples.append(DB_KEYS.sample(len(keyspace), label))
        samples.append(DB_EXPIRING.sample(keyspace.expiring_count, label))
        samples.append(DB_TTL.sample(keyspace.average_ttl_ms / 1000, label))
    return samples


def traffic(state: ServerState) -> list[Sample]:
    """Collect client, connection and traffic counts."""
    counters = state.statistics
    return [
        CLIENTS.sample(len(state.sessions) - len(state.replica_sessions)),
        CLIENTS_BLOCKED.sample(len(state.blocking.waiting) + len(state.blocking.postponed)),
        CLIENTS_MAX.sample(state.config.maxclients),
        CLIENTS_RESERVED.sample(len(state.reserved_ids)),
        SCRIPT_BUSY.sample(int(state.gates & GATE_BUSY != 0)),
        ACCEPTED.sample(counters.connections_received),
        REJECTED.sample(counters.connections_rejected),
        INPUT.sample(counters.net_input_bytes),
        OUTPUT.sample(counters.net_output_bytes),
        PROCESSED.sample(counters.commands_processed),
        RATE.sample(state.rates.commands.per_second()),
    ]


def subscriptions(state: ServerState) -> list[Sample]:
    """Collect the sizes of the Pub/Sub and client tracking tables."""
    listened = state.pubsub.listeners
    tracking = state.tracking
    return [
        CHANNELS.sample(len(listened[CHANNEL])),
        PATTERNS.sample(len(listened[PATTERN])),
        SHARD_CHANNELS.sample(len(listened[SHARD_CHANNEL])),
        TRACKING.sample(len(tracking.clients)),
        TRACKED_KEYS.sample(len(tracking.readers)),
        TRACKED_ITEMS.sample(tracking.readers.reader_count),
        TRACKED_PREFIXES.sample(len(tracking.prefixes)),
    ]


def cpu(state: ServerState) -> list[Sample]:
    """Collect the CPU times."""
    system, user, child_system, child_user = state.process.cpu_seconds()
    return [
        CPU_SYSTEM.sample(system),
        CPU_USER.sample(user),
        CPU_CHILD_SYSTEM.sample(child_system),
        CPU_CHILD_USER.sample(child_user),
    ]


def errors(state: ServerState) -> list[Sample]:
    """Collect the error replies by code."""
    counters = state.statistics.errors_by_code
    return [ERRORS.sample(counters[code], labels([("err", code.decode("latin-1"))])) for code in counters]


def calls(state: ServerState) -> list[Sample]:
    """Collect the counters of each command that has been called."""
    samples = []
    for row in all_rows():
        if row.calls or row.rejected_calls or row.failed_calls:
            label = f'cmd="{row.name}"'
            samples.append(CALLS.sample(row.calls, label))
            samples.append(DURATION.sample(row.usec / 1_000_000, label))
            samples.append(CALLS_REJECTED.sample(row.rejected_calls, label))
            samples.append(CALLS_FAILED.sample(row.failed_calls, label))
    return samples


def latencies(state: ServerState) -> Iterator[Sample]:
    """Yield the histograms of sampled commands lazily, because there can be thousands of samples."""
    for row in all_rows():
        if row.durations:
            label = f'cmd="{row.name}"'
            yield from metrics.distribution(LATENCY, _BOUNDS_US, row.durations, row.usec, label)


def class_latencies(state: ServerState) -> list[Sample]:
    """Collect one histogram for each command class, even before the first sample."""
    samples = []
    for name, rows in _classes().items():
        counts = [0] * (DURATION_BITS_MAX + 1)
        for row in rows:
            for place, count in enumerate(row.durations):
                counts[place] += count
        total_s = sum(row.usec for row in rows) / 1_000_000
        samples += metrics.distribution(CLASS_LATENCY, DURATION_BOUNDS_S, counts, total_s, f'class="{name}"')
    return samples


def _classes() -> dict[str, list[Row]]:
    classes: dict[str, list[Row]] = {"read": [], "write": [], "other": []}
    for row in all_rows():
        name = "write" if row.flags & WRITE else "read" if row.flags & READONLY else "other"
        classes[name].append(row)
    return classes


def _register() -> None:
    collectors: list[tuple[metrics.Collect, list[Family]]] = [
        (identity, [UP, INSTANCE, UPTIME, START]),
        (
            memory,
            [
                MEMORY_USED, MEMORY_DATASET, MEMORY_OVERHEAD, MEMORY_START, MEMORY_RSS, MEMORY_PEAK,
                MEMORY_MAX, MEMORY_RATIO, MEMORY_UNCOUNTED, MEMORY_PART,
            ],
        ),
        (
            compression,
            [
                COMPRESSED, COMPRESSED_BYTES, COMPRESSION_SAVED, COMPRESSIONS, COMPRESSION_TIME,
                DECOMPRESSIONS, DECOMPRESSION_TIME,
            ],
        ),
        (
            keys,
            [
                EXPIRED, EXPIRED_FIELDS, EVICTED, EVICTED_CLIENTS, HITS, MISSES, DB_KEYS, DB_EXPIRING, DB_TTL,
            ],
        ),
        (
            traffic,
            [
                CLIENTS, CLIENTS_BLOCKED, CLIENTS_MAX, ACCEPTED, REJECTED, INPUT, OUTPUT, PROCESSED, RATE,
                SCRIPT_BUSY, CLIENTS_RESERVED,
            ],
        ),
        (
            subscriptions,
            [
                CHANNELS, PATTERNS, SHARD_CHANNELS, TRACKING, TRACKED_KEYS, TRACKED_ITEMS, TRACKED_PREFIXES,
            ],
        ),
        (cpu, [CPU_SYSTEM, CPU_USER, CPU_CHILD_SYSTEM, CPU_CHILD_USER]),
        (errors, [ERRORS]),
        (calls, [CALLS, DURATION, CALLS_REJECTED, CALLS_FAILED]),
        (class_latencies, [CLASS_LATENCY]),
        (latencies, [LATENCY]),
    ]  # fmt: skip
    for collect, families in collectors:
        metrics.register(collect, families)


_register()
