"""Make a restarted master with replicas step down and find its successor.

The master first sends every known node a FAIL message about itself. Unmodified Redis accepts that message
too, so the replicas need not wait for a timeout. The master keeps its bus port closed, because its PONGs
would prove it alive, and only dials out.

The master pings every 100 ms. A PONG that claims its slots under a higher config epoch identifies the
successor. Redis would send an UPDATE, which cannot reach a closed port. Nodes of the same shard take
priority, because another shard's master may have received some of the slots from the real successor. This
node follows such a master only if no slot is left, because it may have the only copy of the others.

Meanwhile, the master flags itself FAIL and votes for its own replicas over its outbound links. With one or
two shards, no majority exists without that vote. The election or the operator chooses the successor.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.model.nodes import FAILED, ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import Message
from redoubt.config.safety_timers import REPEAT_MS
from redoubt.interfaces import LISTEN_BUS, CloseListener
from redoubt.state.server import ServerState

SIBLINGS_FIRST_MS: Final = 1_000


class Yielding:
    """The yielding phase of one node, from startup to its new role."""

    def __init__(self, state: ServerState, topology: Topology, bus: Bus, gossip: Gossip, slots: int) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.gossip = gossip
        self.boot_slots = slots
        self.boot_epoch = topology.myself.config_epoch
        self._siblings = {node.node_id for node in topology.myself.replicas}
        self._began_ms = 0
        self._pinged_ms = 0

    def begin(self, now_ms: int) -> None:
        """Flag this node FAIL, close the bus port and dial all nodes."""
        self._began_ms = now_ms
        self.topology.set_health(self.topology.myself, FAILED)
        self.state.effects.append(CloseListener(LISTEN_BUS))
        self.tick(now_ms)

    def end(self) -> None:
        """Clear this node's FAIL flag."""
        self.topology.set_health(self.topology.myself, 0)

    def tick(self, now_ms: int) -> None:
        """Dial the nodes without a link, and ping the others."""
        if now_ms - self._pinged_ms < REPEAT_MS:
            return
        self._pinged_ms = now_ms
        for node in self.topology.sorted_nodes():
            if node is self.topology.myself or not node.is_known or not node.ip:
                continue
            if node.link is None:
                self.gossip.dial(node, now_ms)
            elif node.link.is_connected:
                self.gossip.ping(node, now_ms)

    def link_opened(self, node: ClusterNode, now_ms: int) -> None:
        """Send a FAIL message about this node on a new link."""
        about_me = self.bus.header(messages.FAIL)
        about_me.about = self.topology.myself.node_id
        self.bus.send_to(node, about_me, now_ms)
        self.gossip.ping(node, now_ms)

    def is_successor(self, node: ClusterNode, message: Message, now_ms: int) -> bool:
        """Return whether the sender is a master that has replaced this node."""
        if message.master_id or message.config_epoch <= self.boot_epoch:
            return False
        if not message.slots & self.boot_slots:
            return False
        own_shard = self.topology.myself.shard_id
        is_sibling = node.node_id in self._siblings or (own_shard != "" and node.shard_id == own_shard)
        keeps_slots = self.topology.myself.slots & self.boot_slots & ~message.slots
        return is_sibling or (not keeps_slots and now_ms - self._began_ms >= SIBLINGS_FIRST_MS)
