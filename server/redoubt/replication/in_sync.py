"""Decides which replicas of this master are in sync. The operator takes its definition from here.

A replica is in sync while it is at most BEHIND_MS_MAX behind (`redoubt.state.offset_trail`). Only an
acknowledgement is evidence, because TCP notices a cut link only after `repl-timeout`. The time since the last
acknowledgement therefore counts as lag, even if nothing has been written.
"""

from __future__ import annotations

from redoubt.config.safety_timers import BEHIND_MS_MAX, NODE_TIMEOUT_MS, stall_ms
from redoubt.replication.peer import Peer
from redoubt.state.offset_trail import OffsetTrail


class InSync:
    """The lag of each replica, in the time for which this master has been running."""

    def __init__(self, peers: list[Peer], now_ms: int) -> None:
        self.peers = peers
        self._trail = OffsetTrail()
        self._ticked_ms = self._running_ms = now_ms

    def tick(self, offset: int, now_ms: int) -> None:
        # During a stall of this process, acknowledgements stay unread.
        elapsed_ms = min(now_ms - self._ticked_ms, stall_ms(NODE_TIMEOUT_MS))
        self._ticked_ms = now_ms
        self._running_ms += elapsed_ms
        self._trail.note(offset, self._running_ms)
        for peer in self.peers:
            peer.behind_ms = peer.behind_ms + elapsed_ms if peer.is_counted() else 0

    def acknowledged(self, peer: Peer) -> None:
        peer.behind_ms = self._trail.lag_ms(peer.ack_offset)

    def replicas(self) -> list[Peer]:
        return [peer for peer in self.peers if peer.is_counted() and peer.behind_ms <= BEHIND_MS_MAX]

    def is_behind(self, node_id: str) -> bool:
        """Return whether a replica is known not to be in sync. Older replicas do not send their IDs."""
        links = [peer for peer in self.peers if peer.node_id == node_id]
        return bool(links) and all(peer.behind_ms > BEHIND_MS_MAX for peer in links)
