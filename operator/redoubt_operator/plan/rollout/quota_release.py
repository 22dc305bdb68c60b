"""Wait for a ResourceQuota to release the Pod that a rolling update has just removed.

A terminating Pod counts against the quota, and the quota controller notices its end with a delay. A full
quota therefore rejects every replacement at first. That rejection is no fault of the new Pod template, so it
must neither stall the cluster nor bring back the last working template.
"""

from dataclasses import replace

from redoubt_operator.model.conditions import ReplicationHealthy
from redoubt_operator.model.observation import ApiRefusal, Pod
from redoubt_operator.plan.core.conditions import age_s
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.rollout.surge_capacity import QUOTA_EXCEEDED, QUOTA_WAIT_S
from redoubt_operator.resource.spec import ClusterSpec


def without_passing_refusals(spec: ClusterSpec, view: ClusterView, now_s: float) -> ClusterView:
    """Return the view without the quota errors that should end by themselves."""
    lasting = tuple(one for one in view.seen.api_refusals if not _is_passing(spec, view, one, now_s))
    if len(lasting) == len(view.seen.api_refusals):
        return view
    return replace(view, seen=replace(view.seen, api_refusals=lasting))


def _is_passing(spec: ClusterSpec, view: ClusterView, refusal: ApiRefusal, now_s: float) -> bool:
    shard = next((one for one in view.shards if one.index == refusal.shard), None)
    if shard is None or not refusal.subject.startswith("Pod ") or QUOTA_EXCEEDED not in refusal.text:
        return False
    if shard.master is None or len(shard.staying) >= spec.members_per_shard:
        return False
    is_recent = age_s(view.seen, ReplicationHealthy.name, "False", now_s) < QUOTA_WAIT_S
    return is_recent or any(_ends_soon(one.pod, now_s) for one in view.servers)


def _ends_soon(pod: Pod, now_s: float) -> bool:
    since_s = pod.deleting_since_s
    return since_s is not None and now_s < since_s + (pod.grace_period_s or 0) + QUOTA_WAIT_S
