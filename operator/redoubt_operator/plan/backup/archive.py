"""Run the Pod that continuously archives a cluster's writes (`spec.archive`).

The Pod is a job (core/jobs.py) for which no failure is final. The operator retries at least once a minute, so
a corrected Secret or bucket needs no further action. A new Pod resumes the timeline only while the servers'
backlogs still hold the missed writes, so a healthy Pod that dies is replaced at once.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import CreatePod, DeletePod, RecordEvent
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import Archived, Ready
from redoubt_operator.model.observation import JobPod, Observation, Unknown
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.backup.member_addresses import names_no_member
from redoubt_operator.plan.backup.recovery_window import carry_over, reaches_further_back, with_ranges
from redoubt_operator.plan.core.conditions import age_s, previous_condition, slots_covered
from redoubt_operator.plan.core.draft import WAITING_S, Draft
from redoubt_operator.plan.core.jobs import (
    EXIT_TEMPFAIL,
    POD_REQUESTED,
    POD_RUNS,
    UNLIMITED_ATTEMPTS,
    JobStatus,
    Phase,
    PodAction,
    advance_job,
    node_loss,
    print_job_status,
    read_job_status,
    with_last_refusal,
)
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.origin import first_installation
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests.job_pods import archive_pod
from redoubt_operator.resource.archive import Archive, source_identity
from redoubt_operator.resource.spec import ClusterSpec, InvalidSpec
from redoubt_operator.resource.tls import Phase as TlsPhase
from redoubt_operator.resource.tls import TlsMode

STATUS_INTERVAL_S: Final = 60.0
"""Interval between updates of the recoverable ranges. Each update is a status write."""
STARTING_POLL_S: Final = 3.0  # The Pod's progress triggers no watch event.
RUNNING_POLL_S: Final = 20.0
BEHIND_S: Final = 120.0
"""Archive lag that one slow minute of the store cannot explain."""
SOURCE_TIMEOUT_S: Final = 60.0
"""After this long without a reachable member, the Pod is replaced even if it knows a current address."""

RESTART_S: Final = 1.0
"""Delay before a Pod that was archiving is replaced, however many attempts preceded it."""

ARCHIVING: Final = "Archiving"
COPYING: Final = "Copying"
LOST_SOURCE: Final = "SourceUnavailable"
LASTING_FAILURES: Final = ("StoreForbidden", "StoreFull", "SourceForbids", "WrongKey", "InvalidOptions")
"""These reasons stay in the condition until a new Pod reports progress, because a retry rarely helps."""
NO_PROGRESS: Final = "The archive Pod reports no progress. The Pod is starting, stopping or unreachable."
FIELDS: Final = ("archive", "archivedUntil", "recoverable")


def reconcile_archive(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Create, replace or delete the archive Pod, and report its progress."""
    work = view.seen.archive
    if isinstance(work, Unknown):
        draft.requeue(WAITING_S)
        return
    before = read_job_status(view.seen.status.get("archive") or {})
    is_own = work is not None and work.owner_uid == view.seen.meta.uid
    if spec.archive is None or draft.is_hibernating:
        # The archive of a hibernating cluster can still be restored.
        is_kept = spec.archive is not None and "recoverable" in view.seen.status
        draft.archive = {"recoverable": view.seen.status["recoverable"]} if is_kept else {}
        if work is not None and is_own:
            why = "the cluster is hibernating" if draft.is_hibernating else "spec.archive was removed"
            draft.archive = _previous_fields(view)  # The status shows the observer that a Pod exists.
            if spec.archive is not None and view.servers:
                draft.requeue(WAITING_S)  # The servers accept writes until they have stopped.
            else:
                _delete_pod(work, why, draft, now_s)
                if spec.archive is not None:  # A wake-up must not take the stopping Pod for an interruption.
                    stopping = replace(
                        before, reason="Hibernating", message=f"Archiving stops because {why}."
                    )
                    draft.archive = {**draft.archive, "archive": print_job_status(stopping)}
        return
    if work is not None and not is_own:
        message = f"Pod {work.name} already exists and does not belong to this cluster. Delete that Pod."
        taken = replace(before, phase=Phase.PENDING, reason="NameTaken", message=message)
        _report(spec.archive, taken, {}, view, draft, now_s)
        return
    _track_pod(spec, view, draft, before, now_s)


def _track_pod(spec: ClusterSpec, view: ClusterView, draft: Draft, before: JobStatus, now_s: float) -> None:
    seen, work = view.seen, view.seen.archive
    archive = spec.archive
    assert archive is not None and not isinstance(work, Unknown)
    masters = [shard.master for shard in view.shards]
    members = sorted(one.pod.ip for one in view.servers if one.pod.is_ready or one in masters)
    meta, installation = seen.meta, first_installation(seen)
    owner = installation and f"{installation}.{int(meta.created_at_s)}"

    def pod(attempt: int) -> Mapping[str, Any]:
        about = (meta.name, meta.uid, meta.namespace, _as_members_connect(spec), archive)
        return archive_pod(*about, members, attempt, meta.operator_image, owner)

    if work is not None and (why := _why_replace(work, pod(0), view, now_s)):
        _delete_pod(work, why, draft, now_s)
        replaced = replace(before, reason=COPYING, message=f"The operator replaces the archive Pod: {why}.")
        _report(archive, replaced, {}, view, draft, now_s)
        return
    if work is not None and work.exit_code is not None:
        work = replace(work, exit_code=EXIT_TEMPFAIL)
    after, pod_action = advance_job(before, work, _obstacle(view, before), now_s, UNLIMITED_ATTEMPTS)
    if work is not None and work.exit_code is None:
        after = _summarize_progress(after, work.progress, archive, now_s)
    if after.reason in (POD_REQUESTED, POD_RUNS) and before.reason in LASTING_FAILURES:
        after = replace(after, reason=before.reason, message=before.message)
    if after.retry_at_s and _was_healthy(before, view, now_s):
        after = replace(after, retry_at_s=now_s + RESTART_S)
    if pod_action is PodAction.CREATE:
        after = with_last_refusal(after, seen, names.archive_pod_name(meta.name))
        draft.do(CreatePod(pod(after.attempts), "Created the archive Pod for spec.archive."), WAITING_S)
    elif pod_action is PodAction.DELETE and work is not None:
        _delete_pod(work, f"the Pod exited with reason {after.reason}", draft, now_s)
    _report(archive, after, work.progress if work is not None else {}, view, draft, now_s)


def _as_members_connect(spec: ClusterSpec) -> ClusterSpec:
    """Return the spec with the TLS mode that every member accepts now, which lags during a change of mode."""
    if spec.tls.phase is None:
        return spec
    mode = TlsMode.REQUIRED if spec.tls.phase >= TlsPhase.DIALS else TlsMode.OFF
    return replace(spec, tls=replace(spec.tls, mode=mode))


def _was_healthy(before: JobStatus, view: ClusterView, now_s: float) -> bool:
    """Return whether the Pod was archiving until recently. A dying Pod may first just stop answering."""
    until_s = seconds(view.seen.status.get("archivedUntil")) or 0.0
    is_silent = before.reason in (POD_REQUESTED, POD_RUNS)
    return before.reason == ARCHIVING or (is_silent and now_s - until_s < BEHIND_S)


def _obstacle(view: ClusterView, journal: JobStatus) -> str:
    """Explain why no Pod can start now. The first Pod waits for Ready, to find all members and all data."""
    ready = previous_condition(view.seen, Ready.name)
    if not journal.attempts and ready.get("status") != "True":
        return str(ready.get("message", "The cluster is starting."))
    covered = slots_covered(view)
    return "" if covered.status == "True" else covered.message


def _why_replace(work: JobPod, wanted: Mapping[str, Any], view: ClusterView, now_s: float) -> str:
    """Explain why the Pod must be replaced, or return ""."""
    if lost := node_loss(work, now_s):
        return lost
    if work.exit_code == 0:
        return "the Pod was stopped"
    if (
        work.exit_code is None
        and work.revision != wanted["metadata"]["annotations"][names.ANNOTATION_REVISION]
    ):
        return "the spec or the operator version has changed"
    sources = work.progress.get("sources") if work.progress.get("reason") == LOST_SOURCE else None
    if isinstance(sources, list) and view.servers and names_no_member(sources, view):
        return "the Pod knows no current member's address"
    is_lost = previous_condition(view.seen, Archived.name).get("reason") == LOST_SOURCE
    if is_lost and work.progress and age_s(view.seen, Archived.name, "False", now_s) > SOURCE_TIMEOUT_S:
        return "the Pod cannot reach any member"
    return ""


def _summarize_progress(
    journal: JobStatus, progress: Mapping[str, Any], archive: Archive, now_s: float
) -> JobStatus:
    """Summarize the Pod's progress in a message that rarely changes."""
    until_s = seconds(str(progress.get("archivedUntil") or ""))
    if not progress:
        return replace(journal, message=NO_PROGRESS) if journal.reason == POD_RUNS else journal
    if progress.get("reason"):
        return replace(journal, reason=str(progress["reason"]), message=str(progress.get("trouble")))
    if until_s is None:
        return replace(journal, reason=COPYING, message=f"Uploading a base backup to {archive.store}.")
    if now_s - until_s > BEHIND_S + archive.every_s:
        message = f"The archive in {archive.store} is more than {BEHIND_S:.0f} s behind the cluster."
        return replace(journal, reason="Behind", message=message)
    message = f"Writes are archived to {archive.store} every {archive.every_s} s."
    return replace(journal, reason=ARCHIVING, message=message)


def _report(
    archive: Archive,
    journal: JobStatus,
    progress: Mapping[str, Any],
    view: ClusterView,
    draft: Draft,
    now_s: float,
) -> None:
    """Set the status fields. Progress is updated once a minute, or when the job status changes anyway."""
    status, meta = view.seen.status, view.seen.meta
    recoverable = carry_over(status, archive, source_identity(meta.namespace, meta.name), now_s)
    is_same_store = status.get("recoverable", recoverable).get("store") == recoverable["store"]
    until = str(status.get("archivedUntil", "")) if is_same_store else ""
    before = dict(status.get("archive") or {})
    warning = warned = str(before.pop("warning", ""))
    row = print_job_status(journal)
    reported = str(progress.get("archivedUntil") or "")
    is_due = (seconds(reported) or 0.0) - (seconds(until) or 0.0) >= STATUS_INTERVAL_S
    if progress and (is_due or row != before or reaches_further_back(recoverable, progress)):
        until, warning = reported or until, str(progress.get("warning") or "")
        recoverable = with_ranges(recoverable, progress)
    if warning and not warned:
        draft.do(RecordEvent("Warning", "ArchiveWarning", warning))
    fields = {
        "archive": row | ({"warning": warning} if warning else {}),
        "archivedUntil": until,
        "recoverable": recoverable,
    }
    draft.archive = {name: value for name, value in fields.items() if value}
    draft.requeue(RUNNING_POLL_S if journal.reason == ARCHIVING else STARTING_POLL_S)


def _delete_pod(work: JobPod, why: str, draft: Draft, now_s: float) -> None:
    because = f"Deleted archive Pod {work.name} because {why}."
    # The old process may survive a forced deletion, but two archivers cannot extend one timeline.
    grace_s = 0 if node_loss(work, now_s) else None
    draft.do(DeletePod(work.name, work.uid, work.resource_version, because, grace_s), WAITING_S)


def _previous_fields(view: ClusterView) -> dict[str, Any]:
    return {name: view.seen.status[name] for name in FIELDS if name in view.seen.status}


def describe_archive(view: ClusterView, draft: Draft) -> dict[str, Any]:
    """Return the archive's status fields, or the previous fields if this plan did not set them."""
    return _previous_fields(view) if draft.archive is None else dict(draft.archive)


def archive_conditions(spec: ClusterSpec, view: ClusterView, draft: Draft) -> tuple[Condition, ...]:
    """Return the Archived condition, if the spec asks for an archive."""
    row = describe_archive(view, draft).get("archive")
    if spec.archive is None or row is None:
        return ()
    message = f"{row['message']} Warning: {row['warning']}" if row.get("warning") else row["message"]
    message = sentences(message, draft.archive_hint) if draft.archive_hint else message
    return (Archived.relay(str(row["reason"] == ARCHIVING), row["reason"], message),)


def archive_lag(
    spec: ClusterSpec | InvalidSpec, seen: Observation, status: Mapping[str, Any], now_s: float
) -> tuple[float, float] | None:
    """Return the archive's lag and upload interval in seconds, or None if no archive should be running.

    Before the first base backup is complete, the lag counts from the start of the first archive Pod.
    """
    if isinstance(spec, InvalidSpec) or spec.archive is None or "archive" not in status:
        return None
    progress = seen.archive.progress if isinstance(seen.archive, JobPod) else {}
    until = progress.get("archivedUntil") or status.get("archivedUntil") or status["archive"].get("startedAt")
    until_s = seconds(until)
    return None if until_s is None else (max(0.0, now_s - until_s), spec.archive.every_s)
