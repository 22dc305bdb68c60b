"""FT.EXPLAIN and FT.PROFILE.

A profile has the outer layout of Redis 8. Redoubt evaluates a query with bitmaps instead of iterators, so a
shard reports its times and the query plan instead of a tree of iterators.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from redoubt.config.config import Config
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, FlatMap, MapReply, Reply, SimpleString
from redoubt.search.index.corpus_statistics import Statistics
from redoubt.search.operation import Operation, Partial, ShardView
from redoubt.search.pipeline.aggregate import Aggregate, AggregateRequest
from redoubt.search.pipeline.arguments import Arguments
from redoubt.search.pipeline.cursors import Cursors
from redoubt.search.pipeline.hybrid import Hybrid
from redoubt.search.pipeline.request import Request
from redoubt.search.pipeline.search import Search
from redoubt.search.pipeline.search_request import SearchRequest

if TYPE_CHECKING:
    from redoubt.state.server import Session


class Explain(Operation):
    """One call of FT.EXPLAIN or FT.EXPLAINCLI, with the options of FT.SEARCH or of FT.AGGREGATE."""

    needs_complete_index = False

    def __init__(self, argv: list[bytes]) -> None:
        try:
            self._request: Request = AggregateRequest(argv)
        except CommandError:
            self._request = SearchRequest(argv)
        self._parameters = self._request.parameters(argv)
        self._splits_lines = argv[0].upper() == b"FT.EXPLAINCLI"
        self.index_name = argv[1]

    def on_shard(self, view: ShardView) -> Work[Partial]:
        yield from ()
        return [self._request.explain(view, self._parameters)]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        yield from ()
        plan: bytes = partials[0][0]
        return [SimpleString(line) for line in (*plan.splitlines(), b"")] if self._splits_lines else plan


class Profile(Operation):
    """One call of FT.PROFILE."""

    def __init__(self, argv: list[bytes], cursors: Cursors, clock_us: Callable[[], int]) -> None:
        arguments = Arguments(argv, 2, b"FT.PROFILE")
        kind = arguments.expect(b"SEARCH", b"AGGREGATE", b"HYBRID")
        self._is_limited = arguments.accept(b"LIMITED") is not None
        arguments.expect(b"QUERY")
        inner = [b"FT." + kind, argv[1], arguments.word(), *argv[arguments.position :]]
        self._inner: Search | Aggregate | Hybrid
        if kind == b"SEARCH":
            self._inner = Search(inner)
        else:
            self._inner = Aggregate(inner, cursors) if kind == b"AGGREGATE" else Hybrid(inner, cursors)
            if self._inner.request.cursor is not None:
                raise CommandError(b"FT.PROFILE does not support WITHCURSOR")
        self._clock_us = clock_us
        self.index_name = argv[1]
        self.timeout_ms = self._inner.timeout_ms

    def scores_text(self, config: Config) -> bool:
        return self._inner.scores_text(config)

    def count_terms(self, view: ShardView) -> Work[Statistics]:
        return self._inner.count_terms(view)

    def on_shard(self, view: ShardView) -> Work[Partial]:
        partial, profile = yield from self._timed(self._inner.on_shard(view))
        profile += [b"Documents", len(view.index if view.allowed is None else view.allowed)]
        if not self._is_limited:
            profile += [b"Query plan", self._inner.request.explain(view, self._inner.parameters)]
        return [partial, profile]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        reply, own = yield from self._timed(self._inner.merge([partial for partial, _ in partials], ctx))
        shards = [FlatMap(profile) for _, profile in partials]
        profile = MapReply([(b"Shards", shards), (b"Coordinator", FlatMap(own))])
        return [reply, profile] if ctx.resp == 2 else MapReply([(b"Results", reply), (b"Profile", profile)])

    def _timed[T](self, work: Work[T]) -> Work[tuple[T, list[Any]]]:
        """Return the result with its duration, and the part of the duration in which other clients ran."""
        began_us, paused_us = self._clock_us(), 0
        while True:
            try:
                next(work)
            except StopIteration as stop:
                total_us = self._clock_us() - began_us
                return stop.value, [b"Total profile time", total_us / 1000, b"Paused time", paused_us / 1000]
            pause_began_us = self._clock_us()
            yield
            paused_us += self._clock_us() - pause_began_us
