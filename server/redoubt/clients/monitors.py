"""MONITOR: streams every command to the monitoring clients, in the format of Redis's `src/replication.c`.

Passwords are redacted, and administrative commands are omitted. A command appears after it has run, so EXEC
follows its queued commands. The dispatcher calls `feed` from its sampling path and samples every command
while a monitor exists, so MONITOR costs nothing otherwise.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.hooks.memory import UNCHECKED_BYTES, request_bytes
from redoubt.resp.inline import quoted
from redoubt.statistics.slowlog import redacted

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.state.server import Session

# Quoting turns a byte into as many as four, and the line exists in several forms while it is built.
LINE_GROWTH: Final = 24


def start(ctx: Session) -> None:
    """Send every command to this client from now on."""
    ctx.state.monitors[ctx.session_id] = ctx
    ctx.is_monitor = True
    ctx.state.dispatcher.set_monitored(True)


def stop(ctx: Session) -> None:
    """End MONITOR for a closed or reset client."""
    if ctx.is_monitor:
        ctx.is_monitor = False
        del ctx.state.monitors[ctx.session_id]
        if not ctx.state.monitors:
            ctx.state.dispatcher.set_monitored(False)


def feed(ctx: Session, row: Row, argv: list[bytes]) -> None:
    """Send a session's command to all monitors."""
    line_bytes = LINE_GROWTH * request_bytes(argv)
    if line_bytes > UNCHECKED_BYTES and line_bytes > ctx.state.memory.available_bytes():
        argv = [argv[0], b"(%d arguments that do not fit in the memory limit)" % (len(argv) - 1)]
    line = monitor_line(ctx.state.unix_ms(), ctx, row.name, argv)
    for session in ctx.state.monitors.values():
        session.push(line)


def monitor_line(now_ms: int, ctx: Session, name: str, argv: list[bytes]) -> bytes:
    """Format a command as a MONITOR line."""
    shown = redacted([name.encode(), *argv[1:]])  # `rename-command` can give AUTH another name.
    shown[0] = argv[0]
    words = " ".join([quoted(word) for word in shown]).encode()
    seconds, milliseconds = divmod(now_ms, 1000)
    who = (f"unix:{ctx.peer[:-2]}" if ctx.peer.startswith("/") else ctx.peer or "lua").encode("latin-1")
    return b"+%d.%06d [%d %b] %b\r\n" % (seconds, milliseconds * 1000, ctx.database, who, words)
