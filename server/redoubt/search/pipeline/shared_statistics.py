"""The two rounds of a query whose text scores must not depend on the shard.

The coordinator first runs `Counting` on all shards, and then sends the sum with the query, as `Informed`.
Only nodes send these operations. Their command lines wrap the line of the query:

    COUNT-TERMS index query-line...
    WITH-COUNTS index counts query-line...

BM25 weighs a term by its rarity and a document by the average length. With each shard's own numbers, equal
documents would score differently, and the merge would compare scores on different scales.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgpack

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, Reply
from redoubt.search.index.corpus_statistics import Statistics
from redoubt.search.operation import Operation, Partial, ShardView

if TYPE_CHECKING:
    from redoubt.state.server import Session


class Counting(Operation):
    """Returns each shard's statistics for the terms of a query."""

    is_preliminary = True

    def __init__(self, query: Operation) -> None:
        self.index_name, self.timeout_ms = query.index_name, query.timeout_ms
        self._query = query

    def on_shard(self, view: ShardView) -> Work[Partial]:
        counted = yield from self._query.count_terms(view)
        return [counted.document_count, counted.total_length, list(counted.holders.items())]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        raise CommandError(b"ERR only a shard runs this operation")


def summed(partials: list[Partial]) -> bytes:
    """Return the counts for `Informed` from the results of `Counting`."""
    holders: dict[bytes, int] = {}
    for _, _, pairs in partials:
        for text, count in pairs:
            holders[text] = holders.get(text, 0) + count
    totals = [sum([partial[at] for partial in partials]) for at in (0, 1)]
    return bytes(msgpack.packb([*totals, holders]))


class Informed(Operation):
    """A query that scores with the statistics of all shards."""

    def __init__(self, query: Operation, counts: bytes) -> None:
        self.index_name, self.timeout_ms = query.index_name, query.timeout_ms
        self._query = query
        self._statistics = Statistics(*msgpack.unpackb(counts))

    def on_shard(self, view: ShardView) -> Work[Partial]:
        view.statistics = self._statistics
        return self._query.on_shard(view)

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        return self._query.merge(partials, ctx)
