"""Chooses the timeline for a point-in-time restore, and refuses whenever the choice could be wrong.

One store can hold the archives of several sources. Timelines of older releases have no identity. They count
as a source's earlier history only if the store has no other source.
"""

from __future__ import annotations

from redoubt.backup.archive.inventory import Timeline, timeline_of, timelines
from redoubt.backup.archive.ownership import NO_OWNER, owned_by, recorded_owner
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
    chosen, time_ms = _choose(store, found, listing.damaged, until_ms)
    copies = _of_copies(found)
    if chosen.name not in copies:
        return chosen, time_ms
    originals = [one for one in found if one.name not in copies]
    if until_ms != LATEST and any(covers(one.ranges, until_ms) for one in originals):
        return _choose(store, originals, listing.damaged, until_ms)
    # The copy may be a drill, or the new home of the applications.
    newest = max(originals, key=lambda one: one.until_ms)
    text = (
        f"{store.url} has archives of two clusters named {source}. Timeline {chosen.name} is from a restored "
        f"copy, and {newest.name} is the newest timeline of the original. Name one of them"
    )
    raise TransferError(Reason.INVALID_OPTIONS, text)


def _of_copies(found: list[Timeline]) -> set[str]:
    """Return the names of the timelines whose owner has archived at the same time as an older owner."""
    manifests = [one.manifest for one in found]
    copies: set[str] = set()
    for owner in {recorded_owner(one) for one in manifests} - {NO_OWNER}:
        own = {one.name for one in owned_by(owner, manifests)}
        written = [one for one in manifests if recorded_owner(one) == owner]
        rivals = [
            one
            for one in found
            if one.source and one.name not in own
            if any(one.manifest.created_at_ms <= mine.created_at_ms < one.until_ms for mine in written)
        ]
        if any(recorded_owner(one.manifest).since_s < owner.since_s for one in rivals):
            copies.update(one.name for one in written)
    return copies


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
