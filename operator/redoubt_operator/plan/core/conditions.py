"""The condition queries that rules in several packages share.

The planner has no memory, so rules measure timeouts from the lastTransitionTime in the previous status. A
condition keeps that time while its status stays the same. The status package computes the new conditions.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from redoubt_operator.model.condition_type import FALSE, Condition
from redoubt_operator.model.conditions import (
    Hibernated,
    Ready,
    Reconciling,
    SlotsCovered,
    Stalled,
)
from redoubt_operator.model.observation import Observation
from redoubt_operator.model.slots import SLOTS
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.slot_ownership import intersection
from redoubt_operator.plan.core.view import ClusterView, ServerState
from redoubt_operator.resource.memory import EvictionPolicy

CACHE_POLICIES: Final = frozenset(
    {
        EvictionPolicy.ALLKEYS_LRU,
        EvictionPolicy.ALLKEYS_LRM,
        EvictionPolicy.ALLKEYS_LFU,
        EvictionPolicy.ALLKEYS_RANDOM,
    }
)
"""Eviction policies under which full memory is normal. The Evicting condition reports the evictions."""

ANNOTATION_ACKNOWLEDGE_LOSS: Final = "redoubt.dev/acknowledge-data-loss"
"""An RFC 3339 time. The annotation acknowledges all losses up to that time and clears DataLost."""


FOLLOWING: Final = "Following"  # In sync with the source server and ready for the cutover.
INVALID_SPEC: Final = "InvalidSpec"
ADOPTED: Final = "VolumesAdopted"
RESTORING_S: Final = 2.0  # The bootstrap Pod's progress triggers no watch event.


def has_hibernation_begun(seen: Observation) -> bool:
    """Return whether the previous status says that the members are stopping, or have stopped."""
    reason = previous_condition(seen, Hibernated.name).get("reason")
    return reason in (Hibernated.HIBERNATING.name, Hibernated.HIBERNATED.name)


def was_current(seen: Observation) -> bool:
    """Return whether the previous status was Current for this generation (status/verdict.py)."""
    before = (previous_condition(seen, one.name) for one in (Stalled, Reconciling))
    return all(
        one.get("status") == FALSE and one.get("observedGeneration") == seen.meta.generation for one in before
    )


def previous_condition(seen: Observation, type_: str) -> Mapping[str, Any]:
    """Return a condition from the previous status, or {}."""
    for one in seen.status.get("conditions") or ():
        if isinstance(one, dict) and one.get("type") == type_:
            return one
    return {}


def age_s(seen: Observation, type_: str, status: str, now_s: float) -> float:
    """Return how long a condition has had this status, or 0 if it has another status."""
    one = previous_condition(seen, type_)
    since_s = seconds(str(one.get("lastTransitionTime", "")))
    if one.get("status") != status or since_s is None:
        return 0.0
    return max(0.0, now_s - since_s)


def unavailable_s(seen: Observation, now_s: float) -> float:
    """Return how long the cluster has not been ready, without the time that it spent hibernating."""
    not_ready_s = age_s(seen, Ready.name, "False", now_s)
    if previous_condition(seen, Hibernated.name):
        return min(not_ready_s, age_s(seen, Hibernated.name, "False", now_s))
    return not_ready_s


def render_conditions(
    conditions: Sequence[Condition], seen: Observation, now_s: float
) -> list[dict[str, Any]]:
    """Render conditions for the status. An unchanged condition keeps its lastTransitionTime."""
    rendered = []
    for condition in conditions:
        before = previous_condition(seen, condition.type)
        is_same = before.get("status") == condition.status and "lastTransitionTime" in before
        rendered.append(
            {
                "type": condition.type,
                "status": condition.status,
                "reason": condition.reason,
                "message": condition.message,
                "observedGeneration": seen.meta.generation,
                "lastTransitionTime": before["lastTransitionTime"] if is_same else rfc3339(now_s),
            }
        )
    return rendered


def slots_served(view: ClusterView) -> int:
    """Count the slots that a reachable, serving master owns."""
    serving = [shard.master.node_id for shard in view.shards if shard.master is not None]
    return sum(len(one) for node_id in serving for one in view.owned.get(node_id, ()))


def slots_available(view: ClusterView) -> int:
    """Count the served slots whose master does not answer CLUSTERDOWN. Only reports use this number."""
    masters = [shard.master for shard in view.shards if shard.master is not None]
    serving = [one.node_id for one in masters if one.status is not None and one.status.cluster_ok]
    owned = sum(len(one) for node_id in serving for one in view.owned.get(node_id, ()))
    return max(0, owned - slots_in_doubt(view))


def slots_in_doubt(view: ClusterView) -> int:
    """Count the slots that a master has granted to a target which cannot confirm that it took them."""
    answering = {one.master.node_id for one in view.shards if one.master and one.has_proven_master}
    return sum(
        len(one)
        for shard in view.shards
        if shard.master is not None
        for export in shard.master.exports
        if export.is_granted and export.target_id not in answering
        for one in intersection(export.slots, view.owned.get(shard.master.node_id, ()))
    )


def slots_covered(view: ClusterView) -> Condition:
    """Return the SlotsCovered condition, which is Unknown while an unreachable member may be serving."""
    covered, available = slots_served(view), slots_available(view)
    served = f"{available} of {SLOTS} slots are served."
    if available < covered:
        served += f" The masters of {covered - available} slots answer CLUSTERDOWN."
    if covered == SLOTS:
        message = f"All {SLOTS} slots are served." if available == SLOTS else served
        return SlotsCovered.ALL_SERVED(message)
    without = [shard.index for shard in view.shards if shard.master is None and not shard.is_empty]
    where = f" There is no master for {named('shard', without)}." if without else ""
    message = served + where
    unreachable = any(
        one.state is ServerState.UNREACHABLE
        for shard in view.shards
        if not shard.master
        for one in shard.servers
    )
    if unreachable:
        return SlotsCovered.NOT_SEEN(message)
    return SlotsCovered.SLOTS_NOT_SERVED(message)
