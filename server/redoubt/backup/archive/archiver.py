"""Archive one source until stopped: resume or start timelines, and apply retention.

A new base backup starts a new timeline every `base_backup_interval_s`, which bounds the writes that a restore
replays. The current timeline continues until the next timeline is recoverable, and also if the next one
fails.
"""

from __future__ import annotations

import threading
import time
from typing import Any, Final

from redoubt.backup.archive import retention
from redoubt.backup.archive.discovery import LastSeen
from redoubt.backup.archive.inventory import timeline_of, timelines
from redoubt.backup.archive.ownership import owned_by
from redoubt.backup.archive.probe import now
from redoubt.backup.archive.ranges import Range, as_json, merged, whole_seconds
from redoubt.backup.archive.resumption import Resumption, resumption_of
from redoubt.backup.archive.settings import Settings
from redoubt.backup.archive.timeline_writer import TimelineWriter
from redoubt.backup.format import catalogue
from redoubt.backup.format.manifest import Manifest
from redoubt.backup.stores.store import Store
from redoubt.backup.times import precise_time_text
from redoubt.toolkit.transfer.errors import TEMPORARY_REASONS, Reason, TransferError
from redoubt.toolkit.transfer.formatting import time_text

POLL_S: Final = 0.1
RETRY_S_MIN: Final = 0.5
RETRY_S_MAX: Final = 5.0
BASE_RETRY_S_MAX: Final = 900.0
"""A base backup is expensive, and there is no hurry while the current timeline is healthy."""
PRUNE_S_MAX: Final = 3600.0
PRUNE_FULL_S: Final = 60.0
"""While the store is full, retention runs this often, because an expired timeline frees space."""
STATUS_RANGES_MAX: Final = 20


class Archiver:
    """Supervises the current timeline's writer, the next timeline's writer and the retention thread."""

    def __init__(self, store: Store, settings: Settings, log_line: catalogue.LogLine) -> None:
        self.stopped = threading.Event()
        self._store = store
        self._settings = settings
        self._log_line = log_line
        self._current: TimelineWriter | None = None
        self._successor: TimelineWriter | None = None
        self._last_seen = LastSeen()
        self._announced = ""
        self._error: TransferError | None = None
        """Why no timeline is running."""
        self._warnings = {"base": "", "retention": "", "commands": ""}
        self._ranges: dict[str, list[Range]] = {}
        """The ranges of the source's timelines in the store."""
        self._last_name = ""
        self._until_ms = 0
        self._failures = 0
        self._retry_at_s = 0.0
        self._may_resume = True
        self._prune_now = threading.Event()
        self._prune_full_at_s = 0.0

    def run(self) -> tuple[str, int]:
        """Archive until `stopped` is set. Return the last timeline and its end. Raises TransferError."""
        threading.Thread(target=self._prune_forever, daemon=True, name="retention").start()
        try:
            while not self.stopped.is_set():
                self._step()
                self.stopped.wait(POLL_S)
        finally:
            self.stopped.set()
            self._prune_now.set()
            writers = [one for one in (self._current, self._successor) if one is not None]
            # A base backup that began after the current timeline's last sample would leave a gap.
            if self._successor is not None:
                self._successor.request_end()
            for writer in writers:
                writer.end()
                self._record(writer)
        error = next((one.error for one in writers if one.error is not None), self._error)
        is_flushed = any(one.has_advanced and one.error is None for one in writers)
        if not self._last_name or (error is not None and not is_flushed and _drops_writes(error)):
            raise error or TransferError(Reason.SOURCE_UNAVAILABLE, "stopped before the first checkpoint")
        until_ms = self._until_ms
        self._log_line(f"Timeline {self._last_name} is recoverable until {precise_time_text(until_ms)}")
        return self._last_name, until_ms

    def status(self) -> dict[str, Any]:
        """Return the recoverable ranges, and any problem that stops the archive from advancing."""
        current = self._current
        known = [*self._ranges.values(), *(one.ranges for one in (current, self._successor) if one)]
        ranges = merged(one for ranges in known for one in ranges)
        problem = None if current is None else current.problem()
        if problem is None and (current is None or not current.has_advanced):
            problem = self._error
        is_archiving = (current is not None and current.has_advanced) or bool(self._last_name)
        return {
            **({"step": "Starting", "bytes": 0, "keys": 0} if current is None else current.progress.counts()),
            "archivedUntil": time_text(ranges[-1][1]) if ranges and is_archiving else "",
            "ranges": as_json(whole_seconds(ranges)[-STATUS_RANGES_MAX:]),
            "reason": "" if problem is None else str(problem.reason),
            "trouble": "" if problem is None else str(problem),
            "sources": list(dict.fromkeys([*self._last_seen.members, *self._settings.addresses])),
            "warning": "; ".join(filter(None, self._warnings.values())),
        }

    def _step(self) -> None:
        current, successor = self._current, self._successor
        if current is None:
            if time.monotonic() >= self._retry_at_s:
                self._start()
        elif current.is_over:
            self._current, self._successor = successor, None
            self._ended(current)
        elif current.has_advanced and self._announced != current.name:
            self._announced, self._error, self._failures, self._may_resume = current.name, None, 0, False
            self._warnings["base"] = ""
            self._warn("commands", current.warning())
            self._log_line(f"Timeline {current.name} of {self._settings.source} {current.how}")
            self._prune_now.set()
        elif current.refusal is not None:
            # A base backup would compete for space, and a change of timelines would discard the spool.
            if current.refusal is Reason.STORE_FULL and time.monotonic() >= self._prune_full_at_s:
                self._prune_full_at_s = time.monotonic() + PRUNE_FULL_S
                self._prune_now.set()
        elif successor is None:
            if self._is_base_due(current):
                self._successor = TimelineWriter(self._store, self._settings, self._last_seen, self._log_line)
        elif successor.has_advanced:
            current.end()
            self._record(current)
            self._current, self._successor = successor, None
        elif successor.is_over:
            self._successor = None
            self._warn("base", f"the new base backup failed, so {current.name} continues: {successor.error}")
            self._back_off(BASE_RETRY_S_MAX)

    def _start(self) -> None:
        try:
            resumption = self._resumption() if self._may_resume else None
        except TransferError as error:
            self._failed(error)
            return
        if resumption is not None:
            self._last_seen.replid = resumption.last.shards[0].replid
        self._current = TimelineWriter(
            self._store, self._settings, self._last_seen, self._log_line, resumption
        )

    def _resumption(self) -> Resumption | None:
        """Return the state for resuming the source's newest timeline, or None."""
        own = self._own(catalogue.backups(self._store).backups)
        # A killed archiver can leave a base backup without a checkpoint, whose predecessor was still running.
        found = (timeline_of(self._store, manifest) for manifest in reversed(own))
        newest = next((one for one in found if one is not None and (one.last or one.damage)), None)
        if newest is None or newest.manifest.encrypted_for != self._settings.encrypted_for:
            return None
        damage = newest.damage
        try:
            if not damage:
                return resumption_of(self._store, newest)
        except TransferError as error:
            if error.reason is not Reason.BACKUP_DAMAGED:
                raise
            damage = str(error)
        self._log_line(f"Warning: timeline {newest.name} is not resumed: {damage}")
        return None

    def _own(self, manifests: list[Manifest]) -> list[Manifest]:
        settings = self._settings
        return owned_by(settings.owner, [one for one in manifests if one.source == settings.source])

    def _ended(self, writer: TimelineWriter) -> None:
        self._record(writer)
        error = writer.error or TransferError(Reason.STORE_FAILED, "the archiver failed: see its log")
        # A predecessor that was still shutting down has added a checkpoint. Retry to read that checkpoint.
        is_overtaken = error.reason is Reason.BACKUP_EXISTS and writer.manifest is not None
        self._may_resume = self._may_resume and is_overtaken and not self._failures
        if writer.manifest is None:
            self._failed(error)
            return
        if error.reason not in TEMPORARY_REASONS and not is_overtaken and not writer.has_advanced:
            raise error
        self._log_line(f"Timeline {writer.name} ended: {error}")
        self._error, self._retry_at_s = error, 0.0
        if not writer.has_advanced and (self._failures or self._may_resume):
            self._back_off(RETRY_S_MAX)
        self._failures += not writer.has_advanced

    def _failed(self, error: TransferError) -> None:
        if error.reason not in TEMPORARY_REASONS:
            raise error
        if self._error is None or str(self._error) != str(error):
            self._log_line(f"Cannot start a timeline, retrying: {error.reason}: {error}")
        self._error = error
        self._back_off(RETRY_S_MAX)

    def _back_off(self, pause_s_max: float) -> None:
        self._retry_at_s = time.monotonic() + min(pause_s_max, RETRY_S_MIN * 2 ** min(self._failures, 20))
        self._failures += 1

    def _is_base_due(self, current: TimelineWriter) -> bool:
        if current.manifest is None or not current.has_advanced or time.monotonic() < self._retry_at_s:
            return False
        return now() - current.manifest.created_at_ms > self._settings.base_backup_interval_s * 1000

    def _record(self, writer: TimelineWriter) -> None:
        self._ranges = {**self._ranges, writer.name: writer.ranges}
        if writer.ranges:
            self._last_name, self._until_ms = writer.name, writer.ranges[-1][1]
        elif writer.name == self._last_name:
            self._last_name = ""

    def _warn(self, topic: str, text: str) -> None:
        if text and text != self._warnings[topic]:
            self._log_line(f"Warning: {text}")
        self._warnings[topic] = text

    def _prune_forever(self) -> None:
        """Apply retention once a timeline has begun or resumed, and then several times in each window."""
        self._prune_now.wait()
        while not self.stopped.is_set():
            self._prune_now.clear()
            try:
                self._warn("retention", self._prune())
            except TransferError as error:
                self._warn("retention", f"retention was not applied: {error}")
            self._prune_now.wait(min(PRUNE_S_MAX, max(1.0, self._settings.retention_s / 10)))

    def _prune(self) -> str:
        store, settings = self._store, self._settings
        before = self._ranges
        listed = catalogue.backups(store).backups
        unidentified = [one for one in listed if not one.source and settings.prunes_unidentified]
        found = timelines(store, [*unidentified, *self._own(listed)])
        own = [one for one in found if one.source == settings.source]
        # The listing is authoritative, except for timelines that have ended since the listing began.
        ended = {name: ranges for name, ranges in self._ranges.items() if before.get(name) is not ranges}
        self._ranges = {**{one.name: list(one.ranges) for one in own}, **ended}
        warnings = [one.damage for one in own if one.damage]
        running = [one.name for one in (self._current, self._successor) if one is not None]
        for timeline in retention.expired(found, settings, now(), [*running, self._last_name]):
            if self.stopped.is_set():
                break
            if warning := retention.prune(store, timeline, self._log_line):
                warnings.append(warning)
            else:
                self._ranges = {name: one for name, one in self._ranges.items() if name != timeline.name}
        catalogue.remove_leftovers(store, self._log_line)
        return warnings[0] if warnings else ""


def _drops_writes(error: TransferError) -> bool:
    """Return whether the source has sent writes that a stop leaves out of the archive."""
    return error.reason.startswith("Store") or error.reason is Reason.SPOOL_FULL
