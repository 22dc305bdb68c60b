"""Hold the replies of an iteration that stalled for so long that a replica may have been promoted.

The write fence checks each write before it runs. A freeze, a blocked disk or a long command can still come
between that check and the replicas' links. The successor then lacks the write, and a reply would be a false
acknowledgment. The replies therefore wait until the fence lifts. If this master has been replaced instead, or
gets no answer within the node timeout, the waiting clients are closed.

The runtime asks after it has written to the replicas, so a later stall cannot keep a write from them.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.failover.write_fence import SILENCE_SHARE, WriteFence
from redoubt.cluster.model.topology import Topology
from redoubt.state.server import ServerState

NOT_HOLDING: Final = -1
log = logging.getLogger("redoubt")


class LateReplies:
    """Decides whether the replies to clients may leave."""

    def __init__(self, state: ServerState, topology: Topology, fence: WriteFence) -> None:
        self.state = state
        self.topology = topology
        self.fence = fence
        self._held_since_ms = NOT_HOLDING
        # When replies last left: the end of the last write, and whether this node served slots.
        self._answered_offset = 0
        self._owned_slots = False

    def must_wait(self, stall_ms: int, now_ms: int) -> bool:
        """Return whether the replies must wait. `stall_ms` is the duration of this iteration so far."""
        if stall_ms and self._held_since_ms == NOT_HOLDING and self._is_late(stall_ms):
            self._held_since_ms = now_ms
        if self._held_since_ms != NOT_HOLDING:
            if not self.topology.myself.owns_slots:
                self._drop("this master has been replaced")
            elif self.fence.engage_if_expired(now_ms):
                if now_ms - self._held_since_ms <= self.state.config.cluster_node_timeout:
                    return True
                self._drop("this master may have been replaced")
            self._held_since_ms = NOT_HOLDING
        self._answered_offset = self.state.replication.last_write_offset()
        self._owned_slots = self.topology.myself.owns_slots
        return False

    def _is_late(self, stall_ms: int) -> bool:
        """Return whether this iteration has writes that a promoted replica may lack."""
        replication, myself = self.state.replication, self.topology.myself
        if stall_ms <= self.state.config.cluster_node_timeout * SILENCE_SHARE[0] // SILENCE_SHARE[1]:
            return False
        # A synchronous write is acknowledged only after a replica has confirmed it.
        if replication.synchronous.is_on or replication.last_write_offset() == self._answered_offset:
            return False
        # The news of a successor can arrive in the stalled iteration itself.
        return bool(myself.replicas) if myself.owns_slots else self._owned_slots

    def _drop(self, cause: str) -> None:
        log.warning("Closing the clients that waited for a reply during a stall, because %s.", cause)
        self.state.close_unanswered()
        self.state.replication.replies_dropped(self._answered_offset)
