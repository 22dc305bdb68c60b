"""Create a backup: start a snapshot of every shard, stream the snapshots to the store, and write the
manifest.

A failed backup deletes its objects. A later backup into the same store deletes the objects of a killed
process after an hour without changes.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from threading import Event
from typing import Any, Final
from uuid import uuid4

from redoubt.backup.create.rate_limit import BYTES_PER_SHARD_MIN, RateLimiter
from redoubt.backup.create.snapshot_check import SnapshotCheck
from redoubt.backup.create.snapshots import SnapshotStream, start_snapshots
from redoubt.backup.format.catalogue import LogLine, check_name, claim, delete, holds_claim, remove_leftovers
from redoubt.backup.format.manifest import MANIFEST, Manifest, ShardCopy, encode_manifest, read_manifest
from redoubt.backup.format.packing import PartWriter, pack, part_bytes
from redoubt.backup.stores.store import Store
from redoubt.toolkit import sync
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import transfer_error
from redoubt.toolkit.transfer.disconnections import describe_change, server_state
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress
from redoubt.version import REDOUBT_VERSION

# Starting the snapshots can take a few seconds by itself.
STANDBY_LAG_S_MAX: Final = 10.0


@dataclass(frozen=True, slots=True)
class BackupRequest:
    """The options of one backup."""

    name: str = ""
    """Defaults to the current time, such as 20260131T120000Z."""
    id: str = ""
    """The idempotency key. Defaults to a random UUID."""
    bytes_per_s: int = 0
    recipient: Any = None


def log(text: str) -> None:
    """Write one line to standard error."""
    sys.stderr.write(f"{text}\n")


def create(
    store: Store,
    options: ConnectionOptions,
    address: str,
    request: BackupRequest,
    progress: Progress | None = None,
    log_line: LogLine = log,
) -> Manifest:
    """Back up the cluster or server at HOST:PORT. `log_line` reports deletions. Raises TransferError."""
    progress = progress or Progress()
    name = request.name or datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
    check_name(name)
    if (made := _existing_backup(store, name, request.id)) is not None:
        return made
    remove_leftovers(store, log_line)
    progress.enter("Connecting")
    sources = start_snapshots(options, address)
    marker = b""
    known_ms = [one.shard.complete_ms for one in sources if one.shard.complete_ms]
    if known_ms and (lag_s := time.time() - min(known_ms) / 1000) > STANDBY_LAG_S_MAX:
        log_line(f"Warning: the source is a standby site whose data is {lag_s:.0f} s old, as is this backup")
    try:
        if request.bytes_per_s and request.bytes_per_s < BYTES_PER_SHARD_MIN * len(sources):
            raise TransferError(
                Reason.INVALID_OPTIONS,
                f"the bandwidth limit is too low, so the servers would abort their snapshots. Allow at least "
                f"{BYTES_PER_SHARD_MIN * len(sources) // 1024} KiB/s",
            )
        marker = claim(store, name, log_line)
        progress.enter("Copying")
        manifest = _upload_shards(store, name, sources, request, progress)
        if not holds_claim(store, name, marker):
            text = f"another process started a backup at {store.url}/{name}: choose another name"
            raise TransferError(Reason.BACKUP_EXISTS, text)
        store.put(f"{name}/{MANIFEST}", encode_manifest(manifest))
    except BaseException:
        if marker:
            _clean_up(store, name, marker, log_line)
        raise
    finally:
        for source in sources:
            source.close()
    return manifest


def _existing_backup(store: Store, name: str, backup_id: str) -> Manifest | None:
    """Return the backup that an earlier attempt with this id completed. Refuse a name that is taken."""
    data = store.get(f"{name}/{MANIFEST}")
    if data is None:
        return None
    with suppress(TransferError):  # a damaged or foreign manifest also takes the name
        made = read_manifest(data, f"{store.url}/{name}")
        if backup_id and made.id == backup_id:
            return replace(made, name=name)
    raise TransferError(Reason.BACKUP_EXISTS, f"{store.url}/{name} already exists: choose another name")


def _upload_shards(
    store: Store, name: str, sources: list[SnapshotStream], request: BackupRequest, progress: Progress
) -> Manifest:
    """Stream all shards in parallel, because a server aborts a snapshot that is not being read."""
    limiter, stop = RateLimiter(request.bytes_per_s), Event()
    size = part_bytes(len(sources))

    def copy(index: int) -> ShardCopy:
        try:
            return ShardUpload(index, sources[index], limiter, stop, progress).run(
                store, name, size, request.recipient
            )
        except BaseException:
            stop.set()  # A backup without one shard is useless.
            raise

    with ThreadPoolExecutor(len(sources)) as pool:
        jobs = [pool.submit(copy, index) for index in range(len(sources))]
    errors = [error for job in jobs if (error := job.exception()) is not None]
    if errors:
        raise next((error for error in errors if not isinstance(error, _Stopped)), errors[0])
    shards = tuple(job.result() for job in jobs)
    times = [shard.taken_at_ms for shard in shards]
    recipient = "" if request.recipient is None else str(request.recipient)
    spread_ms = max(times) - min(times)
    return Manifest(
        name, request.id or str(uuid4()), min(times), spread_ms, REDOUBT_VERSION, recipient, shards
    )


class _Stopped(Exception):
    """The upload of another shard failed."""


class ShardUpload:
    """Streams the snapshot of one shard to the store."""

    def __init__(
        self, index: int, source: SnapshotStream, limiter: RateLimiter, stop: Event, progress: Progress
    ) -> None:
        self.index = index
        self.source = source
        self.rdb_bytes = 0
        self._pause_s_max = 0.0
        self._limiter = limiter
        self._stop = stop
        self._progress = progress
        self._check = SnapshotCheck(source.address)

    def run(self, store: Store, backup: str, size: int, recipient: Any) -> ShardCopy:
        """Upload the whole snapshot and return its manifest entry. Raises TransferError."""
        suffix = ".age" if recipient is not None else ""
        writer = PartWriter(store, f"{backup}/shard-{self.index}.rdb.zst{suffix}", size)
        try:
            pack(self._pieces(), writer, recipient)
        except LinkError as error:
            change = describe_change(self.source.state_at_start, server_state(self.source.client))
            text = (
                f"{self.source.address}: the snapshot of shard {self.index} was interrupted after "
                f"{self.rdb_bytes} bytes: {error}. {change}. The upload delayed reading by up to "
                f"{self._pause_s_max:.1f} s, which must stay below the server's repl-timeout"
            )
            raise transfer_error(LinkError(text), Reason.SOURCE_UNAVAILABLE) from None
        writer.end()
        source, shard = self.source, self.source.shard
        return ShardCopy(
            self.index,
            shard.slots,
            source.address,
            source.role,
            source.replid,
            source.offset,
            shard.config_epoch,
            source.taken_at_ms,
            self._check.keys,
            self._check.expiring_keys,
            self.rdb_bytes,
            tuple(writer.parts),
        )

    def _pieces(self) -> Iterator[bytes]:
        for data in sync.payload(self.source.client, sync.read_announcement(self.source.client)):
            if self._stop.is_set():
                raise _Stopped
            if data:
                received_s = time.monotonic()
                self.rdb_bytes += len(data)
                self._limiter.wait(len(data))
                self._progress.add(len(data))
                self._check.take(data)
                yield data
                self._pause_s_max = max(self._pause_s_max, time.monotonic() - received_s)
        self._check.finish()


def _clean_up(store: Store, name: str, marker: bytes, log_line: LogLine) -> None:
    """Delete the objects of a failed backup, unless another process has claimed the name since."""
    try:
        if holds_claim(store, name, marker):
            delete(store, name, log_line)
    except TransferError as error:
        log_line(f"Warning: the unfinished backup {name} was not deleted: {error}")
