"""Plan the next step of a RedoubtBackupSchedule: create the due backup and delete obsolete resources.

A backup is named after its scheduled time, so an operator restart cannot create the backup twice. Only the
latest missed run is made up for. No backup starts while another backup is running.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final
from zoneinfo import ZoneInfo

from redoubt_operator.model import names
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.identity import copy_prefix
from redoubt_operator.model.observation import Manifest
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.backup.backups import render_backup_conditions
from redoubt_operator.plan.backup.retention import created_s
from redoubt_operator.plan.core.jobs import Phase, read_job_status
from redoubt_operator.plan.core.messages import abridged, sentences
from redoubt_operator.resource.backup import BackupSpec, ScheduleSpec
from redoubt_operator.resource.parsing import with_standard_names
from redoubt_operator.resource.spec import InvalidSpec

MISSED_MAX: Final = 10_000  # A week of runs every minute. Beyond that, only the last day is searched.
DAY_S: Final = 86_400
CLUSTER_NOT_FOUND: Final = "ClusterNotFound"


@dataclass(frozen=True, slots=True)
class ScheduleStep:
    """The new status of a schedule, and the actions to perform now."""

    status: Mapping[str, Any]
    create: Manifest | None = None
    delete: tuple[Manifest, ...] = ()
    """Backups whose data was deleted, failed backups beyond `keepLast`, and superseded backups."""


def next_schedule_step(
    resource: Manifest,
    spec: ScheduleSpec | InvalidSpec,
    backups: Sequence[Manifest],
    now_s: float,
    *,
    has_cluster: bool = True,
    copy_uid: str = "",
) -> ScheduleStep:
    """Return the next step of a schedule. `backups` are the RedoubtBackups that the schedule created.

    `copy_uid` is the UID of the cluster if that may be a restored copy.
    """
    before = resource.get("status") or {}
    if isinstance(spec, InvalidSpec):
        return ScheduleStep(
            _status(resource, before, {}, Condition("", "False", "InvalidSpec", spec.messages[0]), now_s)
        )
    last_s = (
        seconds(before.get("lastScheduledAt")) or seconds(resource["metadata"]["creationTimestamp"]) or now_s
    )
    due_s, next_s = due_times(spec, last_s, now_s)
    running = [one for one in backups if not read_job_status(one.get("status") or {}).is_over]
    fields: dict[str, Any] = {"nextAt": rfc3339(next_s)} if next_s and not spec.suspend else {}
    is_due = bool(due_s) and has_cluster and not spec.suspend
    superseded = tuple(one for one in running if is_due and _is_superseded(resource, one))
    create = None
    if is_due and not running:
        create = _backup(resource, due_s, copy_uid)
        fields["lastScheduledAt"] = rfc3339(due_s)
    done = [one for one in backups if (one.get("status") or {}).get("phase") == Phase.COMPLETE]
    if done:
        fields["lastSuccessfulAt"] = max(str(one["status"]["finishedAt"]) for one in done)
    if running:
        fields["active"] = running[0]["metadata"]["name"]
    condition = _schedule_condition(spec, backups, next_s) if has_cluster else _cluster_not_found(spec)
    delete = obsolete_resources(spec, backups, now_s) + superseded
    return ScheduleStep(_status(resource, before, fields, condition, now_s), create, delete)


def _is_superseded(schedule: Manifest, backup: Manifest) -> bool:
    """Return whether a backup cannot start, and has settings that its schedule no longer has.

    A backup that waits for a mistyped cluster, claim or Secret would block those of the corrected schedule.
    """
    wanted = with_standard_names(BackupSpec, schedule["spec"]["backup"])
    is_edited = with_standard_names(BackupSpec, backup["spec"]) != wanted
    return is_edited and read_job_status(backup.get("status") or {}).is_waiting_to_start


def due_times(spec: ScheduleSpec, last_s: float, now_s: float) -> tuple[float, float]:
    """Return the latest run that became due after `last_s`, or 0, and the time of the next run."""
    from cronsim import CronSim  # Loaded only if a schedule exists.

    zone = ZoneInfo(spec.time_zone)
    due_s = 0.0
    for number, moment in enumerate(CronSim(spec.schedule, datetime.fromtimestamp(last_s, zone))):
        at_s = moment.timestamp()
        if at_s > now_s:
            return due_s, at_s
        due_s = at_s
        if number > MISSED_MAX:
            return due_times(spec, now_s - DAY_S, now_s)
    return due_s, 0.0


def overdue_s(resource: Manifest, spec: ScheduleSpec, now_s: float) -> float:
    """Return for how long a backup has been due without one completing, or 0."""
    if spec.suspend:
        return 0.0
    succeeded_s = seconds((resource.get("status") or {}).get("lastSuccessfulAt"))
    since_s = succeeded_s or seconds(resource["metadata"]["creationTimestamp"]) or now_s
    due_s = due_times(spec, since_s, since_s)[1]
    return max(0.0, now_s - due_s) if due_s else 0.0


def obsolete_resources(spec: ScheduleSpec, backups: Sequence[Manifest], now_s: float) -> tuple[Manifest, ...]:
    """Return the RedoubtBackups whose data was deleted, and the failed backups beyond `keepLast`."""
    deleted = {name for one in backups for name in (one.get("status") or {}).get("deleted") or ()}
    by_age = sorted(backups, key=created_s, reverse=True)
    failed = [one for one in by_age if (one.get("status") or {}).get("phase") == Phase.FAILED]
    return tuple(
        one for one in by_age if one["metadata"]["name"] in deleted or one in failed[spec.keep_last :]
    )


def _backup(schedule: Manifest, due_s: float, copy_uid: str) -> Manifest:
    """Build the RedoubtBackup for a scheduled time."""
    meta = schedule["metadata"]
    prefix = copy_prefix(meta["name"], copy_uid) if copy_uid else meta["name"]
    moment = datetime.fromtimestamp(due_s, UTC).strftime("%Y%m%d-%H%M%S")
    return {
        "apiVersion": names.API_VERSION,
        "kind": names.BACKUP_KIND,
        "metadata": {
            "name": f"{prefix}-{moment}",
            "namespace": meta["namespace"],
            "labels": {names.LABEL_SCHEDULE: meta["name"], names.LABEL_MANAGED_BY: names.FIELD_MANAGER},
        },
        "spec": schedule["spec"]["backup"],
    }


def _schedule_condition(spec: ScheduleSpec, backups: Sequence[Manifest], next_s: float) -> Condition:
    if spec.suspend:
        return Condition("", "True", "Suspended", "No backup starts while spec.suspend is true.")
    over = [one for one in backups if read_job_status(one.get("status") or {}).is_over]
    newest = max(over, key=created_s, default=None)
    if newest is not None and newest["status"]["phase"] == Phase.FAILED:
        message = sentences(
            f"Backup {newest['metadata']['name']} failed: {newest['status']['message']}",
            f"The next backup starts at {rfc3339(next_s)}.",
        )
        return Condition("", "False", str(newest["status"]["reason"]), message)
    return Condition("", "True", "Scheduled", f"The next backup starts at {rfc3339(next_s)}.")


def _cluster_not_found(spec: ScheduleSpec) -> Condition:
    message = (
        f"RedoubtCluster {spec.backup.cluster_name} does not exist in this namespace. Create the cluster, "
        "or correct spec.backup.clusterName."
    )
    return Condition("", "False", CLUSTER_NOT_FOUND, message)


def _status(
    resource: Manifest,
    before: Mapping[str, Any],
    fields: Mapping[str, Any],
    condition: Condition,
    now_s: float,
) -> dict[str, Any]:
    kept = {name: before[name] for name in ("lastScheduledAt", "lastSuccessfulAt") if name in before}
    # A GitOps tool may apply the schedule before its cluster, and would fail at once on Stalled.
    is_waiting = condition.reason == CLUSTER_NOT_FOUND
    is_stalled = condition.status != "True" and not is_waiting
    found = (
        Condition("Ready", condition.status, condition.reason, condition.message),
        Condition("Reconciling", str(is_waiting), condition.reason, condition.message),
        Condition("Stalled", str(is_stalled), condition.reason, condition.message),
    )
    return {
        **kept,
        **fields,
        "observedGeneration": resource["metadata"].get("generation", 0),
        "message": abridged(condition.message),
        "conditions": render_backup_conditions(found, before, resource, now_s),
    }
