"""Brings a cluster back as it was at a time: the snapshot of a chain, and its histories up to then.

A server that is thrown away gets, for one shard after the other, the snapshot as the base and the history as
the increment of an append-only file, and starts from it. Loading such files is what a server does after every
crash: units that were cut off are left out whole, and nothing expires by the clock of today while it reads.
Its data are then copied to the target as from any running server, each key to the master of its slot.

It needs room on the disk for one shard's files, and memory for its data. `archive.py` writes what this reads.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final

from redoubt.backup.archive import reach_of
from redoubt.backup.errors import Reason, TransferError
from redoubt.backup.manifest import Manifest, ShardCopy
from redoubt.backup.packing import unpack
from redoubt.backup.restore_point import BackupPoint, ShardData
from redoubt.backup.scratch_server import read_dataset, scratch_server
from redoubt.backup.segments import read_frames
from redoubt.backup.stores import Store
from redoubt.backup.tables import time_text
from redoubt.persist.rdb_read import RdbSink

DIRECTORY: Final = "appendonlydir"
BASE: Final = "appendonly.aof.1.base.rdb"
INCREMENT: Final = "appendonly.aof.1.incr.aof"
MANIFEST: Final = f"file {BASE} seq 1 type b\nfile {INCREMENT} seq 1 type i\n"


def chain_at(store: Store, manifests: list[Manifest], until_ms: int) -> Manifest:
    """Choose the newest backup from which a time can be reached. Raises TransferError."""
    near = "none begins before it"
    for manifest in reversed(manifests):
        first_ms, last_ms = reach_of(store, manifest.name)
        if last_ms and first_ms <= until_ms:
            if until_ms <= last_ms:
                return manifest
            near = f"{manifest.name}, the last before it, reaches until {time_text(last_ms)}"
            break
    raise TransferError(Reason.BACKUP_MISSING, f"{store.url} has no archive of {time_text(until_ms)}: {near}")


class ArchivePoint:
    """The restore point of an archive timeline at one time."""

    def __init__(self, store: Store, manifest: Manifest, until_ms: int, identity: Any) -> None:
        self.id = f"{manifest.id}@{until_ms}"
        self.name = manifest.name
        self.time_ms = until_ms
        self._store = store
        self._manifest = manifest
        self._identity = identity

    def check(self) -> None:
        """Verify the base backup. Raises TransferError."""
        BackupPoint(self._store, self._manifest, self._identity).check()

    def shards(self) -> Iterator[ShardData]:
        """Yield the shards. Reading a shard replays its log."""
        for shard in self._manifest.shards:
            yield ShardData(shard.slots or None, partial(self._read, shard))

    def _read(self, shard: ShardCopy, sink: RdbSink) -> None:
        with tempfile.TemporaryDirectory(prefix="redoubt-replay-") as directory:
            files = Path(directory, DIRECTORY)
            files.mkdir()
            _write_files(files, self._store, self._manifest, shard, self.time_ms, self._identity)
            with scratch_server("--appendonly", "yes", "--dir", directory) as node:
                read_dataset(node, sink)


def _write_files(
    files: Path, store: Store, manifest: Manifest, shard: ShardCopy, until_ms: int, identity: Any
) -> None:
    with (files / BASE).open("wb") as base:
        unpack(store, manifest.name, shard, identity, base)
    with (files / INCREMENT).open("wb") as increment:
        for frame in read_frames(store, manifest.name, shard.index, shard.offset, identity):
            if frame.time_ms > until_ms:
                break
            increment.write(frame.data)
    (files / "appendonly.aof.manifest").write_text(MANIFEST, encoding="ascii")
