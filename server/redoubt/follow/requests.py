"""Serve cutover requests for the main loop: take them from the control key, and keep the last outcome.

The main loop calls `poll` with each status update and `step` in each iteration, so the comparison runs in the
same thread as the replicator. `cutover.py` has the cutover itself.
"""

from __future__ import annotations

import threading
import time
from typing import Any, Final

from redoubt.follow.checks import Evictions
from redoubt.follow.control import ControlKey
from redoubt.follow.cutover import Cutover, failure, open_target, open_without_source
from redoubt.follow.fence_record import FenceRecord, Outcome
from redoubt.follow.replicators import Replicator
from redoubt.follow.source_masters import SourceMasters
from redoubt.follow.target_shards import FollowTarget
from redoubt.toolkit.transfer.errors import Reason

SLICE_S_MAX: Final = 0.5
"""The longest time for which the comparison delays the replicator, apart from one batch."""


class Requests:
    """At most one cutover runs at a time. A new request replaces the running cutover."""

    def __init__(self, masters: SourceMasters, evictions: Evictions, stopped: threading.Event) -> None:
        self._masters = masters
        self._evictions = evictions
        self._stopped = stopped
        self._running: Cutover | None = None
        self._stepped_s = 0.0
        self.last: Outcome | None = None
        self.closed_sources: list[str] = []
        """The servers of the source that a failed cutover may have left closed."""

    @property
    def is_done(self) -> bool:
        """Whether the target has taken over."""
        return self.last is not None and not self.last["reason"]

    def progress(self) -> dict[str, Any] | None:
        """Return the status fields of the running cutover."""
        running = self._running  # The status thread calls this method too.
        return None if running is None else running.progress()

    def poll(self, control_key: ControlKey, replicator: Replicator, target: FollowTarget) -> None:
        """Start a requested cutover, or cancel an abandoned cutover. Raises TransferError."""
        request = control_key.take_request()
        if request is None:
            if self._running is not None and not control_key.is_awaited(self._running.request):
                self.cancel(Reason.NOT_RUNNING, "the `cutover` command was interrupted")
            return
        self.cancel(Reason.NOT_RUNNING, "another `cutover` command replaced this one")
        if request.get("sourceLost"):
            self._evictions.check(target)
            self.last = open_without_source(replicator, target, request)
        else:
            self._running = Cutover(
                replicator, self._masters, target, request, self._evictions, self._stopped
            )

    def settle(self, control_key: ControlKey, target: FollowTarget) -> None:
        """End a cutover that has left the source closed. Raises TransferError and ClusterError."""
        if self._running is not None:
            return
        record, sources = FenceRecord(control_key), self._masters.sources
        self.closed_sources = list(record.servers)
        if not record.servers:
            return
        if self.last is not None and self.last["id"] == record.request_id and record.withdraw():
            record.reopen(sources)
        elif outcome := record.settle(sources, target):
            open_target(target)
            self.last, self.closed_sources = outcome, []
            return
        elif self.last is None:
            text = "`redoubt-follow start` ended during the cutover. Run the cutover again"
            self.last = failure({"id": record.request_id}, Reason.NOT_RUNNING, text)
        self.closed_sources = list(record.servers)

    def step(self) -> bool:
        """Advance the running cutover. Return whether there was work. Raises TransferError."""
        running = self._running
        if running is None:
            return False
        # Match the time that the main loop took, so that a busy replicator cannot starve the comparison.
        now_s = time.monotonic()
        until_s = now_s + min(now_s - self._stepped_s, SLICE_S_MAX)
        outcome = running.step()
        while outcome is None and running.is_busy and time.monotonic() < until_s:
            outcome = running.step()
        self._stepped_s = time.monotonic()
        if outcome is not None:
            self._end(outcome)
        return running.is_busy

    def cancel(self, reason: Reason, message: str) -> None:
        """Fail the running cutover, if any."""
        if self._running is not None:
            self._end(failure(self._running.request, reason, message))

    def _end(self, outcome: Outcome) -> None:
        assert self._running is not None
        self._running.close()
        self._running, self.last = None, outcome
