"""Chooses the timeline for a point-in-time restore, and refuses whenever the choice could be wrong.

One store can hold the archives of several sources. Timelines of older releases have no identity. They count
as a source's earlier history only if the store has no other source.
"""

from __future__ import annotations

from redoubt.backup.archive.inventory import Timeline, timeline_of, timelines
from redoubt.backup.archive.ranges import covers, merged, range_text
from redoubt.backup.format import catalogue
from redoubt.backup.stores.store import Store
from redoubt.backup.times import LATEST, precise_time_text
from redoubt.toolkit.transfer import error_hints
from redoubt.toolkit.transfer.errors import Reason, TransferError


def select(store: Store, name: str, source: str, until_ms: int) -> tuple[Timeline, int]:
    """Return the timeline to restore from, and the time, with LATEST resolved. Raises TransferError.

    A non-empty `name` or `source` restricts the choice.
    """
    if name:
        return _choose(store, [_named(store, name, source)], {}, until_ms)
    listing = catalogue.backups(store)
    sources = sorted({one.source for one in listing.backups if one.source})
    if not source and len(sources) > 1:
        text = (
            f"{store.url} has archives of several sources: {', '.join(sources)}. {error_hints.CHOOSE_SOURCE}"
        )
        raise TransferError(Reason.INVALID_OPTIONS, text)
    if source and sources and source not in sources and not listing.damaged:
        text = f"{store.url} has no archive of the source {source}, only of {', '.join(sources)}"
        raise TransferError(Reason.BACKUP_MISSING, text)
    source = source or next(iter(sources), "")
    wanted = {source} if set(sources) - {source} else {source, ""}
    found = timelines(store, (one for one in listing.backups if one.source in wanted))
    return _choose(store, found, listing.damaged, until_ms)


def check_source(store: Store, name: str, found: str, wanted: str) -> None:
    """Raise TransferError if a backup is known to belong to a source other than `wanted`."""
    if wanted and found and found != wanted:
        text = f"{store.url}/{name} is an archive of the source {found}, not of {wanted}"
        raise TransferError(Reason.INVALID_OPTIONS, text)


def _named(store: Store, name: str, source: str) -> Timeline:
    timeline = timeline_of(store, catalogue.manifest_of(store, name))
    if timeline is None:
        text = f"{store.url}/{name} is a backup, not an archive. {error_hints.OMIT_TIME}"
        raise TransferError(Reason.BACKUP_MISSING, text)
    check_source(store, name, timeline.source, source)
    return timeline


def _choose(
    store: Store, found: list[Timeline], unreadable: dict[str, str], until_ms: int
) -> tuple[Timeline, int]:
    damaged = unreadable | {one.name: one.damage for one in found if one.damage}
    usable = [one for one in found if one.ranges]
    if until_ms == LATEST and usable:
        newest = max(usable, key=lambda one: one.until_ms)
        until_ms = newest.until_ms
        # The name of a timeline begins with its creation time.
        if later := [text for name, text in damaged.items() if name >= newest.name and name[:8].isdigit()]:
            text = f"{later[-1]}. The latest time is unknown: give a time up to {precise_time_text(until_ms)}"
            raise TransferError(Reason.BACKUP_DAMAGED, text)
    covering = [one for one in usable if covers(one.ranges, until_ms)]
    if not covering:
        raise _refusal(store, usable, damaged, until_ms)
    if not any(one.source for one in covering):
        _check_one_source(store, covering)
    return max(covering, key=lambda one: (bool(one.source), not one.damage, one.ranges[0][0])), until_ms


def _check_one_source(store: Store, covering: list[Timeline]) -> None:
    """Refuse overlapping timelines unless all read the same replication stream, as one source's do."""
    streams = [{shard.replid for shard in one.manifest.shards} for one in covering]
    if not all(one & streams[0] for one in streams):
        names = ", ".join(one.name for one in covering)
        text = f"{store.url} has timelines of different sources for that time: {names}. Name one of them"
        raise TransferError(Reason.INVALID_OPTIONS, text)


def _refusal(store: Store, usable: list[Timeline], damaged: dict[str, str], until_ms: int) -> TransferError:
    wanted = "" if until_ms == LATEST else f" that covers {precise_time_text(until_ms)}"
    ranges = merged(one for timeline in usable for one in timeline.ranges)
    nearest = [one for one in ranges if one[1] < until_ms][-1:] + [
        one for one in ranges if one[0] > until_ms
    ][:1]
    text = f"{store.url} has no archive{wanted}"
    if nearest:
        text += f". The nearest recoverable times are {' and '.join(map(range_text, nearest))}"
    if damaged:
        return TransferError(Reason.BACKUP_DAMAGED, f"{damaged[max(damaged)]}. Apart from that, {text}")
    return TransferError(Reason.BACKUP_MISSING, text)
