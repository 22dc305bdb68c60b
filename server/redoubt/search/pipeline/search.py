"""FT.SEARCH as an operation.

Each shard sends its number of matches, and its hits up to the end of the requested page. With KNN, a shard
sends all of its nearest neighbors, because only the merge can tell which are the nearest of all shards.

A partial result is `[total, entries, KNN count]`, where an entry is `[sort key, KNN key, hit]`. If there is
only one shard, that shard selects the page itself and returns `[total, hits]`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, Reply
from redoubt.search.operation import Partial, ShardView
from redoubt.search.pipeline import ranking
from redoubt.search.pipeline.hits import labeled, read_hits
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import ENTRIES_PER_STEP, smallest, sort_key
from redoubt.search.pipeline.ranking import Ranking, Scores
from redoubt.search.pipeline.replies import results_reply
from redoubt.search.pipeline.request import QueryOperation, RequestCache
from redoubt.search.pipeline.search_request import SearchRequest
from redoubt.search.query import Matches, MatchOptions, match, parse

if TYPE_CHECKING:
    from redoubt.state.server import Session

_SORT_KEY, _KNN_KEY, _HIT = range(3)
_REQUESTS: Final = RequestCache(SearchRequest)


class Search(QueryOperation):
    """One call of FT.SEARCH."""

    request: SearchRequest

    def __init__(self, argv: list[bytes]) -> None:
        self.request = _REQUESTS.get(argv)
        self.parameters = self.request.parameters(argv)
        self.uses_scores = self.request.needs_scores
        self.index_name = argv[1]
        self.timeout_ms = self.request.timeout_ms

    def on_shard(self, view: ShardView) -> Work[Partial]:
        """Match, rank, and then load only the hits to send.

        A hit that was deleted meanwhile lowers the total.
        """
        request, allowed = self.request, view.allowed
        if max(request.offset, request.count) > (limit := view.config.search_max_search_results):
            option = b"LIMIT" if request.count > limit else b"OFFSET"
            raise CommandError(b"%b exceeds maximum of %d (search-max-search-results)" % (option, limit))
        if request.keys is not None or request.filters:
            allowed = yield from self._restrict(view)
        matches = yield from request.match(view, self.parameters, allowed)
        scores = Scores(matches.ids, (yield from matches.scores())) if request.needs_scores else None
        total, end = len(matches.ids), request.offset + request.count
        if not view.is_only_shard:
            return (
                yield from self._export(view, matches, scores, total if matches.knn_count and end else end)
            )
        if matches.knn_name and request.is_ordered_by(matches.knn_name):
            total, page = len(matches.neighbors), list(matches.neighbors)[request.offset : end]
        else:
            ranked = yield from self._rank(view, matches, scores, end)
            page = [document_id for _, document_id in ranked[request.offset :]]
        hits = yield from read_hits(request, view, matches, scores, page)
        return [total - len(page) + len(hits), list(hits.values())]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        total, hits = partials[0] if len(partials[0]) == 2 else (yield from self._page_of(partials))
        results: list[Any] = []
        for start in range(0, len(hits), ENTRIES_PER_STEP):
            if start:
                yield
            for hit in hits[start : start + ENTRIES_PER_STEP]:
                results += hit if ctx.resp == 2 else [labeled(self.request, hit)]
        return results_reply(total, results, ctx.resp)

    def _export(self, view: ShardView, matches: Matches, scores: Scores | None, count: int) -> Work[Partial]:
        """Return the first `count` hits from rank 0, because this shard could supply the whole page.

        IDs repeat between shards, so the document's key is appended to break the remaining ties.
        """
        ranked = yield from self._rank(view, matches, scores, count)
        hits = yield from read_hits(self.request, view, matches, scores, [found for _, found in ranked])
        entries, meter = [], Meter()
        for order, found in ranked:
            if hit := hits.get(found):
                knn_key = [*sort_key(matches.neighbors[found]), found, hit[0]] if matches.neighbors else None
                entries.append([[*order, hit[0]], knn_key, hit])
            if meter.is_due(1):
                yield
        return [len(matches.ids) - len(ranked) + len(hits), entries, matches.knn_count]

    def _page_of(self, partials: list[Partial]) -> Work[Partial]:
        """Return [total, hits].

        KNN first keeps the nearest of all shards, and only then applies the order.
        """
        request, knn_count = self.request, partials[0][2]
        total = sum([partial[0] for partial in partials])
        entries = [entry for partial in partials for entry in partial[1]]
        if knn_count is not None:
            total = min(total, knn_count)
            entries = yield from smallest(entries, knn_count, _KNN_KEY)
        entries = yield from smallest(entries, request.offset + request.count, _SORT_KEY)
        return [total, [entry[_HIT] for entry in entries[request.offset :]]]

    def _restrict(self, view: ShardView) -> Work[BitMap | None]:
        """Apply INKEYS, FILTER and GEOFILTER."""
        allowed = view.allowed
        if self.request.keys is not None:
            named, meter = BitMap(), Meter()
            for key in self.request.keys:
                if (document_id := view.index.id_of(key)) is not None:
                    named.add(document_id)
                if meter.is_due(1):
                    yield
            allowed = named if allowed is None else named & allowed
        for text in self.request.filters:
            allowed = (yield from match(view.index, parse(text, 2), MatchOptions({}), allowed)).ids
            yield
        return allowed

    def _rank(self, view: ShardView, matches: Matches, scores: Scores | None, count: int) -> Work[Ranking]:
        """Order by SORTBY, or else by score and then by KNN distance. Plain KNN uses only the distance."""
        name, is_descending, neighbors = self.request.sort_by, self.request.is_descending, matches.neighbors
        ids = matches.ids if count else BitMap()
        if name is None:
            if scores is None or self.request.is_plain_knn:
                return ranking.by_distance(ids, neighbors, False, count)
            if not neighbors:
                return ranking.by_score(scores, count)
            return ranking.by_key(ids, lambda hit: (-scores.of(hit), *sort_key(neighbors[hit]), hit), count)
        if name in matches.distances:
            return ranking.by_distance(ids, matches.distances[name], is_descending, count)
        field = view.index.definition.field(name)
        if field is None:
            raise CommandError(b"Property `%b` not loaded nor in schema" % name)
        return ranking.by_field(view, ids, field, is_descending, count)
