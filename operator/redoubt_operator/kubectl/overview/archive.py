"""Summarize the archive of a cluster: the recoverable range, its gaps, and why archiving has stopped.

The fields come from plan/backup/archive.py and plan/backup/recovery_window.py. The times are exact, because a
person copies them into `kubectl redoubt restore --time`.
"""

from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.ages import format_age
from redoubt_operator.kubectl.overview.entry import Detail, Entry, Tone, entry
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.backup.archive import BEHIND_S, COPYING, STATUS_INTERVAL_S
from redoubt_operator.plan.core.jobs import POD_REQUESTED, POD_RUNS
from redoubt_operator.plan.core.messages import counted

TITLE: Final = "Archive"
CONDITION: Final = "Archived"
CURRENT_S: Final = BEHIND_S + STATUS_INTERVAL_S  # The status of a healthy archive can lag this much.
# With these reasons, archiving is starting or stopping as planned.
PLANNED: Final = frozenset({COPYING, POD_REQUESTED, POD_RUNS, "Waiting", "Hibernating"})


def archive_entry(status: Json, now_s: float) -> Entry | None:
    """Return the entry, or None for a cluster without an archive."""
    archived = next((one for one in status.get("conditions") or () if one["type"] == CONDITION), None)
    recoverable = status.get("recoverable") or {}
    if archived is None and not recoverable and "archivedUntil" not in status:
        return None
    details = []
    if archived is not None and archived["status"] != "True":
        tone = Tone.WAITING if archived["reason"] in PLANNED else Tone.BAD
        details.append(Detail(tone, f"Not archiving: {archived['reason']}: {archived['message']}"))
    elif warning := (status.get("archive") or {}).get("warning"):
        details.append(Detail(Tone.WAITING, f"Warning: {warning}"))
    ranges = recoverable.get("ranges") or []
    if len(ranges) > 1:
        older = f"{counted(len(ranges) - 1, 'older range')} since {ranges[0]['from']}"
        details.append(Detail(Tone.NEUTRAL, f"{older}. The last gap starts at {ranges[-2]['until']}."))
    until = ranges[-1]["until"] if ranges else status.get("archivedUntil")
    if until is None:
        return entry(TITLE, Tone.WAITING, "No recoverable range yet.", details)
    start = f"from {ranges[-1]['from']} " if ranges else "up "
    is_current = now_s - (seconds(until) or 0.0) < CURRENT_S
    age = "" if is_current else f" ({format_age(until, now_s)})"
    return entry(TITLE, Tone.GOOD, f"Recoverable {start}to {until}{age}.", details)
