"""The indexes of one server: builds them from the catalog, feeds them key changes and counts their memory.

Only a database with an index has a listener. No index exists while the dataset loads, or without the search
libraries. The catalog is complete in both cases.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from importlib.util import find_spec
from itertools import islice
from typing import TYPE_CHECKING, Final

from redoubt.build import install_advice
from redoubt.clients import holds
from redoubt.command_table.declare import READONLY
from redoubt.command_table.gates import GATE_LOADING
from redoubt.data.keyspace.listener import KeyListener
from redoubt.data.keyspace.slot_tables import keys_in_slot
from redoubt.data.knn import libraries
from redoubt.resp.replies import CommandError
from redoubt.search.index.optional_libraries import require_field_libraries
from redoubt.search.pipeline.cursors import Cursors
from redoubt.search.schema import parse_definition
from redoubt.search.service.backfill_memory import BackfillMemory
from redoubt.search.service.builds import Build
from redoubt.search.service.catalog import INDEX, SYNONYMS, Catalog, Record
from redoubt.search.service.index_failure import Failure
from redoubt.search.service.prefixes import PrefixTable
from redoubt.search.service.stored_indexes import StoredIndexes
from redoubt.state.wait_reasons import INDEXING

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.data.keyspace.key_tables import KeyTables
    from redoubt.data.work import Work
    from redoubt.search.index.index import Index
    from redoubt.search.service.jobs import Scheduler
    from redoubt.search.service.live_index import LiveIndex
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

STEMMER: Final = "Stemmer"
LIBRARIES: Final = (*libraries.LIBRARIES, STEMMER)
NO_LIBRARIES: Final = "ERR search needs the module {}. {}, then restart the server"
# A server that learns of an index later than this ignores SKIPINITIALSCAN, because it may have missed writes.
SKIPPED_SCAN_MS: Final = 1000
# Measuring an index costs about as much as one step.
STEPS_PER_MEASUREMENT: Final = 16
# Vector graphs change their size in the background, so each tick also measures some idle indexes.
MEASURED_PER_TICK: Final = 8


class Indexes(KeyListener):
    """The live indexes of all databases."""

    def __init__(self, state: ServerState, scheduler: Scheduler) -> None:
        self.state = state
        self.scheduler = scheduler
        self.catalog = Catalog()
        self.cursors = Cursors()
        self.memory = BackfillMemory(state, self.all)
        self.stored = StoredIndexes(state, self.load_libraries, self._free)
        self.by_database: defaultdict[int, dict[bytes, LiveIndex]] = defaultdict(dict)
        self._unbuilt: dict[tuple[int, bytes], None] = {}  # the indexes that the next tick creates
        self._freeing: list[Work[None]] = []
        self._is_updating = False
        self._sizes: dict[LiveIndex, int] = {}  # in the order in which the ticks measure them
        self._prefixes: defaultdict[int, PrefixTable[LiveIndex]] = defaultdict(PrefixTable)
        # Ticks and time slices visit only these indexes, so that a thousand idle indexes cost nothing.
        self._active: dict[LiveIndex, None] = {}
        self._congested: dict[LiveIndex, None] = {}

    def all(self) -> list[LiveIndex]:
        return [live for named in self.by_database.values() for live in named.values()]

    def defined_count(self) -> int:
        return len(self.catalog.live(kind=INDEX))

    def builds(self) -> list[Build]:
        """Return the state of each index that is still being built."""
        waiting = [key for key in self._unbuilt if key[1] not in self.by_database[key[0]]]
        running = [(live, live.completion()) for live in self.all() if live.failure is None]
        return [
            *[Build(0.0, True, self.state.now_ms) for _ in waiting],
            *[Build(share, live.is_rebuild, live.build_began_ms) for live, share in running if share < 1],
        ]

    def get(self, record: Record) -> LiveIndex:
        """Return the index of a definition. Raise CommandError if this server cannot build the index."""
        return self.by_database[record.database].get(record.name) or self._create(record, is_new=False)

    def load_libraries(self) -> None:
        """Import the libraries that every index needs, or raise CommandError."""
        self.require_libraries()
        libraries.load()
        libraries.imported(STEMMER)

    def require_libraries(self) -> None:
        """Raise CommandError unless search is enabled and its libraries are installed."""
        if not self.state.config.search_indexing:
            raise CommandError(b"ERR search is disabled. Restart the server with search-indexing yes")
        if self._missing_library:
            raise CommandError(NO_LIBRARIES.format(self._missing_library, install_advice("search")).encode())

    @cached_property
    def _missing_library(self) -> str:
        libraries.limit_threads()
        return next((name for name in LIBRARIES if find_spec(name) is None), "")

    # Following the catalog.

    def replace_catalog(self, records: list[Record]) -> None:
        """Drop all indexes and adopt these records. A later tick or query creates the new indexes."""
        for live in self.all():
            self._retire(live)
        self.catalog = Catalog()
        self.catalog.merge(records)
        self._unbuilt = {(record.database, record.name): None for record in self.catalog.live(kind=INDEX)}
        self.measure()

    def merge(self, records: list[Record]) -> list[Record]:
        """Merge records into the catalog and apply them. Return the records that were new."""
        stored = self.catalog.merge(records)
        for database, kind, name in dict.fromkeys(record[:3] for record in stored):
            live = self.by_database[database].get(name)
            if kind == SYNONYMS and live is not None:
                self._load_synonyms(live)
            elif kind == INDEX:
                self._redefine(database, name, live)
        self.measure()
        return stored

    def _redefine(self, database: int, name: bytes, live: LiveIndex | None) -> None:
        """Create, rebuild or drop an index after a change of its record."""
        record = self.catalog.get(database, INDEX, name)
        if record is None:
            self.cursors.close_all(database, name)
        if live is not None:
            if record is not None and record.words == live.record.words:
                live.record = record
                return
            self._retire(live)
        if self.state.gates & GATE_LOADING:
            self._unbuilt[database, name] = None
        else:
            self._try_to_create(database, name, is_new=live is None)

    def _try_to_create(self, database: int, name: bytes, is_new: bool) -> None:
        """Create an index, or only log why not. A stored definition must not stop a load or replication."""
        record = self.catalog.get(database, INDEX, name)
        if record is not None and name not in self.by_database[database]:
            try:
                self._create(record, is_new)
            except CommandError as error:
                reason = error.text.decode("latin-1")
                log.warning("Index %r is kept but cannot be built: %s", name.decode(errors="replace"), reason)

    def _create(self, record: Record, is_new: bool, failure: Failure | None = None) -> LiveIndex:
        """Start an index, from its image if the load had one. With a failure, the index stays empty."""
        self.load_libraries()
        from redoubt.search.service.live_index import LiveIndex

        if record.database >= len(self.state.keyspaces):
            raise CommandError(b"ERR DB index is out of range")
        definition = parse_definition(list(record.words or ()))
        require_field_libraries(definition)
        live = LiveIndex(
            self.state, record, definition, self.stored.claim(record) if failure is None else None
        )
        self.by_database[record.database][record.name] = live
        self._active[live] = None
        self.measure_one(live)
        self._prefixes[record.database].add(live, live.definition.prefixes)
        self._load_synonyms(live)
        for store in live.index.vector_stores():
            self.state.graph_builder.watch(store)
        for keyspace in (live.keyspace, *live.keyspace.arriving):
            keyspace.listen(self)
        is_recent = (
            is_new
            and not live.index.unverified
            and record.version // 1000 >= self.state.unix_ms() - SKIPPED_SCAN_MS
        )
        live.failure = failure
        if failure is None and not (is_recent and live.definition.skips_initial_scan):
            live.backfill()
            self.memory.began(live, is_new)
            self._wake()
        return live

    def _retire(self, live: LiveIndex) -> None:
        """Detach an index and free it in the background. Its paused queries fail when they resume."""
        live.retire()
        self._prefixes[live.record.database].remove(live, live.definition.prefixes)
        self._active.pop(live, None)
        self._congested.pop(live, None)
        del self._sizes[live]
        self.memory.ended(live)
        named = self.by_database[live.record.database]
        del named[live.name]
        if not named:
            for keyspace in (live.keyspace, *live.keyspace.arriving):
                keyspace.unlisten(self)
        self._free(live.index)

    def _free(self, index: Index) -> None:
        work = index.free()
        self._freeing.append(work)
        self.scheduler.spawn(work, lambda _: self._freeing.remove(work))

    def free_step(self) -> bool:
        """Free part of a dropped index ahead of the scheduler. Return False if nothing is left."""
        return any(next(work, True) is None for work in self._freeing)

    def _load_synonyms(self, live: LiveIndex) -> None:
        groups: dict[bytes, tuple[bytes, ...]] = {}
        for group, record in self.catalog.members(live.record.database, SYNONYMS, live.name).items():
            for term in record.words or ():
                groups[term] = (*groups.get(term, ()), group)
        live.index.synonyms = groups

    # Following the keys.

    def key_changed(self, database: int, key: bytes) -> None:
        for live in self._prefixes[database].covering(key):
            if live.failure is None:
                live.note_change(key)
                self._active[live] = None
                self.count_step(live)
                self._wake()
                if live.is_congested():
                    self._pause_writer(live)

    def _pause_writer(self, live: LiveIndex) -> None:
        """End the current client's turn after its command. A read that finds an expired key continues."""
        ctx = self.state.current
        if ctx is not None and ctx.row is not None and not ctx.row.flags & READONLY:
            self._congested[live] = None
            self.state.search.is_congested = True
            holds.hold(ctx, INDEXING)

    def key_evicted(self, database: int, key: bytes) -> None:
        """Remove the document at once, so that eviction sees the freed memory and stops in time."""
        for live in self._prefixes[database].covering(key):
            live.remove_now(key)
            self.measure_one(live)

    def database_swapped(self, keyspace: KeyTables, other: KeyTables) -> None:
        self._rebuild(keyspace.database)

    def database_flushed(self, keyspace: KeyTables) -> None:
        if keyspace is self.state.keyspaces[keyspace.database]:
            self._rebuild(keyspace.database)
        elif keyspace.key_count:  # a slot import was aborted
            slots = occupied_slots(keyspace)
            for live in self._maintained(keyspace.database):
                live.abandon_slots(slots)
                self._active[live] = None
            self._wake()

    def slot_deleted(self, database: int, slot: int) -> None:
        keyspace = self.state.keyspaces[database]
        keys = keys_in_slot(keyspace, slot, keyspace.key_count)
        for live in self._maintained(database):
            covered = filter(live.definition.covers, keys)
            live.review(covered)
            self._active[live] = None
        self._wake()

    def import_began(self, staging: Keyspace) -> None:
        if self.by_database[staging.database]:
            staging.listen(self)

    def _maintained(self, database: int) -> list[LiveIndex]:
        return [live for live in self.by_database[database].values() if live.failure is None]

    def _rebuild(self, database: int) -> None:
        """Retire a database's indexes. A later tick creates those that the catalog still has."""
        for live in list(self.by_database[database].values()):
            self._retire(live)
            self._unbuilt[database, live.name] = None
        self.measure()

    # Background work.

    def tick(self) -> None:
        """Create the missing indexes, and resume the work that expiry or free memory has made possible."""
        if not self.state.gates & GATE_LOADING:
            unbuilt, self._unbuilt = self._unbuilt, {}
            for database, name in unbuilt:
                self._try_to_create(database, name, is_new=False)
                if name in self.by_database[database]:
                    self.by_database[database][name].is_rebuild = True
            if not self.state.replication.is_syncing:
                self.stored.discard()
        for live in list(self._active):
            live.note_built()
            if live.steps != live.measured_steps or live.is_idle():
                self.measure_one(live)
            if live.is_idle():
                del self._active[live]
        for live in list(islice(self._sizes, MEASURED_PER_TICK)):
            self._sizes[live] = self._sizes.pop(live)
            self.measure_one(live)
        self.measure()
        self.memory.tick()
        self._fail_excess()
        self._retry_failed()
        if self._lagging():
            self._wake()

    def update_briefly(self) -> None:
        """Index for one time slice, which completes a new index in a small database."""
        with suppress(StopIteration):
            self.scheduler.advance(self._update())

    def relieve(self) -> None:
        """Shorten the longest queues of changed keys for one time slice."""
        with suppress(StopIteration):
            self.scheduler.advance(self._relief())
        self.state.search.is_congested = bool(self._congested)

    def _relief(self) -> Work[None]:
        for live in list(self._congested):
            while not live.is_relieved():
                live.step()
                self.count_step(live)
                yield
            del self._congested[live]

    def may_scan(self, live: LiveIndex) -> bool:
        """Return whether a scan may continue. A backfill waits for memory, or makes some index fail."""
        if not live.is_backfilling:
            return True
        self._fail_excess()
        return not live.is_retired and self.memory.has_room()

    def count_step(self, live: LiveIndex) -> None:
        """Measure an index after every few steps of indexing. The next tick measures the rest."""
        live.steps += 1
        # One step can verify a whole batch of documents.
        if not live.steps % STEPS_PER_MEASUREMENT or live.index.unverified:
            self.measure_one(live)

    def measure(self) -> None:
        """Update the share of search in used_memory, from the latest size of each index."""
        total = sum(self._sizes.values()) + self.catalog.size_bytes
        self.state.keyspaces[0].search_bytes = total

    def measure_one(self, live: LiveIndex) -> None:
        """Update the share of one index, at a cost that does not depend on the number of indexes."""
        if live.is_retired:
            return
        size_bytes, live.measured_steps = live.size_bytes(), live.steps
        self.state.keyspaces[0].search_bytes += size_bytes - self._sizes.get(live, 0)
        self._sizes[live] = size_bytes

    def _fail_excess(self) -> None:
        """Replace each index that does not fit in memory with an empty index that reports the failure."""
        while (excess := self.memory.excess()) is not None:
            live, failure = excess
            log.warning("%s", failure.text.decode("latin-1"))
            live.failure = failure  # for the queries that wait for this backfill
            self._retire(live)
            self._create(live.record, False, failure)
            self.measure()

    def _retry_failed(self) -> None:
        """Restart the oldest failed index that fits.

        Only one starts, because all saw the same free memory.
        """
        failed = [live for live in self._active if live.failure is not None]
        for live in sorted(failed, key=lambda one: one.record.version):
            if self.memory.fits_now(live):
                log.info(
                    "Index %r may fit in memory now, and is built again", live.name.decode(errors="replace")
                )
                self._retire(live)
                self.memory.began(self._create(live.record, is_new=False), is_new=True)
                return

    def _wake(self) -> None:
        """Make sure that the one background job for all indexes is scheduled."""
        if not self._is_updating:
            self._is_updating = True
            self.scheduler.spawn(self._update(), self._updated)

    def _updated(self, _: object) -> None:
        self._is_updating = False

    def _lagging(self) -> list[LiveIndex]:
        """Return the indexes that can make progress now. A backfill without memory waits for a tick."""
        has_room = self.memory.has_room()
        return [live for live in self._active if _steps_of(live, has_room or not live.is_backfilling)]

    def _update(self) -> Work[None]:
        """Give the lagging indexes a few steps each, in turns, until none lags."""
        while lagging := self._lagging():
            for live in lagging:
                has_room = self.may_scan(live)
                for _ in range(STEPS_PER_MEASUREMENT):
                    if not (steps := _steps_of(live, has_room)):
                        break
                    for step in steps:
                        step()
                    self.count_step(live)
                    self._fail_excess()  # before a write can find the server full
                    yield


def _steps_of(live: LiveIndex, has_room: bool) -> list[Callable[[], None]]:
    """Return a step for each kind of pending work, so that a stream of writes cannot starve a backfill."""
    if live.is_retired:
        return []
    steps = [] if live.is_current() else [live.step]
    if live.leftover_slots:
        steps.append(live.leftover_step)
    if live.is_building and has_room:
        steps.append(live.scan_step)
    return steps


def occupied_slots(keyspace: KeyTables) -> list[int]:
    """Return the slots that have keys."""
    return [slot for slot, table in enumerate(keyspace.tables) if table is not None]
