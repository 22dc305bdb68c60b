"""The result of `redoubt-backup list`: the backups of a store, and the recoverable ranges of its archives.

The JSON result is one object. The text result is a table of backups, followed by each source's ranges and
gaps.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.backup.archive.inventory import Timeline, ranges_by_source, timelines
from redoubt.backup.archive.ranges import Range, as_json, gaps, range_text
from redoubt.backup.format import catalogue
from redoubt.backup.format.manifest import Manifest
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.formatting import size_text, time_text

HEADINGS: Final = ("NAME", "CREATED", "SHARDS", "KEYS", "SIZE", "STORED", "ENCRYPTED", "UNTIL", "SOURCE")


def listed(store: Store) -> tuple[dict[str, Any], str]:
    """Return the JSON result and the text result. Raises TransferError."""
    listing = catalogue.backups(store)
    found = {one.name: one for one in timelines(store, listing.backups)}
    rows = [summary(one) | _archive_fields(found.get(one.name)) for one in listing.backups]
    archives = ranges_by_source(found.values())
    damaged = listing.damaged | {name: one.damage for name, one in found.items() if one.damage}
    outcome = {
        "backups": rows,
        "unfinished": listing.unfinished,
        "damaged": damaged,
        "archives": [
            {"source": source, "ranges": as_json(ranges), "gaps": as_json(gaps(ranges))}
            for source, ranges in archives.items()
        ],
    }
    lines = _table(rows) if rows else ["No backups found."]
    lines += [f"{name}: unfinished, or being created" for name in listing.unfinished]
    lines += [f"{name}: damaged: {text}" for name, text in damaged.items()]
    for source, ranges in archives.items():
        lines += _range_lines(source, ranges)
    return outcome, "\n".join(lines)


def summary(manifest: Manifest) -> dict[str, Any]:
    """Return the JSON summary of a backup, which must fit in a Pod's termination message."""
    return {
        "name": manifest.name,
        "createdAt": time_text(manifest.created_at_ms),
        "spreadMs": manifest.spread_ms,
        "shards": len(manifest.shards),
        "keys": manifest.keys,
        "bytes": manifest.rdb_bytes,
        "storedBytes": manifest.stored_bytes,
        "encrypted": bool(manifest.encrypted_for),
        "fromMasters": sum(shard.role == "master" for shard in manifest.shards),
    }


def _archive_fields(timeline: Timeline | None) -> dict[str, Any]:
    if timeline is None:
        return {}
    until = {"archivedUntil": time_text(timeline.until_ms)} if timeline.ranges else {}
    return {"source": timeline.source, "ranges": as_json(timeline.ranges), **until}


def _table(backups: list[dict[str, Any]]) -> list[str]:
    rows = [HEADINGS, *map(_row, backups)]
    widths = [max(len(row[column]) for row in rows) for column in range(len(HEADINGS))]
    return ["  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows]


def _row(one: dict[str, Any]) -> tuple[str, ...]:
    return (
        one["name"],
        one["createdAt"],
        str(one["shards"]),
        str(one["keys"]),
        size_text(one["bytes"]),
        size_text(one["storedBytes"]),
        "yes" if one["encrypted"] else "no",
        one.get("archivedUntil", ""),
        one.get("source", ""),
    )


def _range_lines(source: str, ranges: list[Range]) -> list[str]:
    entries = [(one, "recoverable") for one in ranges] + [(one, "GAP") for one in gaps(ranges)]
    lines = [f"  {kind:11}  {range_text(one)}" for one, kind in sorted(entries)]
    title = f"Archive of {source}" if source else "Archive without a source identity"
    return ["", f"{title} (UTC):", *(lines or ["  no time is recoverable"])]
