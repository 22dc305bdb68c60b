"""Appends replies to a session's output, honoring CLIENT REPLY and counting errors.

`redoubt.dispatch.pipeline` encodes the most common reply types inline and uses this module for the rest.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients.client_info import client_line
from redoubt.command_table.declare import READONLY
from redoubt.hooks.memory import GUARDED, UNGUARDED
from redoubt.resp.replies import ErrorReply, Push, Pushes, Reply, encode
from redoubt.state.server import REPLIES_ON, REPLIES_SKIP, REPLIES_SKIP_NEXT, ServerState, Session

log = logging.getLogger("redoubt")

_encode: Final = encode  # Bound once, to avoid a global lookup per call.


def send_reply(ctx: Session, reply: Reply) -> None:
    """Send a reply outside the pipeline loop, for example to a client that was blocked."""
    if ctx.replies == REPLIES_ON or passes_reply_mode(ctx, reply):
        append_reply(ctx, reply)
        ctx.state.mark_dirty(ctx)


def append_reply(ctx: Session, reply: Reply) -> int:
    """Encode a reply into the session's output and return its size in bytes."""
    if isinstance(reply, ErrorReply):
        count_error(ctx.state, reply)
        ctx.account.errors += 1
    if not ctx.state.memory.limit_bytes:
        return _encode(reply, ctx.resp, ctx.out)
    return _append_within_budget(ctx, reply)


def _append_within_budget(ctx: Session, reply: Reply) -> int:
    """Encode a reply unless that exceeds the memory budget. Stored values and `Pieces` need no memory.

    An error takes the place of a read's reply. After a write, an error would be false. Such a reply may use
    all memory, and the connection closes as the last resort.
    """
    memory, out = ctx.state.memory, ctx.out
    first, attempts = len(out), 0
    while True:
        memory.guard_state = GUARDED
        try:
            size: int = _encode(reply, ctx.resp, out)
            return size
        except MemoryError:
            attempts += 1
        finally:
            memory.guard_state = UNGUARDED
            if attempts:
                memory.update_guard()
        del out[first:]
        is_read = ctx.row is not None and ctx.row.flags & READONLY != 0
        if not memory.prepare_retry(attempts, not is_read):
            break
    text = memory.refusal("the reply").text
    if is_read:
        return append_reply(ctx, ErrorReply(text))
    line = client_line(ctx).decode("latin-1")
    log.warning(
        "Closing a client because its command has run, but the reply does not fit in the memory limit: %s",
        line,
    )
    ctx.state.statistics.output_limit_disconnections += 1
    ctx.state.close_after_flush(ctx)
    return 0


def passes_reply_mode(ctx: Session, reply: Reply) -> bool:
    """Return whether CLIENT REPLY lets this reply through, and advance CLIENT REPLY SKIP."""
    if ctx.is_blocked:
        return False  # The mode applies to the reply that follows the wait.
    replies = ctx.replies
    if replies == REPLIES_SKIP_NEXT:
        ctx.replies = REPLIES_SKIP
    elif replies == REPLIES_SKIP:
        ctx.replies = REPLIES_ON
    # SUBSCRIBE is confirmed in every mode.
    return replies == REPLIES_ON or isinstance(reply, (Push, Pushes))


def count_error(state: ServerState, error: ErrorReply) -> None:
    """Count an error reply under its code, unless the error is already counted."""
    if not error.is_counted:
        state.statistics.count_error(error.text.split(b" ", 1)[0])
