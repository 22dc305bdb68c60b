"""MONITOR: stream every command that the server runs to the client.

`redoubt.clients.monitors` formats the output. RESET or a disconnect ends monitoring. Reference: MONITOR in
Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import monitors
from redoubt.command_table.declare import ADMIN, LOADING, NOSCRIPT, SERVER, STALE, command
from redoubt.command_table.memory_use import Memory
from redoubt.resp.replies import NO_REPLY, OK, ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

NOT_IN_EXEC: Final = ErrorReply(b"ERR MONITOR isn't allowed for DENY BLOCKING client")


@command(
    "MONITOR",
    group=SERVER,
    flags=ADMIN | NOSCRIPT | LOADING | STALE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Stream the commands that the server runs to this connection.",
)
def monitor(ctx: Session, argv: list[bytes]) -> Reply:
    """Start monitoring. As in Redis, a replica or an existing monitor gets no reply."""
    if ctx.is_atomic:
        return NOT_IN_EXEC
    if ctx.is_monitor or ctx.is_replica:
        return NO_REPLY
    monitors.start(ctx)
    return OK
