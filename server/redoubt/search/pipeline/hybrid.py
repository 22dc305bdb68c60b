"""FT.HYBRID as an operation: a text query and a vector query, fused into one ranking.

Ranks are only known after the merge. Each shard therefore sends the first documents of both sides, and the
merging node fuses the rankings and runs all steps.

A partial result is `[index name, duration in microseconds, text candidates, vector candidates]`. A candidate
is `[sort key, score, row]`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, MapReply, Reply, SimpleString
from redoubt.search.operation import Partial, ShardView
from redoubt.search.pipeline import ranking
from redoubt.search.pipeline.collectors import Table, run_stages
from redoubt.search.pipeline.cursors import CursorOptions, Cursors
from redoubt.search.pipeline.hybrid_request import DISTANCE, VECTOR, HybridRequest
from redoubt.search.pipeline.loading import KEY, SCORE, RowLoader, Source
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import SortKey, smallest, sort_key
from redoubt.search.pipeline.ranking import Ranking, Scores
from redoubt.search.pipeline.replies import row_reply
from redoubt.search.pipeline.request import QueryOperation, RequestCache
from redoubt.search.pipeline.values import Row, import_row
from redoubt.search.query import MatchOptions, match, parse

if TYPE_CHECKING:
    from redoubt.state.server import Session

_SIDES: Final = (b"SEARCH", b"VSIM")
_REQUESTS: Final = RequestCache(HybridRequest)


class Hybrid(QueryOperation):
    """One call of FT.HYBRID."""

    request: HybridRequest

    def __init__(self, argv: list[bytes], cursors: Cursors) -> None:
        self.request = request = _REQUESTS.get(argv)
        self.parameters = request.parameters(argv)
        self.index_name = argv[1]
        self.timeout_ms = request.timeout_ms
        self._cursors = cursors
        if not request.vector.startswith(b"$"):
            raise CommandError(b"Invalid vector argument of VSIM, expected a parameter name starting with $")
        if request.vector[1:] not in self.parameters:
            raise CommandError(b"No such parameter `%b`" % request.vector[1:])
        self._has_loads = bool(request.plan.loads) or request.plan.loads_all

    def on_shard(self, view: ShardView) -> Work[Partial]:
        request, began_us = self.request, view.clock_us()
        # The merge fills in the scores.
        pending: dict[bytes, Source] = dict.fromkeys([SCORE, *request.score_names.values()], lambda _: None)
        loader = RowLoader(request.plan, view, 2, pending, shown=[] if self._has_loads else [KEY])
        texts = yield from self._text_side(view, loader)
        vectors = yield from self._vector_side(view, loader)
        return [view.name, view.clock_us() - began_us, texts, vectors]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        sides = []
        for side, window in enumerate(self.request.windows()):
            candidates = [candidate for partial in partials for candidate in partial[2 + side]]
            sides.append((yield from smallest(candidates, window)))
        if self.request.cursor is not None:
            return (yield from self._open_cursors(ctx, partials[0][0], self.request.cursor, sides))
        fused = yield from self._fuse(sides)
        total, rows = yield from run_stages(self.request.plan.stages, fused, ctx.state.now_ms)
        results, meter = [], Meter()
        for row in rows:
            results.append(row_reply(row))
            if meter.is_due(1 + len(row.fields)):
                yield
        duration_ms = max([partial[1] for partial in partials]) / 1000
        reply = {
            b"total_results": total,
            b"results": results,
            b"warnings": [],
            b"execution_time": duration_ms,
        }
        return MapReply([(SimpleString(name), value) for name, value in reply.items()])

    def _text_side(self, view: ShardView, loader: RowLoader) -> Work[list[Any]]:
        matches = yield from self.request.match(view, self.parameters, view.allowed)
        if matches.knn_count is not None:
            raise CommandError(b"Vector expressions are not allowed in FT.HYBRID SEARCH")
        scores = Scores(matches.ids, (yield from matches.scores()))
        ranked = yield from ranking.by_score(scores, self.request.windows()[0])
        return (yield from _candidates(loader, ranked, scores.of))

    def _vector_side(self, view: ShardView, loader: RowLoader) -> Work[list[Any]]:
        """Return the nearest candidates. Their scores are similarities, so higher is better on both sides."""
        request, index, allowed = self.request, view.index, view.allowed
        field = index.definition.field(request.vector_field)
        if field is None or field.vector is None:
            raise CommandError(b"Expected a VECTOR field for VSIM, got `%b`" % request.vector_field)
        if request.vector_filter is not None:
            options = request.options_on(view, self.parameters)
            matches = yield from match(index, parse(request.vector_filter, 2), options, allowed)
            if matches.knn_count is not None:
                raise CommandError(b"Vector expressions are not allowed in FT.HYBRID VSIM FILTER")
            allowed = matches.ids
        options = MatchOptions({VECTOR: self.parameters[request.vector[1:]]})
        matches = yield from match(index, parse(request.vector_query(), 2), options, allowed)
        distances, is_euclidean = matches.distances[DISTANCE], field.vector.metric == b"L2"
        ranked = yield from ranking.by_distance(matches.ids, distances, False, request.windows()[1])

        def similarity_of(document_id: int) -> float:
            return 1 / (1 + distances[document_id]) if is_euclidean else 1 - distances[document_id] / 2

        return (yield from _candidates(loader, ranked, similarity_of))

    def _fuse(self, sides: list[list[Any]]) -> Work[Table]:
        """Add up each document's shares from the two merged rankings. A side that lacks it adds nothing."""
        rows: dict[bytes, Row] = {}
        totals: dict[bytes, float] = {}
        meter = Meter()
        for side, candidates in enumerate(sides):
            names = self._score_properties(_SIDES[side])
            for rank, (_, score, exported) in enumerate(candidates, 1):
                row = import_row(exported)
                rows.setdefault(row.key, row).fields.update(dict.fromkeys(names, score))
                totals[row.key] = totals.get(row.key, 0.0) + self.request.fusion.share(side, rank, score)
                if meter.is_due(4):
                    yield
        entries: list[tuple[SortKey, Row]] = []
        names = self._score_properties(b"COMBINE")
        for key, row in rows.items():
            row.fields.update(dict.fromkeys(names, totals[key]))
            entries.append(((sort_key(totals[key], True), row.position, key), row))
            if meter.is_due(2):
                yield
        return Table(len(rows), [row for _, row in (yield from smallest(entries, len(rows)))])

    def _score_properties(self, clause: bytes) -> list[bytes]:
        """Return the properties of a row that hold the score of a clause."""
        plan, alias = self.request.plan, self.request.score_names.get(clause)
        names = [] if alias is None else [alias]
        sources = [*names, SCORE] if clause == b"COMBINE" else [*names]
        if clause == b"COMBINE" and (SCORE in plan.inputs or not (names or self._has_loads)):
            names.append(SCORE)
        return names + [name for source, name in plan.loads if source in sources]

    def _open_cursors(
        self, ctx: Session, name: bytes, options: CursorOptions, sides: list[list[Any]]
    ) -> Work[Reply]:
        """Return one cursor for each side, as Redis does."""
        pairs, meter = [], Meter()
        for clause, candidates in zip(_SIDES, sides, strict=True):
            rows = []
            for _, score, exported in candidates:
                rows.append(row := import_row(exported))
                row.fields[self.request.score_names.get(clause, SCORE)] = score
                if meter.is_due(2):
                    yield
            cursor_id = yield from self._cursors.open(ctx, name, options, len(rows), rows)
            pairs.append((SimpleString(clause), cursor_id))
        return MapReply([*pairs, (SimpleString(b"warnings"), [])])


def _candidates(loader: RowLoader, ranked: Ranking, score_of: Callable[[int], float]) -> Work[list[Any]]:
    candidates, meter = [], Meter()
    for order, document_id in ranked:
        if (row := loader.load(document_id, meter)) is not None:
            meter.hold(row.size_bytes())
            candidates.append([[*order, row.key], score_of(document_id), row.export()])
        if meter.is_due(loader.units):
            yield
    return candidates
