"""Balance the masters across zones and then across nodes, with one switchover at a time.

Failovers and rolling updates can concentrate masters in one zone, whose outage would then stop most writes. A
switchover must lower the sum of the squared master counts per zone, or keep that sum and lower the sum per
node. Balancing therefore terminates and never oscillates.

The cluster must have been Ready and unchanged for `STABLE_S`, and every switchover restarts that period.
`placement.spread.masters: Off` disables balancing, and so does a closed maintenance window.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from redoubt_operator.model.conditions import Ready, Reconciling
from redoubt_operator.model.lanes import OPTIONAL_WRITES
from redoubt_operator.plan.core.conditions import age_s
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.candidates import (
    caught_up_replicas,
    is_on_cordoned_node,
    switch_over,
    zone_of,
)
from redoubt_operator.plan.members.member_count import is_outdated
from redoubt_operator.plan.rollout.member_proof import flaw_of
from redoubt_operator.resource.placement import MasterSpread
from redoubt_operator.resource.spec import ClusterSpec

STABLE_S: Final = 60.0  # Lets the effects of a failover settle, and lets users notice the failover.

Skew = tuple[int, int]
"""Sums of the squared master counts per zone and per node. A smaller value is more even."""


@dataclass(frozen=True, slots=True)
class _Switch:
    """A switchover that would reduce the skew."""

    skew: Skew
    shard: Shard
    candidate: Server


def spread_masters(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Start the switchover that reduces the skew most, if the cluster is stable."""
    is_allowed = spec.placement.spread.masters is not MasterSpread.OFF and not view.is_window_closed
    if not is_allowed or not is_settled(spec, view, draft):
        return
    best = min(_switches(spec, view), key=lambda one: (one.skew, one.shard.index), default=None)
    if best is None:
        return
    stable_s = stable_for_s(view, now_s)
    if stable_s < STABLE_S:
        draft.requeue(STABLE_S - stable_s)
        return
    master = best.shard.master
    assert master is not None
    because = (
        f"Switching over from Pod {master.pod.name} ({_where(view, master)}) to Pod "
        f"{best.candidate.pod.name} ({_where(view, best.candidate)}) to spread the masters evenly."
    )
    switch_over(best.shard, best.candidate, because, draft)


def stable_for_s(view: ClusterView, now_s: float) -> float:
    """Return for how long the cluster has been Ready and unchanged."""
    return min(
        age_s(view.seen, Ready.name, "True", now_s), age_s(view.seen, Reconciling.name, "False", now_s)
    )


def is_settled(spec: ClusterSpec, view: ClusterView, draft: Draft) -> bool:
    """Return whether the cluster is fully observed, caught up and current, and this plan is empty."""
    return (
        view.nodes is not None
        and all(isinstance(one, OPTIONAL_WRITES) for one in draft.actions)
        and not draft.blockers
        and view.is_complete
        and not any(view.is_moving(shard.index) for shard in view.shards)
        and all(
            shard.master is not None and len(caught_up_replicas(shard)) == spec.replicas_per_shard
            for shard in view.shards
        )
        and not any(is_outdated(view, one) or is_on_cordoned_node(view, one) for one in view.servers)
    )


def _switches(spec: ClusterSpec, view: ClusterView) -> Iterator[_Switch]:
    masters = [shard.master for shard in view.shards if shard.master is not None]
    before = _skew(view, masters)
    for shard in view.shards:
        for candidate in caught_up_replicas(shard):
            if view.host(candidate) is None or candidate.may_be_sick or flaw_of(spec, view, shard, candidate):
                continue
            after = _skew(view, [candidate if one is shard.master else one for one in masters])
            if after < before:
                yield _Switch(after, shard, candidate)


def _skew(view: ClusterView, masters: list[Server]) -> Skew:
    zones = Counter(zone_of(view, one) for one in masters)
    nodes = Counter(one.pod.node for one in masters)
    return sum(count**2 for count in zones.values()), sum(count**2 for count in nodes.values())


def _where(view: ClusterView, server: Server) -> str:
    zone = zone_of(view, server)
    return f"zone {zone}, node {server.pod.node}" if zone else f"node {server.pod.node}"
