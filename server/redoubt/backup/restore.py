"""Restores a restore point into an empty target, each key to the master of its slot."""

from __future__ import annotations

from redoubt.backup.progress import Progress
from redoubt.backup.restore_point import RestorePoint
from redoubt.backup.sending import Counts, KeySender, sender_slots
from redoubt.backup.targets import Target


def restore(point: RestorePoint, target: Target, progress: Progress) -> Counts:
    """Restore all data into an empty target. Raises TransferError."""
    point.check()
    counts = Counts()
    resumes = target.claim(point.id)
    progress.enter("Restoring")
    for shard in point.shards():
        shard.read(KeySender(target, sender_slots(shard.slots), counts, progress, replaces=resumes))
        target.finish()
    target.release()
    return counts
