"""List the timelines of a store with their sources and recoverable ranges.

The listing reads each timeline's object names and newest checkpoint, so it detects missing objects. Only
`verify` and `restore` detect altered objects.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from redoubt.backup.archive import legacy
from redoubt.backup.archive.checkpoints import (
    Checkpoint,
    checkpoint_name,
    checkpoint_numbers,
    read_checkpoint,
)
from redoubt.backup.archive.logs import log_name
from redoubt.backup.archive.ranges import Range, merged
from redoubt.backup.format.manifest import Manifest
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import Reason, TransferError

FALLBACKS_MAX: Final = 8
"""How many damaged checkpoints at the end of a timeline are skipped to find its earlier ranges."""


@dataclass(frozen=True, slots=True)
class Timeline:
    """One timeline in a store."""

    manifest: Manifest
    files: frozenset[str]
    ranges: tuple[Range, ...]
    last: Checkpoint | None = None
    """The newest checkpoint that can be used. Timelines of older releases have none."""
    damage: str = ""

    @property
    def name(self) -> str:
        return self.manifest.name

    @property
    def source(self) -> str:
        """The identity of the source. Empty if an older release wrote the timeline."""
        return self.manifest.source

    @property
    def until_ms(self) -> int:
        return self.ranges[-1][1] if self.ranges else self.manifest.created_at_ms


def timelines(store: Store, manifests: Iterable[Manifest]) -> list[Timeline]:
    """Return the timelines among some backups, in their order. Raises TransferError."""
    return [found for manifest in manifests if (found := timeline_of(store, manifest)) is not None]


def timeline_of(store: Store, manifest: Manifest) -> Timeline | None:
    """Return the timeline that begins with a backup, or None for a plain backup. Raises TransferError."""
    if manifest.format > 1 and not manifest.is_archive:
        return None
    files = frozenset(one.name.rpartition("/")[2] for one in store.objects(manifest.name))
    if manifest.is_archive:
        return _checkpointed(store, manifest, files)
    if not legacy.is_timeline(files):
        return None
    try:
        return Timeline(manifest, files, legacy.ranges_of(store, manifest.name))
    except TransferError as error:
        return Timeline(manifest, files, (), damage=_damage(error))


def ranges_by_source(found: Iterable[Timeline]) -> dict[str, list[Range]]:
    """Return the recoverable ranges of each source."""
    ranges: dict[str, list[Range]] = {}
    for timeline in found:
        ranges.setdefault(timeline.source, []).extend(timeline.ranges)
    return {source: merged(ranges[source]) for source in sorted(ranges)}


def _checkpointed(store: Store, manifest: Manifest, files: frozenset[str]) -> Timeline:
    numbers = checkpoint_numbers(files)
    count = next((at for at, number in enumerate(numbers) if at != number), len(numbers))
    where = f"{store.url}/{manifest.name}"
    damage = f"{where}/{checkpoint_name(count)} is missing" if count < len(numbers) else ""
    for number in reversed(range(max(0, count - FALLBACKS_MAX), count)):
        try:
            last = read_checkpoint(store, manifest, number)
        except TransferError as error:
            damage = _damage(error)
            continue
        if not damage and (missing := _missing_file(manifest, last, files)):
            # A listing is not atomic: a running archiver may have added the object meanwhile.
            damage = (
                f"{where}/{missing} is missing" if store.get(f"{manifest.name}/{missing}") is None else ""
            )
        return Timeline(manifest, files, last.ranges, last, damage)
    return Timeline(manifest, files, (), damage=damage)


def _missing_file(manifest: Manifest, last: Checkpoint, files: frozenset[str]) -> str:
    parts = (part.name for shard in manifest.shards for part in shard.parts)
    logs = (log_name(shard.index, number) for shard in last.shards for number in range(shard.next_log))
    return next((file for names in (parts, logs) for file in names if file not in files), "")


def _damage(error: TransferError) -> str:
    if error.reason is not Reason.BACKUP_DAMAGED:
        raise error
    return str(error)
