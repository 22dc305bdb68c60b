"""FT.AGGREGATE ... WITHCURSOR and FT.CURSOR READ, which produce rows as the client reads them.

A `Listing` runs the query once and keeps only the keys of the rows. Each read then runs a `Page`, which
repeats the query for the next keys. Both are ordinary operations, so a cursor keeps no state on other shards,
and finds its documents after a slot migration or a failover.

A cursor stores complete rows instead if a row depends on other rows, or if a shard runs an older release.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import msgpack
from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.resp.replies import OK, CommandError, ErrorReply, Reply
from redoubt.search.operation import Operation, Partial, ShardView
from redoubt.search.pipeline.aggregate import Aggregate, check_row_count
from redoubt.search.pipeline.arguments import INTEGER_MAX, Arguments
from redoubt.search.pipeline.cursors import Cursor, StoredRows
from redoubt.search.pipeline.key_list import KeyList, RunWriter
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.plan import Arrangement
from redoubt.search.pipeline.replies import rows_reply
from redoubt.search.pipeline.values import Row, import_row
from redoubt.search.query import parse
from redoubt.search.query.scoring import NORMALIZED
from redoubt.search.service.operations import CURSOR_LISTING, CURSOR_PAGE, UNKNOWN_OPERATION

if TYPE_CHECKING:
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import Session


def aggregate(service: SearchService, ctx: Session, operation: Operation, argv: list[bytes]) -> Reply:
    """Run FT.AGGREGATE with WITHCURSOR."""
    assert isinstance(operation, Aggregate)
    dialect = operation.request.dialect or ctx.state.config.search_default_dialect
    if not _has_independent_rows(operation, dialect):
        return service.run(ctx, operation, argv)
    argv = [CURSOR_LISTING, *argv[1:], b"DIALECT", b"%d" % dialect]
    return service.run(ctx, Listing(argv, service), argv)


def read(service: SearchService, ctx: Session, name: bytes, argv: list[bytes]) -> Reply:
    """Run FT.CURSOR READ. `name` is the name of the index."""
    arguments = Arguments(argv, 3, b"FT.CURSOR READ")
    cursor_id = arguments.integer()
    cursor = service.cursors.find(ctx, name, cursor_id)
    if cursor is None:
        raise CommandError(b"Cursor not found, id: %d" % cursor_id)
    options = cursor.options.updated(arguments)
    arguments.end()
    cursor.options, cursor.used_ms = options, ctx.state.now_ms
    unread = cursor.unread
    if isinstance(unread, KeyList):
        return service.run_after(
            ctx, unread.prepare(options.count), partial(_page, service, ctx, cursor, unread)
        )
    if not isinstance(unread, StoredRows):
        raise _close_emptied(service, cursor)
    return service.respond(ctx, _stored_page(service, ctx, cursor, unread), timeout_ms=0)


class Listing(Aggregate):
    """A partial result is the index's name, the number of rows before LIMIT, and runs of keys."""

    def __init__(self, argv: list[bytes], service: SearchService) -> None:
        super().__init__(argv, service.cursors)
        self._service = service
        self._argv = argv
        self._stage = self.request.plan.stages[0]
        assert isinstance(self._stage.collector, Arrangement)
        self._arrangement = self._stage.collector

    def on_shard(self, view: ShardView) -> Work[Partial]:
        matches = yield from self.request.match(view, self.parameters, view.allowed)
        loader = yield from self.loader(view, matches)
        stage, arrangement, meter, total = self._stage, self._arrangement, Meter(), 0
        reads_rows = bool(arrangement.order) or stage.has_filter()
        writer = RunWriter(arrangement.end() if arrangement.order else INTEGER_MAX, meter)
        units = loader.units + stage.units() if reads_rows else 3
        for done, document_id in enumerate(matches.ids):
            if reads_rows:
                row = loader.load(document_id, meter)
            elif total < arrangement.end():
                key = view.index.key_of(document_id)
                row = None if key is None else Row(document_id, key, {})
            else:
                total += len(matches.ids) - done
                break
            if row is not None and (not reads_rows or stage.passes(row.fields, meter)):
                total += 1
                if arrangement.order or total <= arrangement.end():
                    yield from writer.add(arrangement.sort_key(row))
            if meter.is_due(units):
                yield
        return [view.name, total, (yield from writer.finish())]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        name, options, arrangement = partials[0][0], self.request.cursor, self._arrangement
        assert options is not None
        total = sum([one[1] for one in partials])
        count = max(min(total, arrangement.end()) - arrangement.offset, 0)
        check_row_count(ctx, count)
        self._keys = KeyList([CURSOR_PAGE, name, *self._argv[2:]], count)
        yield from self._keys.load([run for one in partials for run in one[2]], arrangement.offset)
        yield from self._keys.prepare(options.count)
        self._cursor = Cursor((ctx.database, name), ctx.user.name, total, self._keys, options)
        return OK

    def has_follow_up(self, reply: Reply) -> bool:
        return not isinstance(reply, ErrorReply) or UNKNOWN_OPERATION in reply.text

    def conclude(self, ctx: Session, reply: Reply) -> Reply:
        """Read the first page.

        An error here means an older shard, so run the query again with stored rows.
        """
        if not isinstance(reply, ErrorReply):
            return _page(self._service, ctx, self._cursor, self._keys)
        argv = [b"FT.AGGREGATE", *self._argv[1:]]
        return self._service.run(ctx, Aggregate(argv, self._service.cursors), argv)


class Page(Aggregate):
    """The last argument has the packed keys. A partial result has the rows of those that still match.

    The cursor advances only with a complete reply, so the client can repeat a read that failed.
    """

    def __init__(self, argv: list[bytes], service: SearchService, cursor: Cursor | None = None) -> None:
        super().__init__(argv[:-1], service.cursors)
        self._keys: list[bytes] = msgpack.unpackb(argv[-1])
        self._cursor = cursor  # only on the coordinator
        self._unread_count = 0 if cursor is None else cursor.unread.count

    def on_shard(self, view: ShardView) -> Work[Partial]:
        ids, meter, rows = BitMap(), Meter(), []
        for key in self._keys:
            if (document_id := view.index.id_of(key)) is not None:
                ids.add(document_id)
            if meter.is_due(4):
                yield
        allowed = ids if view.allowed is None else ids & view.allowed
        matches = yield from self.request.match(view, self.parameters, allowed)
        loader = yield from self.loader(view, matches)
        stages = self.request.plan.stages
        units = loader.units + sum([stage.units() for stage in stages])
        for document_id in matches.ids:
            row = loader.load(document_id, meter)
            if row is not None and all(stage.passes(row.fields, meter) for stage in stages):
                meter.hold(row.size_bytes())
                rows.append(row.export())
            if meter.is_due(units):
                yield
        return rows

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        """Restore the order of the listing. A page is short if some of its documents no longer match."""
        cursor, meter = self._cursor, Meter()
        assert cursor is not None
        found: dict[bytes, Row | None] = dict.fromkeys(self._keys)
        for exported in (exported for one in partials for exported in one):
            row = import_row(exported)
            found[row.key] = row
            if meter.is_due(2):
                yield
        reply = yield from rows_reply(cursor.total, [row for row in found.values() if row], ctx.resp)
        return [reply, self._cursors.advance(ctx, cursor, self._unread_count, len(self._keys), reply)]


def _has_independent_rows(operation: Aggregate, dialect: int) -> bool:
    """Return whether a cursor has several pages, and one document is enough to compute its row.

    A page repeats the query for its own keys only. KNN and normalized scores would then change, because both
    compare a document with all other matches.
    """
    request = operation.request
    first, *others = request.plan.stages
    if request.cursor is None or not isinstance(first.collector, Arrangement):
        return False
    if first.collector.end() - first.collector.offset <= request.cursor.count:
        return False
    if any(stage.has_filter() or stage.collector != Arrangement() for stage in others):
        return False
    if request.adds_scores and request.match_options.get("scorer", b"").upper() == NORMALIZED:
        return False
    with suppress(CommandError):  # the query reports the error in its turn
        return parse(request.text, dialect).knn is None
    return False


def _page(service: SearchService, ctx: Session, cursor: Cursor, keys: KeyList) -> Reply:
    if cursor.unread is not keys:
        raise _close_emptied(service, cursor)
    argv = [*keys.argv, msgpack.packb(keys.peek(cursor.options.count))]
    return service.run(ctx, Page(argv, service, cursor), argv)


def _close_emptied(service: SearchService, cursor: Cursor) -> CommandError:
    """Close a cursor whose rows the memory budget took, and return the error for its reader."""
    service.cursors.close(cursor)
    text = b"OOM cursor %d was deleted to stay within the memory limit of %d bytes. Run the query again"
    return CommandError(text % (cursor.id, service.state.memory.limit_bytes))


def _stored_page(service: SearchService, ctx: Session, cursor: Cursor, stored: StoredRows) -> Work[Reply]:
    unread_count, rows = stored.count, stored.peek(cursor.options.count)
    reply = yield from rows_reply(cursor.total, rows, ctx.resp)
    return [reply, service.cursors.advance(ctx, cursor, unread_count, len(rows), reply)]
