"""Find a replica whose replacement on another node would improve the requested spread.

Only replicas move. A master that shares its node has a replica there, which can leave instead. A node with
too many masters gets relief from a replica on an emptier node, to which the balancer then switches over.

Every move raises the spread of one shard, or keeps it and lets the balancer lower the skew of the masters.
The moves therefore end.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from redoubt_operator.model.pool_node import PoolNode
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.failover.candidates import zone_of
from redoubt_operator.resource.placement import MasterSpread, SpreadRule
from redoubt_operator.resource.spec import ClusterSpec

# The scheduler's choice among more nodes adds little, and each name goes into the Pod and the status.
TARGETS_MAX: Final = 10
NO_GAIN: Final = (0, 0)


class Place(NamedTuple):
    """Where a member runs."""

    zone: str
    node: str


@dataclass(frozen=True, slots=True)
class Improvement:
    """A replica, and the equally good nodes for its replacement."""

    replica: Server
    nodes: tuple[PoolNode, ...]


def usable_nodes(spec: ClusterSpec, view: ClusterView) -> Iterator[PoolNode]:
    """Yield the nodes that the Pod template allows, including those that are closed for now."""
    template = spec.pod_template
    settings = template.node_selector, template.tolerations, template.affinity
    return (one for one in view.seen.node_pool if one.admits(*settings))


class Layout:
    """The places of a cluster's members."""

    def __init__(self, spec: ClusterSpec, view: ClusterView) -> None:
        self._placement = spec.placement
        self._view = view
        # A user's own anti-affinity replaces the rule for nodes.
        self.spreads_nodes = (
            spec.placement.nodes_rule is not SpreadRule.OFF
            and "podAntiAffinity" not in spec.pod_template.affinity
        )
        self.spreads_zones = spec.placement.zones_rule is not SpreadRule.OFF
        masters = [self.place_of(one.master) for one in view.shards if one.master is not None]
        self._masters_in_zone = Counter(one.zone for one in masters)
        self._masters_on_node = Counter(one.node for one in masters)

    def place_of(self, server: Server) -> Place:
        """Return the zone and the node of a member."""
        return Place(zone_of(self._view, server), server.pod.node)

    def is_crowded(self, shard: Shard) -> bool:
        """Return whether any node could improve a shard. Most reconciles end with this cheap test."""
        elsewhere = Place("another zone", "another node")
        return any(self.gain(shard, shard.staying, one, elsewhere) for one in shard.healthy_replicas)

    def improvement(self, shard: Shard, nodes: Sequence[PoolNode]) -> Improvement | None:
        """Return the best move of a shard to one of these nodes."""
        best: tuple[int, ...] = ()
        found = None
        places = [Place(one.labels.get(self._placement.zone_label, ""), one.name) for one in nodes]
        for replica in shard.healthy_replicas:
            gains = [self.gain(shard, shard.staying, replica, one) for one in places]
            if max(gains, default=()) > best:
                best = max(gains)
                chosen = [one for one, gain in zip(nodes, gains, strict=True) if gain == best]
                found = Improvement(replica, tuple(chosen[:TARGETS_MAX]))
        return found

    def gain(self, shard: Shard, members: Sequence[Server], replica: Server, to: Place) -> tuple[int, ...]:
        """Rank a move by the zones and nodes that it adds, and then by its relief. () means no gain."""
        before = [self.place_of(one) for one in members]
        after = [to if one is replica else self.place_of(one) for one in members]
        zones = len({one.zone for one in after} - {""}) - len({one.zone for one in before} - {""})
        nodes = len({one.node for one in after}) - len({one.node for one in before})
        # A spread that the spec does not request is still never given up.
        if zones < 0 or nodes < 0:
            return ()
        is_relieved = any(self._relief(shard, one) > NO_GAIN for one in before)  # A switchover suffices.
        spread = zones * self.spreads_zones, nodes * self.spreads_nodes
        relief = NO_GAIN if is_relieved else self._relief(shard, to)
        return (*spread, *relief) if spread > NO_GAIN or relief > NO_GAIN else ()

    def _relief(self, shard: Shard, to: Place) -> tuple[int, int]:
        """Return by how much a switchover to a place would lower the balancer's skew of zones and nodes."""
        if shard.master is None or self._placement.spread.masters is MasterSpread.OFF:
            return NO_GAIN
        now = self.place_of(shard.master)
        zones = self._masters_in_zone[now.zone] - self._masters_in_zone[to.zone] - 1
        nodes = self._masters_on_node[now.node] - self._masters_on_node[to.node] - 1
        relief = zones * (to.zone != now.zone), nodes * (to.node != now.node)
        # Traffic between zones costs money, so an empty zone alone is a reason only on request.
        is_wanted = (self.spreads_nodes and relief[1] > 0) or (self.spreads_zones and relief[0] > 0)
        return relief if is_wanted else NO_GAIN
