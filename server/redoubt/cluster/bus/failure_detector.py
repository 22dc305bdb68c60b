"""Failure detection: local suspicion (PFAIL), agreed failure (FAIL) and recovery.

A node is flagged PFAIL in three cases:

- The node leaves a PING unanswered for the node timeout.
- The node's kernel refuses the connection, which proves that the process is gone (`cluster-refused-is-down`).
- A different node answers at the node's address.

Voters gossip their PFAIL flags. Once this node and a majority of the voters agree, this node broadcasts FAIL,
which receivers accept without a vote. A refused connection is gossiped immediately, so a majority agrees
within a few round trips of a crash.

FAIL is cleared when the node answers again. A master with slots and replicas must first wait two node
timeouts, in which a replica may take over. That wait ends when the master has a newer config epoch, because
the master has then been promoted again. Otherwise its replicas would hold elections against a healthy master,
and each election stops the writes of a synchronous shard.

Source: the Redis Cluster specification, "Failure detection".
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.bus.gossip_entries import MISSED
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.model.nodes import FAILED, HANDSHAKE, MYSELF, NOADDR, PFAIL, ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import GossipEntry, Message
from redoubt.state.server import ServerState

# As in Redis, in node timeouts: how long a report is valid, and how long a master with slots stays FAIL.
REPORT_VALIDITY_TIMEOUTS: Final = 2
FAIL_UNDO_TIMEOUTS: Final = 2
log = logging.getLogger("redoubt")


class FailureListener:
    """The interface for failure notifications. `FailureHandler` implements it."""

    def node_failed(self, node: ClusterNode, now_ms: int) -> None:
        raise AssertionError

    def suspicion_changed(self, now_ms: int) -> None:
        raise AssertionError


class FailureDetector:
    """Sets and clears the PFAIL and FAIL flags of other nodes."""

    def __init__(
        self, state: ServerState, topology: Topology, bus: Bus, gossip: Gossip, file: ConfigFile
    ) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.gossip = gossip
        self.file = file
        self.listener = FailureListener()  # replaced by `create_cluster`

    # Local observations.

    def refused(self, node: ClusterNode, now_ms: int) -> None:
        """Suspect a node whose kernel refused the connection."""
        node.is_refusing = True
        if not self.state.config.cluster_refused_is_down or not node.is_known:
            return
        self.suspect_at_once(node, now_ms)

    def suspect_at_once(self, node: ClusterNode, now_ms: int) -> None:
        """Suspect a node, and report to the voters immediately."""
        if node.is_suspected or node is self.topology.myself:
            return
        self.suspect(node, now_ms)
        if self.topology.is_voter(self.topology.myself) and not node.is_failed:
            self._report_to_voters(node, now_ms)

    def suspect(self, node: ClusterNode, now_ms: int) -> None:
        """Set PFAIL, and set FAIL if that completes a quorum."""
        if node.is_suspected or node is self.topology.myself:
            return
        self.topology.set_health(node, PFAIL)
        self.listener.suspicion_changed(now_ms)
        self._fail_if_quorum(node, now_ms)

    def _report_to_voters(self, about: ClusterNode, now_ms: int) -> None:
        """Ping the voters, and the replicas that could replace the suspected node.

        In a large cluster, the collectors stand in for all voters that support MARK_LIGHT.
        """
        topology = self.topology
        self.gossip.report_to_collectors(now_ms)
        for node in topology.sorted_nodes():
            if node.link is None or node.is_suspected or not node.is_known:
                continue
            is_represented = topology.is_large and node.is_light
            if node.master is about or (topology.is_voter(node) and not is_represented):
                self.gossip.ping(node, now_ms, is_full=True)

    def check_timeouts(self, now_ms: int) -> None:
        """Suspect every watched node that has owed a PONG for longer than the node timeout."""
        timeout_ms = self.state.config.cluster_node_timeout
        for node in self.gossip.watchlist.watched:
            if node.flags & (MYSELF | NOADDR | HANDSHAKE) or not node.ping_sent_ms:
                continue
            silence_ms = min(now_ms - node.ping_sent_ms, now_ms - node.heard_ms)
            if silence_ms <= timeout_ms:
                continue
            if node.owns_slots and not self.topology.is_large:
                self.suspect_at_once(node, now_ms)  # The next regular PING could delay the election by 1.5 s.
            else:
                self.suspect(node, now_ms)
        self.gossip.report_to_collectors(now_ms)

    def answered(self, node: ClusterNode, now_ms: int) -> None:
        """Clear PFAIL, and FAIL if allowed, for a node that answered a PING."""
        node.is_refusing = False
        if node.flags & PFAIL:
            self.topology.set_health(node, 0)
            self.listener.suspicion_changed(now_ms)
        if node.is_failed and self._may_clear_fail(node, now_ms):
            self.clear_fail(node, now_ms)

    def clear_fail(self, node: ClusterNode, now_ms: int) -> None:
        """Clear FAIL locally and notify the listener."""
        log.warning("Clear FAIL state for node %s: it is reachable again.", node.node_id)
        self.topology.set_health(node, 0)
        self.file.mark_lazily()
        self.listener.suspicion_changed(now_ms)

    def _may_clear_fail(self, node: ClusterNode, now_ms: int) -> bool:
        if not node.owns_slots or not node.replicas or node.config_epoch > node.fail_epoch:
            return True
        return now_ms - node.fail_ms > self.state.config.cluster_node_timeout * FAIL_UNDO_TIMEOUTS

    # Reports from other nodes.

    def report(self, reporter: ClusterNode, node: ClusterNode, entry: GossipEntry, now_ms: int) -> None:
        """Add or withdraw a failure report according to a gossip entry. Only reports by voters count."""
        if entry.flags & MISSED and self.topology.is_large:
            self.gossip.ping_if_quiet(node, now_ms)
            if entry.flags & PFAIL and node.is_failed:
                self._repeat_fail(reporter, node, now_ms)
        if not self.topology.is_voter(reporter):
            return
        if entry.flags & (PFAIL | FAILED):
            node.reports[reporter.node_id] = now_ms
            self._fail_if_quorum(node, now_ms)
        elif node.reports:
            node.reports.pop(reporter.node_id, None)

    def _repeat_fail(self, receiver: ClusterNode, node: ClusterNode, now_ms: int) -> None:
        """Resend FAIL to a node that missed the broadcast and hears from too few voters to reach a quorum."""
        watchlist = self.gossip.watchlist
        if now_ms - node.fail_ms > watchlist.overdue_ms() and watchlist.is_overdue(node, now_ms):
            self.bus.send_to(receiver, self._fail_message(node), now_ms)

    def _fail_message(self, node: ClusterNode) -> Message:
        message = self.bus.header(messages.FAIL)
        message.about = node.node_id
        return message

    def report_count(self, node: ClusterNode, now_ms: int) -> int:
        """Drop the expired failure reports about a node, and count the rest."""
        oldest_ms = now_ms - self.state.config.cluster_node_timeout * REPORT_VALIDITY_TIMEOUTS
        for reporter_id in [key for key, sent_ms in node.reports.items() if sent_ms < oldest_ms]:
            del node.reports[reporter_id]
        return len(node.reports)

    def _fail_if_quorum(self, node: ClusterNode, now_ms: int) -> None:
        """Set and broadcast FAIL if this node and a majority of the voters suspect `node`."""
        if not node.flags & PFAIL or node.is_failed:
            return
        needed = self.topology.other_votes_needed()
        if len(node.reports) < needed or self.report_count(node, now_ms) < needed:
            return
        log.warning("Marking node %s as failing (quorum reached).", node.node_id)
        self.fail(node, now_ms)
        self.bus.broadcast(self._fail_message(node), now_ms)

    def apply_fail(self, sender: ClusterNode, node_id: str, now_ms: int) -> None:
        """Accept a FAIL message."""
        node = self.topology.find(node_id)
        if node is not None and not node.flags & (FAILED | MYSELF | HANDSHAKE):
            log.warning("FAIL message received from %s about %s", sender.node_id, node_id)
            self.fail(node, now_ms)

    def fail(self, node: ClusterNode, now_ms: int) -> None:
        """Set FAIL locally and notify the listener."""
        self.topology.set_health(node, FAILED)
        node.fail_ms, node.fail_epoch = now_ms, node.config_epoch
        self.file.mark_lazily()
        self.listener.suspicion_changed(now_ms)
        self.listener.node_failed(node, now_ms)
