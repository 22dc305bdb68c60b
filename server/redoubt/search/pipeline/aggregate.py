"""FT.AGGREGATE as an operation.

Each shard runs the plan's first stage and sends the state of its collector. With KNN, no step can run before
the nearest neighbors of all shards are known, so each shard sends its neighbors as rows.

A partial result is `[index name, KNN count, data]`. If there is only one shard, the result does not travel,
and its data is the collector itself.
"""

from __future__ import annotations

from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, Reply
from redoubt.search.operation import Partial, ShardView
from redoubt.search.pipeline.arguments import Arguments
from redoubt.search.pipeline.collectors import Collector, Table, collector_for, run_stages
from redoubt.search.pipeline.column_groups import can_group, group_columns
from redoubt.search.pipeline.cursors import CursorOptions, Cursors
from redoubt.search.pipeline.expressions.parser import MATCHED_TERMS
from redoubt.search.pipeline.loading import SCORE, RowLoader, Source
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import smallest, sort_key
from redoubt.search.pipeline.plan import Arrangement, Grouping, Plan
from redoubt.search.pipeline.ranking import Scores, by_field
from redoubt.search.pipeline.replies import rows_reply
from redoubt.search.pipeline.request import QueryOperation, Request, RequestCache
from redoubt.search.pipeline.values import import_row
from redoubt.search.query import Matches

if TYPE_CHECKING:
    from redoubt.state.server import Session

# With fewer matches, loading each row is faster than reading columns.
COLUMN_ROWS_MIN: Final = 32


class AggregateRequest(Request):
    """A parsed FT.AGGREGATE."""

    def __init__(self, argv: list[bytes]) -> None:
        super().__init__(argv[2])
        self.plan = Plan()
        self.adds_scores = False
        self.cursor: CursorOptions | None = None
        arguments = Arguments(argv, 3)
        while arguments:
            option = arguments.keyword()
            if option == b"ADDSCORES":
                self.adds_scores = True
            elif option == b"WITHCURSOR":
                self.cursor = CursorOptions().updated(arguments)
            elif not self.plan.read_option(option, arguments):
                self.read_shared_option(option, arguments)
        self.plan.close()


_REQUESTS: Final = RequestCache(AggregateRequest)


class Aggregate(QueryOperation):
    """One call of FT.AGGREGATE."""

    request: AggregateRequest

    def __init__(self, argv: list[bytes], cursors: Cursors) -> None:
        self.request = _REQUESTS.get(argv)
        self.parameters = self.request.parameters(argv)
        self.uses_scores = self.request.adds_scores
        self.index_name = argv[1]
        self.timeout_ms = self.request.timeout_ms
        self.has_cursor = self.request.cursor is not None
        self._cursors = cursors

    def on_shard(self, view: ShardView) -> Work[Partial]:
        matches = yield from self.request.match(view, self.parameters, view.allowed)
        loader = yield from self.loader(view, matches)
        if matches.knn_count is not None:
            return [view.name, matches.knn_count, (yield from _export_neighbors(loader, matches.neighbors))]
        collector = yield from self._run_first_stage(view, loader, matches.ids)
        return [view.name, None, collector if view.is_only_shard else (yield from collector.export())]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        stages, seed, cursor = self.request.plan.stages, ctx.state.now_ms, self.request.cursor
        name, knn_count, data = partials[0]
        if isinstance(data, Collector):
            table, stages = (yield from data.finish()), stages[1:]
        elif knn_count is None:
            collector, stages = collector_for(stages[0], seed), stages[1:]
            for partial in partials:
                yield from collector.absorb(partial[-1])
            table = yield from collector.finish()
        else:
            table = yield from _nearest([row for partial in partials for row in partial[-1]], knn_count)
        total, rows = yield from run_stages(stages, table, seed)
        check_row_count(ctx, len(rows))
        if cursor is None:
            return (yield from rows_reply(total, rows, ctx.resp))
        reply = yield from rows_reply(total, rows[: cursor.count], ctx.resp)
        if rest := rows[cursor.count :]:
            return [reply, (yield from self._cursors.open(ctx, name, cursor, total, rest))]
        return [reply, 0]

    def loader(self, view: ShardView, matches: Matches) -> Work[RowLoader]:
        """Return the loader for the rows of some matches."""
        sources: dict[bytes, Source] = {name: distances.get for name, distances in matches.distances.items()}
        if self.request.adds_scores:
            sources[SCORE] = Scores(matches.ids, (yield from matches.scores())).of
        if MATCHED_TERMS in self.request.plan.inputs:
            sources[MATCHED_TERMS] = matches.matched_terms
        return RowLoader(self.request.plan, view, self.request.dialect_on(view), sources, shown=sources)

    def _run_first_stage(self, view: ShardView, loader: RowLoader, ids: BitMap) -> Work[Collector]:
        stage = self.request.plan.stages[0]
        collector, step = collector_for(stage, view.now_ms), stage.collector
        if not stage.steps and len(ids) >= COLUMN_ROWS_MIN:
            if isinstance(step, Grouping) and can_group(step, loader.indexed):
                yield from group_columns(view.index, ids, step, loader.indexed, collector)
                return collector
            if isinstance(step, Arrangement) and len(step.order) == 1 and step.order[0][0] in loader.indexed:
                name, is_descending = step.order[0]
                ranked = yield from by_field(view, ids, loader.indexed[name], is_descending, step.end())
                collector.row_count += len(ids) - len(ranked)
                ids = BitMap(map(itemgetter(1), ranked))
        units, has_filter = loader.units + stage.units(), stage.has_filter()
        for done, document_id in enumerate(ids):
            if not has_filter and collector.is_full():
                collector.row_count += len(ids) - done
                break
            row = loader.load(document_id, collector.meter)
            if row is not None and stage.passes(row.fields, collector.meter):
                yield from collector.add(row)
            if collector.meter.is_due(units):
                yield
        return collector


def check_row_count(ctx: Session, count: int) -> None:
    """Raise CommandError if an aggregation has too many rows."""
    if count > (limit := ctx.state.config.search_max_aggregate_results):
        raise CommandError(b"LIMIT exceeds maximum of %d (search-max-aggregate-results)" % limit)


def _export_neighbors(loader: RowLoader, neighbors: dict[int, float]) -> Work[list[Any]]:
    exported, meter = [], Meter()
    for document_id, distance in neighbors.items():
        if (row := loader.load(document_id, meter)) is not None:
            meter.hold(row.size_bytes())
            exported.append([[*sort_key(distance), document_id, row.key], row.export()])
        if meter.is_due(loader.units):
            yield
    return exported


def _nearest(exported: list[Any], count: int) -> Work[Table]:
    rows, meter = [], Meter()
    for _, row in (yield from smallest(exported, count)):
        rows.append(import_row(row))
        if meter.is_due(2):
            yield
    return Table(len(rows), rows)
