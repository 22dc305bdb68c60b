"""The shards that a timeline follows, kept in step with the source's topology by a background thread.

A new master joins with its own snapshot, usually while still empty. A shard leaves after losing its master.
The marks decide which times remain recoverable, so neither event ends the timeline.
"""

from __future__ import annotations

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from itertools import count
from typing import Final

from redoubt.backup.archive.checkpoints import ShardState
from redoubt.backup.archive.cut_points import ALL_SLOTS
from redoubt.backup.archive.discovery import Discovery, LastSeen, Master, match
from redoubt.backup.archive.scanner import Scanner
from redoubt.backup.archive.settings import Settings
from redoubt.backup.archive.shard_reader import ShardReader
from redoubt.backup.format.manifest import ShardCopy
from redoubt.backup.format.packing import PartWriter, part_bytes
from redoubt.backup.stores.store import Store
from redoubt.cluster.slots import format_ranges, mask_of_ranges, ranges_of
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.replication_link import StreamPosition

# A new master must join within a second of serving its first slots, or the archive has a gap.
DISCOVERY_S: Final = 0.2
JOIN_RETRY_S: Final = 0.3
COPY_RETRY_S: Final = 5.0


@dataclass(slots=True, eq=False)
class Shard:
    """A shard of a timeline. Checkpoints include the shard once `scanner` is set."""

    reader: ShardReader
    index: int = -1
    scanner: Scanner | None = None
    replid: str = ""
    next_log: int = 0
    stored_offset: int = 0
    base: ShardCopy | None = None
    """The snapshot of a shard that has joined, until the next checkpoint."""
    gone_since_s: float | None = None
    """Since when the shard has had no master."""


class ShardSet:
    """The shard readers of a timeline, and the discovery thread that maintains the set."""

    def __init__(
        self, store: Store, name: str, settings: Settings, last_seen: LastSeen, progress: Progress
    ) -> None:
        self.is_cluster = False
        self.problem = ""
        """Why the topology is unknown, or why a master with slots cannot join."""
        self.error: TransferError | None = None
        """Why the timeline cannot go on."""
        self._store = store
        self._name = name
        self._settings = settings
        self._progress = progress
        self._discovery = Discovery(settings, last_seen)
        self._shards: list[Shard] = []
        self._indexes = count()
        self._lock = threading.Lock()
        self._stopping = threading.Event()
        self._threads: list[threading.Thread] = []

    def shards(self) -> list[Shard]:
        """Return all shards, even if their snapshot is still being written."""
        with self._lock:
            return list(self._shards)

    def begin(self) -> list[tuple[Shard, ShardCopy]]:
        """Start a snapshot of every master that has slots. Raises TransferError."""
        masters = [master for master in self._discovery.masters() if master.slots]
        self.is_cluster = self._discovery.is_cluster
        shards = [self._add(master) for master in masters]
        with ThreadPoolExecutor(len(shards)) as pool:
            bases = list(pool.map(lambda shard: shard.reader.begin(), shards))
        if self.is_cluster:
            _check_coverage(bases)
        for shard in shards:
            shard.index = next(self._indexes)
        return list(zip(shards, bases, strict=True))

    def resume(self, states: list[ShardState], next_index: int, is_cluster: bool) -> None:
        """Continue the shards of a checkpoint."""
        self.is_cluster, self._indexes = is_cluster, count(next_index)
        for state in states:
            shard = self._add(Master("", "", frozenset(state.members), state.slots))
            shard.index, shard.replid, shard.next_log = state.index, state.replid, state.next_log
            shard.stored_offset = state.offset
            shard.scanner = Scanner(shard.reader.read, state.offset, state.slots, state.changing)
            shard.reader.resume(StreamPosition(state.replid, state.offset))

    def store_base(self, shard: Shard, base: ShardCopy, *, is_joining: bool = False) -> ShardCopy:
        """Write a shard's snapshot and return its full description. Raises TransferError."""
        recipient = self._settings.recipient
        prefix = f"{self._name}/shard-{shard.index}.rdb.zst{'' if recipient is None else '.age'}"
        writer = PartWriter(self._store, prefix, part_bytes(len(self.shards()) or 1))
        head, size_bytes = shard.reader.store_snapshot(writer, recipient, self._progress)
        base = replace(
            base,
            index=shard.index,
            keys=head.keys,
            expiring_keys=head.expiring_keys,
            rdb_bytes=size_bytes,
            parts=tuple(writer.parts),
        )
        slots = mask_of_ranges(base.slots) if self.is_cluster else ALL_SLOTS
        shard.replid, shard.base = base.replid, base if is_joining else None
        shard.stored_offset = base.offset
        shard.scanner = Scanner(shard.reader.read, base.offset, slots)
        return base

    def watch(self) -> None:
        """Follow the topology from now on."""
        self._start(threading.Thread(target=self._run, daemon=True, name="discovery"))

    def remove(self, shard: Shard) -> None:
        """Stop reading a shard. A master that still exists joins again with a new snapshot."""
        shard.reader.stop()
        with self._lock:
            self._shards = [one for one in self._shards if one is not shard]

    def finish(self) -> None:
        """Take a last sample of every shard, and interrupt snapshots."""
        self._stopping.set()
        for shard in self.shards():
            shard.reader.finish()

    def close(self) -> None:
        """End all threads and connections."""
        self.finish()
        for thread in list(self._threads):
            thread.join(COPY_RETRY_S)
        for shard in self.shards():
            shard.reader.stop()
        self._discovery.close()

    def _add(self, master: Master) -> Shard:
        shard = Shard(ShardReader(self._settings.login, master, self.is_cluster))
        with self._lock:
            self._shards.append(shard)
        if self._stopping.is_set():
            shard.reader.finish()
        return shard

    def _start(self, thread: threading.Thread) -> None:
        thread.start()
        self._threads = [*(one for one in self._threads if one.is_alive()), thread]

    def _run(self) -> None:
        while not self._stopping.is_set():
            try:
                self._update(self._discovery.masters())
            except TransferError as error:
                self.problem = str(error)
                if error.reason is not Reason.SOURCE_UNAVAILABLE:
                    self.error = error
            # CLUSTER NODES grows with the cluster.
            self._stopping.wait(DISCOVERY_S * max(1.0, len(self._shards) / 50))

    def _update(self, masters: list[Master]) -> None:
        if self._discovery.is_cluster != self.is_cluster:
            raise TransferError(Reason.SLOTS_MOVE, "the source has changed between standalone and cluster")
        shards = self.shards()
        found = match({shard: shard.reader.master for shard in shards}, masters)
        if all(shard.scanner is not None for shard in shards) and len(found) == len(masters):
            self.problem = ""
        if any(shard.reader.problem and shard.reader.master.address for shard in shards):
            self._discovery.use_next_node()
        for shard in shards:
            if shard in found:
                shard.reader.master, shard.gone_since_s = found[shard], None
            elif shard.gone_since_s is None:
                shard.gone_since_s = time.monotonic()
        for master in masters:
            if master not in found.values():
                shard = self._add(master)
                self._start(threading.Thread(target=self._join, args=(shard,), daemon=True, name="join"))

    def _join(self, shard: Shard) -> None:
        try:
            base = shard.reader.begin()
            shard.index = next(self._indexes)
            self.store_base(shard, base, is_joining=True)
        except TransferError as error:
            if shard.reader.master.slots:
                self.problem = str(error)
            shard.reader.stop()
            self._stopping.wait(JOIN_RETRY_S if shard.index < 0 else COPY_RETRY_S)
            self.remove(shard)


def _check_coverage(bases: list[ShardCopy]) -> None:
    covered = 0
    for base in bases:
        slots = mask_of_ranges(base.slots)
        if slots & covered or not slots:
            raise TransferError(Reason.SLOTS_MOVE, "slots moved while the base backup began")
        covered |= slots
    if covered != ALL_SLOTS:
        missing = format_ranges(ranges_of(ALL_SLOTS & ~covered)[:3])
        raise TransferError(Reason.SLOTS_MOVE, f"slots {missing} are being migrated or have no master")
