"""Load the initial data of a new cluster from a backup or a running server (`spec.bootstrap`).

A job Pod (core/jobs.py) starts when every slot is served. Until the job completes, the cluster is not Ready
and the `default` user stays enabled, whatever the spec says. `status.restore` tracks the job. A completed job
never runs again, because it would overwrite newer writes. A recreated resource has no status, so
volume_adoption.py decides from the volumes. If only the Pod is gone, see lost_result.py.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model.actions import CreatePod, DeletePod
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.model.names import restore_pod_name
from redoubt_operator.model.observation import JobPod, Observation, Unknown
from redoubt_operator.plan.backup.lost_result import (
    accepted_result,
    may_have_finished,
    unknown_result_hint,
)
from redoubt_operator.plan.backup.member_addresses import names_no_member
from redoubt_operator.plan.backup.restore_report import restored_message
from redoubt_operator.plan.backup.volume_adoption import (
    NOT_EMPTY_HINT,
    START_OVER,
    TARGET_NOT_EMPTY,
    adopt_volumes,
)
from redoubt_operator.plan.core.completeness import data_gaps, is_bootstrapping
from redoubt_operator.plan.core.conditions import FOLLOWING, RESTORING_S, slots_covered
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, target
from redoubt_operator.plan.core.jobs import (
    ATTEMPTS_MAX,
    EXIT_TEMPFAIL,
    START_GRACE_S,
    UNLIMITED_ATTEMPTS,
    JobStatus,
    Phase,
    PodAction,
    advance_job,
    node_loss,
    read_job_status,
    start_failure,
    with_last_refusal,
)
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests.job_pods import migration_pod, restore_pod
from redoubt_operator.plan.sites.group import is_standby
from redoubt_operator.resource.auth import DefaultUser
from redoubt_operator.resource.backup import Bootstrap
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode

CUTOVER_LAG_MS: Final = 2000
"""With at most this lag, a cutover pauses the writers only briefly."""
PROGRESS_AGE_MS_MAX: Final = 5000
"""A healthy migration renews its progress twice a second."""
LOST_TARGET_FAILURES: Final = 3
"""After this many attempts, the migration Pod has also failed to find the members by their DNS name."""
START_HINT: Final = (
    "Create the Secret or claim that the Pod waits for. If you correct spec.jobPodTemplate instead, delete "
    "the Pod afterwards."
)


def bootstrap_status(spec: ClusterSpec, seen: Observation) -> JobStatus | None:
    """Return the status of the bootstrap job, or None if the cluster starts empty."""
    if spec.bootstrap is None or spec.bootstrap == Bootstrap():
        return None
    return read_job_status(seen.status.get("restore") or {})


def with_bootstrap_access(spec: ClusterSpec, seen: Observation) -> ClusterSpec:
    """Return the spec with `default` enabled until the bootstrap completes. The Pod authenticates as
    `default`.
    """
    if not is_bootstrapping(data_gaps(spec, seen.status)):
        return spec
    return replace(spec, auth=replace(spec.auth, default_user=DefaultUser.ENABLED))


def reconcile_bootstrap(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Adopt retained volumes, or run the bootstrap Pod and track its progress."""
    seen, work, before = view.seen, view.seen.restore, draft.restore
    if before is None:
        return
    if isinstance(work, Unknown):
        draft.requeue(WAITING_S)
        return
    if work is not None and work.owner_uid != seen.meta.uid:
        message = f"Pod {work.name} already exists and does not belong to this cluster. Delete that Pod."
        draft.restore = replace(before, phase=Phase.PENDING, reason="NameTaken", message=message)
        return
    if work is None and (settled := _without_pod(spec, view, draft, before, now_s)) is not None:
        draft.restore = settled
        return
    masters = [shard.master for shard in view.shards if shard.master is not None]
    covered = slots_covered(view)
    blocked = "" if covered.status == "True" and masters else covered.message
    assert spec.bootstrap is not None
    follows = spec.bootstrap.replica_of is not None
    if follows and work is not None and work.exit_code == 0 and work.report.get("step") == "Stopped":
        # An eviction or a deletion is no cutover.
        report = {"reason": "PodStopped", "message": "The migration Pod was stopped before the cutover."}
        work = replace(work, exit_code=EXIT_TEMPFAIL, report=report)
    after, pod_action = advance_job(
        before, work, blocked, now_s, UNLIMITED_ATTEMPTS if follows else ATTEMPTS_MAX
    )
    if follows and work is not None and work.progress:
        after = with_migration_progress(after, work.progress, seen.meta.name)
    if spec.bootstrap.backup and work is not None and after.phase is Phase.COMPLETE and not before.is_over:
        after = replace(after, message=restored_message(spec.bootstrap.backup, work.report))
    if after.phase is Phase.COMPLETE and not before.is_over:
        _save_on_replicas(spec, view, draft)
    draft.restore = after
    meta = seen.meta
    if pod_action is PodAction.CREATE:
        draft.restore = with_last_refusal(after, seen, restore_pod_name(meta.name))
        targets = [master.pod.ip for master in masters]
        about = (meta.name, meta.uid, meta.namespace, spec)
        if follows:
            pod = migration_pod(*about, targets, after.attempts, meta.operator_image)
        else:
            pod = restore_pod(*about, targets[0], after.attempts, meta.operator_image)
        draft.do(
            CreatePod(pod, f"Created the {'migration' if follows else 'restore'} Pod for spec.bootstrap."),
            WAITING_S,
        )
    elif pod_action is PodAction.DELETE and work is not None:
        because = f"Deleted bootstrap Pod {work.name}, which exited with reason {after.reason}."
        draft.do(DeletePod(work.name, work.uid, work.resource_version, because), WAITING_S)
    elif follows and work is not None and masters and _has_lost_members(work, view):
        because = f"Deleted migration Pod {work.name}, which knows no current member's address."
        draft.do(DeletePod(work.name, work.uid, work.resource_version, because), WAITING_S)
    if after.phase is Phase.FAILED:
        hint = "Fix the reported error, then delete the cluster and create it again."
        if spec.storage is not None and not follows and after.reason == "TargetRefuses":
            hint = f"Fix the reported error. {START_OVER}"  # The volumes may be the cause.
        hint = NOT_EMPTY_HINT if after.reason == TARGET_NOT_EMPTY else hint
        hint = unknown_result_hint(spec, view, draft) if may_have_finished(after, view) else hint
        draft.block(Blocker(BlockerReason.RESTORE_FAILED, f"{after.reason}: {after.message}", hint))
    elif not after.is_over:
        _report_stuck_pod(work, draft, now_s)
        draft.requeue(RESTORING_S)


def _save_on_replicas(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """The tool saves only on the masters, and a replica's next save point may be an hour away."""
    if spec.storage is None or spec.persistence_mode is not PersistenceMode.RDB:
        return
    for one in (one for shard in view.shards for one in shard.healthy_replicas):
        if one.status is not None and one.status.saves >= 0:
            because = f"Saving a snapshot of the bootstrapped data on Pod {one.pod.name}."
            draft.do(SaveSnapshot(target(one), because, one.shard), WAITING_S)


def _report_stuck_pod(work: JobPod | None, draft: Draft, now_s: float) -> None:
    """Report a Pod that is stuck. It has no time limit, because a failed bootstrap is never retried."""
    if work is not None and (lost := node_loss(work, now_s)):
        # Only a person can tell that the old process has stopped, and no longer writes to the cluster.
        hint = (
            "Bring the node back. Otherwise, make sure that it is powered off, and run `kubectl taint node "
            f"{work.node} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`."
        )
        evidence = f"Pod {work.name} cannot be replaced while {lost}."
        draft.block(Blocker(BlockerReason.NOT_ANSWERING, evidence, hint))
    elif work is not None and (evidence := start_failure(work, START_GRACE_S, now_s)):
        draft.block(
            Blocker(
                BlockerReason.POD_CANNOT_START,
                evidence,
                START_HINT,
                needs_action=bool(work.problem),  # Otherwise, the node may still be pulling the image.
                suspects=("bootstrap", "jobPodTemplate"),
            )
        )


def _without_pod(
    spec: ClusterSpec, view: ClusterView, draft: Draft, journal: JobStatus, now_s: float
) -> JobStatus | None:
    """Return the job status if the cluster's state decides the bootstrap, so that no Pod must run."""
    if journal.attempts or journal.is_over:
        return accepted_result(view, journal, now_s)
    if is_standby(spec, view):
        message = "spec.bootstrap was skipped, because a standby site gets its data from the primary site."
        return replace(journal, phase=Phase.COMPLETE, reason="Standby", message=message)
    return adopt_volumes(spec, view, draft, journal, now_s)


def _has_lost_members(work: JobPod, view: ClusterView) -> bool:
    """Return whether the migration Pod keeps dialing addresses that no member has any longer."""
    progress = work.progress
    if progress.get("reason") != "TargetUnavailable" or progress.get("failures", 0) < LOST_TARGET_FAILURES:
        return False
    return names_no_member(progress.get("targets", ()), view)


def with_migration_progress(journal: JobStatus, progress: Mapping[str, Any], name: str) -> JobStatus:
    """Summarize a migration's progress in a message that rarely changes. Each change is a status write."""
    if progress.get("trouble"):
        return replace(journal, message=f"Replication from the source is interrupted: {progress['trouble']}")
    if progress.get("step") != "Following":
        return replace(journal, message="A full sync from the source is in progress.")
    if (progress.get("ageMs") or 0) > PROGRESS_AGE_MS_MAX:
        return replace(journal, message="The migration Pod has stopped reporting its progress.")
    if (progress.get("behindMs") or 0) > CUTOVER_LAG_MS:
        return replace(journal, message="The cluster replicates from the source and is catching up.")
    failed = (progress.get("cutover") or {}).get("message")
    why = f" The last cutover failed: {failed}" if failed else ""
    message = (
        f"The cluster is in sync with the source. Run `kubectl redoubt cutover {name}` to cut over.{why}"
    )
    return replace(journal, reason=FOLLOWING, message=message)
