"""Refuses a JSON command whose matches, reply or result would not fit in memory.

A path can multiply a value, so the size of a command says little about its memory. The checks run as the
command allocates. A write derives a new version before it changes its key, so a refusal changes nothing.
Replicated and replayed commands are never refused.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.commands.reply_size import REPLY_BYTES_UNCHECKED, check_reply_size
from redoubt.data.json.query import Query
from redoubt.data.json.tree import Node
from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.state.server import Session

_ABOVE_MAXMEMORY: Final = b"OOM the command would add %d bytes, which exceeds maxmemory (%d bytes)"


class CommandQuery(Query):
    """The paths of one command on one document."""

    def __init__(self, ctx: Session, root: Node, is_limited: bool = True) -> None:
        super().__init__(root, is_limited)
        self._ctx = ctx

    def require(self, size_bytes: int) -> None:
        require_temporary(self._ctx, size_bytes)


class ReplyBudget:
    """Limits the size of one reply. Call `spend` before each part is built."""

    def __init__(self, ctx: Session) -> None:
        self._ctx = ctx
        self._size_bytes = 0
        self._size_bytes_max = REPLY_BYTES_UNCHECKED
        self._checked_bytes = 0

    def spend(self, size_bytes: int) -> None:
        """Count more bytes, and raise CommandError if the reply is too large."""
        self._size_bytes += size_bytes
        if self._size_bytes > self._size_bytes_max and self._ctx.is_refusable():
            self._size_bytes_max = check_reply_size(self._ctx, self._size_bytes)
        if self._size_bytes > self._checked_bytes + UNCHECKED_BYTES:
            self._checked_bytes = self._size_bytes
            # The new part needs room, and so does one later copy of the whole reply.
            require_temporary(self._ctx, size_bytes + size_bytes // 8 + self._size_bytes, "the reply")


def require_temporary(ctx: Session, size_bytes: int, work: str = "the command") -> None:
    """Raise CommandError unless the budget has room for memory that the command frees again."""
    if size_bytes > UNCHECKED_BYTES and ctx.is_refusable():
        ctx.state.memory.require_for_command(size_bytes, work)


def require_multiplied(ctx: Session, size_bytes: int) -> None:
    """Raise CommandError unless the dataset can grow by this much more than the command's arguments.

    As in Redis, the arguments alone may take the dataset past maxmemory.
    """
    if size_bytes <= UNCHECKED_BYTES or not ctx.is_refusable():
        return
    config = ctx.state.config
    kept_bytes = 0 if config.maxmemory_policy.startswith("allkeys") else used_memory(ctx.state.keyspaces)
    if config.maxmemory_policy.startswith("volatile") and ctx.db.expiring_count:
        kept_bytes = 0
    if config.maxmemory and kept_bytes + size_bytes > config.maxmemory:
        raise CommandError(_ABOVE_MAXMEMORY % (size_bytes, config.maxmemory))
    # Copies of a large value share their memory only until the next restart or full sync.
    ctx.require_growth(size_bytes)
