"""Maintain one PodDisruptionBudget for each shard, and check whether it allows an eviction.

Node drains, autoscalers and the operator's own planned changes all evict through the budget, so they cannot
remove the last copies together. One member may go while a replica can take over. Otherwise no member may go.
A synchronous shard must also keep the replicas that its writes need. A replica that builds search indexes
can take over only after a bounded wait.

The only member of a shard leaves a cordoned node through a temporary replica. If the operator cannot read
Nodes, it cannot detect a drain. The budget then lets that member go, and its volume restores the keys.

The API server rejects evictions until the disruption controller has observed a changed budget, so a stale
budget never allows an eviction. Source: Kubernetes documentation, "Specifying a Disruption Budget for your
Application".
"""

from collections.abc import Mapping
from typing import Any

from redoubt_operator.model import names
from redoubt_operator.model.actions import DeleteBudget
from redoubt_operator.model.observation import NODES_NOT_WATCHED, Unknown
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import named, sentences
from redoubt_operator.plan.core.pinned_members import pinned_during_drain
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.manifests import objects
from redoubt_operator.plan.owned.apply import apply_missing
from redoubt_operator.resource.spec import ClusterSpec


def reconcile_disruption_budgets(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Apply the PodDisruptionBudget of each shard, and delete the budgets of removed shards."""
    budgets = tuple(
        objects.disruption_budget(view.seen.meta, shard.index, available_min(spec, view, shard))
        for shard in view.shards
    )
    apply_missing(budgets, view.seen.budgets, view, draft)
    _remove_budgets(view, {budget["metadata"]["name"] for budget in budgets}, draft)


def available_min(spec: ClusterSpec, view: ClusterView, shard: Shard) -> int:
    """Return a shard's minAvailable, which allows one eviction only if a replica can take over."""
    replaced = [one for one in view.failing_members(shard) if not one.pod.is_ready]
    replaced += pinned_during_drain(view, shard)
    members = max(spec.members_per_shard, len(shard.staying) - len(replaced))
    if members == 1 and _are_drains_unseen(view) and not view.is_moving(shard.index):
        return 0
    has_spare = len(shard.healthy_replicas) > shard.replicas_required
    may_evict = shard.master is not None and has_spare and not _waits_for_indexes(view, shard)
    return members - 1 if may_evict else members


def _waits_for_indexes(view: ClusterView, shard: Shard) -> bool:
    """Return whether an evicted master could hand over to a replica that cannot answer queries yet.

    A drain that concerns only that replica need not wait for indexes that the eviction discards.
    """

    def is_drained(server: Server | None) -> bool:
        host = None if server is None else view.host(server)
        return host is not None and host.is_cordoned

    building = [one for one in shard.healthy_replicas if one.delays_drains]
    return bool(building) and (is_drained(shard.master) or not all(map(is_drained, building)))


def allows_eviction(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """Return whether the live budget is up to date and allows the eviction of one healthy member."""
    live = _budget(view, shard)
    return _is_status_current(live) and bool(
        (live.get("spec") or {}).get("minAvailable") == available_min(spec, view, shard)
        and (live.get("status") or {}).get("disruptionsAllowed", 0) > 0
    )


def is_eviction_pending(view: ClusterView, shard: Shard, server: Server) -> bool:
    """Return whether the budget has granted a member's eviction, but the Pod still exists.

    The API server updates the budget before it deletes the Pod. If the request is interrupted between the two
    steps, as in an operator crash, the budget blocks evictions for two minutes.
    """
    return server.pod.name in ((_budget(view, shard).get("status") or {}).get("disruptedPods") or {})


def eviction_blocked_for_s(view: ClusterView, shard: Shard, now_s: float) -> float:
    """Return how long the budget has blocked evictions, or 0 if the budget does not report a block."""
    for condition in (_budget(view, shard).get("status") or {}).get("conditions") or ():
        if condition.get("type") == "DisruptionAllowed" and condition.get("status") == "False":
            since_s = seconds(str(condition.get("lastTransitionTime", "")))
            return 0.0 if since_s is None else max(0.0, now_s - since_s)
    return 0.0


def why_eviction_blocked(view: ClusterView, shard: Shard) -> str:
    """Explain why the budget blocks evictions, from the readiness of the Pods and the budget's status."""
    status = _budget(view, shard).get("status") or {}
    reasons = []
    if unready := [one.pod.name for one in shard.servers if not one.pod.is_ready]:
        reasons.append(f"The readiness probe fails for {named('Pod', unready)}.")
    if begun := sorted(status.get("disruptedPods") or {}):
        reasons.append(f"An eviction is pending for {named('Pod', begun)}.")
    for condition in status.get("conditions") or ():
        if condition.get("type") == "DisruptionAllowed" and condition.get("message"):
            reasons.append(str(condition["message"]))
    healthy = f"{status.get('currentHealthy', 0)} of {status.get('expectedPods', 0)} Pods are healthy"
    return sentences(*reasons, f"{healthy}, and the minimum is {status.get('desiredHealthy', 0)}.")


def _are_drains_unseen(view: ClusterView) -> bool:
    nodes = view.seen.nodes
    return isinstance(nodes, Unknown) and nodes.reason == NODES_NOT_WATCHED


def _budget(view: ClusterView, shard: Shard) -> Mapping[str, Any]:
    """Return the shard's live budget, or {}."""
    name = names.budget_name(view.seen.meta.name, shard.index)
    budgets = () if isinstance(view.seen.budgets, Unknown) else view.seen.budgets
    return next((one for one in budgets if one["metadata"]["name"] == name), {})


def _is_status_current(live: Mapping[str, Any]) -> bool:
    """Return whether the disruption controller has observed the budget's latest generation."""
    observed: int = (live.get("status") or {}).get("observedGeneration", 0)
    generation: int = (live.get("metadata") or {}).get("generation", 0)
    return observed >= generation


def _remove_budgets(view: ClusterView, wanted: set[str], draft: Draft) -> None:
    """Delete leftover budgets. A second budget on a Pod makes every eviction fail."""
    if isinstance(view.seen.budgets, Unknown):
        return
    for live in view.seen.budgets:
        metadata = live["metadata"]
        if metadata["name"] not in wanted and metadata.get("labels", {}).get(names.LABEL_SHARD):
            because = f"PodDisruptionBudget {metadata['name']} belongs to no shard."
            draft.do(DeleteBudget(metadata["name"], metadata["uid"], because))
