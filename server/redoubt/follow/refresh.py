"""Run a full sync over an earlier copy, without emptying the target.

A standby may hold the only copy of the data. Every key is therefore overwritten in place, and the keys that
the source no longer has are deleted last. Whenever the sync is interrupted, each key has its old value or its
new value. The snapshots are complete in the spool before the first write, so the source is no longer needed.

The names of both sides' keys are compared on disk, one partition at a time, to keep the memory small.
"""

from __future__ import annotations

import marshal
import os
import tempfile
import threading
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import IO, Final

from redoubt.data.key_slot import key_slot
from redoubt.data.types.value import Value
from redoubt.follow.calls import KeyRef
from redoubt.follow.full_sync import Interrupted, copy, read_snapshot
from redoubt.follow.target_shards import FollowTarget, TargetShard
from redoubt.persist.rdb.reader import RdbSink
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.errors import TargetFull
from redoubt.toolkit.transfer.follower_keys import CONTROL, is_own
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.replication_link import ReplicationLink, StreamPosition
from redoubt.toolkit.transfer.source import SourceShard
from redoubt.toolkit.transfer.targets import refusal
from redoubt.toolkit.transfer.temporary_files import temporary_file_error

PARTITIONS: Final = 128
"""The memory holds one partition of names. Each partition needs two open files."""
SCAN_COUNT: Final = b"1000"


class Refresh:
    """One full sync in place. Every method raises TransferError. Always call `close`."""

    def __init__(
        self,
        target: FollowTarget,
        directory: str | None,
        stopped: threading.Event,
        log_line: Callable[[str], None],
    ) -> None:
        self._target = target
        self._directory = directory
        self._stopped = stopped
        self._log_line = log_line
        self._wanted = KeyNames(directory)
        self._libraries: list[bytes] = []
        self._snapshots: list[tuple[SourceShard, ReplicationLink]] = []

    def add(self, source_shard: SourceShard, link: ReplicationLink) -> None:
        """Wait for and decode a whole snapshot, without writing to the target."""
        lister = _Lister(source_shard, self._target, self._wanted, self._libraries)
        read_snapshot(link, lister, self._stopped, None)
        self._snapshots.append((source_shard, link))

    def run(self, progress: Progress) -> dict[str, StreamPosition]:
        """Make the target equal to the snapshots. Return the position of each source shard."""
        self._target.begin_refresh()
        for shard in self._target.shards:
            # A function may have moved to another library, which cannot load while the old one exists.
            for name, code in (shard.reader.libraries() or {}).items():
                if code not in self._libraries:
                    shard.apply(0, [b"FUNCTION", b"DELETE", name])
            for code in self._libraries:
                shard.apply(0, [b"FUNCTION", b"LOAD", b"REPLACE", code])
        try:
            self._target.commit(is_complete=False)
            positions = self._copy(progress)
        except TargetFull:
            self._log_line("the target is full: deleting the keys that the source no longer has")
            for shard in self._target.shards:
                shard.abandon()
            self._delete_others()
            progress.restart("Copying")
            return self._copy(progress)
        self._delete_others()
        return positions

    def close(self) -> None:
        """Delete the temporary files and the snapshots."""
        self._wanted.close()
        for _, link in self._snapshots:
            assert link.snapshot is not None
            link.snapshot.discard()

    def _copy(self, progress: Progress) -> dict[str, StreamPosition]:
        return {
            one.name: copy(one, link, self._target, progress, self._stopped, self._log_line, replaces=True)
            for one, link in self._snapshots
        }

    def _delete_others(self) -> None:
        found = KeyNames(self._directory)
        try:
            for shard in self._target.shards:
                for ref in self._scan(shard):
                    if ref not in ((0, CONTROL), (0, shard.progress_key)):
                        found.add(ref)
            for partition in range(PARTITIONS):
                for database, key in sorted(found.read(partition) - self._wanted.read(partition)):
                    self._target.shard(key).send(database, [b"DEL", key])
        finally:
            found.close()
        for shard in self._target.shards:
            shard.query(0, [])  # Transactions start in database 0.

    def _scan(self, shard: TargetShard) -> Iterator[KeyRef]:
        """List the keys on the connection that writes. In `import-mode`, no other one sees expired keys."""
        for database in shard.reader.databases():
            cursor = b""
            while cursor != b"0":
                if self._stopped.is_set():
                    raise Interrupted
                [reply] = shard.query(database, [[b"SCAN", cursor or b"0", b"COUNT", SCAN_COUNT]])
                if isinstance(reply, ErrorReply):
                    raise refusal(shard.address, text_of(reply))
                cursor, keys = reply
                yield from ((database, key) for key in keys)


class KeyNames:
    """A set of keys in temporary files. The same key is in the same partition of every such set."""

    def __init__(self, directory: str | None) -> None:
        self._directory = directory
        self._files: dict[int, IO[bytes]] = {}

    def add(self, ref: KeyRef) -> None:
        """Add a key."""
        partition = zlib.crc32(ref[1]) % PARTITIONS
        try:
            if partition not in self._files:
                self._files[partition] = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115
            self._files[partition].write(marshal.dumps(ref))
        except OSError as error:
            raise temporary_file_error("list the keys", error, self._directory) from None

    def read(self, partition: int) -> set[KeyRef]:
        """Return the keys of one partition."""
        file, refs = self._files.get(partition), set[KeyRef]()
        if file is None:
            return refs
        try:
            end = file.seek(0, os.SEEK_END)
            file.seek(0)
            while file.tell() < end:
                refs.add(marshal.load(file))
        except OSError as error:
            raise temporary_file_error("list the keys", error, self._directory) from None
        return refs

    def close(self) -> None:
        """Delete the files."""
        for file in self._files.values():
            with suppress(OSError):  # Closing flushes the buffer, which fails on a full disk.
                file.close()


class _Lister(RdbSink):
    """Collects the keys and the libraries that `copy` sends."""

    def __init__(
        self, source_shard: SourceShard, target: FollowTarget, names: KeyNames, libraries: list[bytes]
    ) -> None:
        self._slots = frozenset(slot for first, last in source_shard.slots for slot in range(first, last + 1))
        self._target = target
        self._names = names
        self._libraries = libraries

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        """Keep the key's name."""
        is_owned = not self._slots or key_slot(key) in self._slots
        if is_owned and self._target.includes_database(database) and not is_own(database, key):
            self._names.add((database, key))

    def function(self, library: bytes) -> None:
        """Keep a library."""
        if library not in self._libraries:
            self._libraries.append(library)
