"""BGREWRITEAOF, and the INFO fields and metrics of the append-only file (AOF).

`redoubt.persist.aof.log` does the work. A rewrite that cannot start at once, as inside a transaction, starts
at a later tick. WAITAOF is in `redoubt.replication.commands`.

INFO field names follow Redis, and metric names follow the community exporter.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import ADMIN, NO_ASYNC_LOADING, NOSCRIPT, SERVER, command
from redoubt.command_table.memory_use import Memory
from redoubt.persist.aof.log import AppendLog
from redoubt.reports import metrics
from redoubt.resp.replies import CommandError, Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.reports.info import Fields
    from redoubt.reports.metrics import Sample
    from redoubt.state.server import ServerState, Session

IN_PROGRESS: Final = b"ERR Background append only file rewriting already in progress"
STARTED: Final = SimpleString(b"Background append only file rewriting started")
SCHEDULED: Final = SimpleString(b"Background append only file rewriting scheduled")


def append_log(state: ServerState) -> AppendLog:
    """Return the server's AOF."""
    log = state.log
    assert isinstance(log, AppendLog)
    return log


@command(
    "BGREWRITEAOF",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | NO_ASYNC_LOADING,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Start an AOF rewrite in the background to compact the append-only file.",
)
def bgrewriteaof(ctx: Session, argv: list[bytes]) -> Reply:
    log = append_log(ctx.state)
    if log.is_rewriting:
        raise CommandError(IN_PROGRESS)
    ctx.begin_writing()
    log.schedule()
    if not ctx.is_atomic:
        log.start_due_rewrite(ctx.state.now_ms)
    return STARTED if log.is_rewriting else SCHEDULED


def append_only_fields(state: ServerState) -> Fields:
    """Return the AOF fields that INFO persistence always shows."""
    log = append_log(state)
    rewrite = log.rewriter.running
    return [
        ("aof_enabled", int(log.needs_stream)),
        ("aof_rewrite_in_progress", int(rewrite is not None)),
        ("aof_rewrite_scheduled", int(log.rewriter.is_scheduled)),
        ("aof_last_rewrite_time_sec", whole_seconds(log.rewriter.duration_ms)),
        (
            "aof_current_rewrite_time_sec",
            -1 if rewrite is None else whole_seconds(state.now_ms - rewrite.started_ms),
        ),
        ("aof_last_bgrewrite_status", "ok" if log.rewriter.is_ok else "err"),
        ("aof_rewrites", log.rewriter.successes),
        ("aof_rewrites_consecutive_failures", log.rewriter.failures),
        ("aof_last_write_status", "err" if log.files.error else "ok"),
        ("aof_last_cow_size", 0),
    ]


def append_only_sizes(state: ServerState) -> Fields:
    """Return the fields that INFO persistence shows only while the AOF is enabled."""
    log = append_log(state)
    if not log.needs_stream:
        return []
    return [
        ("aof_current_size", log.files.size),
        ("aof_base_size", log.files.base_size),
        ("aof_pending_rewrite", int(log.rewriter.is_scheduled)),
        ("aof_buffer_length", log.writer.pending_bytes),
        ("aof_pending_bio_fsync", int(log.writer.is_syncing)),
        ("aof_delayed_fsync", log.writer.delayed_syncs),
        ("aof_load_failed_commands", log.files.failed_commands),
    ]


def whole_seconds(duration_ms: int) -> int:
    """Convert a duration to seconds for INFO. The value -1 means none and is kept."""
    return -1 if duration_ms < 0 else duration_ms // 1000


_ENABLED: Final = metrics.gauge(
    "redis_aof_enabled", "1 if the append-only file (AOF) is enabled, otherwise 0."
)
_REWRITING: Final = metrics.gauge(
    "redis_aof_rewrite_in_progress", "1 if an AOF rewrite is in progress, otherwise 0."
)
_SCHEDULED: Final = metrics.gauge(
    "redis_aof_rewrite_scheduled", "1 if an AOF rewrite is scheduled, otherwise 0."
)
_LAST_REWRITE: Final = metrics.gauge(
    "redis_aof_last_rewrite_duration_sec",
    "Duration of the last AOF rewrite in seconds, or -1 if none has run.",
)
_REWRITE_OK: Final = metrics.gauge(
    "redis_aof_last_bgrewrite_status", "1 if the last AOF rewrite succeeded, otherwise 0."
)
_WRITE_OK: Final = metrics.gauge(
    "redis_aof_last_write_status", "1 if the last write to the AOF succeeded, otherwise 0."
)
_SIZE: Final = metrics.gauge("redis_aof_current_size_bytes", "Current size of the AOF in bytes.")
_BASE: Final = metrics.gauge(
    "redis_aof_base_size_bytes", "Size of the AOF in bytes after the last rewrite or at startup."
)
_BUFFER_LENGTH: Final = metrics.gauge(
    "redis_aof_buffer_length", "Bytes in the AOF buffer that are not yet written."
)
_DELAYED: Final = metrics.counter(
    "redis_aof_delayed_fsync", "Number of AOF writes that went ahead while a slow fsync was still running."
)


def append_only_samples(state: ServerState) -> list[Sample]:
    """Return the AOF metrics."""
    log = append_log(state)
    return [
        _ENABLED.sample(int(log.needs_stream)),
        _REWRITING.sample(int(log.is_rewriting)),
        _SCHEDULED.sample(int(log.rewriter.is_scheduled)),
        _LAST_REWRITE.sample(whole_seconds(log.rewriter.duration_ms)),
        _REWRITE_OK.sample(int(log.rewriter.is_ok)),
        _WRITE_OK.sample(int(not log.files.error)),
        _SIZE.sample(log.files.size),
        _BASE.sample(log.files.base_size),
        _BUFFER_LENGTH.sample(log.writer.pending_bytes),
        _DELAYED.sample(log.writer.delayed_syncs),
    ]


metrics.register(
    append_only_samples,
    [
        _ENABLED,
        _REWRITING,
        _SCHEDULED,
        _LAST_REWRITE,
        _REWRITE_OK,
        _WRITE_OK,
        _SIZE,
        _BASE,
        _BUFFER_LENGTH,
        _DELAYED,
    ],
)
