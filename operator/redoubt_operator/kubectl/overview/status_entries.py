"""The overview entries that need only a cluster's status.

docs/reference/status.md defines the fields. Each entry appears only while it has something to report.
"""

from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.ages import format_age
from redoubt_operator.kubectl.overview.archive import CONDITION as ARCHIVED
from redoubt_operator.kubectl.overview.archive import archive_entry
from redoubt_operator.kubectl.overview.entry import DETAILS_MAX, Entry, Tone, entry
from redoubt_operator.kubectl.overview.sites import SITE_CONDITIONS, sites_entry
from redoubt_operator.model.names import LABEL_RETIRED
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.core.conditions import INVALID_SPEC

SEARCH_READY: Final = "SearchReady"
COVERED_CONDITIONS: Final = frozenset({ARCHIVED, SEARCH_READY, *SITE_CONDITIONS})
"""The entries report these conditions, so a page does not repeat them."""
RECENT_S: Final = 86_400.0  # The next person on call still learns about a replaced volume.


def status_entries(status: Json, now_s: float) -> list[Entry]:
    """Return the entries for the spec, sites, the size, an index rebuild, volumes and the archive."""
    found = (
        _spec(status),
        sites_entry(status),
        _message("Cache", status.get("cache")),
        _autoscaling(status.get("autoscaling") or {}),
        _search(status),
        _volumes(status, now_s),
        archive_entry(status, now_s),
    )
    return [one for one in found if one is not None]


def _condition(status: Json, type_: str) -> Json:
    return next((one for one in status.get("conditions") or () if one["type"] == type_), {})


def _spec(status: Json) -> Entry | None:
    """Say what an invalid spec means for the cluster. The blocker or condition Stalled has the errors."""
    # Only a cluster that runs its last valid spec gets the blocker, in any phase.
    if any(one["reason"] == INVALID_SPEC for one in status.get("blockers") or ()):
        return entry("Spec", Tone.BAD, "Invalid. The last valid spec stays in effect.")
    if status.get("phase") == "Invalid":
        summary = "Invalid. The operator neither repairs the cluster nor updates the rest of this status."
        return entry("Spec", Tone.BAD, summary)
    return None


def _message(title: str, part: Json | None) -> Entry | None:
    return entry(title, Tone.NEUTRAL, part["message"]) if part and part.get("message") else None


def _autoscaling(row: Json) -> Entry | None:
    if row.get("warning"):
        return entry("Autoscaling", Tone.WAITING, row["warning"])
    return _message("Autoscaling", row)


def _search(status: Json) -> Entry | None:
    members = [one for shard in status.get("shards") or () for one in shard.get("members") or ()]
    building = sorted((one["indexedPercent"], one["pod"]) for one in members if "indexedPercent" in one)
    if building:
        slowest = _listed([f"{pod} at {percent}%" for percent, pod in building])
        return entry("Search indexes", Tone.WAITING, f"Rebuilding: {slowest}.")
    ready = _condition(status, SEARCH_READY)
    if ready.get("status", "True") != "True":
        return entry("Search indexes", Tone.WAITING, ready["message"])
    return None


def _volumes(status: Json, now_s: float) -> Entry | None:
    dated = [(seconds(one.get("at")) or 0.0, one) for one in status.get("replacedVolumes") or ()]
    dated.sort(key=lambda pair: -pair[0])
    recent = [
        f"shard {one['shard']} ({one['reason']}, {format_age(one['at'], now_s)})"
        for at_s, one in dated
        if now_s - at_s < RECENT_S
    ]
    if not recent:
        return None
    # The line names no claim, because a new member may have reused the name of a deleted claim.
    summary = f"In {_listed(recent)}. Any remaining old claim has the label {LABEL_RETIRED}."
    return entry("Replaced volumes", Tone.NEUTRAL, summary)


def _listed(texts: list[str]) -> str:
    rest = len(texts) - DETAILS_MAX
    return ", ".join(texts[:DETAILS_MAX]) + (f" and {rest} more" if rest > 0 else "")
