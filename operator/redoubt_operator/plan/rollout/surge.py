"""Choose the shards that have an additional member during a rolling update (`spec.update.surge`).

The rule only raises a shard's member count. rolling_update.py removes a member only while all wanted members
are in sync, so the shard keeps its usual number of copies. The count drops when the last outdated member
leaves, and the additional member takes its place.

The scheduler may have put the additional member next to another one. If the shard would lose a zone or a node
in that way, the last member is replaced too, and member_count.py then removes one of the two neighbours.
"""

from dataclasses import replace
from typing import Any

from redoubt_operator.model.observation import Pod
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.plan.members.member_count import is_outdated, spread_of
from redoubt_operator.plan.rollout.rolling_update import nodes_with_starts, outdated_shards, shards_in_update
from redoubt_operator.plan.rollout.surge_capacity import recorded_surge
from redoubt_operator.resource.spec import ClusterSpec


def with_default_surge(spec: ClusterSpec, pods: tuple[Pod, ...]) -> ClusterSpec:
    """Keep the default of a cluster without volumes until a new `spec.storage` has reached every member."""
    if spec.storage is None or spec.update.surge is not None or all(pod.claim for pod in pods):
        return spec
    return replace(spec, update=replace(spec.update, surge=replace(spec, storage=None).uses_surge))


def with_surge(spec: ClusterSpec, view: ClusterView, now_s: float) -> ClusterView:
    """Return the view with the shards that should have an additional member."""
    if not spec.uses_surge or view.surge.is_skipped:
        return view
    begun = [one for one in outdated_shards(view) if len(one.staying) > spec.members_per_shard]
    # A degraded shard is repaired first, and the update removes none of its healthy members meanwhile.
    due = [
        one
        for one in shards_in_update(spec, view, now_s)
        if len(one.healthy_replicas) >= spec.replicas_per_shard
    ]
    respreading = [one for one in view.shards if _must_respread(spec, view, one)]
    shards = [one for one in (*begun, *due, *respreading) if one.master is not None and not one.is_empty]
    waiting = [one.index for one in shards if _is_untouched(spec, view, one)]
    surge = replace(
        view.surge,
        shards=frozenset(one.index for one in shards).difference(waiting),
        respreading=frozenset(one.index for one in respreading),
    )
    starts = _idle_nodes(spec, replace(view, surge=surge), now_s)
    surge = replace(surge, shards=surge.shards.union(waiting[:starts]), queued=frozenset(waiting[starts:]))
    return replace(view, surge=surge)


def describe_surge(view: ClusterView) -> dict[str, Any]:
    """Return `status.surge`, which holds the facts that the Pods do not show."""
    surge = view.surge
    fields = {
        "message": surge.shortage,
        "since": surge.shortage_since,
        "skipped": surge.is_skipped,
        "pendingPods": sorted(surge.pending_uids),
        "respreading": sorted(surge.respreading),
    }
    given = {name: value for name, value in fields.items() if value}
    return {"revision": view.revision, **given} if given else {}


def _is_untouched(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """Return whether a shard has no updated or additional member yet, and no volume for one."""
    is_regular = len(shard.staying) <= spec.members_per_shard and not shard.unmounted
    return is_regular and all(is_outdated(view, one) for one in shard.staying)


def _idle_nodes(spec: ClusterSpec, view: ClusterView, now_s: float) -> int:
    """Return how many of the members' nodes have no Pod that is starting or about to be replaced.

    Simultaneous starts delay the masters on a node. The scheduler chooses the node of an additional member,
    so the operator can limit only the number of starts.
    """
    busy = nodes_with_starts(spec, view, now_s)
    for shard in view.shards:
        if shard.index not in view.surge.shards:
            continue
        if len(shard.staying) <= spec.members_per_shard:
            busy.add("")  # A replacement is due, and has no node yet.
        elif len(shard.healthy_replicas) == spec.members_per_shard:
            busy.update(one.pod.node for one in shard.healthy_replicas if is_outdated(view, one))
    return max(0, len({one.pod.node for one in view.servers if one.pod.node}) - len(busy))


def _must_respread(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """Return whether a shard needs a member in the zone or on the node of its last outdated member."""
    count = spec.members_per_shard
    if shard.is_empty:
        return False
    updated = [one for one in shard.staying if not is_outdated(view, one)]
    if len(updated) == len(shard.staying):
        is_recorded = shard.index in recorded_surge(view).get("respreading", ())
        return is_recorded and len(shard.healthy_replicas) < count
    pairs = zip(spread_of(view, updated), spread_of(view, shard.staying), strict=True)
    is_placed = sum(bool(one.pod.node) for one in updated) >= count
    return is_placed and any(later < min(now, count) for later, now in pairs)
