"""Describe the writes that a forced promotion loses, for `kubectl redoubt promote --force`.

Every shard gets a line, however many there are: the application's owner needs each time to repair the data.
"""

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.overview.sites import link_text, shard_text


def possible_losses(status: Json) -> list[str]:
    """Return the lines that precede a forced promotion."""
    sites = status.get("sites") or {}
    lines = [
        "Warning: a forced promotion loses the writes that this site has not received.",
        f"Replication: {link_text(sites)}.",
    ]
    if missing := sites.get("missingSlots"):
        lines.append(
            f"This site has no copy of {missing} hash slots, so all keys of those slots can be lost."
        )
    for row in _shards(status):
        # A shard with a working link has no completeUntil, because the time would change constantly.
        has_copy = row.get("link") == "Up" or row.get("completeUntil")
        risk = "" if has_copy else " No complete copy is known, so all keys of the shard can be lost."
        lines.append(f"  {shard_text(row)}{risk}")
    lines.append(
        "An old primary site that cannot reach this site keeps accepting writes, and those writes are "
        "lost too. Stop its clients if you can."
    )
    return lines


def last_replicated_writes(status: Json) -> list[str]:
    """Return the lines that follow a forced promotion."""
    return [
        f"Shard {row.get('shard')} has every write of the old primary site from before {until}."
        if (until := row.get("completeUntil"))
        else f"Shard {row.get('shard')} does not report the time of its last replicated write."
        for row in _shards(status)
    ]


def _shards(status: Json) -> list[Json]:
    """Return the rows of `status.sites.shards`, with an empty row for any other shard that has slots."""
    shards = (one for one in status.get("shards") or () if one.get("state") not in ("Joining", "Leaving"))
    rows = {one["shard"]: {"shard": one["shard"]} for one in shards}
    rows |= {one["shard"]: one for one in (status.get("sites") or {}).get("shards") or () if "shard" in one}
    return [rows[index] for index in sorted(rows)]
