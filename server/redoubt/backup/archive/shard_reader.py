"""Read a shard for the archive: its snapshot, its replication stream, and samples of its master.

The snapshot and the stream come from a caught-up replica where possible. The samples always come from the
master. A sample is confirmed only when the stream has reached its offset, so a lagging or partitioned replica
can delay the archive but cannot make the archive wrong. If the stream stalls, the reader switches to the
master. Reconnects also go to the master, because a replica may lack bytes that were already read.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Iterator
from typing import Any, Final

from redoubt.backup.archive.discovery import Master
from redoubt.backup.archive.probe import TIMEOUT_S, Probe, Sample, now
from redoubt.backup.archive.renames import rename_warning
from redoubt.backup.format.manifest import ShardCopy
from redoubt.backup.format.packing import PartWriter, pack
from redoubt.backup.format.rdb_header import KeyCountReader
from redoubt.cluster.slots import ranges_of
from redoubt.persist.replay.renames import RENAMES_FIELD
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import info_fields, node_at, replica_addresses
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.replication_link import ReplicationLink, StreamPosition

# The resolution of a restore for a source without timestamps. Keep this well below a second.
SAMPLE_S: Final = 0.25
STALL_S: Final = 2.0
"""How long the stream may stand still behind a sample before the reader switches to the master."""
REPLICA_WAIT_S: Final = 1.0
POLL_S: Final = 0.02
SAMPLES_MAX: Final = 100_000
"""Seven hours of a store outage. Older samples are dropped, which the stream's timestamps make up for."""
READ_BYTES: Final = 1024 * 1024


class ShardReader:
    """The reader of a source shard. Start with `begin` or `resume`, and end with `stop`."""

    def __init__(self, options: ConnectionOptions, master: Master, is_cluster: bool) -> None:
        self.master = master
        """Kept up to date by the timeline."""
        self.link = ReplicationLink(self._find, allows_migrations=True)
        self.confirmed: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        self.problem = ""
        """Why the master cannot be sampled at the moment."""
        self.warning = ""
        """Why the stream may not be replayable."""
        self.error: TransferError | None = None
        """A permanent error that prevents resuming the stream."""
        self._options = options
        self._is_cluster = is_cluster
        self._probe = Probe(options, is_cluster)
        self._address = ""
        """The address for the next replication link."""
        self._position: StreamPosition | None = None
        self._pending: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        self._progressed = (-1, 0.0)
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True, name="shard reader")

    def begin(self) -> ShardCopy:
        """Start a snapshot and return its description, still without parts. Raises TransferError."""
        # The first sample also turns the master's timestamps on.
        before = self._probe.sample(self.master.address)
        replica = self._synced_replica(before)
        source = self._address = replica or self.master.address
        self.link.begin(None)
        taken_at_ms = now()
        after = self._probe.sample(self.master.address)
        if after.slots != before.slots:
            raise TransferError(Reason.SLOTS_MOVE, f"slots moved while the snapshot of {source} began")
        self._address = self.master.address
        self._thread.start()
        slots = tuple(ranges_of(before.slots)) if self._is_cluster else ()
        return ShardCopy(
            0,
            slots,
            source,
            "replica" if replica else "master",
            self.link.replid,
            self.link.applied_offset,
            before.config_epoch,
            taken_at_ms,
            0,
            0,
            0,
            (),
        )

    def resume(self, position: StreamPosition) -> None:
        """Continue a stream in the background, as soon as the shard's master answers."""
        self._position = position
        self._thread.start()

    def store_snapshot(
        self, writer: PartWriter, recipient: Any, progress: Progress
    ) -> tuple[KeyCountReader, int]:
        """Write the snapshot. Return its key counts and its size. Raises TransferError."""
        head, size_bytes = KeyCountReader(self.master.address), 0

        def pieces() -> Iterator[bytes]:
            nonlocal size_bytes
            snapshot = self.link.snapshot
            assert snapshot is not None
            while not snapshot.is_exhausted(size_bytes) and not self._stopping.is_set():
                if data := snapshot.read(size_bytes, READ_BYTES, SAMPLE_S):
                    size_bytes += len(data)
                    head.take(data)
                    progress.add(len(data))
                    snapshot.release(size_bytes)
                    yield data
            if self._stopping.is_set():
                raise TransferError(Reason.SOURCE_UNAVAILABLE, "stopped before the base backup was complete")
            if not self.link.has_snapshot:
                text = f"the snapshot of {self.master.address} was interrupted: {self.link.problem}"
                raise self.link.failure or TransferError(Reason.SOURCE_UNAVAILABLE, text)
            snapshot.discard()

        pack(pieces(), writer, recipient)
        writer.end()
        if RENAMES_FIELD not in head.field_names:
            master = node_at(self._options, self.master.address, Reason.SOURCE_UNAVAILABLE, TIMEOUT_S)
            self.warning = rename_warning(master)
        return head, size_bytes

    @property
    def is_broken(self) -> bool:
        """Whether the stream cannot be continued."""
        return self.link.needs_full_sync or self.error is not None

    @property
    def spool_error(self) -> TransferError | None:
        """The error of the local disk, if sampled writes have not arrived because of that error."""
        return self.link.failure if self._pending else None

    @property
    def arrived(self) -> int:
        """The offset up to which the stream has arrived."""
        return self.link.writes.end if self._position is None else self._position.offset

    def read(self, start: int, end: int) -> bytes:
        """Return bytes of the stream that have arrived."""
        pieces = []
        while start < end:
            pieces.append(self.link.writes.read(start, end - start))
            assert pieces[-1], "only confirmed offsets are read"
            start += len(pieces[-1])
        return b"".join(pieces)

    def finish(self) -> None:
        """Request a last sample. `wait` returns when that sample is confirmed or abandoned."""
        self._stopping.set()
        if not self._thread.is_alive():
            self.link.reconnect()  # interrupts `begin`

    def wait(self) -> None:
        """Wait for the last sample."""
        if self._thread.is_alive():
            self._thread.join(TIMEOUT_S + STALL_S)

    def stop(self) -> None:
        """Close all connections and discard the spooled data."""
        self.finish()
        self.link.stop()
        if not self._thread.is_alive():
            self._probe.close()

    def _find(self) -> Node:
        if not self._address:
            raise TransferError(Reason.SOURCE_UNAVAILABLE, self.problem or "the shard has no master")
        return node_at(self._options, self._address, Reason.SOURCE_UNAVAILABLE)

    def _synced_replica(self, sample: Sample) -> str:
        """Return a replica that has everything up to the sample, or an empty string."""
        master = node_at(self._options, self.master.address, Reason.SOURCE_UNAVAILABLE, TIMEOUT_S)
        try:
            addresses = replica_addresses(info_fields(master, "replication"))
        except ClusterError:
            return ""
        finally:
            master.client.close()
        return next((address for address in addresses if self._catches_up(address, sample)), "")

    def _catches_up(self, address: str, sample: Sample) -> bool:
        node = node_at(self._options, address, Reason.SOURCE_UNAVAILABLE, REPLICA_WAIT_S)
        try:
            for _ in range(round(REPLICA_WAIT_S / POLL_S)):
                fields = info_fields(node, "replication")
                if fields.get("master_link_status") != "up" or fields.get("master_replid") != sample.replid:
                    break
                if int(fields["master_repl_offset"]) >= sample.offset:
                    return True
                time.sleep(POLL_S)
        except ClusterError:
            pass
        finally:
            node.client.close()
        return False

    def _run(self) -> None:
        is_last = False
        while not is_last and not self.is_broken:
            is_last = self._stopping.is_set()
            began_s = time.monotonic()
            self._sample()
            if is_last:
                self._sample_past_last_write()
            deadline_s = time.monotonic() + STALL_S if is_last else began_s + SAMPLE_S
            while self._confirm() and time.monotonic() < deadline_s:
                time.sleep(POLL_S)
            self._leave_stalled_source()
            self._stopping.wait(max(0.0, began_s + SAMPLE_S - time.monotonic()))
        self._probe.close()

    def _sample(self) -> None:
        address = self.master.address
        try:
            self._pending.append(self._probe.sample(address))
            self._address, self.problem = address, ""
            if self._position is not None:
                self._continue(self._position)
        except TransferError as error:
            self._address, self.problem = "", str(error)
            if error.reason is Reason.SOURCE_FORBIDS:
                self.error = error

    def _sample_past_last_write(self) -> None:
        """Sample again until the recoverable range includes the writes before the latest sample.

        A sample does not cover its own millisecond, because more writes can follow in that millisecond.
        """
        pending = self._pending
        written_ms = pending[-1].last_write_ms if pending else 0
        deadline_s = time.monotonic() + STALL_S
        while pending and pending[-1].until_ms < written_ms and not self.problem:
            if time.monotonic() >= deadline_s:  # The master's clock was set back.
                return
            time.sleep(POLL_S)
            self._sample()

    def _continue(self, position: StreamPosition) -> None:
        if self.link.begin(position):
            self._position = None
        else:
            self.link.stop()
            self.link.needs_full_sync = True

    def _confirm(self) -> bool:
        """Confirm the samples that the stream has reached. Return whether others still wait."""
        # In this order: the replication id changes before the bytes of a new master arrive.
        end, replid = self.link.writes.end, self.link.replid
        if self._position is not None:
            return False
        pending = self._pending
        while pending:
            # The stream may have left an older id before that sample's offset, so such a sample is void.
            if pending[0].replid == replid and pending[0].offset <= end:
                self.confirmed.append(pending.popleft())
            elif pending[0].replid != replid and pending[0].replid != pending[-1].replid:
                pending.popleft()
            else:
                break
            self._progressed = (end, time.monotonic())
        return bool(pending)

    def _leave_stalled_source(self) -> None:
        link, now_s = self.link, time.monotonic()
        end, since_s = self._progressed
        is_copying = link.snapshot is not None and not link.has_snapshot
        is_flowing = bool(self._pending) and self._pending[-1].replid == link.replid
        if not self._pending or is_copying or self.problem or (is_flowing and link.writes.end != end):
            self._progressed = (link.writes.end, now_s)
        elif now_s - since_s > STALL_S:
            self._progressed = (link.writes.end, now_s)
            if self._pending[0].replid != self._pending[-1].replid:
                self._pending = deque([self._pending[-1]], maxlen=SAMPLES_MAX)
            link.reconnect()
