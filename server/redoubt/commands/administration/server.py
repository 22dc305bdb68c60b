"""Server commands: INFO, TIME and SHUTDOWN.

`redoubt.reports.info` renders INFO, and `redoubt.shutdown` stops the process. CONFIG, MEMORY, LATENCY,
SLOWLOG, DEBUG and COMMAND have their own modules.

Reference: the "server" commands in the Redis documentation.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from redoubt.command_table.declare import (
    ADMIN,
    ALLOW_BUSY,
    FAST,
    LOADING,
    NO_MULTI,
    NOSCRIPT,
    SERVER,
    STALE,
    command,
)
from redoubt.command_table.gates import GATE_BUSY
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC, OF_ALL_SHARDS
from redoubt.commands.arguments import SYNTAX_ERROR
from redoubt.reports import info
from redoubt.resp.replies import NO_REPLY, OK, ErrorReply, Reply, Verbatim
from redoubt.shutdown import FAILED

if TYPE_CHECKING:
    from redoubt.state.server import Session

log = logging.getLogger("redoubt")


@command(
    "INFO",
    "[section [section ...]]",
    group=SERVER,
    flags=LOADING | STALE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    categories=("dangerous",),
    summary="Return server status and statistics, grouped by section.",
    tips=OF_ALL_SHARDS,
)
def info_command(ctx: Session, argv: list[bytes]) -> Reply:
    """Ignore unknown sections."""
    sections = [word.decode("latin-1").lower() for word in argv[1:]]
    return Verbatim(info.render(ctx.state, sections))


@command(
    "TIME",
    group=SERVER,
    flags=LOADING | STALE | FAST,
    memory=Memory.BOUNDED,
    since="2.6.0",
    complexity="O(1)",
    summary="Return the server's Unix time as seconds and microseconds.",
    tips=NONDETERMINISTIC,
)
def time(ctx: Session, argv: list[bytes]) -> Reply:
    """Return the time. As in Redis, it is frozen inside a transaction, and in a script until that is busy."""
    is_frozen = ctx.is_atomic and not ctx.state.gates & GATE_BUSY
    seconds, microseconds = divmod(ctx.state.dispatcher.time_us(is_frozen), 1_000_000)
    return [b"%d" % seconds, b"%d" % microseconds]


@command(
    "SHUTDOWN",
    "[NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | LOADING | STALE | NO_MULTI | ALLOW_BUSY,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N keys if a snapshot is saved",
    summary="Stop the server, after a switchover and an RDB snapshot where these apply.",
)
def shutdown(ctx: Session, argv: list[bytes]) -> Reply:
    """Start the shutdown. On success, the connection closes without a reply.

    Valkey's FAILOVER changes nothing, because a cluster master always tries a switchover first.
    """
    given = [word.upper() for word in argv[1:]]
    flags = set(given)
    is_abort = b"ABORT" in flags
    is_contradiction = {b"SAVE", b"NOSAVE"} <= flags or (is_abort and len(given) > 1)
    if flags - {b"SAVE", b"NOSAVE", b"NOW", b"FORCE", b"SAFE", b"FAILOVER", b"ABORT"} or is_contradiction:
        return ErrorReply(SYNTAX_ERROR)
    lifecycle = ctx.state.lifecycle
    if is_abort:
        return OK if lifecycle.abort_shutdown() else ErrorReply(b"ERR No shutdown in progress.")
    cluster = ctx.state.cluster
    is_safe = b"SAFE" in flags and b"FORCE" not in flags
    if is_safe and cluster is not None and not cluster.is_replica() and cluster.shard_slots():
        log.warning("SHUTDOWN SAFE refused: this master owns slots. Fail over first, or add FORCE.")
        return FAILED
    saves = True if b"SAVE" in flags else False if b"NOSAVE" in flags else None
    is_busy = bool(ctx.gates & GATE_BUSY)
    if is_busy and saves is not False:
        return ctx.state.scripting.busy_refusal()  # never save a script's partial writes
    is_now = b"NOW" in flags or is_busy
    if not lifecycle.begin_shutdown(saves, is_now, b"FORCE" in flags, ctx.state.now_ms, ctx):
        return FAILED
    return NO_REPLY
