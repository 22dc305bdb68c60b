"""Run the main loop: copy the source, apply its writes, and reconnect after every failure.

    connect -> does the target have progress keys, and does the source's backlog still cover their offsets?
                 yes: resume there        no: check both sides, and copy everything
            -> apply writes until the cutover or a signal

Temporary failures are retried without limit, because a standby cluster must outlast an outage of its source.
The process exits on a failure before the first full sync has started, and when the target keeps refusing
data. Only the first full sync and `--replace` empty the target. Later ones overwrite it (`refresh.py`),
unless the target has data that did not come from this source (`ownership.py`).
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import Any, Final

from redoubt.follow import ownership, target_shards
from redoubt.follow.applier import Applier, FullSyncNeeded, Refusals
from redoubt.follow.checks import (
    Evictions,
    TargetEvicts,
    check_before_copy,
    check_target_slots,
    was_free_to_drop_keys,
)
from redoubt.follow.control import ControlKey, control_key_of
from redoubt.follow.cutover import failure, open_without_source
from redoubt.follow.full_sync import BinaryJson, Interrupted, check_snapshot, copy
from redoubt.follow.indexes import IndexCopier
from redoubt.follow.libraries import copy_libraries
from redoubt.follow.refresh import Refresh
from redoubt.follow.replicators import Replicator, ScanReplicator, StreamReplicator
from redoubt.follow.requests import Requests
from redoubt.follow.settings import Settings
from redoubt.follow.source_masters import SourceMasters
from redoubt.follow.status import STATUS_S, StatusBoard
from redoubt.follow.streams import Stream
from redoubt.follow.target_replicas import TargetReplicas
from redoubt.follow.target_shards import FollowTarget
from redoubt.follow.timers import Timers
from redoubt.follow.transactions import Unsupported
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import ClusterError
from redoubt.toolkit.transfer.connections import transfer_error
from redoubt.toolkit.transfer.errors import TEMPORARY_REASONS, Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.replication_link import ReplicationLink, StreamPosition
from redoubt.toolkit.transfer.source import SourceShard

IDLE_S: Final = 0.003
PROGRESS_S: Final = 1.0
INDEXES_S: Final = 1.0
LAYOUT_S: Final = 2.0
MEMBERS_S: Final = 2.0
RETRY_S: Final = 1.0
REOPEN_S: Final = 5.0
"""No event reports that a closed server of the source answers again. Each attempt on an unreachable server
holds up the main loop for `write_fence.REPLICA_TIMEOUT_S`, so this interval must stay well above that."""
END_ATTEMPTS: Final = 5
"""The control key can move before its last status. Without a TTL, it marks the migration as unfinished."""
FAILURES_MAX: Final = 2
"""After this many failed attempts, a cutover request is refused instead of kept waiting."""
REFUSALS_MAX: Final = 3
"""The process exits when the target refuses data more often than this."""
REFUSALS_FORGOTTEN_S: Final = 60.0
"""Following for this long resets the count of refusals."""


class NoReplication(TransferError):
    """The source does not allow PSYNC."""


class Follower:
    """One source and one target."""

    def __init__(self, settings: Settings, log_line: Callable[[str], None]) -> None:
        self.settings = settings
        self.log_line = log_line
        self.progress = Progress()
        self.stopped = threading.Event()
        self._masters = SourceMasters(settings.sources)
        self.board = StatusBoard(self._details, self._masters.store)
        self._links: dict[str, ReplicationLink] = {}
        self._has_begun = False
        self._has_found_copy = False
        """The target had a complete copy, so it may have to take over before the source ever answers."""
        self._must_copy = False
        self._has_binary_json = False
        self._loss_guard = ownership.LossGuard(self._check_stop)
        self._last_followed: frozenset[str] = frozenset()
        self._was_released: bool | None = None
        """Whether the target was open to applications when this process first connected."""
        self._foreign_keys = ""
        """Describes the keys that other clients added to the target before this process started."""
        self._source_shards: list[SourceShard] = []
        self._problem = ""
        self._reason = ""
        self._members: list[str] = []
        """The last known addresses of the target's members."""
        self._replicas = TargetReplicas(settings.options)
        self._refusals = Refusals(log_line)
        self._uncopied_indexes: list[str] = []
        self._refusal_count = 0
        self._failures = 0
        """Consecutive attempts that did not reach the step Following."""
        self._method = "history"
        self._keeps_expired = True
        self._evictions = Evictions()
        self._requests = Requests(self._masters, self._evictions, self.stopped)

    def run(self) -> dict[str, Any]:
        """Follow until the cutover or `stopped`. Return the last status. Raises TransferError."""
        try:
            while not self.stopped.is_set():
                try:
                    return self._attempt()
                except TransferError as problem:
                    self._handle_failure(problem)
                except (ClusterError, LinkError) as error:
                    self._handle_failure(transfer_error(error, Reason.TARGET_UNAVAILABLE))
        except Interrupted:
            pass
        finally:
            self._close_links()
        return {"step": "Stopped"}

    def _handle_failure(self, problem: TransferError) -> None:
        """Prepare the next attempt, or raise the error if no attempt can succeed."""
        if isinstance(problem, BinaryJson):
            self._has_binary_json = True
            self.progress.restart("Copying")
            self.log_line(f"{problem}: using SCAN, JSON.GET and keyspace notifications instead")
            return
        if isinstance(problem, Unsupported) and problem.errors.keys() - self._refusals.unsupported:
            for name, error in problem.errors.items():
                self._refusals.unsupported.add(name)
                self._refusals.note([name], error)
            return
        is_started = self._has_begun or self._has_found_copy
        is_refusal = problem.reason is Reason.TARGET_REFUSES and not isinstance(problem, TargetEvicts)
        is_temporary = problem.reason in TEMPORARY_REASONS or (
            is_refusal and self._refusal_count < REFUSALS_MAX
        )
        if not is_started or not is_temporary:
            raise problem
        self._refusal_count += is_refusal
        self._must_copy = self._must_copy or isinstance(problem, FullSyncNeeded)
        self._failures += 1
        self._log_problem(f"{problem.reason}: {problem}")
        self._reason = str(problem.reason)
        self._report_waiting()
        self.stopped.wait(RETRY_S)

    def _report_waiting(self) -> None:
        self.board.update("Waiting", trouble=self._problem, reason=self._reason, failures=self._failures)

    def _log_problem(self, problem: str) -> None:
        """Log why following is interrupted, unless that was the last message."""
        if problem != self._problem:
            self.log_line(problem)
        self._problem = problem

    def _connect(self) -> FollowTarget:
        return target_shards.connect(self.settings.options, [*self._members, *self.settings.target])

    def _attempt(self) -> dict[str, Any]:
        target = self._connect()
        target.databases, target.last_followed = self.settings.databases, self._last_followed
        control_key = control_key_of(target)
        try:
            if result := control_key.result_of(self.settings.migration_id):
                self.log_line("an earlier process has already completed the cutover of this migration")
                control_key.expire()  # That process may have been killed before this step.
                return result
            has_fence = bool(control_key.fence())
            self._has_found_copy |= has_fence
            self.board.may_write = has_fence or target.has_progress()
            if self._was_released is None:
                self._foreign_keys = "" if self.settings.replaces else ownership.foreign_keys(target)
                self._was_released = target.is_released()
            with self.board.repeated(control_key, self._cut_off_source):
                return self._replicate(target, control_key)
        except TransferError as problem:
            self._fail_cutover(control_key, problem)
            if problem.reason is Reason.TARGET_NOT_EMPTY and self._was_released and self._has_found_copy:
                with suppress(ClusterError):
                    target.release_members()  # The applications' keys must expire again.
            raise
        finally:
            if not self._failures:
                self._last_followed = target.stored_replids()
            self._requests.cancel(Reason.TARGET_UNAVAILABLE, "the connection to the target was lost")
            self.settings.sources.is_cut_off = False
            control_key.disconnect()
            target.close()

    def _replicate(self, target: FollowTarget, control_key: ControlKey) -> dict[str, Any]:
        self._requests.settle(control_key, target)
        if self._requests.is_done:
            self.log_line("completing the cutover that an earlier process has begun")
            return self._end(control_key)
        if self._has_begun:
            self._evictions.check(target)
        if target.was_complete() and self._wait_for_source(target, control_key):
            return self._end(control_key)
        check_target_slots(target)
        layout = self.settings.sources.layout()
        self._source_shards = source_shards = self.settings.sources.shards_of(layout)
        self._check_origin(target, source_shards)
        self._masters.watch(layout)  # A replica may be promoted during the full sync.
        self._must_copy = self._must_copy or target.may_have_dropped_keys()
        if self._has_binary_json:
            return self._follow_by_scanning(target, source_shards, control_key)
        try:
            streams = self._resume(target, source_shards) or self._full_sync(target, source_shards)
        except NoReplication as refusal:
            self._close_links()
            if self._method != "passes":
                self.log_line(f"{refusal}: using SCAN and keyspace notifications instead")
            return self._follow_by_scanning(target, source_shards, control_key)
        self._method = "history"
        return self._follow(target, control_key, StreamReplicator(Applier(target, streams, self._refusals)))

    def _cut_off_source(self, is_lost: bool) -> None:
        """End every wait for a source that the user has declared lost. The status thread calls this."""
        if not is_lost:
            self.settings.sources.is_cut_off = False
            return
        self.settings.sources.cut_off()
        for link in list(self._links.values()):
            link.reconnect()

    def _fail_cutover(self, control_key: ControlKey, problem: TransferError) -> None:
        if self._requests.progress() is not None:
            self._requests.cancel(problem.reason, str(problem))
            self.board.update("Waiting", trouble=str(problem))
            with suppress(TransferError):
                self.board.write(control_key)

    def _wait_for_source(self, target: FollowTarget, control_key: ControlKey) -> bool:
        """Serve a target that had a complete copy. Return whether the target took over from a lost source."""
        for shard in filter(was_free_to_drop_keys, target.shards):
            self.log_line(
                f"keys may have expired on {shard.address} outside import-mode: copying all keys again"
            )
            shard.record_dropped_keys()  # `_prepare` removes the evidence.
        self._prepare(target)
        self._has_found_copy = not self.settings.replaces
        request = control_key.peek_request()
        if request is not None and request.get("sourceLost"):
            self._requests.last = open_without_source(self._unapplied_writes(target), target, request)
            return True
        if request is not None and self._failures >= FAILURES_MAX:
            control_key.take_request()
            text = f"following is interrupted: {self._problem}"
            self._requests.last = failure(request, Reason.SOURCE_UNAVAILABLE, text)
        self._report_waiting()
        self.board.write(control_key)
        return False

    def _prepare(self, target: FollowTarget) -> None:
        masters_keep_expired, replicas = target.prepare(), self._replicas.prepare(target.replicas())
        self._keeps_expired = masters_keep_expired and all(replicas.values())
        self._members = [*(shard.address for shard in target.shards), *replicas]

    # Where to start.

    def _check_origin(self, target: FollowTarget, source_shards: list[SourceShard]) -> None:
        """Raise TransferError unless the target's data is this migration's to continue."""
        origin = ownership.origin_of(self.settings.sources, source_shards, target)
        if not self._has_begun and not self.settings.replaces:
            ownership.check_origin(origin, target)
            if self._foreign_keys and self._was_released:
                raise TransferError(Reason.TARGET_NOT_EMPTY, self._foreign_keys)
            if not self._must_copy and ownership.adds_databases(origin, target):
                self.log_line("more databases are selected than before: copying all keys again")
                self._must_copy = True
        for shard in target.shards:
            shard.origin = origin

    def _must_empty(self) -> bool:
        """Return whether `--replace` has yet to empty the target."""
        return self.settings.replaces and not self._has_begun

    def _resume(self, target: FollowTarget, source_shards: list[SourceShard]) -> list[Stream] | None:
        """Resume at the saved positions. Return None if one is missing or no longer in the backlog."""
        if self._must_copy or self._must_empty() or not target.has_copy():
            return None
        if target.source_losses() and ownership.has_restarted(source_shards, target):
            return None  # Each refused PSYNC would make a source shard write a snapshot.
        streams = []
        for source_shard in source_shards:
            if any(source_shard.name not in shard.positions for shard in target.shards):
                return None
            position = min(
                (shard.confirmed[source_shard.name] for shard in target.shards), key=lambda one: one.offset
            )
            link = self._link_at(source_shard, position)
            if link is None:
                return None
            streams.append(Stream(source_shard, link, position))
        self._has_begun, self._foreign_keys = True, ""
        for shard in target.shards:
            shard.forget_source_losses()
        self.log_line("resuming from the replication offset stored on the target")
        return streams

    def _link_at(self, source_shard: SourceShard, position: StreamPosition) -> ReplicationLink | None:
        link = self._links.get(source_shard.name)
        if link is not None and not link.needs_full_sync and link.writes.start <= position.offset:
            return link
        if link is not None:
            self._links.pop(source_shard.name).stop()
        link = ReplicationLink(source_shard.find, self.settings.directory)
        if not _begin(link, position):
            link.stop()
            return None
        self._links[source_shard.name] = link
        return link

    def _full_sync(self, target: FollowTarget, source_shards: list[SourceShard]) -> list[Stream]:
        """Copy everything. The target keeps its keys until the snapshots are known to be readable."""
        try:
            self._protect_copy(target, source_shards)
        finally:
            self._close_links()
        has_keys, is_refresh = self._check(target, source_shards), self._keeps_copy(target)
        links = self._links
        try:
            if is_refresh:
                self.settings.sources.check_stable(source_shards)
            self.progress.restart("Copying")
            self.board.update("Copying")
            self.log_line("waiting for the source's snapshot")
            for source_shard in source_shards:
                links[source_shard.name] = ReplicationLink(source_shard.find, self.settings.directory)
            with ThreadPoolExecutor(len(source_shards)) as pool:  # each source may delay its snapshot
                list(pool.map(lambda link: _begin(link, None), links.values()))
            if is_refresh:
                positions = self._refresh(target, source_shards)
            else:
                positions = self._copy_into_empty(target, source_shards, has_keys)
            self._evictions.check(target)
            for shard in target.shards:
                shard.positions, shard.confirmed = dict(positions), dict(positions)
            target.commit(everywhere=True)
        except BaseException:
            self._close_links()
            raise
        self._must_copy = False
        self.log_line(f"copied {self.progress.counts()['keys']} keys")
        return [Stream(one, links[one.name], positions[one.name]) for one in source_shards]

    def _keeps_copy(self, target: FollowTarget) -> bool:
        """Return whether the target has data of an earlier full sync, which must not be flushed."""
        return not self._must_empty() and target.has_progress()

    def _refresh(self, target: FollowTarget, source_shards: list[SourceShard]) -> dict[str, StreamPosition]:
        # A key that moved between two snapshots is in neither. The source may also have restarted just now.
        self.settings.sources.check_stable(source_shards)
        self._protect_copy(target, source_shards)
        with closing(Refresh(target, self.settings.directory, self.stopped, self.log_line)) as refresh:
            for source_shard in source_shards:
                refresh.add(source_shard, self._links[source_shard.name])
            self._prepare(target)
            self._has_begun = True
            self._evictions.reset(target)
            self.board.update("Refreshing")
            return refresh.run(self.progress)

    def _copy_into_empty(
        self, target: FollowTarget, source_shards: list[SourceShard], has_keys: bool
    ) -> dict[str, StreamPosition]:
        for link in self._links.values() if has_keys else ():
            self.log_line(f"checking the snapshot of {link.address} before emptying the target")
            check_snapshot(link, target, self.stopped)
        self._claim(target)
        return {
            one.name: copy(one, self._links[one.name], target, self.progress, self.stopped, self.log_line)
            for one in source_shards
        }

    def _protect_copy(self, target: FollowTarget, source_shards: list[SourceShard]) -> None:
        """Raise TransferError rather than replace the possibly only copy of the data."""
        if self._must_empty() or not target.was_complete():
            return
        if loss := self._loss_guard.loss(source_shards, target):
            self._has_begun = True
            raise TransferError(Reason.SOURCE_UNAVAILABLE, loss)
        if self._foreign_keys:
            raise TransferError(Reason.TARGET_NOT_EMPTY, self._foreign_keys)
        if not self._has_begun:
            ownership.check_older_copy(source_shards, target)

    def _check_stop(self) -> None:
        if self.stopped.is_set():
            raise Interrupted

    def _check(self, target: FollowTarget, source_shards: list[SourceShard]) -> bool:
        return check_before_copy(source_shards, target, self._may_replace(target))

    def _may_replace(self, target: FollowTarget) -> bool:
        return self.settings.replaces or self._has_begun or target.has_progress()

    def _claim(self, target: FollowTarget) -> None:
        """Empty the target. This is the first step that changes a target without progress keys."""
        self._check(target, [])  # A client may have written keys since the first check.
        self._check_stop()
        replaces = self._may_replace(target)
        self._prepare(target)
        self._has_begun = True
        for shard in target.shards:
            shard.clear()
        self.board.may_write = True
        if replaces:
            copy_libraries({}, target)
            target.commit(is_complete=False)
        self._evictions.reset(target)

    def _close_links(self) -> None:
        """Close all replication links."""
        for link in self._links.values():
            link.stop()
        self._links.clear()

    def _follow_by_scanning(
        self, target: FollowTarget, source_shards: list[SourceShard], control_key: ControlKey
    ) -> dict[str, Any]:
        self._method = "passes"
        self._protect_copy(target, source_shards)
        self._check(target, source_shards)
        replicator = ScanReplicator(source_shards, target, lambda keys: self.progress.add(keys=keys))
        try:
            replicator.begin()
            if self._keeps_copy(target):
                self._prepare(target)
                self._has_begun = True  # A scan updates the earlier copy, which stays usable meanwhile.
                target.begin_refresh()
            else:
                self._claim(target)
            self.board.update("Copying")
            while replicator.is_scanning:
                self._check_stop()
                replicator.step(is_complete=False)
                self._evictions.check(target)
            replicator.save_progress()
            return self._follow(target, control_key, replicator)
        finally:
            replicator.end()

    # Following.

    def _follow(
        self, target: FollowTarget, control_key: ControlKey, replicator: Replicator
    ) -> dict[str, Any]:
        """Apply writes and serve cutover requests. Return the last status. Raises TransferError."""
        timers, requests = Timers(), self._requests
        self._failures, self._problem, self._reason = 0, "", ""
        timers.now("refusals", REFUSALS_FORGOTTEN_S)
        while not self.stopped.is_set():
            is_busy = replicator.step()
            if timers.now("members", MEMBERS_S):
                self._evictions.check(target)
                check_target_slots(target)
                self._prepare(target)  # a replica may have joined
            if timers.now("progress", PROGRESS_S):
                _save_progress(replicator, target)
            if timers.now("indexes", INDEXES_S):
                self._copy_indexes(replicator.indexes)
            if timers.now("layout", LAYOUT_S):
                self._watch_source(replicator)
            if timers.now("reopen", REOPEN_S):
                requests.settle(control_key, target)
            if timers.now("status", STATUS_S):
                self._report_lag(replicator, target)
                self.board.write(control_key)
                requests.poll(control_key, replicator, target)
            is_busy = requests.step() or is_busy
            if requests.is_done:
                return self._end(control_key)
            if timers.now("refusals", REFUSALS_FORGOTTEN_S):
                self._refusal_count = 0
            if not is_busy:
                time.sleep(IDLE_S)
        requests.cancel(Reason.NOT_RUNNING, "`redoubt-follow start` was stopped during the cutover")
        _save_progress(replicator, target)
        self.board.update("Stopped")
        self.board.write(control_key)
        return self.board.read()

    def _report_lag(self, replicator: Replicator, target: FollowTarget) -> None:
        lag = replicator.lag()
        self.board.update("Following", **lag)
        for shard in () if lag["trouble"] else target.shards:
            shard.current_at_s = int(time.time() - (lag["behindMs"] or 0) / 1000)

    def _copy_indexes(self, indexes: IndexCopier) -> None:
        """Copy the search indexes. After a failure, the keys keep following and the next call tries again."""
        try:
            indexes.copy()
            uncopied = indexes.uncopied
        except TransferError as error:
            if error.reason is Reason.SOURCE_UNAVAILABLE:
                return  # the replicator reports an unreachable source
            uncopied = [f"the latest index changes ({error})"]
        for text in uncopied:
            if text not in self._uncopied_indexes:
                self.log_line(f"cannot copy {text}")
        self._uncopied_indexes = uncopied

    def _end(self, control_key: ControlKey) -> dict[str, Any]:
        """Publish the last status. No error may cause another attempt, which would empty the live target."""
        self.board.update("Done")  # The status thread writes nothing more.
        if (importing := self._replicas.release()) and self._requests.last is not None:
            self._requests.last = {**self._requests.last, "importingReplicas": importing}
        for attempt in range(END_ATTEMPTS):
            try:
                if attempt:
                    with closing(self._connect()) as target:
                        control_key = control_key_of(target)
                self.board.write(control_key)
                control_key.expire()
                break
            except (TransferError, ClusterError, LinkError) as error:
                self.log_line(f"the cutover is complete, but the status could not be written: {error}")
                self.stopped.wait(RETRY_S)
            finally:
                control_key.disconnect()
        return self.board.read()

    def _unapplied_writes(self, target: FollowTarget) -> Replicator | None:
        """Return the writes that have arrived and are not applied, or None if this process has none."""
        if len(self._links) < len(self._source_shards) or not self._source_shards:
            return None
        self.settings.sources.cut_off()  # A link that lacks the offset must not wait for the lost source.
        try:
            streams = self._resume(target, self._source_shards)
        except TransferError as error:
            if error.reason is not Reason.SOURCE_UNAVAILABLE:
                raise
            return None
        return None if streams is None else StreamReplicator(Applier(target, streams, self._refusals))

    def _watch_source(self, replicator: Replicator) -> None:
        try:
            layout = self.settings.sources.layout()
        except TransferError:
            return  # The replicator reports an unreachable source.
        if set(layout) != {source_shard.slots for source_shard in replicator.source_shards}:
            raise FullSyncNeeded("the source has been resharded")
        self._masters.watch(layout, replicator)

    # The status.

    def _details(self) -> dict[str, Any]:
        counts = self.progress.counts()
        return {
            "migrationId": self.settings.migration_id,
            "way": self._method,
            "keys": counts["keys"],
            "bytes": counts["bytes"],
            "keepsExpired": self._keeps_expired,
            "refusedCommands": list(self._refusals.names),
            "uncopiedIndexes": self._uncopied_indexes,
            "comparing": self._requests.progress(),
            "cutover": self._requests.last,
            "closedSources": self._requests.closed_sources,
            "targets": self._members or self.settings.target,
        }


def _save_progress(replicator: Replicator, target: FollowTarget) -> None:
    for shard in target.shards:
        shard.keys_max = shard.key_count()
    replicator.save_progress()


def _begin(link: ReplicationLink, position: StreamPosition | None) -> bool:
    try:
        return link.begin(position)
    except TransferError as error:
        if error.reason is Reason.SOURCE_FORBIDS:
            raise NoReplication(error.reason, str(error)) from None
        raise
