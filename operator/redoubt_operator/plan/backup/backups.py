"""Plan the next step of a RedoubtBackup and compute its status.

A job Pod (core/jobs.py) creates the backup. This module turns the job's state into kstatus conditions, status
fields and Events. A backup waits while its cluster's data is incomplete (core/completeness.py). A cluster
that has lost data is still backed up, and that backup gets the mark `dataLost`.

A Pod that does not start in time uses up an attempt, so a missing claim or Secret fails the backup in the
end. A backup that waits for its cluster or for a quota only records Events, and never fails.

A second Pod of the same name deletes the backups that a complete backup has displaced (retention.py).
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.identity import copy_prefix
from redoubt_operator.model.names import LABEL_SCHEDULE
from redoubt_operator.model.observation import JobPod, Manifest
from redoubt_operator.model.timers import RETURN_S
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.completeness import Gap, GapReason
from redoubt_operator.plan.core.jobs import (
    BACKOFF_FIRST_S,
    BACKOFF_MAX_S,
    EXIT_TEMPFAIL,
    POD_REFUSED,
    START_GRACE_S,
    JobStatus,
    Phase,
    PodAction,
    advance_job,
    node_loss,
    print_job_status,
    read_job_status,
    refused,
    start_failure,
)
from redoubt_operator.plan.core.messages import abridged, counted
from redoubt_operator.plan.manifests.job_pods import backup_pod, prune_pod
from redoubt_operator.resource.backup import BackupSpec, Verification
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec

REPORT_FIELDS: Final = {
    "name": "name",
    "createdAt": "createdAt",
    "spreadMs": "spreadMilliseconds",
    "shards": "shards",
    "keys": "keys",
    "bytes": "bytes",
    "storedBytes": "storedBytes",
    "encrypted": "encrypted",
    "verifiedKeys": "verifiedKeys",
}
"""Maps each key of the Pod's report to its status field."""
KEPT_FIELDS: Final = (*REPORT_FIELDS.values(), "location", "deleted", "dataLost", "dataLostAt", "clusterUID")
AFTER_LOSS: Final = "The cluster had an unacknowledged data loss, so the backup may lack data."


@dataclass(frozen=True, slots=True)
class Source:
    """The observed state of the cluster to back up."""

    spec: ClusterSpec | None = None
    address: str = ""
    """Address of a ready member."""
    missing: str = ""
    """Explains why no member is ready."""
    uid: str = ""
    is_copy: bool = False
    gaps: tuple[Gap, ...] = ()

    @property
    def obstacle(self) -> str:
        """Why no backup can start now, or ""."""
        waits = [one.message for one in self.gaps if one.reason is not GapReason.DATA_LOST]
        return self.missing or " ".join(waits)

    @property
    def loss(self) -> Gap | None:
        """The cluster's unacknowledged data loss."""
        return next((one for one in self.gaps if one.reason is GapReason.DATA_LOST), None)


@dataclass(frozen=True, slots=True)
class Step:
    """The new status of a backup, and the actions to perform now."""

    status: Mapping[str, Any]
    create: Manifest | None = None
    delete: JobPod | None = None
    event: tuple[str, str, str] | None = None
    """Type, reason and message."""
    is_forced: bool = False
    """Whether no kubelet would finish the deletion."""


def next_step(
    resource: Manifest,
    spec: BackupSpec | InvalidSpec,
    source: Source,
    work: JobPod | None,
    progress: Mapping[str, Any],
    expired: tuple[str, ...],
    image: str,
    now_s: float,
) -> Step:
    """Return the next step of a backup. `progress` is the running Pod's own progress report.

    `expired` names the backups to delete if this backup is complete.
    """
    meta, before = resource["metadata"], resource.get("status") or {}
    journal = _with_full_message(read_job_status(before), before)
    if source.is_copy and (schedule := (meta.get("labels") or {}).get(LABEL_SCHEDULE)):
        prefix = copy_prefix(schedule, source.uid)
        expired = tuple(name for name in expired if name.startswith(prefix))
        if not meta["name"].startswith(prefix) and not journal.is_over:
            message = (
                "This backup belongs to the original of this restored cluster, so it does not run again."
            )
            copied = JobStatus(Phase.FAILED, reason="BackupExists", message=message)
            return _failed_step(resource, journal, copied, spec, now_s)
    if isinstance(spec, InvalidSpec):
        wrong = JobStatus(Phase.FAILED, reason="InvalidSpec", message="; ".join(spec.messages))
        return _failed_step(resource, journal, wrong, spec, now_s)
    lost = node_loss(work, now_s)
    work = work and _ended_if_stuck(work, lost, now_s)
    if journal.is_over:
        own = work if work is not None and work.owner_uid == meta["uid"] else None
        step = _clean_up(resource, spec, journal, source, own, expired, image, now_s)
        return replace(step, is_forced=bool(lost))
    if work is not None and work.owner_uid != meta["uid"]:
        message = (
            f"Pod {work.name} already exists and does not belong to this backup. Delete that Pod, or rename "
            "the backup."
        )
        taken = JobStatus(Phase.PENDING, journal.attempts, reason="NameTaken", message=message)
        return Step(_status(resource, taken, spec, {}, now_s), event=("Warning", taken.reason, message))
    after, pod_action = advance_job(journal, work, source.obstacle, now_s)
    found = dict(work.report) if work is not None and after.phase is Phase.COMPLETE else {}
    # The snapshots start at an unknown moment of the job, so a loss that is reported at any time counts.
    loss = source.loss if after.phase in (Phase.RUNNING, Phase.COMPLETE) else None
    status = _status(resource, after, spec, found, now_s, loss=loss)
    if after.phase is Phase.RUNNING and progress:
        status["progress"] = dict(progress)
    create = None
    if pod_action is PodAction.CREATE:
        assert source.spec is not None
        status["clusterUID"] = source.uid
        create = backup_pod(
            meta["name"],
            meta["uid"],
            meta["namespace"],
            spec,
            source.spec,
            source.address,
            after.attempts,
            image,
            source.uid,
        )
    delete = work if pod_action is PodAction.DELETE else None
    if after.is_over and work is None:
        status["podDeleted"] = True
    event = _event(journal, after, status) or _waiting_event(resource, after, work, now_s)
    return Step(status, create, delete, event, bool(lost))


def _ended_if_stuck(work: JobPod, lost: str, now_s: float) -> JobPod:
    """Return a Pod that is on a lost node, or cannot start, as if that Pod had failed."""
    if lost and work.pending_since_s is None:
        # No retry follows, because the old process could overwrite the objects of a second attempt.
        report = {"reason": "NodeLost", "message": f"Pod {work.name} is lost, because {lost}."}
        return replace(work, exit_code=1, report=report)
    if failure := start_failure(work, RETURN_S, now_s):
        report = {"reason": BlockerReason.POD_CANNOT_START.value, "message": failure}
        return replace(work, exit_code=EXIT_TEMPFAIL, report=report)
    return work


def _clean_up(
    resource: Manifest,
    spec: BackupSpec,
    journal: JobStatus,
    source: Source,
    work: JobPod | None,
    expired: tuple[str, ...],
    image: str,
    now_s: float,
) -> Step:
    """Delete the Pod of a finished backup, and then the expired backups. The next backup tries again."""
    meta, status = resource["metadata"], _status(resource, journal, spec, {}, now_s)
    if work is not None:
        if work.attempt <= journal.attempts:
            return Step(status, delete=work)
        if work.exit_code is None:
            return Step(status)
        return Step(status | {"deleted": list(work.report.get("deleted") or ())}, delete=work)
    if journal.phase is Phase.FAILED or not expired or "deleted" in status or source.spec is None:
        return Step(status | {"podDeleted": True})
    about = (meta["name"], meta["uid"], meta["namespace"], spec, source.spec)
    return Step(status, prune_pod(*about, journal.attempts + 1, image, expired))


def refused_step(
    resource: Manifest, spec: BackupSpec | InvalidSpec, step: Step, api_message: str, now_s: float
) -> Step:
    """Return the replacement for a step whose Pod the API server refused."""
    journal = refused(read_job_status(step.status), api_message)
    # Waiting as long again as the backup has already waited doubles the pause without a counter.
    pause_s = min(max(now_s - journal.started_at_s, BACKOFF_FIRST_S), BACKOFF_MAX_S)
    status = _status(resource, replace(journal, retry_at_s=now_s + pause_s), spec, {}, now_s)
    is_repeated = (resource.get("status") or {}).get("reason") == POD_REFUSED
    return Step(status, event=None if is_repeated else ("Warning", POD_REFUSED, journal.message))


def _failed_step(
    resource: Manifest, before: JobStatus, failed: JobStatus, spec: BackupSpec | InvalidSpec, now_s: float
) -> Step:
    """Return the step that fails a backup without running a Pod."""
    status = _status(resource, failed, spec, {}, now_s)
    return Step(status, event=_event(before, failed, status))


def _event(before: JobStatus, after: JobStatus, status: Mapping[str, Any]) -> tuple[str, str, str] | None:
    if after.phase is Phase.COMPLETE and before.phase is not Phase.COMPLETE:
        return "Normal", "BackupComplete", str(status["message"])
    if after.phase is Phase.FAILED and before.phase is not Phase.FAILED:
        return "Warning", "BackupFailed", f"{after.reason}: {after.message}"
    if after.retry_at_s and not before.retry_at_s:
        return (
            "Warning",
            "BackupRetried",
            f"Attempt {after.attempts} failed with {after.reason} and will be retried: {after.message}",
        )
    return None


def _waiting_event(
    resource: Manifest, journal: JobStatus, work: JobPod | None, now_s: float
) -> tuple[str, str, str] | None:
    """Return a warning about an unusually long wait. The recorder merges the repetitions."""
    cause = start_failure(work, START_GRACE_S, now_s)
    age_s = now_s - (seconds(resource["metadata"].get("creationTimestamp")) or now_s)
    if journal.reason == "Waiting" and age_s >= RETURN_S:  # By then, a new cluster has its Pods.
        cause = journal.message
    return ("Warning", "BackupWaiting", cause) if cause else None


def _status(
    resource: Manifest,
    journal: JobStatus,
    spec: BackupSpec | InvalidSpec,
    report: Mapping[str, Any],
    now_s: float,
    *,
    loss: Gap | None = None,
) -> dict[str, Any]:
    before = resource.get("status") or {}
    kept = {name: before[name] for name in KEPT_FIELDS if name in before}
    status = {
        **kept,
        **print_job_status(journal),
        "observedGeneration": resource["metadata"].get("generation", 0),
    }
    if not isinstance(spec, InvalidSpec):
        status["location"] = str(spec.store)
    status |= {field: report[name] for name, field in REPORT_FIELDS.items() if name in report}
    if report.get("deleted"):  # The backup Pods of older releases delete the expired backups themselves.
        status["deleted"] = report["deleted"]
    if loss is not None:
        status |= {"dataLost": True, "dataLostAt": loss.at}
    if journal.phase is Phase.COMPLETE:
        status["message"] = (
            f"Backed up {counted(status.get('keys', 0), 'key')} from "
            f"{counted(status.get('shards', 0), 'shard')}."
        ) + (f" {AFTER_LOSS}" if status.get("dataLost") else "")
    status["conditions"] = render_backup_conditions(
        backup_conditions(journal, str(status["message"]), wants_verification(spec), status),
        before,
        resource,
        now_s,
    )
    return status | {"message": abridged(str(status["message"]))}


def _with_full_message(journal: JobStatus, status: Mapping[str, Any]) -> JobStatus:
    """Recover the message that `status.message` abridges from the conditions, which hold all of it."""
    messages = (str(one.get("message", "")) for one in status.get("conditions") or ())
    full = next((one for one in messages if abridged(one) == journal.message), journal.message)
    return replace(journal, message=full)


def wants_verification(spec: BackupSpec | InvalidSpec) -> bool:
    """Return whether the spec asks for a test restore."""
    return not isinstance(spec, InvalidSpec) and spec.verify is Verification.RESTORE


def backup_conditions(
    journal: JobStatus, message: str, is_verified: bool, status: Mapping[str, Any]
) -> tuple[Condition, ...]:
    """Return Ready, Reconciling and Stalled, and Verified if the backup is to be verified."""
    is_done, is_failed = journal.phase is Phase.COMPLETE, journal.phase is Phase.FAILED
    found = [
        Condition("Ready", str(is_done), journal.reason, message),
        Condition("Reconciling", str(not journal.is_over), journal.reason, message),
        Condition("Stalled", str(is_failed), journal.reason if is_failed else "NotBlocked", message),
    ]
    if is_verified:
        keys = status.get("verifiedKeys")
        verification = (
            "The backup has not been verified yet."
            if keys is None
            else f"A test restore loaded {counted(keys, 'key')}."
        )
        found.append(
            Condition(
                "Verified", str(keys is not None), "NotLoaded" if keys is None else "Loaded", verification
            )
        )
    return tuple(found)


def render_backup_conditions(
    found: tuple[Condition, ...], before: Mapping[str, Any], resource: Manifest, now_s: float
) -> list[dict[str, Any]]:
    """Render conditions for a status. An unchanged condition keeps its lastTransitionTime."""
    known = {one["type"]: one for one in before.get("conditions") or ()}
    rendered = []
    for one in found:
        old = known.get(one.type, {})
        since = old["lastTransitionTime"] if old.get("status") == one.status else rfc3339(now_s)
        rendered.append(
            {
                "type": one.type,
                "status": one.status,
                "reason": one.reason,
                "message": one.message,
                "observedGeneration": resource["metadata"].get("generation", 0),
                "lastTransitionTime": since,
            }
        )
    return rendered
