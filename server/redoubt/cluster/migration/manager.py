"""Manage this node's slot exports and imports, and their log.

    source                                              target
    CLUSTER MIGRATESLOTS: export queued
    ESTABLISH  --------------------------------------->  import into a hidden keyspace
    KEYS (snapshot of the slots), STREAM (changes) --->  applied, replicated, acknowledged
    CATALOG, LIBRARY (only to a new shard) ----------->  applied and replicated (`definitions.py`)
               <--------------------------------------- SAVED: the snapshot is durable (`durability.py`)
    nearly caught up: writes to the slots pause
    PAUSED     --------------------------------------->
               <--------------------------------------- READY: the target's replicas have everything
    grant: acknowledged by the replicas, durable
    GRANT      --------------------------------------->  keys visible and replicated, new config epoch
               <--------------------------------------- TAKEN, and a claim on the bus
    paused writes get MOVED, old keys are swept

The source owns the slots until the target does. Before the grant, a failure only ends the migration. After
the grant, no node serves the slots until the owner is certain. `source.py`, `target.py` and `outcome.py` have
the rules, and docs/decisions/0011 has the reasons.

One export runs at a time, and the others queue. A node never switches slots as source and as target at once,
because its epoch must not rise while a grant is open.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.migration import job as job_state
from redoubt.cluster.migration.context import Coordinator, MigrationContext
from redoubt.cluster.migration.job import EXPORT, IMPORT, MigrationJob, range_words
from redoubt.cluster.migration.outcome import Outcome
from redoubt.cluster.migration.requests import ImportRequests
from redoubt.cluster.migration.source import Export
from redoubt.cluster.migration.staging import BrokenImport
from redoubt.cluster.migration.takings import Takings
from redoubt.cluster.migration.target import BUCKETS_RELEASED, Import
from redoubt.cluster.model.nodes import ClusterNode, new_id
from redoubt.cluster.model.slot_grants import SlotGrant, parse_grants, render_grants
from redoubt.cluster.routing import HELD_REFUSED
from redoubt.cluster.slots import slots_of
from redoubt.state.scheduler import Backlog
from redoubt.state.server import Session

# A target also serves clients. Further sources are refused and must retry.
IMPORTS_MAX: Final = 16
# The aux fields in the snapshot of a synchronous master.
GRANTS_FIELD: Final = b"redoubt-slot-grants"
TAKINGS_FIELD: Final = b"redoubt-slot-takings"


class Migrations(Coordinator):
    """All slot migrations of one node."""

    def __init__(self, context: MigrationContext) -> None:
        self.context = context
        self.state = context.state
        self.topology = context.topology
        self.sweeper = context.sweeper
        self._job = context.state.scheduler.register("migration", self._run_slice)
        self.outcome = Outcome(context, self)
        self.takings = Takings(context, self)
        self.requests = ImportRequests(context.state)
        # Newest first, including finished jobs.
        self.jobs: list[MigrationJob] = []
        self.exports: dict[str, Export] = {}
        self.imports: dict[str, Import] = {}
        # A full sync does not include grants, so the grants must be replicated again after the snapshot.
        self._repeats_grants = False
        # Metrics.
        self.keys_received = 0
        self.bytes_received = 0
        self.succeeded = 0
        self.failed = 0
        self.pause_last_ms = 0

    def resume_grants(self, now_ms: int) -> None:
        """As a master, resume the open grants from nodes.conf or from the previous master."""
        if self.topology.myself.is_master:
            for grant in self.topology.grants.values():
                self._list_open_grant(grant, now_ms)

    # Queries.

    def active_exports(self) -> int:
        """Count the unfinished exports, including queued exports."""
        return sum(1 for job in self.jobs if job.operation == EXPORT and not job.is_finished)

    def active_imports(self) -> int:
        return len(self.imports)

    def is_moving(self, slot: int) -> bool:
        """Return whether an unfinished export includes the slot."""
        return any(
            job.mask >> slot & 1 for job in self.jobs if job.operation == EXPORT and not job.is_finished
        )

    def is_arriving(self, mask: int) -> bool:
        """Return whether an import includes any of these slots."""
        return any(arriving.job.mask & mask for arriving in self.imports.values())

    def is_linked(self, name: str) -> bool:
        export = self.exports.get(name)
        return export is not None and export.is_linked

    def has_import(self, name: str) -> bool:
        return name in self.imports

    def is_source_switching(self) -> bool:
        return bool(self.topology.grants) or any(export.is_switching for export in self.exports.values())

    def is_target_switching(self) -> bool:
        if self.topology.grants:
            return True
        return any(
            arriving.job.state in (job_state.REQUESTED, job_state.GRANTED)
            for arriving in self.imports.values()
        )

    # As the source.

    def export_slots(self, mask: int, target_id: str, now_ms: int, name: str = "") -> None:
        """Queue an export of these slots to another master. A target's request supplies `name`."""
        name = name or new_id(self.state.random)
        job = MigrationJob(name, EXPORT, mask, self.topology.myself.node_id, target_id, now_ms)
        self._list(job)
        self.exports[job.name] = Export(self.context, self, self.outcome, job)

    def cancel_exports(self, message: str, now_ms: int) -> int:
        """Cancel every export that has not been granted, and return the count."""
        cancelled = 0
        for export in list(self.exports.values()):
            if export.job.state != job_state.GRANTED:
                export.cancel(message, now_ms)
                cancelled += 1
        self._forget_finished()
        return cancelled

    def apply_epoch(self, epoch: int) -> None:
        """As a replica, record the epoch that the master has reserved."""
        if epoch > self.topology.current_epoch:
            self.topology.current_epoch = epoch
            self.context.file.mark()

    def settled(self, grant: SlotGrant, has_arrived: bool, now_ms: int) -> None:
        self.context.feed_settled(grant.name, grant.mask, has_arrived)
        if has_arrived:
            self.sweeper.add(grant.mask)
        message = "" if has_arrived else "The target did not take over the slots, so the source keeps them"
        self._end_export(grant.name, job_state.SUCCESS if has_arrived else job_state.FAILED, message, now_ms)
        self._forget_finished()

    def _end_export(self, name: str, how: str, message: str, now_ms: int) -> None:
        """End an export, which may be inherited from nodes.conf or from the previous master."""
        export = self.exports.get(name)
        if export is None:
            self._finish_job(name, how, message, now_ms)
            return
        if how == job_state.SUCCESS:
            self.pause_last_ms = export.job.pause_ms = now_ms - export.paused_ms
        if export.job.state == job_state.GRANTED:
            export.finish(how, message, now_ms)
        else:
            export.fail(message, now_ms)

    def apply_grant(self, grant: SlotGrant) -> None:
        """As a replica, record that the master is granting these slots."""
        self.topology.grants[grant.name] = grant
        self.context.file.mark()

    def apply_settled(self, name: str, has_arrived: bool, now_ms: int) -> None:
        """As a replica, record the outcome of a grant by this shard."""
        grant = self.topology.grants.pop(name, None)
        if grant is not None:
            is_synchronous = self.state.replication.synchronous.settings().replicas > 0
            if has_arrived and is_synchronous and self.state.replication.link_is_up:
                # The target's claim may be late, and a promotion without a vote would take the slots back.
                self.topology.set_owners(grant.mask & self.topology.owned_by_shard(), None)
            if has_arrived:
                self.takings.reduce(grant.mask)
            self.context.file.mark()
        self._finish_job(name, job_state.SUCCESS if has_arrived else job_state.FAILED, "", now_ms)

    # As the target.

    def request_import(self, mask: int, source: ClusterNode, now_ms: int) -> str:
        """Ask another master to export these slots to this node. Return the name of the migration."""
        name = new_id(self.state.random)
        job = MigrationJob(name, IMPORT, mask, source.node_id, self.topology.myself.node_id, now_ms)
        self._list(job)
        self.requests.send(job, source, now_ms)
        return name

    def import_slots(
        self, name: str, source_id: str, mask: int, session: Session | None, now_ms: int
    ) -> Import:
        """Start an import. `session` is None on a replica of the target."""
        placeholder = self.requests.take(name)
        if placeholder is not None:
            self.jobs.remove(placeholder)
        head = self.topology.my_master() or self.topology.myself
        job = MigrationJob(name, IMPORT, mask, source_id, head.node_id, now_ms)
        self._list(job)
        arriving = Import(self.context, self, job, session)
        if session is None:
            job.enter(job_state.FOLLOWING, now_ms)
        else:
            session.is_slot_import = True
            self.sweeper.add(mask)  # Old keys of these slots must not return with the import.
        self.imports[name] = arriving
        return arriving

    def slots_taken(self, name: str, now_ms: int) -> None:
        self.takings.announced(name, now_ms)
        self._forget_finished()

    def outcome_for(self, name: str, source_id: str, mask: int, now_ms: int) -> list[bytes]:
        """Answer a source that asks for the outcome of its grant. Abort an import that was not granted."""
        for slot in slots_of(mask):
            owner = self.topology.owners[slot]
            if (
                owner is not None
                and owner.node_id != source_id
                and not self._is_of_source(owner.shard_id, source_id)
            ):
                return [b"taken", owner.node_id.encode(), b"%d" % owner.config_epoch]
        arriving = self.imports.get(name)
        if arriving is not None and not arriving.is_committed:
            arriving.fail("The source lost its connection to the target", now_ms)
            self._forget_finished()
        return [b"open"] if name in self.topology.takings else [b"unknown"]

    def _is_of_source(self, shard_id: str, source_id: str) -> bool:
        source = self.topology.find(source_id)
        return source is not None and source.shard_id == shard_id != ""

    def apply_abandon(self, name: str, message: str, now_ms: int) -> None:
        """As a replica, drop an import or a taking that the master has abandoned."""
        if self.topology.takings.pop(name, None) is not None:
            self.context.file.mark()
        arriving = self.imports.get(name)
        if arriving is not None:
            arriving.drop(message, now_ms)
        self._forget_finished()

    def apply_commit(self, grant: SlotGrant, now_ms: int) -> bool:
        """As a replica, install the keys of granted slots. Return False if this replica lacks the keys."""
        arriving = self.imports.get(grant.name)
        if arriving is None or arriving.job.is_finished:
            return grant.name in self.topology.takings
        try:
            arriving.staging.finish()
        except BrokenImport as broken:
            arriving.drop(str(broken), now_ms)
            return False
        arriving.install(grant.epoch)
        arriving.succeed(now_ms)
        self._forget_finished()
        return True

    def stream_closed(self, session: Session, now_ms: int) -> None:
        """Fail the uncommitted import whose source connection has closed."""
        for arriving in list(self.imports.values()):
            if arriving.session is session:
                arriving.session = None
                if not arriving.is_committed:
                    arriving.fail(
                        "Connection lost to source. Check CLUSTER GETSLOTMIGRATIONS on the source node for "
                        "more information.",
                        now_ms,
                    )
        self._forget_finished()

    def import_on(self, session: Session) -> Import | None:
        """Return the import whose source uses this session."""
        for arriving in self.imports.values():
            if arriving.session is session:
                return arriving
        return None

    # Node events.

    def cancel(self, job: MigrationJob, now_ms: int) -> bool:
        """Cancel an export, an import or a request. Return False if the job has ended or has been granted."""
        if job.is_finished or job.state in (job_state.GRANTED, job_state.FOLLOWING):
            return False
        message = "Cancelled by CLUSTER MIGRATION CANCEL"
        if job.name in self.exports:
            self.exports[job.name].cancel(message, now_ms)
        elif job.name in self.imports:
            self.imports[job.name].fail(message, now_ms, job_state.CANCELLED)
        else:
            self.requests.finish(job.name, job_state.CANCELLED, message, now_ms)
        self._forget_finished()
        return True

    def tick(self, now_ms: int) -> None:
        """Advance the state of every migration."""
        if self.takings.take_over(now_ms):
            self.context.gossip.announce(now_ms)
        self._begin_next(now_ms)
        self.requests.tick(now_ms)
        for export in list(self.exports.values()):
            export.tick(now_ms)
        for arriving in list(self.imports.values()):
            arriving.tick(now_ms)
        self._forget_finished()
        self.outcome.tick(now_ms)
        self.state.wake(self._job)
        self._repeat_grants()
        self.takings.forget_confirmed(now_ms)

    def _run_slice(self) -> Backlog:
        """Move keys for every migration, and delete those that have moved."""
        now_ms = self.state.now_ms
        are_moving = [export.send_slice(now_ms) for export in list(self.exports.values())]
        are_moving += [arriving.apply_slice(now_ms) for arriving in list(self.imports.values())]
        self._forget_finished()
        for arriving in self.imports.values():
            if arriving.is_committed:  # The keys are visible, but the slots still name the source.
                self.sweeper.keep(arriving.job.mask)
        self.sweeper.tick()
        self._release_dropped()
        if any(are_moving):
            return Backlog.GROWING
        return Backlog.SMALL if self._is_cleaning() else Backlog.NONE

    def _is_cleaning(self) -> bool:
        return self.sweeper.is_busy() or len(self.context.dropped) > 0

    def next_tick_ms(self, now_ms: int) -> int:
        """Return when the next early tick is due, or 0."""
        if not self._job.is_awake and self._is_cleaning():
            return now_ms + 1
        if not self.exports and not self.imports:
            return self.outcome.next_tick_ms()
        due_times = [export.next_tick_ms(now_ms) for export in self.exports.values()]
        due_times += [arriving.next_tick_ms(now_ms) for arriving in self.imports.values()]
        due_times.append(self.outcome.next_tick_ms())
        return min([due_ms for due_ms in due_times if due_ms > 0], default=0)

    def role_changed(self, now_ms: int) -> None:
        """Handle a promotion, a demotion or a change of master."""
        self.takings.role_changed()
        if self.topology.myself.is_master:
            self.resume_grants(now_ms)
            self.takings.take_over(now_ms)
            return
        for grant in list(self.topology.grants.values()):
            if self.outcome.has_arrived(grant):
                # the export took this node's last slot
                self._end_export(grant.name, job_state.SUCCESS, "", now_ms)
                del self.topology.grants[grant.name]
        for job in list(self.jobs):
            if job.operation == EXPORT and not job.is_finished:
                self._end_export(job.name, job_state.FAILED, "This node is no longer a master", now_ms)
        for arriving in self.imports.values():
            arriving.follow()
        self.context.routing.release_all()
        self._forget_finished()

    def end_inherited_imports(self, now_ms: int) -> None:
        for arriving in list(self.imports.values()):
            if arriving.job.state == job_state.FOLLOWING:
                arriving.end_inherited(now_ms)
        self._forget_finished()

    def abort_for_switchover(self, now_ms: int) -> None:
        """Abort every migration that has not been granted, because a switchover is starting."""
        self.cancel_exports("A switchover started on the source", now_ms)
        for arriving in list(self.imports.values()):
            if not arriving.is_committed and arriving.session is not None:
                arriving.fail("A switchover started on the target", now_ms)
        self._forget_finished()

    def reset(self, now_ms: int) -> None:
        """Drop all migrations and grants for CLUSTER RESET."""
        self.abort_for_switchover(now_ms)
        for job in list(self.jobs):
            if job.operation == EXPORT and not job.is_finished:
                self._end_export(job.name, job_state.FAILED, "This node was reset", now_ms)
        self._forget_grants()
        self._forget_finished()

    def _forget_grants(self) -> None:
        topology = self.topology
        self.outcome.forget()
        self.context.routing.release(topology.granted())
        if topology.grants or topology.takings:
            topology.grants.clear()
            topology.takings.clear()
            self.context.file.mark()

    def full_sync_started(self, now_ms: int) -> None:
        """Abort uncommitted imports, because a replica's full sync omits the hidden keys."""
        self.takings.prepare_master(now_ms)
        for arriving in list(self.imports.values()):
            if not arriving.is_committed:
                arriving.fail("Full resynchronization occurred", now_ms)
        self._repeats_grants = self.is_source_switching()
        self._forget_finished()

    def dump_fields(self) -> list[tuple[bytes, bytes]]:
        """Return the open grants and takings, for a replica that is promoted right after its full sync."""
        grants = dict(self.topology.grants)
        for export in self.exports.values():
            if (intended := export.intended_grant()) is not None:
                grants[intended.name] = intended
        tables = [(GRANTS_FIELD, grants), (TAKINGS_FIELD, self.topology.takings)]
        return [(name, render_grants(table).encode()) for name, table in tables if table]

    def full_sync_installed(self, fields: dict[bytes, bytes], now_ms: int) -> None:
        """Drop all imports and grants, which belonged to the replaced dataset."""
        for arriving in list(self.imports.values()):
            arriving.drop("Full resynchronization occurred", now_ms)
        self._forget_finished()
        self._forget_grants()
        for name, table in [(GRANTS_FIELD, self.topology.grants), (TAKINGS_FIELD, self.topology.takings)]:
            if name in fields:
                table.update(parse_grants(fields[name].decode()))
                self.context.file.mark()

    # Bookkeeping.

    def _begin_next(self, now_ms: int) -> None:
        """Start the oldest queued export if no export is running."""
        if any(export.is_active or export.is_switching for export in self.exports.values()):
            return
        self._forget_finished()  # an export that the target just refused must not be started again
        for export in list(self.exports.values()):
            export.begin(now_ms)
            return

    def _list(self, job: MigrationJob) -> None:
        self.jobs.insert(0, job)

    def _list_open_grant(self, grant: SlotGrant, now_ms: int) -> None:
        """List an inherited grant as a job, and refuse commands on its slots."""
        job = MigrationJob(grant.name, EXPORT, grant.mask, grant.source_id, grant.target_id, now_ms)
        job.enter(job_state.GRANTED, now_ms)
        job.message = "Checking whether the target took over the slots"
        self._list(job)
        self.context.routing.hold(grant.mask, HELD_REFUSED)

    def _finish_job(self, name: str, how: str, message: str, now_ms: int) -> None:
        for job in self.jobs:
            if job.name == name and not job.is_finished:
                job.finish(how, message, now_ms)

    def _forget_finished(self) -> None:
        """Drop finished exports and imports, and trim the log."""
        for name, export in list(self.exports.items()):
            if export.job.is_finished:
                del self.exports[name]
                self._count(export.job)
        for name, arriving in list(self.imports.items()):
            if arriving.job.is_finished:
                del self.imports[name]
                self.keys_received += arriving.staging.key_count
                self.bytes_received += arriving.received_bytes
                self._count(arriving.job)
        finished = [job for job in self.jobs if job.is_finished]
        for job in finished[self.state.config.cluster_slot_migration_log_max_len :]:
            self.jobs.remove(job)

    def _count(self, job: MigrationJob) -> None:
        if job.state == job_state.SUCCESS:
            self.succeeded += 1
        else:
            self.failed += 1

    def _release_dropped(self) -> None:
        if self.context.dropped:
            keyspace = self.context.dropped[-1]
            keyspace.release(BUCKETS_RELEASED)
            if keyspace.discarded.is_empty():
                self.context.dropped.pop()

    def _repeat_grants(self) -> None:
        replication = self.state.replication
        if not self._repeats_grants or any(
            export.job.state == job_state.PAUSED for export in self.exports.values()
        ):
            return
        self._repeats_grants = False
        if replication.is_replica or not replication.is_feeding:
            return
        for grant in self.topology.grants.values():
            replication.feed_incidental(0, grant_words(b"GRANTED", grant))


def grant_words(word: bytes, grant: SlotGrant) -> list[bytes]:
    """Encode a grant as a command for the replicas."""
    words = [grant.name.encode(), grant.source_id.encode(), grant.target_id.encode(), b"%d" % grant.epoch]
    return [b"CLUSTER", b"SYNCSLOTS", word, *words, *range_words(grant.mask)]
