"""Decides which replicas of this master are in sync. The operator takes its definition from here.

An open connection proves nothing, because TCP notices a cut link only after `repl-timeout`. An
acknowledgement alone is not enough either, because the link may work in one direction. A replica is in sync
if it has recently acknowledged either the whole stream or more of the stream than before.
"""

from __future__ import annotations

from redoubt.config.safety_timers import BEHIND_MS_MAX, NODE_TIMEOUT_MS, stall_ms
from redoubt.replication.peer import Peer


class InSync:
    """The age of each replica's evidence, in the time for which this master has been running."""

    def __init__(self, peers: list[Peer], now_ms: int) -> None:
        self.peers = peers
        self._ticked_ms = now_ms

    def tick(self, now_ms: int) -> None:
        # During a stall of this process, acknowledgements stay unread.
        elapsed_ms = min(now_ms - self._ticked_ms, stall_ms(NODE_TIMEOUT_MS))
        self._ticked_ms = now_ms
        for peer in self.peers:
            peer.unconfirmed_ms = peer.unconfirmed_ms + elapsed_ms if peer.is_counted() else 0

    def acknowledged(self, peer: Peer, offset: int, master_offset: int) -> None:
        """Judge an acknowledgement before the peer records it."""
        if offset > peer.ack_offset or offset >= master_offset:
            peer.unconfirmed_ms = 0

    def replicas(self) -> list[Peer]:
        return [peer for peer in self.peers if peer.is_counted() and peer.unconfirmed_ms <= BEHIND_MS_MAX]
