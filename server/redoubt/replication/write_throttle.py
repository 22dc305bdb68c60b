"""Slows a master's writers, so that its own replicas never run out of room. Reads continue.

Each replica has a ceiling for the memory that it costs. Writes pause while a replica is above its ceiling.
The ceiling moves every millisecond, so the writers see many short pauses, and their rate is the ceiling's
speed:

- During a full sync, the ceiling rises at the speed that reaches the end of the room when the snapshot ends.
  Writes that fit in the room are never delayed, and the sync always converges.
- An online replica drains its buffer. Writers get half of the drained bytes, so the lag shrinks, and a
  decreasing share of the remaining room, so a short stall of the replica does not stop them.

The ceiling is checked between event-loop iterations, which gives all writers the same share. Only the end of
the room pauses writes within an iteration. `redoubt.replication.buffer_budget` supplies the room.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients import pauses
from redoubt.replication.peer import ONLINE, Peer
from redoubt.state.wait_reasons import REPLICA_LAG

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

REASON: Final = "replica lag"
# A replica that costs less than this fraction (1/N) of its room delays no write.
FREE_SHARE: Final = 4
# After a quiet period, writers may use this fraction (1/N) of the room at once.
BURST_SHARE: Final = 16
# The time over which writers may use the remaining room of a replica that is not receiving a snapshot.
HORIZON_MS: Final = 4_000
# Added to the remaining time of a snapshot, for the replica to load the rest and acknowledge it.
SYNC_END_MS: Final = 1_000
# A period of throttling ends, for INFO and the log, after this long without a pause.
QUIET_MS: Final = 5_000


class WriteThrottle:
    """Pauses and resumes writes."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.is_paused = False
        # Whether writes were paused within the last QUIET_MS.
        self.is_active = False
        self.paused_ms = 0  # the total since startup
        self.room_bytes = 0
        self._peers: list[Peer] = []
        self._ticked_ms = state.now_ms
        self._changed_ms = 0  # when writes were last paused or resumed
        self._is_pause_new = False  # no tick has seen the pause yet
        self._paused_ms_before = 0  # `paused_ms` at the start of this period

    def tick(self, peers: list[Peer], room_bytes: int, now_ms: int) -> None:
        """Move the ceilings of the replicas that the writers wait for, and pause or resume writes."""
        elapsed_ms, self._ticked_ms = now_ms - self._ticked_ms, now_ms
        for peer in self._peers:
            if peer.sync is not None:
                peer.sync.set_alarm(0)
        for peer in peers:
            if peer not in self._peers:  # A partial resync starts with a lag that the backlog holds anyway.
                peer.ceiling_bytes = peer.cost_bytes() + room_bytes // BURST_SHARE
        self._peers = peers
        self.room_bytes = room_bytes
        for peer in peers:
            peer.ceiling_bytes = self._next_ceiling(peer, elapsed_ms, now_ms)
            if peer.sync is not None:
                peer.sync.set_alarm(max(1, room_bytes - peer.queue_bytes))
        if self.is_paused:
            # A pause can begin at the end of a long script, whose clock reading is from its start.
            self.paused_ms += 0 if self._is_pause_new else now_ms - self._changed_ms
            self._changed_ms = now_ms
        if any(peer.cost_bytes() > peer.ceiling_bytes for peer in peers):
            self.pause()
            self._is_pause_new = False
        elif self.is_paused:
            self.is_paused = False
            pauses.unpause(self.state, REASON)
        elif self.is_active and now_ms - self._changed_ms >= QUIET_MS:
            self.is_active = False
            paused_ms = self.paused_ms - self._paused_ms_before
            log.info("Writes run at full speed again, after waiting %d ms for replicas", paused_ms)

    def check(self, is_iteration_over: bool) -> None:
        """Pause writes if a replica is above its ceiling, or within an iteration above its room."""
        for peer in self._peers:
            if peer.cost_bytes() > (peer.ceiling_bytes if is_iteration_over else self.room_bytes):
                self.pause()

    def pause(self) -> None:
        """Pause writes from the next command on, until `tick` resumes them."""
        if self.is_paused or self.state.replication.is_replica:
            return
        self.is_paused = self._is_pause_new = True
        self._changed_ms = self.state.now_ms
        pauses.pause(self.state, REASON, holds_reads=False, until_ms=0, waits_for=REPLICA_LAG)
        if not self.is_active and self._peers:
            self.is_active = True
            self._paused_ms_before = self.paused_ms
            peer = max(self._peers, key=_cost_of)
            log.warning(
                "Slowing writes for replica %s, which %s and needs %d of %d bytes of buffers. "
                "To avoid this, lower the write rate or raise the memory limit.",
                peer.name(),
                "lags behind" if peer.state == ONLINE else "is in a full sync",
                peer.cost_bytes(),
                self.room_bytes,
            )

    def _next_ceiling(self, peer: Peer, elapsed_ms: int, now_ms: int) -> int:
        room = self.room_bytes
        ceiling = max(peer.ceiling_bytes, room // FREE_SHARE)
        horizon_ms = HORIZON_MS if peer.sync is None else peer.sync.remaining_ms(now_ms) + SYNC_END_MS
        ceiling += (room - ceiling) * min(elapsed_ms, horizon_ms) // horizon_ms
        if peer.state == ONLINE:
            ceiling = min(ceiling - peer.drained_bytes // 2, peer.cost_bytes() + room // BURST_SHARE)
        return min(max(ceiling, room // FREE_SHARE), room)


def _cost_of(peer: Peer) -> int:
    return peer.cost_bytes()
