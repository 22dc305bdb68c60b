"""SAVE, BGSAVE and LASTSAVE, and the INFO fields and metrics of RDB snapshots.

`redoubt.persist.dump.file` does the work. SAVE replies when the file is durable. As in Redis, BGSAVE inside a
transaction starts after EXEC, so a snapshot never contains half a transaction. During an AOF rewrite, BGSAVE
SCHEDULE waits for the rewrite to end.

INFO field names follow Redis, and metric names follow the community exporter.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.deferred_replies import DeferredReply
from redoubt.command_table.declare import (
    ADMIN,
    FAST,
    LOADING,
    NO_ASYNC_LOADING,
    NO_MULTI,
    NOSCRIPT,
    SERVER,
    STALE,
    command,
)
from redoubt.command_table.gates import GATE_LOADING
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.administration.append_only import (
    append_log,
    append_only_fields,
    append_only_sizes,
    whole_seconds,
)
from redoubt.commands.arguments import SYNTAX_ERROR
from redoubt.data.native.text.info_text import fixed_point
from redoubt.interfaces import FileJob
from redoubt.persist.dump.background import ForkedSave
from redoubt.persist.dump.file import DumpFile
from redoubt.reports import info, metrics
from redoubt.resp.replies import NO_REPLY, OK, CommandError, ErrorReply, Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.reports.info import Fields
    from redoubt.reports.metrics import Sample
    from redoubt.state.server import ServerState, Session

IN_PROGRESS: Final = b"ERR Background save already in progress"
REWRITING: Final = (
    b"ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in order to"
    b" schedule a BGSAVE whenever possible."
)
SCHEDULED: Final = SimpleString(b"Background saving scheduled")
STARTED: Final = SimpleString(b"Background saving started")


def dump_file(state: ServerState) -> DumpFile:
    """Return the server's RDB file."""
    dump = state.persistence
    assert isinstance(dump, DumpFile)
    return dump


class SaveWaiter(FileJob):
    """Replies to SAVE when the file is durable or the write fails."""

    def __init__(self, ctx: Session) -> None:
        self.reply = DeferredReply(ctx)

    def done(self, error: str, now_ms: int) -> None:
        self.reply.send(ErrorReply(b"ERR " + error.encode()) if error else OK)


@command(
    "SAVE",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | NO_MULTI | NO_ASYNC_LOADING,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N keys",
    summary="Save an RDB snapshot and reply when the file is on disk.",
)
def save(ctx: Session, argv: list[bytes]) -> Reply:
    dump = dump_file(ctx.state)
    dump.require_dataset()
    if dump.background is not None:
        raise CommandError(IN_PROGRESS)
    dump.save(SaveWaiter(ctx), ctx.state.now_ms)
    return NO_REPLY


@command(
    "BGSAVE",
    "[SCHEDULE | CANCEL]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | NO_ASYNC_LOADING,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Save an RDB snapshot in the background, or cancel a running or scheduled save.",
)
def bgsave(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) == 2 and argv[1].upper() == b"CANCEL":
        return _cancel_save(ctx)
    if len(argv) > 1 and (len(argv) > 2 or argv[1].upper() != b"SCHEDULE"):
        raise CommandError(SYNTAX_ERROR)
    dump = dump_file(ctx.state)
    dump.require_dataset()
    if dump.background is not None:
        raise CommandError(IN_PROGRESS)
    if ctx.state.log.is_rewriting or ctx.is_atomic:
        if len(argv) == 1 and not ctx.is_atomic:
            raise CommandError(REWRITING)
        dump.is_scheduled = True
        return SCHEDULED
    dump.save_in_background(ctx.state.now_ms)
    return _reply_when_started(ctx)


def _reply_when_started(ctx: Session) -> Reply:
    started = dump_file(ctx.state).background
    if not isinstance(started, ForkedSave):
        return STARTED
    # The client's next commands must wait for the fork, or the snapshot would contain their writes.
    reply = DeferredReply(ctx)
    started.after_fork = lambda: reply.send(STARTED)
    return NO_REPLY


def _cancel_save(ctx: Session) -> Reply:
    dump = dump_file(ctx.state)
    if dump.cancel_background(ctx.state.now_ms):
        return SimpleString(b"Background saving cancelled")
    if not dump.is_scheduled:
        raise CommandError(b"ERR Background saving is currently not in progress or scheduled")
    dump.is_scheduled = False
    return SimpleString(b"Scheduled background saving cancelled")


@command(
    "LASTSAVE",
    group=SERVER,
    flags=LOADING | STALE | FAST,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Return the Unix time of the last successful save.",
    categories=("admin", "dangerous"),
    tips=NONDETERMINISTIC,
)
def lastsave(ctx: Session, argv: list[bytes]) -> Reply:
    return ctx.state.unix_of(dump_file(ctx.state).saved_ms) // 1000


def persistence_fields(state: ServerState) -> Fields:
    """Return the fields of INFO persistence."""
    dump = dump_file(state)
    background = dump.background
    child = background if isinstance(background, ForkedSave) else None
    keys_done = 0 if background is None else background.keys_done()
    keys_total = 0 if background is None else background.key_count
    fields: Fields = [
        ("loading", int(bool(state.gates & GATE_LOADING))),
        ("async_loading", 0),
        ("current_cow_peak", 0 if child is None else child.private_bytes_max),
        ("current_cow_size", 0 if child is None else child.private_bytes),
        ("current_cow_size_age", 0 if child is None else (state.now_ms - child.counted_ms) // 1000),
        ("current_fork_perc", fixed_point(100 * keys_done / max(keys_total, 1), 2)),
        ("current_save_keys_processed", keys_done),
        ("current_save_keys_total", keys_total),
        ("rdb_changes_since_last_save", dump.changes()),
        ("rdb_bgsave_in_progress", int(background is not None)),
        ("rdb_last_save_time", state.unix_of(dump.saved_ms) // 1000),
        ("rdb_last_bgsave_status", "err" if dump.save_error else "ok"),
        ("rdb_last_bgsave_time_sec", whole_seconds(dump.background_duration_ms)),
        ("rdb_current_bgsave_time_sec", _running_seconds(dump)),
        ("rdb_saves", dump.saves),
        ("rdb_saves_consecutive_failures", dump.consecutive_failures),
        ("rdb_last_cow_size", dump.copied_bytes),
        ("rdb_last_load_keys_expired", dump.keys_expired_at_load),
        ("rdb_last_load_keys_loaded", dump.keys_loaded),
        *append_only_fields(state),
        ("module_fork_in_progress", 0),
        ("module_fork_last_cow_size", 0),
    ]
    fields += append_only_sizes(state)
    if state.gates & GATE_LOADING:
        fields += loading_fields(state)
    return fields


def loading_fields(state: ServerState) -> Fields:
    """Return the INFO fields for loading progress and the estimated remaining time."""
    log, load = append_log(state).loading, dump_file(state).loading
    started_ms, loaded, total = state.now_ms, 0, 0
    if log is not None:
        started_ms, loaded, total = log.started_ms, log.loaded_bytes, log.total_bytes
    elif load is not None:
        started_ms, loaded, total = load.started_ms, load.reader.offset(), load.size_bytes
    elapsed_s = (state.now_ms - started_ms) // 1000
    left_s = elapsed_s * (total - loaded) // loaded if loaded else 1
    return [
        ("loading_start_time", state.unix_of(started_ms) // 1000),
        ("loading_total_bytes", total),
        ("loading_rdb_used_mem", 0),
        ("loading_loaded_bytes", loaded),
        ("loading_loaded_perc", fixed_point(100 * loaded / max(total, 1), 2)),
        ("loading_eta_seconds", max(left_s, 0)),
    ]


def _running_seconds(dump: DumpFile) -> int:
    if dump.background is None:
        return -1
    return whole_seconds(dump.state.now_ms - dump.background.started_ms)


_LOADING: Final = metrics.gauge(
    "redis_loading_dump_file", "1 if the server is loading its dataset, otherwise 0."
)
_CHANGES: Final = metrics.gauge(
    "redis_rdb_changes_since_last_save", "Number of changes since the last successful RDB snapshot."
)
_RUNNING: Final = metrics.gauge(
    "redis_rdb_bgsave_in_progress", "1 if a background save is in progress, otherwise 0."
)
_SAVED: Final = metrics.gauge(
    "redis_rdb_last_save_timestamp_seconds", "Unix time of the last successful RDB snapshot."
)
_STATUS: Final = metrics.gauge(
    "redis_rdb_last_bgsave_status", "1 if the last RDB snapshot succeeded, otherwise 0."
)
_LAST_DURATION: Final = metrics.gauge(
    "redis_rdb_last_bgsave_duration_sec",
    "Duration of the last background save in seconds, or -1 if none has run.",
)
_CURRENT_DURATION: Final = metrics.gauge(
    "redis_rdb_current_bgsave_duration_sec",
    "Elapsed seconds of the running background save, or -1 if none is running.",
)


def persistence_samples(state: ServerState) -> list[Sample]:
    """Return the RDB metrics."""
    dump = dump_file(state)
    return [
        _LOADING.sample(int(bool(state.gates & GATE_LOADING))),
        _CHANGES.sample(dump.changes()),
        _RUNNING.sample(int(dump.background is not None)),
        _SAVED.sample(state.unix_of(dump.saved_ms) // 1000),
        _STATUS.sample(int(not dump.save_error)),
        _LAST_DURATION.sample(whole_seconds(dump.background_duration_ms)),
        _CURRENT_DURATION.sample(_running_seconds(dump)),
    ]


info.register("persistence", persistence_fields)
metrics.register(
    persistence_samples,
    [_LOADING, _CHANGES, _RUNNING, _SAVED, _STATUS, _LAST_DURATION, _CURRENT_DURATION],
)
