"""Summarize a cluster's backups and schedules: the last success, and what has failed or runs since.

A failure and an overdue schedule count as in the alerts RedoubtBackupFailed and RedoubtBackupOverdue (see
`backup_health` in runtime/backup_controller.py), so that a page explains a firing alert.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.ages import format_age, format_duration
from redoubt_operator.kubectl.overview.entry import Detail, Entry, Tone, entry, most_urgent
from redoubt_operator.kubectl.overview.related import Listing
from redoubt_operator.model.names import LABEL_SCHEDULE
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.backup.schedules import overdue_s
from redoubt_operator.plan.core.jobs import POD_REFUSED, POD_REQUESTED, POD_RUNS, Phase, read_job_status
from redoubt_operator.plan.core.messages import abridged, counted
from redoubt_operator.resource.backup import ScheduleSpec, check_schedule
from redoubt_operator.resource.parsing import read_object

TITLE: Final = "Backups"
OVERDUE_S: Final = 3600.0  # The threshold of the alert RedoubtBackupOverdue.
NEEDS_ACTION: Final = frozenset({POD_REFUSED, "NameTaken"})  # A backup waits forever for these reasons.


@dataclass(frozen=True, slots=True)
class BackupState:
    """The state of one RedoubtBackup."""

    name: str
    schedule: str  # Empty for an on-demand backup.
    phase: Phase
    tone: Tone
    at: str  # When the backup finished, or else when it started or was created.
    message: str
    stored_bytes: int | None

    @property
    def at_s(self) -> float:
        return seconds(self.at) or 0.0


def backups_entry(backups: Listing, schedules: Listing, now_s: float) -> Entry:
    """Return the entry. Without the list of backups, the schedules still know their last success."""
    states = backup_states(backups)
    names = {one["metadata"]["name"] for one in schedules.items}
    failed = [
        Detail(Tone.BAD, f"{one.name} failed {format_age(one.at, now_s)}: {one.message}")
        for one in _current_failures(states, names)
    ]
    active = [_active(one, now_s) for one in states if one.phase in (Phase.PENDING, Phase.RUNNING)]
    planned = [_schedule(one, now_s, has_backups=not backups.note) for one in schedules.items]
    details = [
        *most_urgent(failed, "failed backups"),
        *most_urgent(active, "unfinished backups"),
        *most_urgent(planned, "schedules"),
        *([Detail(Tone.NEUTRAL, schedules.note)] if schedules.note else []),
    ]
    complete = [one for one in states if one.phase is Phase.COMPLETE]
    if complete:
        last = f"Last success {format_age(complete[0].at, now_s)} ({complete[0].name})"
        return entry(TITLE, Tone.GOOD, f"{last}, {len(complete)} available.", details)
    summary = backups.note or ("No complete backup." if states or planned else "None.")
    return entry(TITLE, Tone.NEUTRAL, summary, details)


def backup_states(backups: Listing) -> list[BackupState]:
    """Return the state of each backup, the newest first."""
    return sorted(map(_state, backups.items), key=lambda one: (one.at_s, one.name), reverse=True)


def _state(backup: Json) -> BackupState:
    metadata, status = backup["metadata"], backup["status"]
    job = read_job_status(status)
    tone, message = Tone.WAITING, f"{job.reason}: {job.message}" if status else "Not reconciled yet."
    if job.phase is Phase.COMPLETE:
        tone, message = Tone.GOOD, job.message
    elif job.phase is Phase.FAILED or job.reason in NEEDS_ACTION:
        tone = Tone.BAD
    elif job.reason in (POD_REQUESTED, POD_RUNS):
        keys = (status.get("progress") or {}).get("keys")
        tone = Tone.GOOD if job.attempts <= 1 else Tone.WAITING
        message = job.message if keys is None else f"{counted(keys, 'key')} so far."
    if job.attempts > 1 and not job.is_over:
        message = f"Attempt {job.attempts}. {message}"
    return BackupState(
        name=metadata["name"],
        schedule=(metadata.get("labels") or {}).get(LABEL_SCHEDULE, ""),
        phase=job.phase,
        tone=tone,
        at=status.get("finishedAt") or status.get("startedAt") or metadata["creationTimestamp"],
        message=message,
        stored_bytes=status.get("storedBytes"),
    )


def _current_failures(states: Sequence[BackupState], schedules: set[str]) -> list[BackupState]:
    """Return the failures that no later success has cleared. `states` has the newest backup first.

    Each schedule can have its own store, so only a success of the same schedule clears a scheduled backup.
    """
    succeeded: set[str] = set()
    failures = []
    for one in states:
        if one.phase is Phase.COMPLETE:
            succeeded.add(one.schedule)
        elif one.phase is Phase.FAILED:
            is_cleared = one.schedule in succeeded if one.schedule in schedules else bool(succeeded)
            if not is_cleared:
                failures.append(one)
    return failures


def _active(backup: BackupState, now_s: float) -> Detail:
    lasting = f"{backup.phase.lower()} for {format_duration(now_s - backup.at_s)}"
    return Detail(backup.tone, f"{backup.name} has been {lasting}: {backup.message}")


def _schedule(schedule: Json, now_s: float, *, has_backups: bool) -> Detail:
    """Describe a schedule. `has_backups` says that other lines describe the schedule's backups."""
    name, status = schedule["metadata"]["name"], schedule["status"]
    faults: list[str] = []
    spec = read_object(ScheduleSpec, schedule["spec"], "spec", faults)
    if spec is not None and not faults:
        check_schedule(spec, faults)
    ready = next((one for one in status.get("conditions") or () if one["type"] == "Ready"), None)
    if ready is not None and ready["reason"] == "InvalidSpec":
        faults = faults or [ready["message"]]
    if spec is None or faults:
        return Detail(Tone.BAD, f"Schedule {name} is invalid: {abridged('; '.join(faults))}")
    head = f"Schedule {name} ({spec.schedule} {spec.time_zone})"
    if spec.suspend:
        return Detail(Tone.WAITING, f"{head} is suspended.")
    if ready is None:
        return Detail(Tone.WAITING, f"{head} is not reconciled yet.")
    is_failing = ready["status"] != "True"
    if is_failing and not has_backups:
        return Detail(Tone.BAD, f"{head}: {abridged(ready['message'])}")
    facts = []
    late_s = overdue_s(schedule, spec, now_s)
    if late_s > OVERDUE_S:
        facts.append(f"overdue by {format_duration(late_s)}")
    if not has_backups and (succeeded := status.get("lastSuccessfulAt")):
        facts.append(f"last success {format_age(succeeded, now_s)}")
    if next_s := seconds(status.get("nextAt")):
        facts.append(f"next backup in {format_duration(next_s - now_s)}" if next_s > now_s else "due now")
    tone = Tone.BAD if late_s > OVERDUE_S else Tone.NEUTRAL
    return Detail(tone, f"{head}: {', '.join(facts) or 'no further run'}.")
