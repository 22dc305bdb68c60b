"""Verify a restore point: check every checksum, then load every key into a scratch server.

The scratch server loads one shard at a time, so it needs the memory of the largest shard. Keys are loaded
without their TTL, so that no key expires between loading and counting.

A large value stays in this process, which has parsed the value with the server's own reader. The scratch
server gets only its key. Otherwise a shard that is mostly one key would need three times its memory.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from redoubt.backup.restore.restore_point import BackupPoint, RestorePoint
from redoubt.backup.scratch_server import NEEDS_MEMORY, scratch_server
from redoubt.data.types.value import Value, size_of
from redoubt.toolkit.transfer.errors import Reason, TargetFull, TransferError
from redoubt.toolkit.transfer.key_sender import Counts, KeySender, sender_slots
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.targets import Master, TransferTarget, key_count

SENT_BYTES_MAX: Final = 32 << 20
"""Sending a value takes about four copies of the value."""


@dataclass(frozen=True, slots=True)
class Verification:
    """The result of a successful verification."""

    keys: int
    """The number of keys in the restore point, including keys that have expired since."""


def verify(point: RestorePoint, progress: Progress) -> Verification:
    """Load all data and count the keys. Raises TransferError at the first difference."""
    progress.enter("Verifying")
    if isinstance(point, BackupPoint):
        point.check_sources()
    point.check()
    keys = 0
    with scratch_server() as node:
        target = TransferTarget([Master(node)], [])
        for index, shard in enumerate(point.shards()):
            counts = Counts()
            try:
                shard.read(_Sender(target, sender_slots(shard.slots), counts, progress, keeps_expiry=False))
                target.finish()
            except TransferError as error:
                if error.reason not in (Reason.TARGET_REFUSES, Reason.TARGET_NOT_EMPTY):
                    raise
                if isinstance(error, TargetFull):
                    text = f"{point.name}, shard {index}: the temporary server reached its memory limit"
                    raise TransferError(Reason.TARGET_UNAVAILABLE, f"{text}. {NEEDS_MEMORY}") from None
                cause = str(error).removeprefix(f"{node.client.address}: ")
                cause = "a key occurs twice" if error.reason is Reason.TARGET_NOT_EMPTY else cause
                text = f"{point.name}, shard {index}: the temporary server cannot load the data: {cause}"
                raise TransferError(Reason.BACKUP_DAMAGED, text) from None
            loaded = key_count(node)
            if loaded != counts.restored:
                text = f"the temporary server has {loaded} keys after loading {counts.restored}"
                raise TransferError(Reason.BACKUP_DAMAGED, f"{point.name}, shard {index}: {text}")
            node.execute_checked("FLUSHALL")
            node.execute_checked("FUNCTION", "FLUSH")
            keys += counts.restored
    return Verification(keys)


class _Sender(KeySender):
    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        super().entry(database, key, value if size_of(value) <= SENT_BYTES_MAX else b"", expires_ms)
