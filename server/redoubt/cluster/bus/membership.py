"""Cluster membership: handshakes, discovery by gossip, address changes and CLUSTER FORGET.

A node becomes known through CLUSTER MEET, through a MEET message from that node, or through gossip from a
known node. The first two start a handshake under a placeholder ID, which ends with the first PONG.

The ID identifies a node, never the address. A known ID at a new address has moved. A different ID at a known
address means that the old node is gone, so the old node is suspected immediately. Redis would only drop the
address and hold no election. A forgotten ID is ignored for `cluster-blacklist-ttl`.

Source: the Redis Cluster specification, "Nodes handshake", and CLUSTER FORGET in Redis 7.2.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.failure_detector import FailureDetector
from redoubt.cluster.bus.gossip_entries import MISSED
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.model.nodes import (
    HANDSHAKE,
    MASTER,
    MEETING,
    NOADDR,
    NOFAILOVER,
    REPLICA,
    BusLink,
    ClusterNode,
    new_id,
)
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire.messages import GossipEntry, Message
from redoubt.state.server import ServerState

# As in Redis: a handshake may take the node timeout, and at least one second.
HANDSHAKE_MS_MIN: Final = 1_000
# A gossiped time further in the future comes from a wrong clock. Redis uses the same limit.
CLOCK_SKEW_MS_MAX: Final = 500
# Nodes beyond this limit are ignored. Redis recommends at most 1,000 nodes.
NODES_MAX: Final = 4_096
_ADOPTED_FLAGS: Final = MASTER | REPLICA | NOFAILOVER
log = logging.getLogger("redoubt")


class Membership:
    """Maintains the set of known nodes and their addresses."""

    def __init__(
        self, state: ServerState, topology: Topology, bus: Bus, file: ConfigFile, failures: FailureDetector
    ) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.file = file
        self.failures = failures
        self._handshakes = [node for node in topology.nodes.values() if not node.is_known]

    # Handshakes.

    def meet(self, ip: str, ports: tuple[int, int], bus_port: int, is_invited: bool, now_ms: int) -> bool:
        """Start a handshake with an address. Return False if one is running or the cluster is full.

        `ports` is (plain, TLS). `is_invited` means that this node sends MEET.
        """
        for node in self._handshakes:
            if node.ip == ip and node.bus_port == bus_port:
                return False
        if len(self.topology.nodes) >= NODES_MAX:
            return False
        flags = HANDSHAKE | (MEETING if is_invited else 0)
        node = ClusterNode(new_id(self.state.random), flags, now_ms)
        node.ip, node.bus_port = ip, bus_port
        node.port, node.tls_port = ports
        node.is_invited = is_invited
        self.topology.add(node)
        self._handshakes.append(node)
        return True

    def handle_meet(self, link: BusLink, message: Message, now_ms: int) -> None:
        """Start a handshake with an unknown node that sent MEET."""
        ip = message.ip or host_of(link.peer)
        self.meet(ip, (message.port, message.tls_port), bus_port_of(message), False, now_ms)

    def learn_own_address(self, link: BusLink, is_meet: bool) -> None:
        """Learn this node's IP from an inbound link, unless `cluster-announce-ip` is set."""
        myself = self.topology.myself
        if self.state.config.cluster_announce_ip or not (is_meet or not myself.ip):
            return
        ip = host_of(link.local)
        if ip and ip != myself.ip:
            myself.ip = ip
            self.file.mark()

    def expire_handshakes(self, now_ms: int) -> None:
        limit_ms = max(self.state.config.cluster_node_timeout, HANDSHAKE_MS_MIN)
        for node in list(self._handshakes):
            if now_ms - node.created_ms > limit_ms:
                self.remove(node)

    def identify(self, link: BusLink, message: Message, now_ms: int) -> ClusterNode | None:
        """Check that the sender of a PONG on an outbound link is the node that was dialled.

        Return the sender, or None if the message must be ignored.
        """
        node = link.node
        assert node is not None
        if node.flags & HANDSHAKE:
            return self._finish_handshake(node, message, now_ms)
        if node.node_id != message.sender:
            self._lose_address(node, now_ms)
            return None
        return node

    def _finish_handshake(self, node: ClusterNode, message: Message, now_ms: int) -> ClusterNode | None:
        known = self.topology.find(message.sender)
        if known is not None:
            # The node is already known, so the MEET only revealed its current address.
            if known is not self.topology.myself:
                self.move(known, node.ip, (message.port, message.tls_port), message.bus_port)
            self.remove(node)
            return None
        self._handshakes.remove(node)
        self.topology.rename(node, message.sender, now_ms)
        node.flags &= ~(HANDSHAKE | MEETING)
        node.flags |= message.flags & _ADOPTED_FLAGS
        node.port, node.tls_port = message.port, message.tls_port
        self.file.mark_lazily()
        return node

    def _lose_address(self, node: ClusterNode, now_ms: int) -> None:
        """Drop the address of a node, because a different node answers there."""
        log.warning(
            "A node with a different ID answers at the address of node %s (%s:%d)",
            node.node_id,
            node.ip,
            node.bus_port,
        )
        node.flags |= NOADDR
        self._drop_address(node)
        if self.state.config.cluster_refused_is_down:
            self.failures.suspect_at_once(node, now_ms)

    def keep_addresses(self, ips: set[str], now_ms: int) -> None:
        """Drop all other addresses. A copied nodes.conf would redirect clients to the original cluster.

        The nodes do not get NOADDR, which a synchronous shard takes as proof that a process has ended.
        """
        for node in self.topology.sorted_nodes():
            if node is not self.topology.myself and node.is_known and node.ip and node.ip not in ips:
                log.warning("No Pod of this cluster has the address of node %s (%s)", node.node_id, node.ip)
                node.hostname = ""  # Redirects for TLS clients use it. The next heartbeat sets it again.
                self._drop_address(node)
                self.failures.suspect(node, now_ms)  # Gossip updates only the address of a suspected node.

    def _drop_address(self, node: ClusterNode) -> None:
        node.ip, node.port, node.bus_port, node.tls_port = "", 0, 0, 0
        self.bus.drop(node)
        self.topology.version += 1
        self.file.mark()

    # Addresses.

    def update_address(self, node: ClusterNode, link: BusLink, message: Message) -> bool:
        """Update a node's address from an inbound message. Return whether the address changed."""
        if not link.is_inbound:
            return False
        ip = message.ip or host_of(link.peer)
        return self.move(node, ip, (message.port, message.tls_port), bus_port_of(message))

    def move(self, node: ClusterNode, ip: str, ports: tuple[int, int], bus_port: int) -> bool:
        """Set a node's address and return whether it changed. Drop a link to the old bus address."""
        is_same = node.port == ports[0] and node.tls_port == ports[1]
        if not ip or (node.ip == ip and is_same and node.bus_port == bus_port):
            return False
        log.warning("Address of node %s is now %s:%d", node.node_id, ip, ports[0] or ports[1])
        if (node.ip, node.bus_port) != (ip, bus_port):
            self.bus.drop(node)
        node.ip, node.bus_port = ip, bus_port
        node.port, node.tls_port = ports
        node.flags &= ~NOADDR
        self.topology.version += 1
        self.file.mark()
        return True

    # Gossip.

    def adopt(self, entry: GossipEntry, now_ms: int) -> ClusterNode | None:
        """Add and return an unknown node from a gossip entry. Return None if the entry is rejected."""
        if self.topology.is_forgotten(entry.node_id, now_ms) or len(self.topology.nodes) >= NODES_MAX:
            return None
        if not entry.flags & (MASTER | REPLICA) or not _has_address(entry):
            return None
        node = ClusterNode(entry.node_id, entry.flags & _ADOPTED_FLAGS, now_ms)
        node.ip, node.bus_port = entry.ip, entry.bus_port
        node.port, node.tls_port = entry.port, entry.tls_port
        self.topology.add(node)
        self.file.mark_lazily()
        return node

    def refresh(self, node: ClusterNode, entry: GossipEntry, now_ms: int) -> None:
        """Adopt a newer PONG time from gossip, or a new address for a suspected node."""
        is_well = not entry.flags & MISSED and _has_address(entry)
        is_undisputed = is_well and not node.is_suspected and not node.ping_sent_ms and not node.reports
        pong_ms = entry.pong_received_ms - self.state.clock_offset_ms  # The bus carries Unix time.
        if is_undisputed and node.pong_received_ms < pong_ms <= now_ms + CLOCK_SKEW_MS_MAX:
            node.pong_received_ms = pong_ms
        if is_well and node.is_suspected and not self._reports_own_address(node, now_ms):
            # A sender older than Redis 7.2 knows only one port.
            ports = (entry.port or node.port, entry.tls_port or node.tls_port)
            self.move(node, entry.ip, ports, entry.bus_port)

    def _reports_own_address(self, node: ClusterNode, now_ms: int) -> bool:
        """Return whether a node's own PINGs arrive. After a restart, gossip may still have its old IP."""
        return node.inbound is not None and now_ms - node.heard_ms < self.state.config.cluster_node_timeout

    # Forgetting.

    def forget(self, node: ClusterNode, now_ms: int) -> None:
        """Remove a node and blacklist its ID for a while. Pings carry the blacklist to the peers."""
        self.topology.forget(node.node_id, now_ms + self._forget_ms())
        self.remove(node)

    def apply_forgotten(self, pairs: list[tuple[str, int]], now_ms: int) -> None:
        """Apply a peer's blacklist, except for this node and its master, as Redis 7.2 does."""
        myself = self.topology.myself
        for node_id, seconds in pairs:
            node = self.topology.find(node_id)
            if node is None or node is myself or node is myself.master or not seconds:
                continue
            self.topology.forget(node_id, now_ms + min(seconds * 1000, self._forget_ms()))
            self.remove(node)

    def _forget_ms(self) -> int:
        """Return the blacklist TTL. CLUSTER FORGET must reach all nodes within that time."""
        return self.state.config.cluster_blacklist_ttl * 1000

    def remove(self, node: ClusterNode) -> None:
        """Remove a node and close its links."""
        if node in self._handshakes:
            self._handshakes.remove(node)
        self.bus.drop_both(node)
        self.topology.remove(node)
        self.file.mark()


def _has_address(entry: GossipEntry) -> bool:
    return not entry.flags & NOADDR and entry.ip != "" and (entry.port != 0 or entry.tls_port != 0)


def bus_port_of(message: Message) -> int:
    """Return the sender's bus port. Very old Redis versions omit the port."""
    return message.bus_port or (message.port or message.tls_port) + 10000


def host_of(address: str) -> str:
    """Return the host of `host:port`, without the brackets of an IPv6 address."""
    return address.rpartition(":")[0].strip("[]")
