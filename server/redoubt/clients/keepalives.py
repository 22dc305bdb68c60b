"""Before the server exits, close a connection at the moment when its library is reading.

rueidis does not read from an idle connection, and never repeats a write. It notices a closed connection only
at its next keepalive PING, up to 2 seconds later, and a write in between fails with EOF. If the keepalive
itself fails, rueidis reconnects and refreshes its slot map, and the application sees no error.

A lingering node calls `watch_keepalives` in each tick, and PING calls `close_at_keepalive`.

Source: `backgroundPing` in rueidis 1.0.80.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import holds

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

LIBRARY_NAME: Final = b"rueidis"
# A keepalive follows 1 to 2 seconds without a command. Any other PING is the application's, and gets a reply.
IDLE_MS_MIN: Final = 950
IDLE_MS_MAX: Final = 3_000


def watch_keepalives(state: ServerState) -> None:
    """Record since when each affected connection is idle. The record expires if the shutdown is aborted."""
    for ctx in state.sessions.values():
        if ctx.introduction.library_name == LIBRARY_NAME:
            ctx.cluster_mode.idle_before_exit_ms = ctx.active_ms


def close_at_keepalive(ctx: Session) -> bool:
    """Close a watched connection if its PING is a keepalive. Return whether the PING gets no reply."""
    idle_ms = ctx.state.now_ms - ctx.cluster_mode.idle_before_exit_ms
    is_in_use = ctx.is_atomic or ctx.subscriptions is not None or ctx.input_bytes() > 0
    if is_in_use or not IDLE_MS_MIN <= idle_ms <= IDLE_MS_MAX:
        return False
    holds.close_after_replies(ctx, "this server is about to exit")
    return True
