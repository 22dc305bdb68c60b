"""Writes one timeline in a thread of its own: the base backup, and then logs and checkpoints.

While the store fails, the stream waits in the local spool. The timeline ends when a shard's stream cannot be
continued, or when slots have moved without a record. `archiver.py` then starts the next one.
"""

from __future__ import annotations

import secrets
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final
from uuid import uuid4

from redoubt.backup.archive.checkpoints import Checkpoint, ShardState, checkpoint_name, encoded
from redoubt.backup.archive.cut_points import Ledger, Mark
from redoubt.backup.archive.discovery import LastSeen
from redoubt.backup.archive.logs import LOG_BYTES_MAX, Log, log_name, packed_log
from redoubt.backup.archive.probe import now
from redoubt.backup.archive.ranges import Range, gaps, merged, range_text
from redoubt.backup.archive.resumption import Resumption
from redoubt.backup.archive.scanner import Scanner, thinned
from redoubt.backup.archive.settings import Settings
from redoubt.backup.archive.shard_set import Shard, ShardSet
from redoubt.backup.format import catalogue
from redoubt.backup.format.manifest import MANIFEST, Manifest, encode_manifest
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import TEMPORARY_REASONS, Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress
from redoubt.version import REDOUBT_VERSION

POLL_S: Final = 0.1
RETRY_S: Final = 1.0
ROUND_BYTES_MAX: Final = 64 * 1024 * 1024
"""A writer that is catching up commits a checkpoint after this much of a shard's stream."""
GONE_S_MAX: Final = 10.0
"""How long a shard with slots may have no master. During a failover a node's view can show none."""
STALE_MS: Final = 10_000
"""A timeline that is this far behind its schedule reports why."""
UNDECIDED_MS_MAX: Final = 300_000
"""How long to keep the marks of an unrecoverable time, which a late-joining shard may complete."""


class TimelineWriter:
    """One timeline, new or resumed."""

    def __init__(
        self,
        store: Store,
        settings: Settings,
        last_seen: LastSeen,
        log_line: catalogue.LogLine,
        resumption: Resumption | None = None,
    ) -> None:
        # The random part keeps the names of two archivers apart.
        fresh = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{secrets.token_hex(3)}"
        self.name = fresh if resumption is None else resumption.manifest.name
        self.manifest = None if resumption is None else resumption.manifest
        """Set when the base backup is complete."""
        self.ranges: list[Range] = [] if resumption is None else list(resumption.last.ranges)
        self.how = "begins" if resumption is None else "is resumed"
        self.has_advanced = False
        """Whether this process has extended the recoverable range."""
        self.error: TransferError | None = None
        """Why the timeline has ended."""
        self.progress = Progress()
        self._store = store
        self._settings = settings
        self._log_line = log_line
        self._resumption = resumption
        self._last = None if resumption is None else resumption.last
        self._ledger = Ledger() if resumption is None else resumption.ledger
        self._shards = ShardSet(store, self.name, settings, last_seen, self.progress)
        self._store_problem: TransferError | None = None
        self._started_ms = now()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True, name=f"timeline {self.name}")
        self._thread.start()

    @property
    def is_over(self) -> bool:
        return not self._thread.is_alive()

    @property
    def refusal(self) -> Reason | None:
        """StoreFull or StoreForbidden while the writer waits for that reason, and otherwise None."""
        problem = self._store_problem
        return None if problem is None or problem.reason in TEMPORARY_REASONS else problem.reason

    def request_end(self) -> None:
        """Interrupt an unfinished base backup, or take the last samples. Do not wait for the writer."""
        self._shards.finish()
        self._stopping.set()

    def end(self) -> None:
        """Commit the writes that the source has acknowledged so far, and stop."""
        self.request_end()
        self._thread.join()

    def warning(self) -> str:
        """Return why a restore of this timeline may need more than the store, or ""."""
        return next(filter(None, (shard.reader.warning for shard in self._shards.shards())), "")

    def problem(self) -> TransferError | None:
        """Return the reason why the recoverable range is not advancing, or None."""
        shards = self._shards.shards()
        failures = (shard.reader.link.failure for shard in shards)
        if (known := next(filter(None, failures), self._store_problem)) is not None:
            return known
        reached_ms = max(self._started_ms, self.ranges[-1][1] if self.ranges else 0)
        if self.manifest is None or now() - reached_ms < STALE_MS + self._settings.upload_interval_s * 1000:
            return None
        problems = [shard.reader.problem or shard.reader.link.problem for shard in shards]
        if text := "; ".join(dict.fromkeys(filter(None, (self._shards.problem, *problems)))):
            return TransferError(Reason.SOURCE_UNAVAILABLE, text)
        if any(shard.scanner is not None and shard.scanner.changing for shard in shards):
            return TransferError(Reason.SLOTS_MOVE, "a slot migration has not finished")
        return TransferError(
            Reason.TOO_FAR_BEHIND, "the archive lags behind its source, or a slot migration was left open"
        )

    def _run(self) -> None:
        try:
            if self._resumption is None:
                self._write_base()
            else:
                found = self._resumption
                self._shards.resume(found.shards, found.next_index, bool(found.manifest.shards[0].slots))
                self._shards.watch()
            self.progress.enter("Following")
            self._follow()
        except TransferError as error:
            self.error = error
        finally:
            self._shards.close()

    def _write_base(self) -> None:
        self.progress.enter("Copying")
        begun = self._shards.begin()
        catalogue.claim(self._store, self.name, self._log_line, exclusive=True)
        try:
            self._shards.watch()
            bases = tuple(self._shards.store_base(shard, base) for shard, base in begun)
            times = [base.taken_at_ms for base in bases]
            manifest = Manifest(
                self.name,
                self._settings.owner.timeline_id(str(uuid4())),
                min(times),
                max(times) - min(times),
                REDOUBT_VERSION,
                self._settings.encrypted_for,
                bases,
                source=self._settings.source,
                is_archive=True,
            )
            self._put(MANIFEST, encode_manifest(manifest))
        except TransferError:
            self._shards.close()
            try:
                catalogue.delete(self._store, self.name, self._log_line)
            except TransferError as error:
                self._log_line(f"Warning: the unfinished base backup {self.name} was not deleted: {error}")
            raise
        self.manifest, self._started_ms = manifest, now()

    def _follow(self) -> None:
        committed_s = 0.0
        while True:
            is_last = self._stopping.wait(POLL_S)
            shards = [shard for shard in self._shards.shards() if shard.scanner is not None]
            if is_last:
                for shard in shards:
                    shard.reader.wait()
            error, broken = self._shards.error, [shard for shard in shards if shard.reader.is_broken]
            interval_s = (
                self._settings.upload_interval_s
                if self.has_advanced
                else min(RETRY_S, self._settings.upload_interval_s)
            )
            # A restarted archiver can resume a new shard only if a checkpoint has recorded its snapshot.
            is_urgent = is_last or error or broken or any(shard.base for shard in shards)
            if is_urgent or time.monotonic() - committed_s >= interval_s:
                began_s = time.monotonic()
                if self._commit_all(shards):
                    committed_s = began_s
            # A broken stream is harmless if its shard had given away all slots, and has now left.
            remaining = (shard for shard in broken if shard in self._shards.shards())
            if error := error or next(map(_broken_stream, remaining), None):
                raise error
            if is_last:
                if error := next(filter(None, (shard.reader.spool_error for shard in shards)), None):
                    raise error
                return

    def _commit_all(self, shards: list[Shard]) -> bool:
        """Commit every sample that is confirmed now. Return whether there was anything to commit."""
        due = {shard: len(shard.reader.confirmed) for shard in shards}
        has_committed = False
        while True:
            states, errors = [], []
            for shard in list(due):
                marks, error = self._scan(shard, due)
                errors += [error] if error is not None else []
                states.append(self._write_logs(shard, marks, has_left=shard not in due))
            if any(state.marks or state.base or state.has_left for state in states):
                self._write_checkpoint(states)
                has_committed = True
            for shard in shards:
                shard.base = None
            if errors:
                raise errors[0]
            if not any(due.values()):
                return has_committed

    def _scan(self, shard: Shard, due: dict[Shard, int]) -> tuple[list[Mark], TransferError | None]:
        """Return a shard's next marks, and any error that ended the scan. Remove a leaving shard from
        `due`.
        """
        scanner, reader = shard.scanner, shard.reader
        assert scanner is not None
        start, marks = scanner.offset, []
        while due[shard] and scanner.offset - start < ROUND_BYTES_MAX:
            due[shard] -= 1
            sample = reader.confirmed.popleft()
            if sample.offset >= scanner.offset:
                try:
                    marks += scanner.advance(sample)
                except TransferError as error:
                    due[shard] = 0
                    return marks, error
                shard.replid = sample.replid
        if due[shard]:
            return marks, None
        is_leaving = _is_leaving(shard, scanner)
        # No sample can confirm the last writes of a lost master, so rely on the stream's timestamps.
        if (is_leaving or reader.problem or reader.is_broken) and (last := scanner.drain(reader.arrived)):
            marks, shard.replid = [*marks, *last], reader.link.replid
        if is_leaving:
            del due[shard]
        return marks, None

    def _write_logs(self, shard: Shard, marks: list[Mark], *, has_left: bool) -> ShardState:
        scanner, link = shard.scanner, shard.reader.link
        assert scanner is not None
        logs: list[Log] = []
        for start in range(shard.stored_offset, scanner.offset, LOG_BYTES_MAX):
            end = min(scanner.offset, start + LOG_BYTES_MAX)
            log, data = packed_log(
                shard.reader.read(start, end), shard.next_log, end, self._settings.recipient
            )
            self._put(log_name(shard.index, log.number), data)
            logs.append(log)
            shard.next_log += 1
            shard.stored_offset = link.applied_offset = end
            link.writes.release(end)
        if has_left:
            self._shards.remove(shard)
        return ShardState(
            shard.index,
            shard.replid,
            scanner.offset,
            tuple(sorted(shard.reader.master.members)),
            scanner.slots,
            scanner.changing,
            shard.next_log,
            tuple(logs),
            tuple(thinned(marks)),
            shard.base,
            has_left,
        )

    def _write_checkpoint(self, states: list[ShardState]) -> None:
        assert self.manifest is not None
        for state in states:
            for mark in state.marks:
                self._ledger.add(state.index, mark)
        start_ms = self.ranges[-1][1] + 1 if self.ranges else self.manifest.created_at_ms
        added = self._ledger.ranges(start_ms)
        ranges, last = merged([*self.ranges, *added]), self._last
        number, previous = (0, "") if last is None else (last.number + 1, last.digest)
        checkpoint, data = encoded(
            Checkpoint(self.manifest.id, number, previous, tuple(ranges), tuple(states))
        )
        self._put(checkpoint_name(number), data)
        self._check_base()
        for gap in gaps(ranges)[max(0, len(self.ranges) - 1) :]:
            self._log_line(f"Warning: timeline {self.name} has a gap from {range_text(gap)}")
        self._last, self.ranges = checkpoint, ranges
        self.has_advanced = self.has_advanced or bool(added)
        sampled_ms = min(state.marks[-1].until_ms if state.marks else 0 for state in states)
        self._ledger.forget_before(max(ranges[-1][1] if ranges else 0, sampled_ms - UNDECIDED_MS_MAX))

    def _check_base(self) -> None:
        """End the timeline after a deletion or an unmounted volume, because later logs would be useless."""
        if self._retried(lambda: self._store.get(f"{self.name}/{MANIFEST}")) is None:
            self.ranges = []
            text = f"{self._store.url}/{self.name}/{MANIFEST} has disappeared from the store"
            raise TransferError(Reason.STORE_FAILED, text)

    def _put(self, file: str, data: bytes) -> None:
        self._retried(lambda: self._store.put(f"{self.name}/{file}", data))

    def _retried[Result](self, request: Callable[[], Result]) -> Result:
        """Make a store request, retrying failures that can pass until the writer stops."""
        failing_since_s = 0.0
        while True:
            try:
                result = request()
            except TransferError as error:
                is_new = self._store_problem is None or self._store_problem.reason is not error.reason
                if is_new:
                    failing_since_s = time.monotonic()
                if self._stopping.is_set() or not self._may_wait(error, time.monotonic() - failing_since_s):
                    raise
                if is_new:
                    self._log_line(f"Timeline {self.name} is waiting for the store: {error}")
                self._store_problem = error
                self._stopping.wait(RETRY_S)
            else:
                self._store_problem = None
                return result

    def _may_wait(self, error: TransferError, waited_s: float) -> bool:
        """Only a timeline that has worked waits out a refusal, so that wrong settings fail at the start."""
        if error.reason is Reason.STORE_FORBIDDEN:
            return self.has_advanced and waited_s < self._store.denied_wait_s
        return error.reason in TEMPORARY_REASONS or (error.reason is Reason.STORE_FULL and self.has_advanced)


def _broken_stream(shard: Shard) -> TransferError:
    reader = shard.reader
    text = (
        f"{reader.master.address} cannot continue the replication stream of shard {shard.index}: it has "
        "restarted, has lost writes in a failover, or its repl-backlog-size is too small"
    )
    return reader.error or reader.link.failure or TransferError(Reason.SOURCE_UNAVAILABLE, text)


def _is_leaving(shard: Shard, scanner: Scanner) -> bool:
    gone_since_s = shard.gone_since_s
    if gone_since_s is not None and time.monotonic() - gone_since_s > GONE_S_MAX:
        return True
    return (gone_since_s is not None or shard.reader.is_broken) and scanner.is_emptied(shard.reader.arrived)
