"""Choose the gossip section of a PING or PONG.

As in Redis, a full section covers a tenth of the nodes (at least three) and every PFAIL node, so failure
reports reach a majority while still valid. The section is longer during discovery.

Between Redoubt nodes in a large cluster, the section stays short: one random node, the newest nodes and a few
unhealthy nodes. A voter sends all its PFAIL reports to only three collectors. All voters choose the same
collectors, which therefore see a majority immediately. A PONG also lists new addresses of nodes that the PING
reported as missing, and lists many nodes if the receiver knows fewer nodes than the sender.

Source: the Redis Cluster specification, "Heartbeat packet content".
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.bus.watchlist import Watchlist
from redoubt.cluster.model.nodes import FAILED, HANDSHAKE, MYSELF, NOADDR, PFAIL, WIRE_FLAGS, ClusterNode
from redoubt.cluster.model.topology import FEW_NODES, Topology
from redoubt.cluster.wire.messages import ENTRY_OVERDUE, GossipEntry, Message
from redoubt.state.server import ServerState

# As in Redis: entries for a tenth of the nodes, and at least three.
ENTRIES_SHARE: Final = 10
ENTRIES_MIN: Final = 3
ENTRIES_MAX: Final = 40
# Nodes with these flags are never sampled. PFAIL nodes are added separately.
UNFIT: Final = MYSELF | HANDSHAKE | NOADDR | PFAIL
# The entry flags that mean that the sender cannot reach the node.
MISSED: Final = PFAIL | FAILED | ENTRY_OVERDUE
# The most PFAIL entries that fit the receiver's packet limit with room for the other entries.
SUSPECTED_ENTRIES_MAX: Final = 2_048
UNHEALTHY_ENTRIES_MAX: Final = 8
# A single collector might be down, or might reach a node that the majority cannot reach.
COLLECTORS: Final = 3
# How long discovery lasts after a node joins, and the size of a full section during that time.
DISCOVERY_MS: Final = 1_000
DISCOVERY_ENTRIES_MAX: Final = 32
# In a large cluster: the long PONGs per tick for peers that know fewer nodes, and the entries in each.
INTRODUCTIONS_MAX: Final = 4
INTRODUCED_MAX: Final = 128
# Further PONGs to such peers list only this many nodes, which the peer can ask next.
INTRODUCED_MIN: Final = 4


class GossipSelector:
    """Chooses the gossip entries of this node's messages."""

    def __init__(self, state: ServerState, topology: Topology, watchlist: Watchlist) -> None:
        self.state = state
        self.topology = topology
        self.watchlist = watchlist
        self._introductions = 0

    def tick(self) -> None:
        """Reset the budget of long PONGs."""
        self._introductions = 0

    def is_discovering(self, now_ms: int) -> bool:
        """Return whether a node joined recently."""
        return now_ms - self.topology.joined_ms < DISCOVERY_MS

    def full_entries(self, receiver: ClusterNode | None, now_ms: int) -> list[GossipEntry]:
        """Return entries for a random sample of nodes and for every PFAIL node."""
        wanted = min(max(ENTRIES_MIN, len(self.topology.nodes) // ENTRIES_SHARE), ENTRIES_MAX)
        entries = self._random_entries(
            receiver, max(wanted, DISCOVERY_ENTRIES_MAX) if self.is_discovering(now_ms) else wanted
        )
        suspected = [node for node in self.topology.suspected if node is not receiver and node.is_known]
        return entries + [_entry(self.state, node) for node in suspected[:SUSPECTED_ENTRIES_MAX]]

    def short_entries(
        self, receiver: ClusterNode | None, ping: Message | None, now_ms: int
    ) -> list[GossipEntry]:
        """Return entries for a random node, a few unhealthy nodes, and any nodes that `ping` lacks."""
        if ping is not None and not ping.gossip and ping.known_nodes > FEW_NODES:
            return []  # the first PING on a link
        is_behind = ping is not None and ping.known_nodes < len(self.topology.nodes)
        if is_behind and self._introductions < INTRODUCTIONS_MAX:
            self._introductions += 1
            entries = self._random_entries(receiver, INTRODUCED_MAX)
        else:
            entries = self._random_entries(receiver, INTRODUCED_MIN if is_behind else 1)
        if ping is None and self.is_discovering(now_ms):
            newest = self.topology.node_list()[-ENTRIES_MIN:]
            entries += [_entry(self.state, node) for node in newest if not node.flags & UNFIT]
        if self.watchlist.unhealthy:
            entries += self._unhealthy_entries(now_ms)
        if ping is not None:
            entries += self._moved_entries(ping)
        return entries

    def collectors(self) -> list[ClusterNode]:
        """Return the voters that collect all PFAIL reports: the healthy voters with the lowest IDs."""
        well = [node for node in self.topology.voters() if not node.is_suspected]
        return sorted(well, key=_node_id)[:COLLECTORS]

    def _random_entries(self, receiver: ClusterNode | None, wanted: int) -> list[GossipEntry]:
        node_list = self.topology.node_list()
        size = len(node_list)
        entries: list[GossipEntry] = []
        place = int(self.state.random.random() * size)
        for _ in range(size):
            node = node_list[place]
            place = place + 1 if place + 1 < size else 0
            if node is receiver or node.flags & UNFIT or (node.link is None and not node.slots):
                continue
            entries.append(_entry(self.state, node))
            if len(entries) == wanted:
                break
        return entries

    def _unhealthy_entries(self, now_ms: int) -> list[GossipEntry]:
        unhealthy = self.watchlist.unhealthy
        first = int(self.state.random.random() * len(unhealthy))
        entries: list[GossipEntry] = []
        for step in range(min(len(unhealthy), UNHEALTHY_ENTRIES_MAX)):
            node = unhealthy[(first + step) % len(unhealthy)]
            is_missed = node.is_suspected or self.watchlist.is_overdue(node, now_ms)
            if is_missed and self.topology.find(node.node_id) is node:
                entry = _entry(self.state, node)
                entry.flags |= ENTRY_OVERDUE
                entries.append(entry)
        return entries

    def _moved_entries(self, ping: Message) -> list[GossipEntry]:
        """Return entries for nodes that the PING reports as missing and that answer at another address."""
        entries: list[GossipEntry] = []
        for entry in ping.gossip:
            node = self.topology.find(entry.node_id) if entry.flags & MISSED else None
            if node is None or node.flags & UNFIT or node.ping_sent_ms:
                continue
            if node.ip != entry.ip or node.bus_port != entry.bus_port:
                entries.append(_entry(self.state, node))
        return entries[:INTRODUCED_MAX]


def _node_id(node: ClusterNode) -> str:
    return node.node_id


def _entry(state: ServerState, node: ClusterNode) -> GossipEntry:
    entry = GossipEntry(
        node.node_id,
        state.unix_of(node.ping_sent_ms) // 1000,
        state.unix_of(node.pong_received_ms),
        node.ip,
        node.port,
        node.bus_port,
        node.flags & WIRE_FLAGS & ~MYSELF,
    )
    entry.tls_port = node.tls_port
    return entry
