"""Bounds the input of a client that cannot run its commands yet.

The server stops reading from most blocked clients that send much. A client that is blocked on keys is the
exception: only reading reveals a disconnect, and a disconnected client must not take an element. Its further
input waits in `Session.held_input`, up to client-query-buffer-limit, because the parser would copy its whole
buffer for each read. `redoubt.dispatch.pipeline` calls these functions.

A client may send a whole pipeline before it reads a reply. While its replies are unread, the rest of the
pipeline normally waits in the kernel. Where the server bounds that queue, it holds such input here instead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The parser receives this much held input per event-loop iteration, like one read from a socket.
RELEASED_BYTES_MAX: Final = 256 * 1024
# The size to which Linux grows the receive queue of a socket.
PIPELINE_BYTES_MAX: Final = 6 << 20


def wait_for_reader(ctx: Session) -> None:
    """Run no more of a client's commands until it has read its replies."""
    ctx.is_paused = not ctx.state.process.charges_sockets or ctx.input_bytes() > PIPELINE_BYTES_MAX
    if not ctx.is_paused and ctx.held_input is None:
        ctx.held_input = bytearray()


def limit(ctx: Session) -> None:
    """Handle a large input buffer: close the client, hold its further input, or stop reading."""
    if ctx.input_bytes() > ctx.state.config.client_query_buffer_limit:
        ctx.state.statistics.query_limit_disconnections += 1
        ctx.state.close(ctx)
    elif ctx.waiter is not None and ctx.waiter.keys:
        if ctx.held_input is None:
            ctx.held_input = bytearray()
    elif ctx.is_blocked or (ctx.held_input is not None and ctx.input_bytes() > PIPELINE_BYTES_MAX):
        ctx.is_paused = True


def release(ctx: Session, held: bytearray) -> None:
    """Pass the next piece of held input to the parser if the client has run all earlier commands."""
    if ctx.is_blocked or ctx.is_interrupted or ctx.closes_after_flush:
        return
    if held:
        ctx.parser.feed(bytes(held[:RELEASED_BYTES_MAX]))
        del held[:RELEASED_BYTES_MAX]
        ctx.is_paused = True
        ctx.state.resumable.append(ctx)
    else:
        ctx.held_input = None
