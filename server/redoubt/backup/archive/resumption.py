"""Reads what a restarted archiver needs to continue the newest timeline of its source.

A resumed timeline needs no new base backup and has no gap, provided that the source's backlog still holds
the writes that were made while no archiver ran.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Final

from redoubt.backup.archive.checkpoints import Checkpoint, ShardState, read_checkpoint
from redoubt.backup.archive.cut_points import Ledger
from redoubt.backup.archive.inventory import Timeline
from redoubt.backup.format.manifest import Manifest
from redoubt.backup.stores.store import Store

CHECKPOINTS_MAX: Final = 100
"""How far back to look for marks beyond the recoverable range, which a lagging shard may still complete."""
_LOG: Final = re.compile(r"log-([0-9]+)\.([0-9]+)")
_PART: Final = re.compile(r"shard-([0-9]+)\.")


@dataclass(frozen=True, slots=True)
class Resumption:
    """The state of a timeline after its last checkpoint."""

    manifest: Manifest
    last: Checkpoint
    ledger: Ledger
    shards: list[ShardState]
    next_index: int


def resumption_of(store: Store, timeline: Timeline) -> Resumption:
    """Read the end of an undamaged timeline that has a checkpoint. Raises TransferError."""
    manifest, last = timeline.manifest, timeline.last
    assert last is not None
    until_ms = last.ranges[-1][1] if last.ranges else 0
    recent = [last]
    while recent[0].number and len(recent) < CHECKPOINTS_MAX and _reaches_beyond(recent[0], until_ms):
        recent.insert(0, read_checkpoint(store, manifest, recent[0].number - 1))
    ledger = Ledger()
    for shard in (shard for checkpoint in recent for shard in checkpoint.shards):
        for mark in shard.marks:
            ledger.add(shard.index, mark)
    # A killed archiver can leave logs and snapshots that no checkpoint names. Their names stay taken.
    next_logs: dict[int, int] = {}
    next_index = 0
    for file in sorted(timeline.files):
        if log := _LOG.fullmatch(file):
            next_logs[int(log[1])] = int(log[2]) + 1
        elif part := _PART.match(file):
            next_index = max(next_index, int(part[1]) + 1)
    shards = [replace(one, next_log=next_logs.get(one.index, 0)) for one in last.shards if not one.has_left]
    return Resumption(manifest, last, ledger, shards, next_index)


def _reaches_beyond(checkpoint: Checkpoint, until_ms: int) -> bool:
    return any(shard.marks and shard.marks[-1].until_ms > until_ms for shard in checkpoint.shards)
