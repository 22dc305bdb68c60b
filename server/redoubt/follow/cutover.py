"""Run the cutover, in which the target replaces the source.

    save the target -> compare all keys -> pause writes -> apply the last writes
                    -> compare the keys written meanwhile -> close the source -> open the target

The first two steps run in the background of the main loop. If the pause takes too long, the data differs or a
signal arrives, the source accepts writes again and following continues. If the process is killed instead,
the next process ends the cutover (`fence_record.py`).

If the source is lost, the target opens with its current data.
"""

from __future__ import annotations

import heapq
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from redoubt.follow.checks import Evictions, check_target_slots
from redoubt.follow.compare import NAMED_MAX, Comparison, Work
from redoubt.follow.control import control_key_of, wait_for_replicas
from redoubt.follow.fence_record import FenceRecord, Outcome
from redoubt.follow.replicators import Replicator
from redoubt.follow.source_masters import SourceMasters, require_joined
from redoubt.follow.target_shards import FollowTarget, unavailable
from redoubt.follow.write_fence import WriteFence, failed_over
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import ClusterError
from redoubt.toolkit.transfer.connections import transfer_error
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.target_snapshots import save_soon, trial_saves

PAUSE_TIMEOUT_MS: Final = 5_000
# The share of the pause for applying and comparing the last writes. The rest is for opening the target.
SHARE_FOR_LAST_WRITES: Final = 0.8
COUNTS_MAX: Final = 3
"""An unpaused source can delete an expired hash between two counts, so the count is retried."""
CATCH_UP_S_MAX: Final = 60.0
"""How long the comparison waits for a lagging target before the cutover fails."""
WAIT_S: Final = 0.001


class ReplicatorFailed(Exception):
    """Carries a replicator's error out of the cutover. The main loop must then reconnect."""

    def __init__(self, error: TransferError) -> None:
        super().__init__(str(error))
        self.error = error


class Cutover:
    """One cutover request, from its arrival to its outcome."""

    def __init__(
        self,
        replicator: Replicator,
        masters: SourceMasters,
        target: FollowTarget,
        request: dict[str, Any],
        evictions: Evictions,
        stopped: threading.Event,
    ) -> None:
        self.request = request
        self.is_busy = True
        """False if the last step only waited for the replicator or for a snapshot."""
        self._replicator = replicator
        self._masters = masters
        self._target = target
        self._control_key = control_key_of(target)
        self._record = FenceRecord(self._control_key)
        self._evictions = evictions
        self._stopped = stopped
        self._pause_s = int(request.get("holdMs", PAUSE_TIMEOUT_MS)) / 1000
        self._closes = not request.get("writersStopped")
        self._compares = not request.get("unchecked")
        self._fences: list[WriteFence] = []
        self._unreachable: list[str] = []
        self._comparison = Comparison(replicator, target, bool(request.get("repair")))
        self._results: dict[str, Any] = {}
        self._busy_s = time.monotonic()
        self._work = self._run()

    def progress(self) -> dict[str, Any]:
        """Return the status fields of a cutover that is comparing keys."""
        return {"id": self.request.get("id", ""), "comparedKeys": self._comparison.compared}

    def step(self) -> Outcome | None:
        """Do one batch of the comparison, or the whole write pause. Return the outcome at the end.

        Raises TransferError if the replicator cannot continue on its connections.
        """
        try:
            self.is_busy = next(self._work)
            if self.is_busy:
                self._busy_s = time.monotonic()
            elif time.monotonic() - self._busy_s > CATCH_UP_S_MAX:
                text = (
                    f"the target did not catch up within {CATCH_UP_S_MAX:g} s. Check `redoubt-follow status`"
                )
                raise TransferError(Reason.TOO_FAR_BEHIND, text)
        except StopIteration:
            return self._success()
        except ReplicatorFailed as failed:
            raise failed.error from None
        except (TransferError, ClusterError, LinkError) as error:
            problem = (
                error
                if isinstance(error, TransferError)
                else transfer_error(error, Reason.SOURCE_UNAVAILABLE)
            )
            if problem.reason in (Reason.TARGET_UNAVAILABLE, Reason.TARGET_REFUSES):
                raise problem from None  # A shard's connection may be broken.
            return failure(self.request, problem.reason, str(problem))
        return None

    def close(self) -> None:
        """Release the connections."""
        self._comparison.close()
        self._control_key.disconnect()
        for fence in self._fences:
            fence.node.client.close()

    def _success(self) -> Outcome:
        return {"id": self.request.get("id", ""), "reason": "", "message": "", **self._results}

    def _run(self) -> Iterator[bool]:
        self._connect_fences()  # fails before the long comparison if the source cannot be closed
        for _ in trial_saves(self._target):
            self._busy_s = time.monotonic()  # The target is not lagging.
            yield False
        if self._compares:
            yield from self._comparison.in_background()
            self._comparison.prepare_pause()
        self._replicator.check(has_writers=self._closes and self._compares)
        self._connect_fences()  # a master may have failed over meanwhile
        # Apply the writes that accumulated during these checks before the pause starts.
        if self._compares:
            yield from self._comparison.catch_up()
            yield from self._comparison.round()
            self._comparison.prepare_pause()
        self._switch(self._fences)

    def _connect_fences(self) -> None:
        for fence in self._fences:
            fence.node.client.close()
        shards = self._replicator.source_shards if self._closes else []
        self._fences = [WriteFence(source_shard.find(), self._record.add) for source_shard in shards]
        for fence in self._fences:
            fence.check()
        self._unreachable = []  # Only the check in the write pause does not wait for these servers again.
        self._check_masters()

    def _check_masters(self) -> None:
        """Raise TransferError unless the fenced servers are the only masters, and the target follows them."""
        # `find` raises SlotsMove if the source was resharded.
        masters = [source_shard.find() for source_shard in self._replicator.source_shards]
        try:
            for number, (fence, master) in enumerate(zip(self._fences, masters, strict=False)):
                fence.check_role()
                if fence.node.address != master.address:
                    raise failed_over(f"{master.address} has replaced {fence.node.address}")
                # The same address can lead to another server by now, as with a Service or a virtual IP.
                require_joined(self._replicator, number, fence.node)
            skipped = [*self.request.get("ignoredMasters", ()), *self._unreachable]
            self._unreachable += self._masters.check(self._replicator, masters, skipped)
        finally:
            for master in masters:
                master.client.close()

    def _switch(self, fences: list[WriteFence]) -> None:
        """Run the write pause. After a failure, the source reopens unless the target may be open."""
        self._record.begin(self.request.get("id", ""))
        for fence in fences:
            fence.record()
        if fences:
            self._control_key.wait_for_replica()
        began_s = time.monotonic()
        try:
            for fence in fences:
                fence.close(round(self._pause_s * 1000))
            self._finish(began_s + self._pause_s * SHARE_FOR_LAST_WRITES)
            for fence in fences:
                fence.seal()
            # Close the replicas before the last check of the roles, so that no failover opens the source.
            errors = [error for fence in fences for error in fence.seal_replicas(set())]
            if errors:
                self._results["unclosedReplicas"] = {"count": len(errors), "firstError": errors[0]}
            # The pause may have ended before the source was closed, and let more writes in.
            deadline_s = time.monotonic() + self._pause_s
            self._drive(self._comparison.catch_up(), deadline_s)
            if self._compares and not self._comparison.is_current:
                self._finish(deadline_s)
            self._open(began_s)
        except BaseException:
            self._reopen()
            raise
        self._results["heldMs"] = round((time.monotonic() - began_s) * 1000)
        for fence in fences:
            fence.disconnect_clients()

    def _reopen(self) -> None:
        with suppress(TransferError):  # The main loop tries again.
            if self._record.has_outcome and not self._record.withdraw():
                return
            for fence in self._fences:
                fence.open()
            self._record.reopen(self._masters.sources)

    def _finish(self, deadline_s: float) -> None:
        """Apply and compare the last writes."""
        comparison = self._comparison
        self._drive(comparison.catch_up(), deadline_s)
        self._replicator.indexes.copy()
        if uncopied := self._replicator.indexes.uncopied:
            self._results["uncopiedIndexes"] = uncopied
        if not self._compares:
            self._results["verifiedKeys"] = None
            return
        for _ in range(COUNTS_MAX):
            while not comparison.is_current:
                self._drive(comparison.round(), deadline_s)
                self._drive(comparison.catch_up(), deadline_s)
            comparison.check_keys()
            count, contradiction = comparison.count()
            if not contradiction:
                break
            self._drive(comparison.catch_up(), deadline_s)
        else:
            raise TransferError(Reason.DATA_DIFFER, contradiction)
        comparison.check_libraries()
        if comparison.rounded:
            first = [str(key)[2:-1] for _, key in heapq.nsmallest(NAMED_MAX, comparison.rounded)]
            self._results["roundedKeys"] = {"count": len(comparison.rounded), "first": first}
        self._results |= {
            "verifiedKeys": count,
            "repairedKeys": len(comparison.repaired),
            "verifiedFunctions": comparison.has_libraries,
        }

    def _drive(self, work: Work, deadline_s: float) -> None:
        self._check_time(deadline_s)
        for is_busy in work:
            try:
                is_busy = self._replicator.step() or is_busy
            except TransferError as error:
                raise ReplicatorFailed(error) from None
            self._check_time(deadline_s)
            if not is_busy:
                time.sleep(WAIT_S)

    def _check_time(self, deadline_s: float) -> None:
        if self._stopped.is_set():
            raise TransferError(Reason.NOT_RUNNING, "`redoubt-follow start` was stopped during the cutover")
        if time.monotonic() > deadline_s:
            advice = (
                "Wait until the target has caught up, or allow a longer pause with --pause-timeout"
                if self._closes
                else "Make sure that all writers are stopped, or allow more time with --pause-timeout"
            )
            text = f"the last writes were not applied and compared within {self._pause_s:g} s. {advice}"
            raise TransferError(Reason.TOO_FAR_BEHIND, text)

    def _open(self, began_s: float) -> None:
        self._check_masters()
        if self._unreachable:
            self._results["unreachableSources"] = self._unreachable
        check_target_slots(self._target)
        self._evictions.check(self._target)
        self._target.commit(everywhere=True)  # a target that is out of memory refuses this
        wait_for_replicas([shard.node for shard in self._target.shards])
        if self._fences:
            self._results["heldMs"] = round((time.monotonic() - began_s) * 1000)
            self._record.decide(self._success(), self._target)
        open_target(self._target)


def failure(request: dict[str, Any], reason: Reason, message: str) -> Outcome:
    """Return the outcome of a cutover that did not happen."""
    return {"id": request.get("id", ""), "reason": str(reason), "message": message}


def open_without_source(
    replicator: Replicator | None, target: FollowTarget, request: dict[str, Any]
) -> Outcome:
    """Open the target with the writes that have arrived from a lost source. Raises TransferError."""
    stale = 0 if replicator is None else replicator.drain()
    is_mixed = any(shard.earlier_replids is not None for shard in target.shards)
    incomplete = [f"{first}-{last}" for shard in target.incomplete_shards() for first, last in shard.slots]
    wait_for_replicas([shard.node for shard in target.shards])
    open_target(target)
    results: Outcome = {"heldMs": 0, "verifiedKeys": None, "staleKeys": stale, "mixedCopy": is_mixed}
    if incomplete:
        results["incompleteSlots"] = incomplete
    if target.may_have_dropped_keys():
        results["earlyExpiry"] = True
    if current_at_s := min(shard.current_at_s for shard in target.shards):
        results["copyAgeSeconds"] = max(0, round(time.time() - current_at_s))
    if selections := [one.databases for one in target.origins() if one.databases is not None]:
        results["databases"] = selections[0]
    return {"id": request.get("id", ""), "reason": "", "message": "", **results}


def open_target(target: FollowTarget) -> None:
    """Delete the progress keys and leave `import-mode`. Raises TransferError."""
    try:
        target.delete_keys({*target.marked_keys(), *(shard.progress_key for shard in target.shards)})
        target.release_members()
    except ClusterError as error:
        raise unavailable(error) from None
    save_soon(target)
