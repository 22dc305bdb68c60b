"""The search service of one server: what the `FT.*` handlers, the router and the lower layers call.

`run` executes an operation. The operation first brings its index up to date, so a client finds its own
writes. A reply that fits one time slice is returned directly. Otherwise the client blocks while a job
continues. Inside a transaction or a script nothing can block, and the operation runs to its end.

`change` alters the catalog. Changes are replicated as records (`redoubt.persist.replay.markers`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.clients import blocking, holds
from redoubt.command_table.declare import DURATION_BITS_MAX
from redoubt.command_table.gates import GATES_FROZEN
from redoubt.data.work import Work
from redoubt.hooks.memory import SHED_CACHES, SHED_READERS
from redoubt.hooks.search import SearchHook
from redoubt.persist.replay.markers import catalog_ping
from redoubt.resp.replies import NO_REPLY, OK, CommandError, ErrorReply, Reply
from redoubt.search.caches import Caches
from redoubt.search.footprint import require_room_for
from redoubt.search.languages import shown
from redoubt.search.operation import Operation, Partial, ShardView
from redoubt.search.service.builds import status_fields
from redoubt.search.service.catalog import Catalog, Record, decode_records, encode_records
from redoubt.search.service.indexes import Indexes, occupied_slots
from redoubt.search.service.jobs import TIMED_OUT, Job, JobWaiter, Scheduler, guarded
from redoubt.search.service.permissions import require_access
from redoubt.search.service.stored_indexes import pieces_of
from redoubt.state import wait_reasons
from redoubt.state.server import ServerState, Session

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.interfaces import Link
    from redoubt.search.service.live_index import LiveIndex
    from redoubt.search.service.router import Router


# Clients recognize a missing index by one of these phrases, depending on the Redis version that they expect.
# The first word of an error is its code in INFO errorstats, and must never come from a client.
NO_SUCH_INDEX: Final = b"SEARCH_INDEX_NOT_FOUND Index not found: %s: no such index (Unknown index name)"
BUILDING: Final = b"INDEXING Index %s is still being built (%d%% done). %s"
RETIRED: Final = b"ERR Index %s was dropped, altered or emptied while the command ran"
# A transaction or a script stalls all other clients while it waits for a backfill.
ATOMIC_BUILD_WAIT_MS: Final = 100


class Counters:
    """Statistics of the operations that ran on this node's indexes."""

    def __init__(self) -> None:
        self.queries = 0
        self.timeouts = 0
        self.usec = 0
        self.durations = [0] * (DURATION_BITS_MAX + 1)  # as `Row.durations`

    def add_query(self, duration_us: int) -> None:
        self.queries += 1
        self.usec += duration_us
        self.durations[min(duration_us.bit_length(), DURATION_BITS_MAX)] += 1


class SearchService(SearchHook):
    """The catalog, the indexes and the running operations."""

    def __init__(self, state: ServerState) -> None:
        super().__init__()
        self.is_active = True
        self.state = state
        self.scheduler = Scheduler(state)
        self.indexes = Indexes(state, self.scheduler)
        self.counters = Counters()
        self.cursors = self.indexes.cursors
        self.router: Router | None = None
        self._informed_replicas: set[int] = set()
        state.memory.add_holder(Caches(), SHED_CACHES)
        state.memory.add_holder(self.scheduler, SHED_READERS)
        state.memory.add_holder(self.cursors, SHED_READERS)

    @property
    def catalog(self) -> Catalog:
        return self.indexes.catalog

    def find(self, database: int, name: bytes) -> LiveIndex:
        """Return the index with this name or alias, or raise CommandError."""
        record = self.catalog.resolve(database, name)
        if record is None:
            raise CommandError(NO_SUCH_INDEX % shown(name))
        return self.indexes.get(record)

    def open(self, ctx: Session, name: bytes, is_write: bool = False) -> LiveIndex:
        """Return an index like `find`, if the client's user may access its keys."""
        live = self.find(ctx.database, name)
        require_access(ctx, name, live.definition.prefixes, is_write)
        return live

    # Operations.

    def run(self, ctx: Session, operation: Operation, argv: list[bytes]) -> Reply:
        """Run an operation on all shards for a client."""
        if self.router is not None and not self.router.is_local(ctx):
            return self.router.run(ctx, operation, argv)
        live = self.open(ctx, operation.index_name, operation.is_write)
        work, on_done = self._run_alone(ctx, live, operation), partial(self.answer, ctx, operation)
        reply = self._start(ctx, work, on_done, self._wait_ms_max(operation))
        return reply if reply is NO_REPLY else operation.conclude(ctx, reply)

    def respond(self, ctx: Session, work: Work[Reply], timeout_ms: int | None = None) -> Reply:
        """Reply to a client with the result of any computation."""
        work, on_done = self.limited(work, timeout_ms), partial(blocking.unblock, ctx)
        return self._start(ctx, work, on_done, self._timeout_ms(timeout_ms))

    def run_after(self, ctx: Session, work: Work[None], handler: Callable[[], Reply]) -> Reply:
        """Run a computation, and then the rest of a command handler."""

        def on_done(reply: Reply) -> None:
            if isinstance(reply, ErrorReply):
                blocking.unblock(ctx, reply)
            else:
                _resume(ctx, handler)

        return NO_REPLY if self._start(ctx, work, on_done, 0) is NO_REPLY else handler()

    def with_catalog(self, ctx: Session, handler: Callable[[], Reply]) -> Reply:
        """Run a command handler that decides by the catalog, once this node has the cluster's records."""
        if self.router is None:
            return handler()

        def on_done(error: ErrorReply | None) -> None:
            if error is None:
                _resume(ctx, handler)
            else:
                blocking.unblock(ctx, error)

        return NO_REPLY if self.router.await_catalog(ctx, on_done) else handler()

    def run_on_shard(
        self, database: int, operation: Operation, on_done: Callable[[Partial | ErrorReply], None]
    ) -> Job[Partial]:
        """Compute this node's part of an operation, and call `on_done` in a later time slice."""

        def work() -> Work[Partial]:
            live = self.find(database, operation.index_name)
            view = yield from self._prepare(live, operation, self.state.config.search_build_wait)
            return (yield from self.limited(self._on_shard(operation, view), operation.timeout_ms, live))

        job = Job(self._sendable(work()), on_done, self.scheduler.new_footprint())
        self.scheduler.queue(job, self._wait_ms_max(operation))
        return job

    def spawn[T](self, work: Work[T], on_done: Callable[[T | ErrorReply], None]) -> Job[T]:
        """Run the last part of an admitted query in later time slices."""
        return self.scheduler.spawn(self._sendable(work), on_done, self.scheduler.new_footprint())

    def answer(self, ctx: Session, operation: Operation, reply: Reply) -> None:
        """Conclude the operation of a blocked client with the merged reply or an error."""
        if operation.has_follow_up(reply):
            _resume(ctx, partial(operation.conclude, ctx, reply))
        else:
            blocking.unblock(ctx, reply)

    def limited[T](self, work: Work[T], timeout_ms: int | None, live: LiveIndex | None = None) -> Work[T]:
        """Fail a computation after its timeout, or when the index that it reads is retired."""
        limit_ms, clock_ms = self._timeout_ms(timeout_ms), self.scheduler.running_ms
        began_ms = clock_ms()

        def check() -> None:
            if live is not None and live.is_retired:
                _require_usable(live)
            if limit_ms and clock_ms() - began_ms > limit_ms:
                self.counters.timeouts += 1
                raise CommandError(TIMED_OUT)

        return guarded(work, check)

    def _timeout_ms(self, timeout_ms: int | None) -> int:
        return self.state.config.search_timeout if timeout_ms is None else timeout_ms

    def _wait_ms_max(self, operation: Operation) -> int:
        """A deletion is never refused, because the other shards would still delete their documents."""
        return 0 if operation.is_write else self._timeout_ms(operation.timeout_ms)

    def _start(
        self, ctx: Session, work: Work[Reply], on_done: Callable[[Reply], None], wait_ms_max: int
    ) -> Reply:
        """Return an immediate reply, or block the client until `on_done` and return NO_REPLY."""
        scheduler = self.scheduler
        job = Job(self._sendable(work), on_done, scheduler.new_footprint())
        job.account = ctx.account
        try:
            while ctx.is_atomic:
                scheduler.advance(job.work, job.footprint)
            scheduler.start(job, wait_ms_max)
        except StopIteration as stop:
            reply: Reply = stop.value
            return reply
        except CommandError:
            job.cancel()
            raise
        holds.block(ctx, JobWaiter(job.cancel), wait_reasons.SEARCH)
        return NO_REPLY

    def _sendable[T](self, work: Work[T]) -> Work[T]:
        """Fail a computation whose result cannot be encoded within the memory budget."""

        def checked() -> Work[T]:
            result = yield from work
            require_room_for(self.state, result)
            return result

        return checked() if self.state.memory.limit_bytes else work

    def _run_alone(self, ctx: Session, live: LiveIndex, operation: Operation) -> Work[Reply]:
        """Run both halves of an operation here. Keys of a slot import are indexed, but must stay hidden."""
        wait_ms = self.state.config.search_build_wait
        if ctx.is_atomic:
            wait_ms = min(wait_ms, ATOMIC_BUILD_WAIT_MS)
        view = yield from self._prepare(live, operation, wait_ms)
        view.is_only_shard = True
        if live.keyspace.arriving:
            staged = [slot for staging in live.keyspace.arriving for slot in occupied_slots(staging)]
            view.allowed = live.index.ids - live.index.ids_in_slots(staged)

        def work() -> Work[Reply]:
            return (yield from operation.merge([(yield from self._on_shard(operation, view))], ctx))

        return (yield from self.limited(work(), operation.timeout_ms, live))

    def _prepare(self, live: LiveIndex, operation: Operation, wait_ms: int) -> Work[ShardView]:
        """Bring an index up to date. The operation's timeout starts afterwards."""
        if operation.needs_complete_index:
            _require_usable(live)
        if not (live.is_complete() and live.is_current()):
            yield from self.limited(self._update(live, operation, wait_ms), 0, live)
        live.uses += not operation.is_preliminary
        state, clock_us = self.state, self.scheduler.clock_us
        database = live.record.database
        return ShardView(
            live.index, live.name, database, live.document, state.unix_ms(), clock_us, state.config
        )

    def _update(self, live: LiveIndex, operation: Operation, wait_ms: int) -> Work[None]:
        """Help with the scans for up to `wait_ms`, and then index the writes so far."""
        until_ms = self.scheduler.steady_ms() + wait_ms
        while True:
            while live.is_building and operation.needs_complete_index:
                has_room = self.indexes.may_scan(live)
                _require_usable(live)
                if not has_room or self.scheduler.steady_ms() >= until_ms:
                    advice = b"Try again later" if has_room else b"The backfill waits for free memory"
                    raise CommandError(BUILDING % (shown(live.name), live.progress() * 100, advice))
                live.scan_step()
                self.indexes.count_step(live)
                yield
            yield from live.catch_up()
            if live.is_complete() or not operation.needs_complete_index:
                self.indexes.measure_one(live)
                return

    def _on_shard(self, operation: Operation, view: ShardView) -> Work[Partial]:
        """Run an operation with the index pinned, so that its ids stay valid from matching to loading."""
        began_us = view.clock_us()
        try:
            with view.index.pinned():
                return (yield from operation.on_shard(view))
        finally:
            if not operation.is_preliminary:
                self.counters.add_query(view.clock_us() - began_us)

    # Catalog changes.

    def next_version(self) -> int:
        """Return the version for a change. A change before a node joins loses to the cluster's records."""
        is_outside = self.router is not None and not self.router.knows_a_shard()
        return self.catalog.next_version(0 if is_outside else self.state.unix_ms())

    def record(
        self, ctx: Session, kind: bytes, name: bytes, words: Iterable[bytes] | None, member: bytes = b""
    ) -> Record:
        """Return a new version of an entry in the client's database. Without words, the entry is deleted."""
        version = self.next_version()
        return Record(ctx.database, kind, name, member, version, None if words is None else tuple(words))

    def change(self, ctx: Session, records: list[Record], reply: Reply) -> Reply:
        """Apply a client's change on all shards, and reply."""
        if ctx.is_master_link:  # a Redis master, or its AOF, has the commands themselves
            self.indexes.merge(records)
            return reply
        if self.router is not None:
            self.router.check_change(ctx)
        self.commit(records)
        self.indexes.update_briefly()
        return reply if self.router is None else self.router.publish(ctx, records, reply)

    def commit(self, records: list[Record]) -> None:
        """Apply records on this master, and replicate the new records."""
        stored = self.indexes.merge(records)
        self.state.dispatcher.elements_changed += len(stored)
        self._replicate(stored)

    def may_write(self) -> bool:
        """Return whether this server may add to its replication stream outside a write command."""
        if self.state.cluster is not None and self.state.cluster.is_stream_frozen():
            return False
        replication = self.state.replication
        return not (replication.is_replica or replication.is_standby or self.state.gates & GATES_FROZEN)

    def _replicate(self, records: list[Record]) -> None:
        replication = self.state.replication
        if records and replication.is_feeding:
            replication.feed(replication.stream_database(), catalog_ping(encode_records(records)))

    def _inform_new_replicas(self) -> None:
        """Repeat the catalog for a new replica, which has ignored the catalog if it ran an older release."""
        replicas = set(self.state.replica_sessions)
        if self.may_write():
            if replicas - self._informed_replicas and self.catalog.size_bytes:
                self._replicate(self.catalog.live())
            self._informed_replicas = replicas

    # SearchHook.

    def tick(self, now_ms: int) -> None:
        self.indexes.tick()
        self.scheduler.refuse_overdue()
        self.cursors.expire(self.state)
        self._inform_new_replicas()
        if self.router is not None:
            self.router.tick(now_ms)
        self.scheduler.wake()

    def relieve(self) -> None:
        self.indexes.relieve()

    def next_tick_ms(self) -> int:
        return 0 if self.router is None else self.router.next_tick_ms()

    def encoded_catalog(self) -> bytes:
        return self.catalog.encode()

    def index_images(self, checksum: Callable[[], int]) -> Iterator[bytes]:
        return pieces_of(self.indexes.all() if self.state.config.search_save_indexes else [], checksum)

    def load_index_image(self, piece: bytes, dataset_bytes: int) -> None:
        self.indexes.stored.load(piece, dataset_bytes)

    def dataset_loaded(self, checksum: int) -> None:
        self.indexes.stored.accept_seals(checksum)

    def catalog_changes(self) -> int:
        return self.catalog.changes

    def install_catalog(self, encoded: bytes) -> str:
        return _decode_into(self.indexes.replace_catalog, encoded)

    def merge_catalog(self, encoded: bytes) -> str:
        return _decode_into(self.indexes.merge, encoded)

    def flushed(self, ctx: Link, argv: list[bytes], database: int | None) -> Reply:
        assert isinstance(ctx, Session)
        if ctx.is_master_link:  # the tombstones are also in the stream
            return OK
        if self.router is not None:
            return self.router.flushed(ctx, database)
        if tombstones := self.indexes.merge(self.catalog.tombstones_for(database)):
            ctx.rewrite(argv, catalog_ping(encode_records(tombstones)))
        return OK

    def serve_peer(self, ctx: Link, message: bytes) -> Reply:
        assert isinstance(ctx, Session) and self.router is not None
        return self.router.serve_peer(ctx, message)

    def build_status(self) -> list[tuple[str, int]]:
        return status_fields(self.indexes.builds(), self.state.now_ms)

    def free_step(self) -> bool:
        return self.indexes.free_step()

    def movable_lists(self) -> list[object]:
        return [column.pages() for live in self.indexes.all() for column in live.index.columns()]

    def forget(self) -> None:
        self.indexes.replace_catalog([])
        self.state.log.mark_outdated()

    def key_evicted(self, database: int, key: bytes) -> None:
        self.indexes.key_evicted(database, key)

    def import_began(self, staging: Keyspace) -> None:
        self.indexes.import_began(staging)


def _require_usable(live: LiveIndex) -> None:
    if live.failure is not None:
        raise CommandError(b"OOM " + live.failure.text)
    if live.is_retired:
        raise CommandError(RETIRED % shown(live.name))


def _resume(ctx: Session, handler: Callable[[], Reply]) -> None:
    """Continue the command of a blocked client with a handler, which may block the client again."""
    holds.end_block(ctx)
    try:
        reply = handler()
    except CommandError as error:
        reply = ErrorReply(error.text)
    if reply is not NO_REPLY:
        blocking.answer(ctx, reply)


def _decode_into(apply: Callable[[list[Record]], object], encoded: bytes) -> str:
    try:
        records = decode_records(encoded)
    except ValueError as error:
        return str(error)
    apply(records)
    return ""
