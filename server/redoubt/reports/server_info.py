"""The general INFO sections: server, clients, memory, stats, cpu, commands, errors and keyspace.

Fields have the same names, order and meaning as in Redis. A field for a feature that Redoubt lacks is 0 if
exporters or clients read it, and omitted otherwise. Importing this module registers the sections.

Source: https://redis.io/docs/latest/commands/info/
"""

from __future__ import annotations

import re
import sys
from hashlib import sha1
from typing import TYPE_CHECKING, Final

from redoubt.build import BUILD, source_revision
from redoubt.clients import hot_keys, key_waits, pauses, watches
from redoubt.command_table.built_in_modules import MODULE_VERSION, MODULES
from redoubt.command_table.declare import DURATION_BITS_MAX, Row, all_rows
from redoubt.config.kinds import format_percentile
from redoubt.data.native.text.info_text import fixed_point
from redoubt.hooks.memory import RECLAIMING
from redoubt.reports import info
from redoubt.reports.cache import cache_fields
from redoubt.reports.info import Fields
from redoubt.reports.memory_limit import limit_fields
from redoubt.reports.memory_report import MemoryReport, human
from redoubt.state.clients import CHANNEL, PATTERN, SHARD_CHANNEL
from redoubt.version import REDOUBT_VERSION

if TYPE_CHECKING:
    from redoubt.config.config import Config
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.state.server import ServerState

# The source revision, the build ID and the compiler.
_REVISION: Final = source_revision()
_BUILD_ID: Final = sha1(f"{REDOUBT_VERSION} {BUILD} {_REVISION}".encode()).hexdigest()[:16]
_COMPILER: Final = re.search(r"GCC ([\d.]+)", sys.version)
_GCC_VERSION: Final[str] = _COMPILER[1] if _COMPILER else "0.0.0"
# Redoubt has no active defragmentation, I/O threads, resizable reply buffers or TTLs on writable replicas.
ALWAYS_ZERO_STATS: Final = (
    "active_defrag_hits", "active_defrag_misses", "active_defrag_key_hits", "active_defrag_key_misses",
    "total_active_defrag_time", "current_active_defrag_time", "io_threaded_reads_processed",
    "io_threaded_writes_processed", "reply_buffer_shrinks", "reply_buffer_expands",
    "slave_expires_tracked_keys", "io_threaded_freed_objects", "io_threaded_accept_processed",
    "io_threaded_poll_processed", "io_threaded_total_prefetch_batches", "io_threaded_total_prefetch_entries",
)  # fmt: skip
_ALWAYS_ZERO_FIELDS: Final[Fields] = [(name, 0) for name in ALWAYS_ZERO_STATS]
_MODULE_FIELDS: Final[Fields] = [
    ("module", f"name={name},ver={MODULE_VERSION},api=1,filters=0,usedby=[],using=[],options=[]")
    for name in MODULES
]
_DAY_S: Final = 86400
# Redis: LRU_BITS is 24.
_LRU_CLOCK_MAX: Final = (1 << 24) - 1
# A script can invent an error code with characters that structure the text of INFO.
_SAFE_NAME: Final = bytes.maketrans(b"#:\r\n", b"____")


def server(state: ServerState) -> Fields:
    """Return the versions, the process details and the uptime."""
    config = state.config
    uptime_s = (state.now_ms - state.start_ms) // 1000
    return [
        ("redis_version", config.reported_version()),
        ("redoubt_version", REDOUBT_VERSION),
        ("redis_git_sha1", _REVISION),
        ("redis_git_dirty", 0),
        ("redis_build_id", _BUILD_ID),
        ("redis_mode", "cluster" if config.is_cluster_mode else "standalone"),
        ("os", state.process.operating_system),
        ("arch_bits", 64),
        ("monotonic_clock", "POSIX clock_gettime"),
        ("multiplexing_api", "uvloop"),
        ("atomicvar_api", "none"),
        ("gcc_version", _GCC_VERSION),
        ("process_id", state.process.pid),
        ("process_supervised", "no"),
        ("run_id", state.run_id),
        ("tcp_port", config.port or config.tls_port),
        ("server_time_usec", state.unix_ms() * 1000),
        ("uptime_in_seconds", uptime_s),
        ("uptime_in_days", uptime_s // _DAY_S),
        ("hz", config.hz),
        ("configured_hz", config.hz),
        ("lru_clock", state.unix_ms() // 1000 & _LRU_CLOCK_MAX),
        ("executable", state.process.executable),
        ("config_file", config.file_path),
        ("io_threads_active", 0),
        ("availability_zone", config.availability_zone),
        *listeners(config),
    ]


def listeners(config: Config) -> Fields:
    """Return one field for each kind of listener, numbered from 0."""
    found = []
    if config.port:
        found.append(("tcp", config.bind, f",port={config.port}"))
    if config.tls_port:
        found.append(("tls", config.bind, f",port={config.tls_port}"))
    if config.unixsocket:
        found.append(("unix", [config.unixsocket], ""))
    return [
        (f"listener{number}", f"name={name}{''.join([f',bind={place}' for place in places])}{port}")
        for number, (name, places, port) in enumerate(found)
    ]


def clients(state: ServerState) -> Fields:
    """Return the client counts, excluding replication links."""
    blocking = state.blocking
    return [
        ("connected_clients", len(state.sessions) - len(state.replica_sessions)),
        ("maxclients", state.config.maxclients),
        ("client_recent_max_input_buffer", state.buffer_peaks.input_bytes()),
        ("client_recent_max_output_buffer", state.buffer_peaks.output_bytes()),
        ("blocked_clients", len(blocking.waiting) + len(blocking.postponed)),
        ("tracking_clients", len(state.tracking.clients)),
        ("pubsub_clients", state.pubsub.subscriber_count),
        ("watching_clients", state.watches.client_count),
        ("clients_in_timeout_table", blocking.deadlines.count),
        ("total_watched_keys", watches.key_count(state)),
        ("total_blocking_keys", key_waits.key_count(state)),
        ("total_blocking_keys_on_nokey", blocking.deletion_key_count),
        *pause_fields(state),
    ]


def pause_fields(state: ServerState) -> Fields:
    """Return the active pauses, with Valkey's field names."""
    found = state.blocking.pauses
    if not found:
        return [("paused_reason", "none"), ("paused_actions", "none"), ("paused_timeout_milliseconds", 0)]
    until_ms = max([pause.until_ms for pause in found.values()])
    return [
        ("paused_reason", ",".join(found)),
        ("paused_actions", "all" if pauses.are_reads_paused(state) else "write"),
        ("paused_timeout_milliseconds", max(until_ms - state.now_ms, 0)),
    ]


def memory(state: ServerState) -> Fields:
    """Return the memory breakdown. Each human-readable size follows its exact size."""
    report = MemoryReport(state)
    config = state.config
    fields: Fields = []
    for name, size in (
        ("used_memory", report.used),
        ("used_memory_rss", report.resident_bytes),
        ("used_memory_peak", report.peak),
    ):
        fields += [(name, size), (f"{name}_human", human(size))]
    total = state.process.memory_total_bytes
    fragmentation = report.fragmentation_bytes()
    compression = state.limits.compression.stats
    return [
        *fields,
        ("used_memory_peak_time", state.unix_of(report.peak_ms) // 1000),
        ("used_memory_peak_perc", fixed_point(100 * report.used / max(report.peak, 1), 2) + "%"),
        ("used_memory_overhead", report.overhead),
        ("used_memory_startup", report.start_bytes),
        ("used_memory_dataset", report.used - report.overhead),
        (
            "used_memory_dataset_perc",
            fixed_point(100 * (report.used - report.overhead) / max(report.used, 1), 2) + "%",
        ),
        ("used_memory_keys", report.parts.keys),
        ("used_memory_expires", report.parts.expiries),
        ("used_memory_values", report.parts.values),
        ("compressed_values", compression.values),
        ("compressed_bytes", compression.packed_bytes),
        ("compression_saved_bytes", compression.saved_bytes()),
        ("allocator_allocated", report.accounted()),
        ("allocator_active", report.resident_bytes),
        ("allocator_resident", report.resident_bytes),
        ("allocator_muzzy", 0),
        ("total_system_memory", total),
        ("total_system_memory_human", human(total)),
        *script_fields(report),
        ("maxmemory", config.maxmemory),
        ("maxmemory_human", human(config.maxmemory)),
        ("maxmemory_policy", config.maxmemory_policy),
        *limit_fields(state, report.unreclaimable_bytes),
        ("allocator_frag_ratio", fixed_point(report.fragmentation_ratio(), 2)),
        ("allocator_frag_bytes", fragmentation),
        ("allocator_rss_ratio", "1.00"),
        ("allocator_rss_bytes", 0),
        ("rss_overhead_ratio", "1.00"),
        ("rss_overhead_bytes", 0),
        ("mem_fragmentation_ratio", fixed_point(report.fragmentation_ratio(), 2)),
        ("mem_fragmentation_bytes", fragmentation),
        ("mem_not_counted_for_evict", report.uncounted),
        ("mem_replication_backlog", report.backlog_bytes),
        ("mem_total_replication_buffers", report.backlog_bytes + report.replica_bytes),
        ("mem_clients_slaves", report.replica_bytes),
        ("mem_clients_normal", report.client_bytes),
        ("mem_cluster_links", report.link_bytes),
        # A replica loads a full sync as it arrives, without a buffer.
        ("mem_replica_full_sync_buffer", 0),
        ("mem_replicas_repl_buffer", 0),
        ("mem_overhead_db_hashtable_rehashing", 0),
        ("mem_aof_buffer", report.log_bytes),
        ("mem_allocator", "cpython"),
        ("active_defrag_running", int(state.memory.pressure() == RECLAIMING)),
        (
            "lazyfree_pending_objects",
            sum(keyspace.discarded.pending_objects for keyspace in state.keyspaces),
        ),
        ("lazyfreed_objects", sum(keyspace.discarded.released_objects for keyspace in state.keyspaces)),
    ]


def script_fields(report: MemoryReport) -> Fields:
    """Return the memory of scripts and functions, with human-readable sizes where Redis has them."""
    fields: Fields = []
    for name, size in report.script_bytes.items():
        fields.append((name, size))
        if name in ("used_memory_lua", "used_memory_vm_total", "used_memory_scripts"):
            fields.append((f"{name}_human", human(size)))
    return fields


def stats(state: ServerState) -> Fields:
    """Return the counters since the start or CONFIG RESETSTAT."""
    forks, fork_duration_us = state.persistence.fork_stats()
    counters = state.statistics
    compression = state.limits.compression.stats
    rates = state.rates
    return [
        ("total_connections_received", counters.connections_received),
        ("total_commands_processed", counters.commands_processed),
        ("instantaneous_ops_per_sec", rates.commands.per_second()),
        ("total_net_input_bytes", counters.net_input_bytes + counters.net_repl_input_bytes),
        ("total_net_output_bytes", counters.net_output_bytes),
        ("instantaneous_input_kbps", fixed_point(rates.input_bytes.per_second() / 1024, 2)),
        ("instantaneous_output_kbps", fixed_point(rates.output_bytes.per_second() / 1024, 2)),
        ("total_net_repl_input_bytes", counters.net_repl_input_bytes),
        ("total_net_repl_output_bytes", counters.net_repl_output_bytes),
        ("instantaneous_input_repl_kbps", fixed_point(rates.repl_input_bytes.per_second() / 1024, 2)),
        ("instantaneous_output_repl_kbps", fixed_point(rates.repl_output_bytes.per_second() / 1024, 2)),
        ("rejected_connections", counters.connections_rejected),
        ("sync_full", counters.sync_full),
        ("sync_partial_ok", counters.sync_partial_ok),
        ("sync_partial_err", counters.sync_partial_err),
        ("expired_subkeys", counters.expired_fields),
        ("expired_fields", counters.expired_fields),
        ("expired_keys", counters.expired_keys),
        ("evicted_keys", counters.evicted_keys),
        ("evicted_clients", counters.evicted_clients),
        ("evicted_scripts", counters.evicted_scripts),
        ("keyspace_hits", counters.keyspace_hits),
        ("keyspace_misses", counters.keyspace_misses),
        ("compressions", compression.kept),
        ("compressions_useless", compression.useless),
        ("compressions_skipped", compression.skipped),
        ("compression_usec", compression.pack_us),
        ("decompressions", compression.readings),
        ("decompression_usec", compression.read_us),
        ("pubsub_channels", len(state.pubsub.listeners[CHANNEL])),
        ("pubsub_patterns", len(state.pubsub.listeners[PATTERN])),
        ("pubsubshard_channels", len(state.pubsub.listeners[SHARD_CHANNEL])),
        ("latest_fork_usec", fork_duration_us),
        ("total_forks", forks),
        ("migrate_cached_sockets", state.transfers.cached_link_count()),
        ("tracking_total_keys", len(state.tracking.readers)),
        ("tracking_total_items", state.tracking.readers.reader_count),
        ("tracking_total_prefixes", len(state.tracking.prefixes)),
        ("unexpected_error_replies", 0),
        ("total_error_replies", counters.error_replies),
        ("total_reads_processed", counters.reads_processed),
        ("total_writes_processed", counters.writes_processed),
        ("client_query_buffer_limit_disconnections", counters.query_limit_disconnections),
        ("client_output_buffer_limit_disconnections", counters.output_limit_disconnections),
        ("acl_access_denied_auth", counters.authentications_denied),
        ("acl_access_denied_cmd", counters.acl_commands_denied),
        ("acl_access_denied_key", counters.acl_keys_denied),
        ("acl_access_denied_channel", counters.acl_channels_denied),
        ("acl_access_denied_db", counters.acl_databases_denied),
        ("acl_access_denied_tls_cert", counters.acl_certificates_denied),
        ("dump_payload_sanitizations", counters.payloads_checked),
        # Exporters read these fields.
        *_ALWAYS_ZERO_FIELDS,
    ]


def cpu(state: ServerState) -> Fields:
    """Return the CPU times in seconds."""
    system, user, child_system, child_user = state.process.cpu_seconds()
    return [
        ("used_cpu_sys", fixed_point(system, 6)),
        ("used_cpu_user", fixed_point(user, 6)),
        ("used_cpu_sys_children", fixed_point(child_system, 6)),
        ("used_cpu_user_children", fixed_point(child_user, 6)),
    ]


def commandstats(state: ServerState) -> Fields:
    """Return the calls by command. `usec` is extrapolated from the sampled calls."""
    fields: Fields = []
    for row in all_rows():
        if row.calls or row.rejected_calls or row.failed_calls:
            each = row.usec / row.calls if row.calls else 0.0
            text = (
                f"calls={row.calls},usec={row.usec},usec_per_call={fixed_point(each, 2)},"
                f"rejected_calls={row.rejected_calls},failed_calls={row.failed_calls}"
            )
            fields.append((f"cmdstat_{row.name}", text))
    return fields


def errorstats(state: ServerState) -> Fields:
    """Return the number of error replies by code."""
    counters = state.statistics.errors_by_code
    fields: Fields = []
    for code in sorted(counters):
        name = code.translate(_SAFE_NAME).decode("utf-8", "surrogateescape")
        fields.append((f"errorstat_{name}", f"count={counters[code]}"))
    return fields


def latencystats(state: ServerState) -> Fields:
    """Return the percentiles of the sampled durations by command, in microseconds."""
    fields: Fields = []
    if not state.config.latency_tracking:
        return fields
    shares = [
        (f"p{format_percentile(share)}=", share) for share in state.config.latency_tracking_info_percentiles
    ]
    for row in all_rows():
        if row.durations:
            texts = [label + fixed_point(percentile(row, share), 3) for label, share in shares]
            fields.append((f"latency_percentiles_usec_{row.name}", ",".join(texts)))
    return fields


def percentile(row: Row, share: float) -> float:
    """Return an upper bound in microseconds for the duration of `share` percent of the calls."""
    wanted = sum(row.durations) * share / 100
    seen = 0
    for bits, count in enumerate(row.durations):
        seen += count
        if seen >= wanted:
            return float(1 << bits)
    return float(1 << DURATION_BITS_MAX)


def keyspace(state: ServerState) -> Fields:
    """Return one line for each database that has keys."""
    return [
        (f"db{database.database}", _keyspace_line(database)) for database in state.keyspaces if len(database)
    ]


def _keyspace_line(database: Keyspace) -> str:
    expiring = f"expires={database.expiring_count},avg_ttl={database.average_ttl_ms}"
    return f"keys={len(database)},{expiring},subexpiry={len(database.field_deadlines)}"


def hotkeys(state: ServerState) -> Fields:
    """Return whether HOTKEYS is collecting, or no fields if there is no collection."""
    collection = hot_keys.collection_of(state)
    return [] if collection is None else [("hotkeys-tracking-active", int(collection.is_active))]


def modules(state: ServerState) -> Fields:
    """Return one line for each built-in module."""
    return _MODULE_FIELDS


for _name, _section in (
    ("server", server),
    ("clients", clients),
    ("memory", memory),
    ("stats", stats),
    ("cpu", cpu),
    ("hotkeys", hotkeys),
    ("modules", modules),
    ("commandstats", commandstats),
    ("errorstats", errorstats),
    ("latencystats", latencystats),
    ("keyspace", keyspace),
    ("cache", cache_fields),
):
    info.register(_name, _section)
