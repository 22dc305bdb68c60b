"""Restore a restore point into an empty target and verify the result.

1. Read the whole restore point and check that the target can accept it. A refusal here writes nothing.
2. Write the marker key and the indexes, send each key to the master of its slot, and load the functions.
3. Wait for the replicas, count the keys, let the target save them, and delete the marker.

After a temporary failure or a signal the marker stays, and the same command starts the restore again. After a
permanent failure the restore removes its writes. The data is streamed and never held in memory as a whole.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import IO, Final

from redoubt.backup.interrupts import raise_if_interrupted
from redoubt.backup.restore.indexes import Indexes
from redoubt.backup.restore.inventory import Inventory, now_ms
from redoubt.backup.restore.large_values import LargeValues
from redoubt.backup.restore.marker import (
    Marker,
    clear_interrupted,
    interrupted_restore,
    marker_owner,
    new_marker,
    read_marker,
    write_marker,
)
from redoubt.backup.restore.overcommit import overcommitted
from redoubt.backup.restore.preflight import check_target
from redoubt.backup.restore.restore_point import RestorePoint
from redoubt.backup.restore.rollback import Libraries, remove_keys
from redoubt.backup.restore.target_verifier import POLL_MS, TargetVerifier
from redoubt.data.types.value import Value
from redoubt.search.service.catalog import Catalog
from redoubt.toolkit.nodes import ClusterError, SlotRange
from redoubt.toolkit.transfer.connections import transfer_error
from redoubt.toolkit.transfer.errors import TEMPORARY_REASONS, Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import is_own
from redoubt.toolkit.transfer.key_sender import Counts, KeySender, sender_slots
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.target_snapshots import save_soon, trial_saves
from redoubt.toolkit.transfer.targets import RESTORE_MARKER_KEY, Master, TransferTarget

INVENTORY_MEMORY_BYTES: Final = 8 << 20
"""A longer list of keys goes to a temporary file."""


@dataclass(slots=True)
class Restored(Counts):
    """The result of a successful restore."""

    verified: int = 0
    """The number of keys that were counted in the target afterwards."""
    differing_libraries: tuple[str, ...] = ()


def restore(
    point: RestorePoint,
    target: TransferTarget,
    progress: Progress,
    *,
    skips_indexes: bool = False,
    skips_functions: bool = False,
) -> Restored:
    """Restore all data into an empty target and verify the target. Raises TransferError."""
    progress.enter("Checking")
    try:
        # Reading a large backup takes long, so refuse a target with data first.
        interrupted_restore(target, point)
        large_values = LargeValues(target)
        target.disconnect()
        point.check()
        with _inventory_file() as file:
            inventory = Inventory(target, file, large_values)
            inventory.read(point)
            if skips_indexes:
                inventory.catalog = Catalog()
            if skips_functions:
                inventory.libraries.clear()
                inventory.differing_libraries.clear()
            return _Restore(point, target, inventory, progress).run()
    except ClusterError as error:
        raise transfer_error(error, Reason.TARGET_UNAVAILABLE) from None


@contextmanager
def _inventory_file() -> Iterator[IO[bytes]]:
    file = tempfile.SpooledTemporaryFile(INVENTORY_MEMORY_BYTES)  # noqa: SIM115
    try:
        yield file
    finally:
        with suppress(OSError):  # Closing repeats a failed write, which the inventory has reported.
            file.close()


class _Restore:
    """One attempt to restore. The constructor runs the checks and does not write."""

    def __init__(
        self, point: RestorePoint, target: TransferTarget, inventory: Inventory, progress: Progress
    ) -> None:
        self._point = point
        self._target = target
        self._inventory = inventory
        self._progress = progress
        self._result = Restored(differing_libraries=tuple(sorted(inventory.differing_libraries)))
        self._earlier: Marker | None = interrupted_restore(target, point)
        self._verifier = TargetVerifier(target)
        self._verifier.check_masters()
        check_target(target, inventory)
        leftovers = self._earlier.libraries if self._earlier else ()
        self._libraries = Libraries(target, inventory.libraries, leftovers)
        self._indexes = Indexes(target, inventory.catalog.live())
        self._marker = new_marker(target, point, inventory, self._libraries.added())

    def run(self) -> Restored:
        with overcommitted(self._target) as masters:
            self._verifier.overcommitted = masters
            result = self._write()
        save_soon(self._target)
        return result

    def _write(self) -> Restored:
        if self._earlier:
            clear_interrupted(self._target, self._point, self._earlier, self._marker.attempt)
            self._libraries.remove_leftovers()
        write_marker(self._target, self._marker, replaces=self._earlier is not None)
        try:
            self._send()
            self._verify()
            self._save()
            self._release()
        except TransferError as error:
            raise_if_interrupted()
            if error.reason in TEMPORARY_REASONS:
                self._restore_evicted_marker()
                raise
            raise TransferError(error.reason, f"{error}. {self._roll_back()}") from None
        return self._result

    def _send(self) -> None:
        # If a failover lost the marker and kept other keys, the retry would be refused.
        self._verifier.wait_for_replicas()
        self._progress.restart("Restoring")
        self._indexes.load()
        resumes = self._earlier is not None and self._earlier.is_of(self._point)
        for shard in self._point.shards():
            self._target.disconnect()
            slots = sender_slots(shard.slots)
            large_values = self._inventory.large_values
            shard.read(_Sender(self._target, slots, self._result, self._progress, large_values, resumes))
            self._target.finish()
            self._verifier.check_masters()
        self._libraries.load()

    def _verify(self) -> None:
        self._progress.enter("Verifying")
        self._verifier.wait_for_replicas()
        self._check_marker()
        self._result.verified = self._verifier.count_keys(self._inventory)

    def _save(self) -> None:
        """Save while the marker exists, so that a restore that is killed meanwhile can start again."""
        self._progress.enter("Saving")
        self._target.disconnect()
        for _ in trial_saves(self._target):
            time.sleep(POLL_MS / 1000)
        self._check_marker()

    def _check_marker(self) -> None:
        marker = read_marker(self._target)
        self._verifier.check_masters()
        if marker != self._marker:
            key = RESTORE_MARKER_KEY.decode()
            text = f"another client or another restore changed the key {key} in the target"
            raise TransferError(Reason.TARGET_NOT_EMPTY, text)

    def _release(self) -> None:
        """Delete the marker, or write the backup's own key of that name in its place."""
        command = [b"DEL", RESTORE_MARKER_KEY]
        if self._inventory.marker_entry:
            payload, expires_ms = self._inventory.marker_entry
            if 0 < expires_ms <= now_ms():
                self._result.expired += 1
            else:
                command = [b"RESTORE", RESTORE_MARKER_KEY, b"%d" % expires_ms, payload, b"ABSTTL", b"REPLACE"]
                self._result.restored += 1
                self._result.verified += 1
        try:
            marker_owner(self._target).send(0, command)
            self._target.finish()
            self._verifier.wait_for_replicas()
            self._verifier.check_memory()
            self._verifier.check_masters()
        except TransferError, ClusterError:
            self._keep_marker(replaces=True)
            raise

    def _keep_marker(self, *, replaces: bool) -> None:
        """Write the marker again if the target is reachable, so that a retry is not refused."""
        with suppress(TransferError):
            marker_owner(self._target).abandon()
            write_marker(self._target, self._marker, replaces=replaces)

    def _restore_evicted_marker(self) -> None:
        owner = marker_owner(self._target)
        with suppress(TransferError):
            owner.abandon()
            if self._verifier.has_evicted(owner):
                self._keep_marker(replaces=False)

    def _roll_back(self) -> str:
        """Undo this restore's writes. Return a sentence about the state of the target."""
        self._progress.enter("RollingBack")
        try:
            for master in self._target.masters:
                master.abandon()
            marker = read_marker(self._target)
            # Without its marker, the keys may belong to another restore that has reported success.
            if marker != self._marker and (
                marker or not self._verifier.has_evicted(marker_owner(self._target))
            ):
                return "The restore no longer owns the target and removed nothing"
            remove_keys(self._target, self._inventory)
            self._libraries.undo()
            self._indexes.undo()
            marker_owner(self._target).send(0, [b"DEL", RESTORE_MARKER_KEY])
            self._target.finish()
        except TransferError as error:
            return f"The target still holds part of the backup, because the cleanup failed: {error}"
        return "The restore removed everything that it wrote"


class _Sender(KeySender):
    """Sends the keys. The functions, and a key that has the marker's name, are written later."""

    def __init__(
        self,
        target: TransferTarget,
        slots: tuple[SlotRange, ...],
        counts: Counts,
        progress: Progress,
        large_values: LargeValues,
        replaces: bool,
    ) -> None:
        super().__init__(target, slots, counts, progress, replaces=replaces)
        self._large_values = large_values
        self._replaces = replaces

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        # The keys of redoubt-follow would let a later migration overwrite the restored data.
        if (key == RESTORE_MARKER_KEY and not database) or is_own(database, key):
            self._access_options = []
        else:
            super().entry(database, key, value, expires_ms)

    def function(self, library: bytes) -> None:
        """Skip the library."""

    def _write(
        self, master: Master, database: int, key: bytes, value: Value, expires_ms: int, use: list[bytes]
    ) -> None:
        large = self._large_values
        if not (
            large.includes(master, value)
            and large.send(master, database, key, value, replaces=self._replaces)
        ):
            super()._write(master, database, key, value, expires_ms, use)
        elif expires_ms:
            master.send(database, [b"PEXPIREAT", key, b"%d" % expires_ms])
