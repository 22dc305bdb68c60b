"""Pass cluster bus events and failure notifications to the parts of a `Cluster`.

A message is processed in the same order as in Redis:

1. Apply the header: liveness, epochs and offset.
2. Answer a PING, or verify the sender of a PONG on an outbound link.
3. Apply the sender's role and slots.
4. Apply the gossip section.

An unknown sender gets a PONG, but only its MEET changes state. Its UPDATE messages and votes are ignored.

Source: the Redis Cluster specification, "Heartbeat and gossip messages".
"""

from __future__ import annotations

from redoubt.clients import pubsub
from redoubt.cluster.bus.failure_detector import FailureListener
from redoubt.cluster.bus.transport import BusHandler
from redoubt.cluster.cluster import Cluster
from redoubt.cluster.failover.claims import raise_epoch
from redoubt.cluster.failover.stale_copy import note_offset, revive_link
from redoubt.cluster.model.nodes import HANDSHAKE, NOADDR, NOFAILOVER, BusLink, ClusterNode
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import GossipEntry, Message
from redoubt.state.server import ServerState


def create_cluster(state: ServerState, config_text: bytes, now_ms: int) -> Cluster:
    """Build a `Cluster` from nodes.conf and connect its bus and failure detector to their handlers."""
    cluster = Cluster(state, config_text, now_ms)
    cluster.bus.handler = MessageHandler(cluster)
    cluster.failures.listener = FailureHandler(cluster)
    return cluster


class MessageHandler(BusHandler):
    """Dispatches bus events to the parts of the cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    # Links.

    def link_opened(self, link: BusLink, node: ClusterNode, now_ms: int) -> None:
        self.cluster.gossip.opened(link, node, now_ms)
        self.cluster.role.link_opened(node, now_ms)

    def link_lost(self, node: ClusterNode, was_alive: bool, now_ms: int) -> None:
        """Redial immediately. If the process is gone, its kernel refuses the connection."""
        node.hung_up_ms = now_ms
        if was_alive and not node.flags & (NOADDR | HANDSHAKE):
            self.cluster.gossip.dial(node, now_ms)

    def refused(self, node: ClusterNode, dialed_ms: int, now_ms: int) -> None:
        self.cluster.lease.refused(node, dialed_ms, self.cluster.notifications.lost_ms(), now_ms)
        self.cluster.failures.refused(node, now_ms)
        self.cluster.voter.connection_refused(node, now_ms)

    def pinged_while_busy(self, link: BusLink, message: Message, now_ms: int) -> None:
        cluster, node = self.cluster, link.node
        assert node is not None
        node.heard_ms = now_ms  # A voter must not vote against a master that it has just confirmed.
        cluster.lease.note_return(node, now_ms)
        if cluster.role.is_assigned:
            cluster.gate.arm(now_ms)
        cluster.gossip.pong(link, node, None, now_ms, self._verdict(node, message, now_ms))

    def settle(self, now_ms: int) -> None:
        self.cluster.settle(now_ms)

    # Messages.

    def packet(self, link: BusLink, message: Message, now_ms: int) -> None:
        cluster = self.cluster
        sender = cluster.topology.find(message.sender)
        if sender is not None and (not sender.is_known or sender is cluster.topology.myself):
            sender = None
        if sender is not None:
            self._apply_header(sender, message, now_ms)
            if link.is_inbound:
                cluster.bus.bind_inbound(link, sender)
        elif link.is_inbound:
            cluster.bus.note_sender(link, message.sender)
        kind = message.kind
        if kind in (messages.PING, messages.MEET):
            self._handle_ping(link, sender, message, now_ms)
        elif kind == messages.PONG:
            self._handle_pong(link, sender, message, now_ms)
        elif sender is not None:
            self._handle_other(sender, message, now_ms)
        elif kind == messages.PUBLISH and cluster.bus.is_departing(message.sender):
            pubsub.publish(cluster.state.pubsub, message.channel, message.payload)

    def _apply_header(self, sender: ClusterNode, message: Message, now_ms: int) -> None:
        """Record the header fields of a known node."""
        cluster = self.cluster
        topology = cluster.topology
        sender.heard_ms = now_ms
        sender.claims_slots = message.slots != 0 and not message.master_id
        sender.is_redoubt = message.is_redoubt
        sender.is_light = message.is_light
        sender.is_terminating = bool(message.mark_flags & messages.MARK_TERMINATING)
        sender.is_resigning = bool(message.mark_flags & messages.MARK_RESIGNING)
        sender.is_synced = not message.is_redoubt or bool(message.mark_flags & messages.MARK_SYNCED)
        sender.data_epoch = message.data_epoch
        sender.sentinel_port = message.sentinel_port
        sender.voters_version = message.voters_version
        cluster.lease.heard(sender, message, now_ms)
        if message.shard_id or message.is_redoubt:
            # Redis 7.0 logs a warning for any extension but the hostname. Redis 7.2 sends its shard ID.
            sender.understands_extensions = True
        if message.current_epoch > topology.current_epoch:
            topology.current_epoch = message.current_epoch
            cluster.file.mark_lazily()
        if message.config_epoch > sender.config_epoch and not message.master_id:
            raise_epoch(sender, message.config_epoch, message.slots)
            sender.claimed_ms = now_ms
            cluster.file.mark_lazily()
        sender.offset = message.offset
        sender.offset_ms = now_ms
        if not message.master_id and cluster.state.config.await_role:
            note_offset(sender, message, now_ms)
        if message.mark_flags & messages.MARK_NOTICE:
            cluster.manual_failover.notice.heard(sender, now_ms)
        cluster.manual_failover.predecessor.heard(sender, message)
        if topology.myself.master is sender:
            cluster.manual_failover.heard_master(sender, message, now_ms)
            revive_link(cluster.state, sender)

    def _handle_ping(self, link: BusLink, sender: ClusterNode | None, message: Message, now_ms: int) -> None:
        """Answer a PING or MEET, then apply its contents."""
        cluster = self.cluster
        is_meet = message.kind == messages.MEET
        if link.is_inbound:
            cluster.membership.learn_own_address(link, is_meet)
        cluster.gossip.pong(link, sender, message, now_ms, self._verdict(sender, message, now_ms))
        if sender is None:
            if is_meet and message.sender != cluster.topology.myself.node_id:
                cluster.membership.handle_meet(link, message, now_ms)
            return
        if link.is_inbound and cluster.membership.update_address(sender, link, message):
            cluster.roles.align_replication()
        self._apply_heartbeat(sender, message, now_ms)

    def _verdict(self, sender: ClusterNode | None, ping: Message, now_ms: int) -> int:
        """Return the marks of a PONG, which confirms the sender's role unless it has MARK_STALE_CLAIM."""
        cluster = self.cluster
        is_stale = not cluster.lease.confirm(sender, ping.sender, now_ms)
        if sender is not None and not ping.master_id:
            is_stale = is_stale or cluster.voter.is_being_replaced(sender, ping.config_epoch, now_ms)
            is_stale = (
                is_stale or cluster.claims.newer_owner(ping.slots, ping.config_epoch, sender) is not None
            )
        return messages.MARK_STALE_CLAIM if is_stale else 0

    def _handle_pong(self, link: BusLink, sender: ClusterNode | None, message: Message, now_ms: int) -> None:
        """Handle a PONG: an answer on an outbound link, or an announcement on an inbound link."""
        cluster = self.cluster
        if link.is_inbound:
            if sender is not None:
                if sender.ping_sent_ms:
                    sender.recheck_ms = now_ms  # the outstanding PONG may be older than this message
                self._apply_heartbeat(sender, message, now_ms)
            return
        sent_ms = link.pings_sent_ms.pop(0) if link.pings_sent_ms else 0
        link.pongs_received += 1
        node = cluster.membership.identify(link, message, now_ms) if link.node is not None else None
        if node is None:
            return
        if sender is None:
            self._apply_header(node, message, now_ms)
        if node.inbound is None:
            cluster.bus.attach_inbound(node)
        node.pong_received_ms = now_ms
        node.contact_ms = max(node.contact_ms, sent_ms)
        node.ping_sent_ms = 0
        node.hung_up_ms = 0
        if sent_ms > node.recheck_ms:
            node.recheck_ms = 0
        if not message.mark_flags & messages.MARK_STALE_CLAIM:
            node.answered_ms = max(node.answered_ms, sent_ms)
            cluster.lease.answered(node, now_ms)
        if cluster.topology.myself.master is node:
            cluster.manual_failover.master_answered(message, sent_ms, now_ms)
        self._apply_heartbeat(node, message, now_ms)
        cluster.failures.answered(node, now_ms)
        cluster.gate.answered(now_ms)
        cluster.role.heard(node, message, now_ms)
        cluster.election.tick_if_comparing(now_ms)

    def _apply_heartbeat(self, sender: ClusterNode, message: Message, now_ms: int) -> None:
        """Apply the role, slots, gossip and names from a known node's PING or PONG."""
        cluster = self.cluster
        if bool(message.flags & NOFAILOVER) != bool(sender.flags & NOFAILOVER):
            sender.flags ^= NOFAILOVER
        if cluster.claims.apply_role(sender, message, now_ms):
            cluster.claims.apply_slots(sender, message, now_ms)
            cluster.claims.resolve_collision(sender, message)
        if not _matches_header(sender, message):
            sender.recheck_ms = now_ms
        for entry in message.gossip:
            self._apply_entry(sender, entry, now_ms)
        if message.known_nodes > len(cluster.topology.nodes):
            cluster.gossip.better_informed = sender
        cluster.membership.apply_forgotten(message.forgotten, now_ms)
        hostname = message.hostname or ""
        human_name = message.human_name or ""
        if hostname != sender.hostname or human_name != sender.human_name:
            sender.hostname = hostname
            sender.human_name = human_name
            cluster.file.mark_lazily()
        if message.shard_id and message.shard_id != sender.shard_id:
            sender.shard_id = message.shard_id
            cluster.file.mark_lazily()
            self._share_shard(sender)

    def _apply_entry(self, sender: ClusterNode, entry: GossipEntry, now_ms: int) -> None:
        """Apply one gossip entry from a known node."""
        cluster = self.cluster
        node = cluster.topology.find(entry.node_id)
        if node is None:
            node = cluster.membership.adopt(entry, now_ms)
            if node is not None:
                # Dial now. A replica that has not heard from its new master knows no slots and cannot take
                # over.
                cluster.gossip.dial(node, now_ms)
        elif node is not cluster.topology.myself:
            cluster.failures.report(sender, node, entry, now_ms)
            cluster.membership.refresh(node, entry, now_ms)

    def _share_shard(self, sender: ClusterNode) -> None:
        """Adopt the shard ID of this node's master."""
        myself = self.cluster.topology.myself
        if myself.master is sender:
            myself.shard_id = sender.shard_id

    def _handle_other(self, sender: ClusterNode, message: Message, now_ms: int) -> None:
        """Handle the message types that require a known sender."""
        cluster = self.cluster
        kind = message.kind
        if kind in (messages.FAIL, messages.AUTH_REQUEST, messages.AUTH_ACK) and cluster.lease.excludes(
            sender
        ):
            return  # The other side of a broken tie has no say in elections.
        if kind == messages.FAIL:
            cluster.failures.apply_fail(sender, message.about, now_ms)
        elif kind == messages.UPDATE:
            cluster.claims.apply_update(message, now_ms)
        elif kind == messages.AUTH_REQUEST:
            # The candidate's last PING may predate its role as a replica, so take the role from this header.
            cluster.claims.apply_role(sender, message, now_ms)
            cluster.claims.update_candidate(sender, message, now_ms)
            cluster.voter.requested(sender, message, now_ms)
            cluster.election.heard_rival(sender, message)
        elif kind == messages.AUTH_ACK:
            sender.contact_ms = now_ms
            cluster.election.voted(sender, message, now_ms)
        elif kind == messages.MFSTART:
            cluster.manual_failover.requested(sender, now_ms)
        elif kind == messages.PUBLISH:
            pubsub.publish(cluster.state.pubsub, message.channel, message.payload)
        elif kind == messages.PUBLISH_SHARD:
            pubsub.publish_to_shard(cluster.state.pubsub, message.channel, message.payload)
        elif kind == messages.MODULE and message.payload:
            cluster.state.sites.heard(sender.node_id, message.payload)


def _matches_header(sender: ClusterNode, message: Message) -> bool:
    """Return whether the topology agrees with the sender's header on master and slots."""
    if message.master_id:
        return sender.master is not None and sender.master.node_id == message.master_id
    return sender.slots == message.slots


class FailureHandler(FailureListener):
    """Dispatches failure notifications to the voter, the election and the cluster state."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def node_failed(self, node: ClusterNode, now_ms: int) -> None:
        self.cluster.voter.node_failed(node, now_ms)
        if self.cluster.topology.myself.master is node:
            self.cluster.election.tick(now_ms)

    def suspicion_changed(self, now_ms: int) -> None:
        self.cluster.availability.update(now_ms)
