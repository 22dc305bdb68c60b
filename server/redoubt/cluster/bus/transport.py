"""The transport of the cluster bus: the links to all other nodes, and the message header.

Each node dials every other node. A node sends its messages on its outbound links, and reads only PONGs there.
Messages from peers arrive on inbound links. The n-th PONG on an outbound link therefore answers the n-th
PING, and proves that the peer was alive after that PING was sent. `BusLink.pings_sent_ms` keeps the send
times.

`Bus` decodes incoming packets for a `BusHandler` and fills in the header of outgoing messages. `Bus` makes no
decisions about nodes. In an operator's cluster, a link begins with a handshake (`wire/greeting.py`), and no
packet of an unauthenticated peer reaches the handler.

Source: the Redis Cluster specification, "The cluster bus".
"""

from __future__ import annotations

from typing import Final

from redoubt.access.member_handshake import BUS_PORT, Handshake
from redoubt.clients import outbound
from redoubt.clients.outbound import Route
from redoubt.cluster.bus.buffers import BusBuffers
from redoubt.cluster.model.nodes import WIRE_FLAGS, BusLink, ClusterNode
from redoubt.cluster.model.ports import dials_tls
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.greeting import Greeting
from redoubt.cluster.wire.messages import BadPacket, Message
from redoubt.cluster.wire.publishing import PublishEncoder
from redoubt.command_table.gates import GATE_LOADING
from redoubt.hooks.memory import SHED_READERS
from redoubt.interfaces import LISTEN_BUS, Link, LinkOwner, OpenListener
from redoubt.resp.large_arguments import LARGE_ARGUMENT_BYTES
from redoubt.state.server import ServerState

# The number and the lifetime of inbound links without a known sender. A larger cluster allows one link per
# node, because all nodes may learn of this node first.
UNIDENTIFIED_LINKS_MAX: Final = 256
UNIDENTIFIED_MS_MAX: Final = 15_000
# A dial times out after this fraction of the node timeout.
DIAL_TIMEOUT_DIVISOR: Final = 2
DIAL_TIMEOUT_MS_MIN: Final = 200
# The bytes buffered per link while a script runs. Further data stays in the kernel.
POSTPONED_BYTES_MAX: Final = 1024 * 1024
# The unanswered PINGs per link. A peer that ignores this many is unreachable anyway.
UNANSWERED_MAX: Final = 1_000


class BusHandler:
    """The interface for bus events. `MessageHandler` implements it."""

    def link_opened(self, link: BusLink, node: ClusterNode, now_ms: int) -> None:
        """Handle an outbound link that has connected."""
        raise AssertionError

    def link_lost(self, node: ClusterNode, was_alive: bool, now_ms: int) -> None:
        """Handle a closed outbound link. `was_alive` means that the node had answered on the link."""
        raise AssertionError

    def refused(self, node: ClusterNode, dialed_ms: int, now_ms: int) -> None:
        """Handle a refused connection, which means that no process listens at the address."""
        raise AssertionError

    def packet(self, link: BusLink, message: Message, now_ms: int) -> None:
        """Handle one decoded message."""
        raise AssertionError

    def pinged_while_busy(self, link: BusLink, message: Message, now_ms: int) -> None:
        """Answer a known node's PING without changing the topology, because a command is running."""
        raise AssertionError

    def settle(self, now_ms: int) -> None:
        """Update the derived state and nodes.conf after a batch of events."""
        raise AssertionError


class Bus(LinkOwner):
    """All cluster bus links of one node."""

    def __init__(self, state: ServerState, topology: Topology) -> None:
        self.state = state
        self.topology = topology
        self.handler = BusHandler()  # replaced by `create_cluster`
        # The inbound links, and the subset without a known sender.
        self.inbound: dict[BusLink, None] = {}
        self._unidentified: dict[BusLink, None] = {}
        self._unidentified_by_id: dict[str, BusLink] = {}
        # For each header format: full or light, on a plain or a TLS link.
        self._publishers = [PublishEncoder() for _ in range(4)]
        # The slots of the last light header, and their cached encoding.
        self._light_mask = 0
        self._light_ranges: bytes | None = b""
        # Links to client ports whose output must also wait until nodes.conf is durable.
        self.bound_links: list[Link] = []
        self.sent = [0] * messages.KINDS
        self.received_count = [0] * messages.KINDS
        self.links_over_limit = 0
        # Header fields that do not come from the topology.
        self.mark_flags = 0
        self.is_paused_for_failover = False
        self._announced_offset = 0
        self.state_is_ok = False
        # Set in managed mode until the node has a role. Headers then claim no slots.
        self.hides_slots = False
        self._buffers = BusBuffers(state, self.links)
        state.memory.add_holder(self._buffers, SHED_READERS)

    @property
    def is_terminating(self) -> bool:
        return self.mark_flags & messages.MARK_TERMINATING != 0

    # Links.

    def listen(self) -> None:
        """Open the bus port."""
        self.state.effects.append(OpenListener(LISTEN_BUS))

    def dial(self, node: ClusterNode, now_ms: int) -> None:
        """Open an outbound link to a node, replacing any existing link."""
        self.drop(node)
        timeout_ms = max(self.state.config.cluster_node_timeout // DIAL_TIMEOUT_DIVISOR, DIAL_TIMEOUT_MS_MIN)
        link = BusLink(self, node, False, now_ms)
        node.link = link
        outbound.connect(self.state, link, Route.BUS, node.ip, node.bus_port, timeout_ms)

    def drop(self, node: ClusterNode) -> None:
        """Close the outbound link to a node."""
        link = node.link
        if link is not None:
            node.link = None
            link.node = None
            self.state.close(link)

    def drop_both(self, node: ClusterNode) -> None:
        """Close both links of a node that is being removed. A departing node's Pub/Sub keeps its link."""
        self.drop(node)
        inbound = node.inbound
        if inbound is not None:
            node.inbound = None
            inbound.node = None
            if self.is_departing(node.node_id):
                inbound.sender_id = node.node_id
                self._unidentified[inbound] = None
                self._unidentified_by_id[node.node_id] = inbound
            else:
                self.state.close(inbound)

    def accepted(self, peer: str, local: str, now_ms: int) -> BusLink:
        """Create an inbound link. Close a link if too many links are unidentified."""
        link = BusLink(self, None, True, now_ms)
        link.peer = peer
        link.local = local
        state = self.state
        if state.trust.pod_uid:
            link.greeting = Greeting(
                Handshake(state.trust, state.random, BUS_PORT, state.config.cluster_announce_ip)
            )
        self.inbound[link] = None
        self._unidentified[link] = None
        if len(self._unidentified) > max(UNIDENTIFIED_LINKS_MAX, len(self.topology.nodes)):
            self._make_room(link)
        return link

    def _make_room(self, new: BusLink) -> None:
        """Close the oldest unauthenticated link, so that idle connections cannot keep a member out."""
        victim = new
        if self.state.trust.pod_uid:
            victim = next(one for one in self._unidentified if not one.is_member and not one.is_closed)
        self.state.close(victim)

    def close_untrusted(self) -> None:
        """Close the unauthenticated links of the nodes that are no longer exempt."""
        for link in self.links():
            node = link.node
            if link.is_connected and node is not None and not self._is_trusted(link, node.ip):
                self.state.close(link)

    def _is_trusted(self, link: BusLink, ip: str) -> bool:
        return link.is_member or not self.state.trust.needs_proof(ip)

    def _packets(self, link: BusLink, data: bytes) -> list[bytes]:
        """Continue the handshake, if any, and return the complete packets. Raise BadPacket."""
        greeting = link.greeting
        if greeting is None:
            return link.reader.feed(data)
        try:
            if reply := greeting.feed(data):
                self.state.send(link, reply)
            if greeting.is_over and not greeting.is_proved and self.state.trust.is_enforced():
                raise BadPacket("the link does not begin with a handshake")
        except BadPacket:
            self.state.trust.rejected_count += 1
            raise
        if not greeting.is_over:
            return []
        link.greeting = None
        link.is_member = greeting.is_proved
        return link.reader.feed(greeting.unread)

    def _decode(self, link: BusLink, packet: bytes) -> Message | None:
        """Decode a packet. An exemption applies to the announced IP, because a mesh hides the source."""
        message = messages.decode(packet, link.is_encrypted)
        if message is not None and not self._is_trusted(link, message.ip):
            self.state.trust.rejected_count += 1
            raise BadPacket("the sender is neither authenticated nor exempt")
        return message

    def expire_unidentified(self, now_ms: int) -> None:
        """Close inbound links that have stayed unidentified for too long."""
        for link in self._unidentified:
            if now_ms - link.created_ms > UNIDENTIFIED_MS_MAX and not self.is_departing(link.sender_id):
                self.state.close(link)

    def links(self) -> list[BusLink]:
        """Return the outbound and the inbound links."""
        dialled = [node.link for node in self.topology.nodes.values() if node.link is not None]
        return [*dialled, *self.inbound]

    def link_count(self) -> int:
        """Count the inbound and outbound links."""
        return len(self.inbound) + sum(node.link is not None for node in self.topology.nodes.values())

    def limit_buffers(self) -> None:
        """Close links whose unsent bytes exceed `cluster-link-sendbuf-limit`."""
        limit = self.state.config.cluster_link_sendbuf_limit
        if limit:
            for link in self.links():
                if link.unsent_bytes > limit and not link.is_closed:
                    self.links_over_limit += 1
                    self.state.close(link)

    def note_sender(self, link: BusLink, node_id: str) -> None:
        """Remember an unknown sender's link. In a large cluster, its next message may take minutes."""
        if link.node is None and not link.sender_id:
            link.sender_id = node_id
            self._unidentified_by_id[node_id] = link

    def attach_inbound(self, node: ClusterNode) -> None:
        """Bind the inbound link, if any, that a node opened before the node became known."""
        link = self._unidentified_by_id.get(node.node_id)
        if link is not None and not link.is_closed:
            self.bind_inbound(link, node)

    def _forget_unidentified(self, link: BusLink) -> None:
        self._unidentified.pop(link, None)
        if self._unidentified_by_id.get(link.sender_id) is link:
            del self._unidentified_by_id[link.sender_id]

    def bind_inbound(self, link: BusLink, node: ClusterNode) -> None:
        """Bind an inbound link to a known node, and close the node's previous inbound link."""
        if link.node is node:
            return
        old = node.inbound
        if old is not None and old is not link:
            old.node = None
            self.state.close(old)
        if link.node is not None and link.node.inbound is link:
            link.node.inbound = None
        link.node = node
        node.inbound = link
        self._forget_unidentified(link)
        node.is_invited = False
        link.reader.may_publish = True

    # LinkOwner.

    def opened(self, link: Link, now_ms: int) -> None:
        assert isinstance(link, BusLink)
        if link.node is not None:
            link.is_connected = True
            link.created_ms = now_ms
            self.handler.link_opened(link, link.node, now_ms)
            self.handler.settle(now_ms)

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        assert isinstance(link, BusLink)
        link.is_closed = True
        node = link.node
        if node is None:
            return
        link.node = None
        node.link = None
        if is_refused:
            self.handler.refused(node, link.created_ms, now_ms)
        self.handler.settle(now_ms)

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        assert isinstance(link, BusLink)
        if link.is_closed:
            return
        try:
            self._buffers.limit_input(link)
            packets = self._packets(link, data)
            if link.postponed:
                packets = link.postponed + packets
                link.postponed = []
                link.postponed_bytes = 0
            for packet in packets:
                message = self._decode(link, packet)
                if message is None:
                    continue
                self.received_count[message.kind] += 1
                link.reads_light = message.is_light
                self.handler.packet(link, message, now_ms)
                if link.is_closed:
                    break
        except BadPacket:
            self.state.close(link)
        self.handler.settle(now_ms)

    def received_while_busy(self, link: BusLink, data: bytes, now_ms: int) -> None:
        """Answer a known node's PINGs, and buffer all other packets until the next `received`.

        Peers see that this node is alive, but cannot change the topology, the role or the data under a
        running command. The claims and gossip of an answered PING are dropped, because the next PING repeats
        them. A PING that starts a switchover is not repeated, so it waits too.
        """
        node = link.node
        try:
            for packet in self._packets(link, data):
                message = self._decode(link, packet)
                is_known = message is not None and node is not None and message.sender == node.node_id
                if message is not None and is_known and _is_plain_ping(message):
                    self.received_count[messages.PING] += 1
                    self.handler.pinged_while_busy(link, message, now_ms)
                else:
                    link.postponed.append(packet)
                    link.postponed_bytes += len(packet)
        except BadPacket:
            self.state.close(link)

    def closed(self, link: Link, now_ms: int) -> None:
        assert isinstance(link, BusLink)
        link.is_closed = True
        link.is_connected = False
        if link.is_inbound:
            self.inbound.pop(link, None)
            self._forget_unidentified(link)
            if link.node is not None and link.node.inbound is link:
                link.node.inbound = None
            return
        node = link.node
        if node is not None and node.link is link:
            node.link = None
            self.handler.link_lost(node, link.pongs_received > 0, now_ms)
            self.handler.settle(now_ms)

    # Sending.

    def header(self, kind: int) -> Message:
        """Return a message with this node's header. A replica reports its master's slots and config epoch."""
        topology = self.topology
        myself = topology.myself
        config = self.state.config
        head = topology.my_master() or myself
        message = Message(kind, myself.node_id)
        message.port, message.tls_port = myself.port, myself.tls_port
        message.bus_port = myself.bus_port
        message.ip = config.cluster_announce_ip
        message.flags = myself.flags & WIRE_FLAGS
        message.current_epoch = topology.current_epoch
        # Peers that saw the epoch without its slots would reject an UPDATE about those slots.
        message.config_epoch = 0 if self.hides_slots else head.config_epoch
        message.slots = 0 if self.hides_slots else head.slots
        if topology.grants:
            message.slots &= ~topology.granted()
        if myself.is_replica and myself.master is not None:
            message.master_id = myself.master.node_id
        message.offset = self._offset_to_announce()
        message.state_is_ok = self.state_is_ok
        message.mflags = messages.EXTENSIONS if kind in (messages.PING, messages.PONG, messages.MEET) else 0
        if myself.is_master and self.is_paused_for_failover:
            message.mflags |= messages.MASTER_PAUSED
        message.is_redoubt = True
        message.mark_flags = self.mark_flags | messages.MARK_LIGHT
        if self.state.replication.is_synced and not self.state.gates & GATE_LOADING:
            message.mark_flags |= messages.MARK_SYNCED
        message.data_epoch = self.state.replication.data_epoch
        message.sentinel_port = config.sentinel_port
        message.voters_version = topology.voters_version
        message.known_nodes = len(topology.nodes)
        return message

    def _offset_to_announce(self) -> int:
        """Long work holds back the earlier writes of its iteration, and their replies.

        A master therefore repeats its previous offset meanwhile. Otherwise its replicas would count as stale,
        and would replace their links. The offset for a switchover must include every write.
        """
        is_busy_master = self.state.dispatcher.long_work.depth > 0 and self.topology.myself.is_master
        if not is_busy_master or self.is_paused_for_failover:
            self._announced_offset = self.state.replication.offset
        return self._announced_offset

    def send(self, link: BusLink, message: Message, now_ms: int) -> None:
        """Send a message on a link. Do nothing if the link is not connected."""
        if link.is_closed or not link.is_connected:
            return
        if not link.is_inbound and message.kind in (messages.PING, messages.MEET):
            if len(link.pings_sent_ms) >= UNANSWERED_MAX:
                return
            link.pings_sent_ms.append(now_ms)
        self.sent[message.kind] += 1
        ranges = self._ranges(message.slots) if link.reads_light else None
        self._push(link, messages.encode(message, link.is_encrypted, ranges))

    def _ranges(self, mask: int) -> bytes | None:
        if mask != self._light_mask:
            self._light_mask = mask
            self._light_ranges = messages.light_slots(mask)
        return self._light_ranges

    def send_to(self, node: ClusterNode, message: Message, now_ms: int) -> None:
        link = self._link_for(node, message.kind)
        if link is not None:
            self.send(link, message, now_ms)

    def broadcast(self, message: Message, now_ms: int) -> None:
        """Send a message to every known node, encoding it once per header format."""
        packets: dict[bool, bytes] = {}
        for node in self.topology.node_list():
            link = self._link_for(node, message.kind)
            if node.is_known and link is not None and link.is_connected and not link.is_closed:
                if link.reads_light not in packets:
                    ranges = self._ranges(message.slots) if link.reads_light else None
                    packets[link.reads_light] = messages.encode(message, dials_tls(self.state.config), ranges)
                self.sent[message.kind] += 1
                self._push(link, packets[link.reads_light])

    def publish(self, channel: bytes, payload: bytes, is_sharded: bool) -> None:
        """Send a Pub/Sub message to every known node, or only to this shard if `is_sharded`."""
        kind = messages.PUBLISH_SHARD if is_sharded else messages.PUBLISH
        header: Message | None = None
        packets = [b"", b"", b"", b""]  # by header format
        for link in self._audience(is_sharded):
            form = (1 if link.reads_light else 0) + (2 if link.is_encrypted else 0)
            if not packets[form]:
                header = header or self.header(kind)
                ranges = self._ranges(header.slots) if link.reads_light else None
                publisher = self._publishers[form]
                packets[form] = publisher.encode(header, link.is_encrypted, ranges, channel, payload)
            self.sent[kind] += 1
            self._push(link, packets[form])
            if len(payload) >= LARGE_ARGUMENT_BYTES:
                self._push(link, payload)

    def is_departing(self, node_id: str) -> bool:
        """Return whether a forgotten node still takes part in Pub/Sub.

        The operator forgets the members of a removed shard before their Pods stop serving clients.
        """
        return self.state.config.await_role and self.topology.forgotten.get(node_id, 0) > self.state.now_ms

    def _audience(self, is_sharded: bool) -> list[BusLink]:
        topology = self.topology
        links: list[BusLink] = []
        for node in topology.node_list():
            link = node.link
            if link is None or not link.is_connected or link.is_closed or node is topology.myself:
                continue
            if not (topology.is_same_shard(node, topology.myself) if is_sharded else node.is_known):
                continue
            links.append(link)
        if topology.forgotten and not is_sharded:
            for node_id, inbound in self._unidentified_by_id.items():
                if self.is_departing(node_id) and not inbound.is_closed:
                    links.append(inbound)
        return links

    def _link_for(self, node: ClusterNode, kind: int) -> BusLink | None:
        """Return the outbound link to a node. A vote request falls back to the inbound link.

        A yielding master keeps its bus port closed but still votes.
        """
        if kind == messages.AUTH_REQUEST and (node.link is None or not node.link.is_connected):
            return node.inbound
        return node.link

    def _push(self, link: BusLink, packet: bytes) -> None:
        self.state.send(link, packet)

    def buffered_bytes(self) -> int:
        """Count the unsent bytes of all links."""
        return sum([link.buffered_bytes() for link in self.links()])

    def drop_unsent(self) -> None:
        """Discard the output of this event-loop iteration, because nodes.conf could not be written."""
        for node in self.topology.nodes.values():
            if node.link is not None:
                node.link.out.clear()
        for link in self.inbound:
            link.out.clear()
        for bound in self.bound_links:
            bound.out.clear()


def _is_plain_ping(message: Message) -> bool:
    is_order = message.mark_flags & (messages.MARK_SUCCEED | messages.MARK_NOTICE) != 0
    return message.kind == messages.PING and not is_order
