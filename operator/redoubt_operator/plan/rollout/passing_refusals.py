"""Drop the refusals of the Kubernetes API that say nothing about the current spec.

Such a refusal must neither stall the cluster nor bring back the last working template. There are two kinds:

- The previous reconcile made the request for an earlier generation, which a rollback may have replaced.
- A ResourceQuota has not released a removed Pod yet. A terminating Pod counts against the quota, and the
  quota controller notices its end with a delay. A full quota therefore rejects every replacement at first.
"""

from dataclasses import replace
from typing import Final

from redoubt_operator.model.observation import ApiRefusal, Observation, Pod
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.rollout.surge_capacity import QUOTA_EXCEEDED, QUOTA_WAIT_S
from redoubt_operator.resource.spec_in_effect import STATUS_FIELD

REMOVAL_FIELD: Final = "lastPodRemovedAt"


def without_earlier_refusals(seen: Observation, text: str = "") -> Observation:
    """Forget the refusals once the spec has changed. A request that is still wrong is refused again.

    `text` is the spec in effect, which also changes when a withheld reduction of memory is released.
    """
    is_edited = seen.status.get("observedGeneration") != seen.meta.generation
    is_edited |= text not in ("", seen.status.get(STATUS_FIELD, text))
    return replace(seen, api_refusals=()) if is_edited and seen.api_refusals else seen


def without_passing_refusals(view: ClusterView, now_s: float) -> ClusterView:
    """Return the view without the quota errors that should end by themselves."""
    lasting = tuple(one for one in view.seen.api_refusals if not _is_passing(view, one, now_s))
    if len(lasting) == len(view.seen.api_refusals):
        return view
    return replace(view, seen=replace(view.seen, api_refusals=lasting))


def last_pod_removal(view: ClusterView, now_s: float) -> str:
    """Return `status.lastPodRemovedAt`, which is now if a Pod of the previous status is gone."""
    status = view.seen.status
    recorded = {
        member.get("pod") for row in status.get("shards") or () for member in row.get("members") or ()
    }
    if recorded - {one.pod.name for one in view.servers}:
        return rfc3339(now_s)
    return str(status.get(REMOVAL_FIELD, ""))


def _is_passing(view: ClusterView, refusal: ApiRefusal, now_s: float) -> bool:
    shard = next((one for one in view.shards if one.index == refusal.shard), None)
    if shard is None or not refusal.subject.startswith("Pod ") or QUOTA_EXCEEDED not in refusal.text:
        return False
    if shard.master is None:
        return False  # The last working template may fit, and would end the outage at once.
    removed_s = seconds(last_pod_removal(view, now_s))
    is_recent = removed_s is not None and now_s - removed_s < QUOTA_WAIT_S
    return is_recent or any(_ends_soon(one.pod, now_s) for one in view.servers)


def _ends_soon(pod: Pod, now_s: float) -> bool:
    since_s = pod.deleting_since_s
    return since_s is not None and now_s < since_s + (pod.grace_period_s or 0) + QUOTA_WAIT_S
