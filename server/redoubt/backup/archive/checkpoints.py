"""Checkpoints: the numbered objects that commit a timeline's logs and record its recoverable ranges.

The archiver writes the logs first and the checkpoint last, so a log that no checkpoint names does not count.
Each checkpoint has its own SHA-256 and that of its predecessor. The newest checkpoint also holds all state
that a restarted archiver needs, and all recoverable ranges of the timeline.

Checkpoints contain times, offsets, node IDs and slots, but no keys or values, and are never encrypted.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from redoubt.backup.archive.cut_points import Mark
from redoubt.backup.archive.logs import Log, prefetched
from redoubt.backup.archive.ranges import Range
from redoubt.backup.format.manifest import MALFORMED, Manifest, ShardCopy, seal, shard_from_json, unseal
from redoubt.backup.stores.store import Store
from redoubt.cluster.slots import format_ranges, mask_of_ranges, parse_ranges, ranges_of
from redoubt.toolkit.transfer.errors import Reason, TransferError

FORMAT: Final = 1
NAME: Final = re.compile(r"checkpoint-([0-9]{10})\.json")


@dataclass(frozen=True, slots=True)
class ShardState:
    """A shard's entry in a checkpoint: the end of its log, and the new logs and marks."""

    index: int
    replid: str
    offset: int
    members: tuple[str, ...]
    slots: int
    changing: int
    next_log: int
    logs: tuple[Log, ...] = ()
    marks: tuple[Mark, ...] = ()
    base: ShardCopy | None = None
    """The snapshot of a shard that joins the timeline with this checkpoint."""
    has_left: bool = False


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """One checkpoint."""

    timeline_id: str
    number: int
    previous: str
    """The digest of the previous checkpoint. Empty in the first."""
    ranges: tuple[Range, ...]
    shards: tuple[ShardState, ...]
    digest: str = ""
    """The SHA-256 of the stored object."""


def checkpoint_name(number: int) -> str:
    """Return the file name of a checkpoint."""
    return f"checkpoint-{number:010d}.json"


def checkpoint_numbers(files: Iterable[str]) -> list[int]:
    """Return the numbers of the checkpoints among file names, in order."""
    return sorted(int(found[1]) for file in files if (found := NAME.fullmatch(file)))


def encoded(checkpoint: Checkpoint) -> tuple[Checkpoint, bytes]:
    """Return the checkpoint with its digest, and the bytes to store."""
    data = seal(
        {
            "format": FORMAT,
            "timeline_id": checkpoint.timeline_id,
            "number": checkpoint.number,
            "previous": checkpoint.previous,
            "ranges": checkpoint.ranges,
            "shards": [_shard_json(shard) for shard in checkpoint.shards],
        }
    )
    return replace(checkpoint, digest=hashlib.sha256(data).hexdigest()), data


def read_checkpoint(store: Store, manifest: Manifest, number: int) -> Checkpoint:
    """Read a checkpoint. Raises TransferError for a missing, altered or foreign checkpoint."""
    name = f"{manifest.name}/{checkpoint_name(number)}"
    where, data = f"{store.url}/{name}", store.get(name)
    if data is None:
        raise TransferError(Reason.BACKUP_DAMAGED, f"{where} is missing")
    raw = unseal(data, where)
    try:
        if raw["format"] != FORMAT:
            raise ValueError(f"it has format {raw['format']}: use a newer redoubt-backup")
        if (raw["timeline_id"], raw["number"]) != (manifest.id, number):
            raise ValueError("it was written under another name")
        ranges = tuple((first, last) for first, last in raw["ranges"])
        shards = tuple(_shard(one) for one in raw["shards"])
        digest = hashlib.sha256(data).hexdigest()
        return Checkpoint(manifest.id, number, raw["previous"], ranges, shards, digest)
    except MALFORMED as error:
        raise TransferError(Reason.BACKUP_DAMAGED, f"{where} cannot be read: {error}") from None


def read_checkpoints(store: Store, manifest: Manifest, count: int) -> Iterator[Checkpoint]:
    """Yield the first `count` checkpoints. Raises TransferError where the chain is broken."""
    previous = ""
    for checkpoint in prefetched(lambda number: read_checkpoint(store, manifest, number), range(count)):
        if checkpoint.previous != previous:
            where = f"{store.url}/{manifest.name}/{checkpoint_name(checkpoint.number)}"
            raise TransferError(Reason.BACKUP_DAMAGED, f"{where} does not continue the checkpoint before it")
        previous = checkpoint.digest
        yield checkpoint


def _shard_json(shard: ShardState) -> dict[str, Any]:
    marks, slots = [], -1
    for mark in shard.marks:
        # "offset last_write_ms until_ms", and "/slots" wherever the slots differ from the mark before.
        changed = "" if mark.slots == slots else f"/{_slots_text(mark.slots)}"
        marks.append(f"{mark.offset} {mark.last_write_ms} {mark.until_ms}{changed}")
        slots = mark.slots
    fields = asdict(replace(shard, marks=()))
    return fields | {
        "slots": _slots_text(shard.slots),
        "changing": _slots_text(shard.changing),
        "marks": marks,
    }


def _shard(raw: dict[str, Any]) -> ShardState:
    marks, slots = [], 0
    for text in raw["marks"]:
        numbers, has_slots, ranges = text.partition("/")
        slots = _slots(ranges) if has_slots else slots
        offset, last_write_ms, until_ms = map(int, numbers.split())
        marks.append(Mark(offset, last_write_ms, until_ms, slots))
    return ShardState(
        raw["index"],
        raw["replid"],
        raw["offset"],
        tuple(raw["members"]),
        _slots(raw["slots"]),
        _slots(raw["changing"]),
        raw["next_log"],
        tuple(Log(**one) for one in raw["logs"]),
        tuple(marks),
        raw["base"] and shard_from_json(raw["base"]),
        raw["has_left"],
    )


def _slots_text(mask: int) -> str:
    return format_ranges(ranges_of(mask))


def _slots(text: str) -> int:
    return mask_of_ranges(parse_ranges(text))
