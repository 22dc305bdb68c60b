"""Build the FaultTolerant condition: which node or zone the cluster could lose now.

A shard survives if its master or an in-sync replica runs elsewhere. The condition does not affect Ready. Its
reasons separate a placement that someone should repair from one that the spec or the nodes dictate.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final

from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import FaultTolerant
from redoubt_operator.plan.core.messages import named, sentences
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.placement.targets import Layout, usable_nodes
from redoubt_operator.resource.spec import ClusterSpec

PLACES_MAX: Final = 3  # In one message.


def fault_tolerant(spec: ClusterSpec, view: ClusterView) -> Condition:
    """Return the condition."""
    shards = [one for one in view.shards if not one.is_empty]
    if spec.replicas_per_shard == 0:
        return FaultTolerant.NO_REPLICAS("Losing a node would lose its shards, which have no replicas.")
    if alone := [one.index for one in shards if one.master is None or not one.healthy_replicas]:
        return FaultTolerant.NO_SPARE_COPY(f"No replica is in sync in {named('shard', alone)}.")
    layout = Layout(spec, view)
    if by_node := _losses(shards, "node", lambda one: one.pod.node):
        known = {one.pod.node for one in view.servers}
        known.update(one.name for one in islice(usable_nodes(spec, view), 2))
        if len(known - {""}) == 1:
            return FaultTolerant.SINGLE_NODE(f"{by_node} The operator knows no other node for the members.")
        return (FaultTolerant.SHARED_NODE if layout.spreads_nodes else FaultTolerant.SPREAD_OFF)(by_node)
    if not all(layout.place_of(one).zone for shard in shards for one in _copies(shard)):
        return FaultTolerant.SPREAD("Survives the loss of any node.")
    by_zone = _losses(shards, "zone", lambda one: layout.place_of(one).zone)
    if not by_zone:
        return FaultTolerant.SPREAD("Survives the loss of any node or zone.")
    is_wanted = layout.spreads_zones and _has_several_zones(spec, view)
    reason = FaultTolerant.SHARED_ZONE if is_wanted else FaultTolerant.SPREAD
    return reason(f"Survives the loss of any node. {by_zone}")


def _has_several_zones(spec: ClusterSpec, view: ClusterView) -> bool:
    return len({one.labels.get(spec.placement.zone_label) for one in usable_nodes(spec, view)} - {None}) > 1


def _copies(shard: Shard) -> list[Server]:
    return [one for one in (shard.master, *shard.healthy_replicas) if one is not None]


def _losses(shards: Sequence[Shard], noun: str, place_of: Callable[[Server], str]) -> str:
    """Describe the places that have every current copy of a shard, or return ""."""
    lost = defaultdict(list)
    for shard in shards:
        if len(places := set(map(place_of, _copies(shard)))) == 1:
            lost[places.pop()].append(shard.index)
    texts = [f"Losing {noun} {place} would lose {named('shard', lost[place])}" for place in sorted(lost)]
    rest = f"Other {noun}s have the same risk" if len(texts) > PLACES_MAX else ""
    return sentences(*texts[:PLACES_MAX], rest)
