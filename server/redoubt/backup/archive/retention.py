"""Delete the timelines that no restore within the retention window needs.

Only timelines of the archiver's own source are deleted. Timelines of older releases have no identity and may
belong to any source, so they are deleted only on request. A failure is a warning.
"""

from __future__ import annotations

from collections.abc import Collection

from redoubt.backup.archive.inventory import Timeline
from redoubt.backup.archive.settings import Settings
from redoubt.backup.format import catalogue
from redoubt.backup.stores.store import Store
from redoubt.backup.times import precise_time_text
from redoubt.toolkit.transfer.errors import TransferError


def expired(
    found: list[Timeline], settings: Settings, now_ms: int, running: Collection[str]
) -> list[Timeline]:
    """Return the timelines to delete, oldest first."""
    start_ms = now_ms - round(settings.retention_s * 1000)
    own = [one for one in found if one.source == settings.source]
    candidates = [*own, *(one for one in found if not one.source and settings.prunes_unidentified)]
    kept = set(running)
    # Keep the newest complete timeline, and the last timeline that began before the window.
    begun_before = [one for one in candidates if one.ranges and one.ranges[0][0] <= start_ms]
    for group in (own, begun_before):
        if complete := [one for one in group if one.ranges and not one.damage]:
            kept.add(max(complete, key=lambda one: one.ranges[0][0]).name)
    old = [one for one in candidates if one.until_ms < start_ms and one.name not in kept]
    return sorted(old, key=lambda one: one.manifest.created_at_ms)


def prune(store: Store, timeline: Timeline, log_line: catalogue.LogLine) -> str:
    """Delete a timeline. Return a warning if the store refuses."""
    ended = precise_time_text(timeline.until_ms)
    log_line(f"Deleting timeline {timeline.name}, which ended at {ended}, before the retention window")
    try:
        catalogue.delete(store, timeline.name, log_line)
    except TransferError as error:
        return f"the expired timeline {timeline.name} was not deleted: {error}"
    return ""
