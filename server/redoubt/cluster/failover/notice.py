"""Announce a switchover ahead of time, so that the master's Service can move first (`cluster-hidden yes`).

A demoted master disconnects its standalone clients. If the Service still led there, the clients would come
back and fail again, and libraries without retries would report every attempt. The master therefore keeps
serving after it has notified its candidate, while the operator points the Service at that candidate.

The candidate postpones the first command that arrives through the Service, and returns the notice. The master
starts the switchover then, or after `service-propagation-delay`. A notice only affects timing.
manual_failover.py keeps the switchover safe.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.config.config import Config

# The operator sees a notice and changes the Service within this time.
REACTION_MS: Final = 500
# The candidate expects the switchover to begin within this time after a notice has run out.
START_DELAY_MS: Final = 1_000


class Notice:
    """The notice of a switchover, on the master and on its candidate."""

    def __init__(self, config: Config, topology: Topology, gossip: Gossip) -> None:
        self.config = config
        self.topology = topology
        self.gossip = gossip
        self.wait_until_ms = 0  # on the master
        self.received_ms = 0  # on the candidate
        self._sender: ClusterNode | None = None
        self._is_returned = False

    def duration_ms(self) -> int:
        """Return how long a notice runs if no client arrives at the candidate."""
        return self.config.service_propagation_delay + REACTION_MS

    def give(self, candidate: ClusterNode, now_ms: int) -> None:
        """Notify a replica that it will be promoted."""
        self.wait_until_ms = now_ms + self.duration_ms()
        self.gossip.ping(candidate, now_ms, messages.PING, messages.MARK_NOTICE)

    def heard(self, sender: ClusterNode, now_ms: int) -> None:
        """Handle a notice from this node's master, or a notice that a replica has returned."""
        if sender is self.topology.myself.master:
            self._sender, self.received_ms, self._is_returned = sender, now_ms, False
        elif sender.master is self.topology.myself:
            self.wait_until_ms = 0

    def is_pending(self, now_ms: int) -> bool:
        """Return whether this replica expects its promotion."""
        if (
            self._sender is not self.topology.myself.master
            or now_ms - self.received_ms >= self.duration_ms() + START_DELAY_MS
        ):
            self._sender = None
        return self._sender is not None

    def give_back(self, now_ms: int) -> None:
        """Ask the master to switch over now, because a client waits here."""
        if self._sender is not None and not self._is_returned:
            self._is_returned = True
            self.gossip.ping(self._sender, now_ms, messages.PING, messages.MARK_NOTICE)
