"""FT.SEARCH as an operation.

Each shard sends its number of matches, and its hits up to the end of the requested page. With KNN, a shard
sends all of its nearest neighbors, because only the merge can tell which are the nearest of all shards.

A hit is `[sort key, KNN key, parts]`. `hits` describes the parts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, Reply
from redoubt.search.operation import Operation, Partial, ShardView
from redoubt.search.pipeline import ranking
from redoubt.search.pipeline.hits import HitReader, labeled
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import smallest, sort_key
from redoubt.search.pipeline.ranking import Ranking, Scores
from redoubt.search.pipeline.replies import results_reply
from redoubt.search.pipeline.request import RequestCache
from redoubt.search.pipeline.search_request import SearchRequest
from redoubt.search.pipeline.values import OBJECT_BYTES
from redoubt.search.query import Matches, MatchOptions, match, parse

if TYPE_CHECKING:
    from redoubt.state.server import Session

_SORT_KEY, _KNN_KEY, _PARTS = range(3)
_REQUESTS: Final = RequestCache(SearchRequest)


class Search(Operation):
    """One call of FT.SEARCH."""

    def __init__(self, argv: list[bytes]) -> None:
        self.request = _REQUESTS.get(argv)
        self.parameters = self.request.parameters(argv)
        self.index_name = argv[1]
        self.timeout_ms = self.request.timeout_ms

    def on_shard(self, view: ShardView) -> Work[Partial]:
        request, allowed = self.request, view.allowed
        if max(request.offset, request.count) > (limit := view.config.search_max_search_results):
            option = b"LIMIT" if request.count > limit else b"OFFSET"
            raise CommandError(b"%b exceeds maximum of %d (search-max-search-results)" % (option, limit))
        if request.keys is not None or request.filters:
            allowed = yield from self._restrict(view)
        matches = yield from request.match(view, self.parameters, allowed)
        neighbors = request.neighbors(view, self.parameters, matches)
        scores = None
        if request.needs_scores:
            scores = Scores(matches.ids, (yield from matches.scores()))
        count = request.offset + request.count
        sends_all_neighbors = bool(neighbors and count) and not view.is_only_shard
        ranked = yield from self._rank(
            view, matches, scores, neighbors, len(matches.ids) if sends_all_neighbors else count
        )
        page = ranked[request.offset :] if view.is_only_shard else ranked
        hits = yield from self._read(view, matches, scores, neighbors, page)
        return [len(matches.ids) - len(page) + len(hits), matches.knn_count, int(view.is_only_shard), hits]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        request = self.request
        total, knn_count, is_final, hits = partials[0]
        if not is_final:
            total = sum([partial[0] for partial in partials])
            hits = [hit for partial in partials for hit in partial[-1]]
            if knn_count is not None:
                total = min(total, knn_count)
                hits = yield from smallest(hits, knn_count, _KNN_KEY)
            hits = (yield from smallest(hits, request.offset + request.count, _SORT_KEY))[request.offset :]
        results, meter = [], Meter()
        for hit in hits:
            results += hit[_PARTS] if ctx.resp == 2 else [labeled(request, hit[_PARTS])]
            if meter.is_due(1):
                yield
        return results_reply(total, results, ctx.resp)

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

    def _rank(
        self,
        view: ShardView,
        matches: Matches,
        scores: Scores | None,
        neighbors: dict[int, float],
        count: int,
    ) -> Work[Ranking]:
        name, is_descending = self.request.sort_by, self.request.is_descending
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

    def _read(
        self,
        view: ShardView,
        matches: Matches,
        scores: Scores | None,
        neighbors: dict[int, float],
        page: Ranking,
    ) -> Work[list[list[Any]]]:
        """Read the hits. A document that was deleted during a pause is left out."""
        request = self.request
        reader, meter, hits = HitReader(request, view, matches), Meter(), []
        for order, document_id in page:
            if (key := view.index.key_of(document_id)) is None:
                continue
            parts = [key, *reader.optional_parts(document_id, scores)] if request.flags else [key]
            if request.has_content:
                document = None
                if reader.needs_document and (document := view.document(key)) is None:
                    continue
                parts.append(content := reader.content(document_id, document, meter))
                if reader.has_excerpts:
                    yield from reader.add_excerpts(content)
                meter.hold(sum(map(len, content), OBJECT_BYTES * len(content)))
            if view.is_only_shard:
                hits.append([None, None, parts])
            else:
                knn_key = [*sort_key(neighbors[document_id]), document_id, key] if neighbors else None
                hits.append([[*order, key], knn_key, parts])
            if meter.is_due(reader.units):
                yield
        return hits
