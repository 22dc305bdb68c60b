"""Replies that are sent after their command has returned, for example when a file is durable.

The handler creates a `DeferredReply` and returns NO_REPLY. The client stays blocked until `send`, regardless
of timeouts and CLIENT UNBLOCK.

Inside EXEC, the reply keeps its position, and the array is sent when it is complete. Redis Sentinel depends
on that, because it sends CONFIG REWRITE in a transaction. Later commands of the transaction do not wait, so
defer only work that they cannot disturb. Scripts cannot block, so these commands need the NOSCRIPT flag.
"""

from __future__ import annotations

from collections.abc import Callable

from redoubt.clients import blocking, holds
from redoubt.clients.replies import count_error
from redoubt.resp.replies import ErrorReply, Reply
from redoubt.state import wait_reasons
from redoubt.state.server import Session, Waiter


class ExecReplies(Waiter):
    """The reply array of EXEC, which can have gaps for deferred replies."""

    def __init__(self) -> None:
        super().__init__(0)
        self.replies: list[Reply] = []
        self.missing = 0
        # REPLICAOF takes effect after the last write, which would otherwise fail and split the transaction.
        self.writes_left = 0
        self.after_writes: Callable[[], None] | None = None

    def reserve(self) -> int:
        """Append a gap and return its index."""
        self.replies.append(None)
        self.missing += 1
        return len(self.replies) - 1

    def fill(self, index: int, reply: Reply) -> bool:
        """Fill a gap and return whether the array is complete."""
        self.replies[index] = reply
        self.missing -= 1
        return not self.missing


class DeferredReply:
    """The future reply to the session's running command."""

    def __init__(self, ctx: Session) -> None:
        self.ctx = ctx
        exec_replies = ctx.state.blocking.exec_replies if ctx.is_atomic else None
        self.index = exec_replies.reserve() if isinstance(exec_replies, ExecReplies) else 0
        self.waiter: Waiter
        if exec_replies is None:
            self.waiter = Waiter(0)
            holds.block(ctx, self.waiter, wait_reasons.RESULT)
        else:
            self.waiter = exec_replies

    def send(self, reply: Reply) -> None:
        """Reply if the client is still connected. Call this once, after the handler has returned."""
        ctx, waiter = self.ctx, self.waiter
        if isinstance(waiter, ExecReplies):
            if isinstance(reply, ErrorReply):
                count_error(ctx.state, reply)
            if not waiter.fill(self.index, reply):
                return
            reply = waiter.replies
        if ctx.wait.waiter is waiter:
            blocking.unblock(ctx, reply)
