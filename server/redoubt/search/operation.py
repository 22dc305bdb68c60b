"""The shape of every command that reads an index: one part on each shard, and a merge.

A standalone server runs the same steps with a single partial result. An operation is built from its command
line alone, so that another node can rebuild the operation (`redoubt.search.service.operations`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from redoubt.resp.replies import CommandError, ErrorReply

if TYPE_CHECKING:
    from pyroaring import BitMap

    from redoubt.config.config import Config
    from redoubt.data.work import Work
    from redoubt.resp.replies import Reply
    from redoubt.search.documents import Document
    from redoubt.search.index.corpus_statistics import Statistics
    from redoubt.search.index.index import Index
    from redoubt.state.server import Session

# Nested lists of bytes, int, float and None, which can travel between nodes.
type Partial = list[Any]


@dataclass(slots=True)
class ShardView:
    """One shard's part of an index, as an operation sees it."""

    index: Index
    name: bytes  # of the index, even if the command named an alias
    database: int
    document: Callable[[bytes], Document | None]  # returns None if the key is gone
    now_ms: int
    clock_us: Callable[[], int]
    config: Config
    allowed: BitMap | None = None  # the documents that this shard answers for, or None for all
    is_repeat: bool = False  # this node has already answered the same command for other slots
    is_only_shard: bool = False  # the merge gets no other partial result
    statistics: Statistics | None = None  # of all shards, for text scores


class Operation(ABC):
    """One call of a command on an index."""

    index_name: bytes
    timeout_ms: int | None = None  # None means search-timeout, and 0 means no timeout
    needs_complete_index = True  # False if the operation also runs during a backfill
    is_write = False  # the operation deletes documents
    has_cursor = False  # FT.AGGREGATE with WITHCURSOR
    is_preliminary = False  # the operation prepares a query, and does not count as one

    @abstractmethod
    def on_shard(self, view: ShardView) -> Work[Partial]:
        """Compute one shard's part of the result."""

    @abstractmethod
    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        """Combine the parts, which are in no particular order."""

    def scores_text(self, config: Config) -> bool:
        """Return whether the result depends on the statistics of the corpus."""
        return False

    def count_terms(self, view: ShardView) -> Work[Statistics]:
        """Return one shard's statistics for an operation that scores text."""
        raise CommandError(b"ERR the command scores no text")

    def has_follow_up(self, reply: Reply) -> bool:
        """Return whether a blocked client needs `conclude` after this merged reply or error."""
        return self.is_write and not isinstance(reply, ErrorReply)

    def conclude(self, ctx: Session, reply: Reply) -> Reply:
        """Follow up on the merge. Like a command handler, this step may block the client."""
        return reply
