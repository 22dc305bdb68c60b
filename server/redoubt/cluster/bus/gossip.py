"""Decide when to send PING and PONG messages, and to which nodes.

Each second, this node samples five peers and pings the peer with the oldest PONG. A watched node
(`watchlist.py`) is also pinged once its last PONG is half a node timeout old. `gossip_entries.py` chooses the
gossip section of each message.

A gossip entry carries the time of its node's last PONG, which counts like a direct PONG. A large cluster
therefore needs no all-to-all pings (docs/decisions/0022-gossip-of-hundreds-of-nodes.md). A node broadcasts
changes to its own role and slots immediately.

Nodes ignore unknown senders, so a new node would spread slowly through random gossip. For a short discovery
period, each tick pings several nodes with a long gossip section. The spread doubles with each round, so
members that met only one node know each other within a few ticks.

Source: the Redis Cluster specification, "Heartbeat and gossip messages". The constants are from clusterCron.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.bus.gossip_entries import GossipSelector
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.bus.watchlist import Watchlist
from redoubt.cluster.model.nodes import HANDSHAKE, MEETING, MYSELF, NOADDR, BusLink, ClusterNode
from redoubt.cluster.model.ports import dials_tls
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import GossipEntry, Message
from redoubt.state.server import ServerState

# As in Redis: each second, sample five nodes and ping the node with the oldest PONG.
RANDOM_NODES: Final = 5
RANDOM_PING_MS: Final = 1_000
# Just under the regular tick, which may come early. During a save, ticks come every millisecond.
ROUND_ROBIN_MS: Final = 95
# A watched node must be heard directly within half the node timeout, or within this time per known node if
# that is longer. This caps the rate at 67 pings per second. Gossip covers the gaps.
DIRECT_MS_EACH: Final = 15
FORGOTTEN_ENTRIES_MAX: Final = 64
# The number of nodes pinged per tick during discovery.
DISCOVERY_PINGS_MAX: Final = 16
DISCOVERY_ROUND_ROBIN_PINGS: Final = 4


class Gossip:
    """Sends this node's pings and pongs."""

    def __init__(self, state: ServerState, topology: Topology, bus: Bus) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self._random_ping_ms = 0
        self._round_robin_ms = 0
        self.watchlist = Watchlist(state, topology)
        self.selector = GossipSelector(state, topology, self.watchlist)
        # A peer that has reported, since the last tick, more known nodes than this node has.
        self.better_informed: ClusterNode | None = None
        # The time of the last report to the collectors, and `Topology.suspicions` at that time.
        self._reported_ms = 0
        self._reported_suspicions = 0
        # Whether all links use TLS (True) or none does (False). None means mixed or unknown.
        self._is_encrypted: bool | None = None
        # The result of `_own_state` at the last announcement.
        self._announced: tuple[object, ...] = ()

    # Scheduling.

    def tick(self, now_ms: int) -> None:
        """Dial missing links, send the pings that are due, and drop stuck links."""
        self.watchlist.refresh(now_ms)
        for node in self.watchlist.watched:
            if node.link is None and not node.flags & (MYSELF | NOADDR):
                self.dial(node, now_ms)
        self._redial_one(now_ms)
        if self.topology.is_large and now_ms - self._round_robin_ms >= ROUND_ROBIN_MS:
            self._round_robin_ms = now_ms
            self.selector.tick()
            self._ping_round_robin(now_ms)
        if now_ms - self._random_ping_ms >= RANDOM_PING_MS:
            self._random_ping_ms = now_ms
            self._ping_one_of_five(now_ms)
        if self.selector.is_discovering(now_ms):
            self._ping_for_discovery(now_ms)
        self._announce_changes(now_ms)
        due_ms = self.state.config.cluster_node_timeout // 2
        direct_ms = max(due_ms, len(self.topology.nodes) * DIRECT_MS_EACH)
        for node in self.watchlist.watched:
            link = node.link
            if link is None or not link.is_connected or not node.is_known:
                continue
            if self._is_stuck(node, link, now_ms):
                self.bus.drop(node)
            elif not node.ping_sent_ms and (
                now_ms - node.pong_received_ms > due_ms or now_ms - node.heard_ms > direct_ms
            ):
                self.ping(node, now_ms)

    def next_ping_ms(self, silence_ms: int, now_ms: int) -> int:
        """Return when a PING is due or a node has been silent for this long. Return 0 unless all is well."""
        if self.topology.is_large or self.selector.is_discovering(now_ms):
            return 0
        due_ms, period_ms = self._random_ping_ms + RANDOM_PING_MS, self.state.config.cluster_node_timeout // 2
        for node in self.watchlist.watched:
            if not node.flags & MYSELF:
                if node.is_suspected or node.is_failed or not self._may_be_pinged(node):
                    return 0
                due_ms = min(due_ms, min(node.pong_received_ms + period_ms, node.contact_ms + silence_ms) + 1)
        return due_ms

    def _announce_changes(self, now_ms: int) -> None:
        """Announce any change of this node's state, because the next regular PING may be far off."""
        if self._announced and self._own_state() != self._announced:
            self.announce(now_ms)
        elif not self._announced:
            self._announced = self._own_state()

    def _own_state(self) -> tuple[object, ...]:
        """Return the announced fields that peers can only learn from this node."""
        header = self.bus.header(messages.PONG)
        config = self.state.config
        names = (config.cluster_announce_hostname, config.cluster_announce_human_nodename)
        role = (header.flags, header.master_id, header.config_epoch, header.slots, header.voters_version)
        ports = (header.port, header.tls_port, header.bus_port, header.sentinel_port)
        return (*role, header.mark_flags, *names, header.ip, *ports)

    def _redial_one(self, now_ms: int) -> None:
        """Redial one link that does not match `tls-cluster`. One per tick limits the handshake cost."""
        is_encrypted = dials_tls(self.state.config)
        if is_encrypted == self._is_encrypted:
            return
        self._is_encrypted = None
        for node in self.topology.node_list():
            link = node.link
            if link is not None and link.is_connected and link.is_encrypted != is_encrypted:
                self.dial(node, now_ms)
                return
        self._is_encrypted = is_encrypted

    def dial(self, node: ClusterNode, now_ms: int) -> None:
        """Connect to a node. The attempt counts as a PING, so that an unreachable host times out."""
        if not node.ip or self.state.trust.is_isolated():
            return
        self.bus.dial(node, now_ms)
        if not node.ping_sent_ms:
            node.ping_sent_ms = now_ms

    def _ping_one_of_five(self, now_ms: int) -> None:
        candidates = [node for node in self.watchlist.watched if self._may_be_pinged(node)]
        if not candidates:
            return
        sample = self.state.random.sample(candidates, min(RANDOM_NODES, len(candidates)))
        self.ping(min(sample, key=_pong_received_ms), now_ms)

    def _ping_for_discovery(self, now_ms: int) -> None:
        candidates = [node for node in self.watchlist.watched if self._may_be_pinged(node)]
        for node in self.state.random.sample(candidates, min(DISCOVERY_PINGS_MAX, len(candidates))):
            self.ping(node, now_ms)

    def _ping_round_robin(self, now_ms: int) -> None:
        """Ping the next node in round-robin order, or several nodes during discovery."""
        if self.better_informed is not None and self._may_be_pinged(self.better_informed):
            self.ping(self.better_informed, now_ms)
        self.better_informed = None
        for _ in range(DISCOVERY_ROUND_ROBIN_PINGS if self.selector.is_discovering(now_ms) else 1):
            node = self.watchlist.next_round_robin()
            if node is not None:
                self.ping(node, now_ms)

    def ping_if_quiet(self, node: ClusterNode, now_ms: int) -> None:
        """Ping a node that a peer reports as overdue, unless the node was heard recently."""
        if not node.ping_sent_ms and now_ms - node.heard_ms > self.watchlist.overdue_ms():
            self.ping(node, now_ms)

    def report_to_collectors(self, now_ms: int) -> None:
        """As a voter in a large cluster, report all PFAIL nodes periodically and after a new suspicion."""
        topology = self.topology
        if not topology.suspected or not topology.is_large or not topology.is_voter(topology.myself):
            return
        is_stale = now_ms - self._reported_ms > self.state.config.cluster_node_timeout // 2
        if is_stale or topology.suspicions != self._reported_suspicions:
            self._reported_ms = now_ms
            self._reported_suspicions = topology.suspicions
            for collector in self.selector.collectors():
                self.ping(collector, now_ms, is_full=True)

    def _may_be_pinged(self, node: ClusterNode) -> bool:
        if node.flags & (MYSELF | HANDSHAKE) or node.ping_sent_ms:
            return False
        return node.link is not None and node.link.is_connected

    def _is_stuck(self, node: ClusterNode, link: BusLink, now_ms: int) -> bool:
        """Return whether an old link has been quiet for half the node timeout, so a redial may help."""
        timeout_ms = self.state.config.cluster_node_timeout
        return (
            now_ms - link.created_ms > timeout_ms
            and node.ping_sent_ms > 0
            and now_ms - node.ping_sent_ms > timeout_ms // 2
            and now_ms - node.heard_ms > timeout_ms // 2
        )

    # Messages.

    def opened(self, link: BusLink, node: ClusterNode, now_ms: int) -> None:
        """Send the first message on a new link: MEET to an invited node, otherwise PING."""
        self.ping(node, now_ms, messages.MEET if node.flags & MEETING else messages.PING)
        node.flags &= ~MEETING
        if link.is_encrypted != self._is_encrypted:
            self._is_encrypted = None

    def ping(
        self,
        node: ClusterNode,
        now_ms: int,
        kind: int = messages.PING,
        mark_flags: int = 0,
        is_full: bool = False,
    ) -> None:
        """Send a PING or MEET on the outbound link. `is_full` includes all PFAIL nodes at any cluster size.

        `ping_sent_ms` keeps the time of the first unanswered PING, because a retry or a reconnect is no sign
        of life. An invited node gets MEET again until that node dials back. Redis would leave such a
        handshake half complete.
        """
        link = node.link
        if link is None or not link.is_connected:
            return
        if node.is_invited:
            kind = messages.MEET
        if not node.ping_sent_ms:
            node.ping_sent_ms = now_ms
        entries = self.selector.full_entries(node, now_ms) if is_full else self._entries(node, None, now_ms)
        message = self._message(kind, node, entries, now_ms)
        message.mark_flags |= mark_flags
        self.bus.send(link, message, now_ms)

    def pong(
        self,
        link: BusLink,
        receiver: ClusterNode | None,
        ping: Message | None,
        now_ms: int,
        mark_flags: int = 0,
    ) -> None:
        """Answer a PING or MEET on the same link."""
        message = self._message(messages.PONG, receiver, self._entries(receiver, ping, now_ms), now_ms)
        message.mark_flags |= mark_flags
        self.bus.send(link, message, now_ms)

    def announce(self, now_ms: int, is_shard_only: bool = False) -> None:
        """Send an unsolicited PONG to every node, or only to the nodes of this shard."""
        myself = self.topology.myself
        if not is_shard_only:
            self._announced = self._own_state()
        for node in self.topology.sorted_nodes():
            if node is myself or not node.is_known:
                continue
            if is_shard_only and not self.topology.is_same_shard(node, myself):
                continue
            entries = [] if self.topology.is_large else self.selector.full_entries(node, now_ms)
            self.bus.send_to(node, self._message(messages.PONG, node, entries, now_ms), now_ms)

    def _message(
        self, kind: int, receiver: ClusterNode | None, entries: list[GossipEntry], now_ms: int
    ) -> Message:
        """Build a PING, PONG or MEET with gossip entries and the extensions that the receiver supports."""
        message = self.bus.header(kind)
        message.gossip = entries
        config = self.state.config
        message.hostname = config.cluster_announce_hostname or None
        if receiver is not None and receiver.understands_extensions:
            message.human_name = config.cluster_announce_human_nodename or None
            message.shard_id = self.topology.myself.shard_id
            if not self.topology.forgotten:
                return message
            forgotten = list(self.topology.forgotten.items())[:FORGOTTEN_ENTRIES_MAX]
            message.forgotten = [
                (node_id, (until_ms - now_ms) // 1000)
                for node_id, until_ms in forgotten
                if until_ms - now_ms >= 1000
            ]
        return message

    def _entries(self, receiver: ClusterNode | None, ping: Message | None, now_ms: int) -> list[GossipEntry]:
        """Choose the gossip entries. `ping` is the message being answered, if any."""
        if not self.topology.is_large:
            return self.selector.full_entries(receiver, now_ms)
        if ping is None and receiver is not None and _is_first_ping(receiver):
            return []  # A thousand nodes that connect or reconnect send a million first pings.
        if ping.is_light if ping is not None else receiver is not None and receiver.is_light:
            return self.selector.short_entries(receiver, ping, now_ms)
        return self.selector.full_entries(receiver, now_ms)


def _is_first_ping(node: ClusterNode) -> bool:
    """Return whether no PING has been sent on the node's outbound link yet."""
    return node.link is not None and not node.link.pongs_received and not node.link.pings_sent_ms


def _pong_received_ms(node: ClusterNode) -> int:
    return node.pong_received_ms
