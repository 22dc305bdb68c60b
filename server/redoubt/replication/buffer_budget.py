"""Keeps the backlog and the buffers of all replicas within the memory that the server can spare.

A replica costs the stream that it has yet to be sent, and during a full sync the old values that its snapshot
keeps. The memory that one replica may cost is its room. What happens at the end of the room depends on the
replica:

- A master slows its writers for one of its own replicas (`redoubt.replication.write_throttle`), as long as
  that replica makes progress. The replica is then never disconnected for its buffers.
- An observer, a backup or a stalled replica is disconnected, and never delays a write.

With a hard limit, the room follows the real memory of the process. With only maxmemory, the room is the
unused part of maxmemory and applies to full syncs. With neither, only client-output-buffer-limit applies, as
in Redis.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.hooks.memory import SHED_BUFFERS, MemoryHolder
from redoubt.persist.snapshot.forkless import ROOM_SHARE, room_bytes
from redoubt.replication.peer import ONLINE, Peer
from redoubt.replication.write_throttle import WriteThrottle

if TYPE_CHECKING:
    from redoubt.replication.stream import ReplicationStream

log = logging.getLogger("redoubt")

# Replication may take this share of the memory that it could get. The rest is for clients and queries.
ROOM_PERCENT: Final = 75
# The backlog and the room never shrink below the default size of the backlog.
BUFFER_BYTES_MIN: Final = 1 << 20
# The backlog for expected replicas without an output limit. This is the default limit.
EXPECTED_BYTES_MAX: Final = 256 << 20


class BufferBudget(MemoryHolder):
    """Sizes the backlog, and decides for each replica between slowing the writers and disconnecting."""

    def __init__(self, stream: ReplicationStream, peers: list[Peer]) -> None:
        self.stream = stream
        self.state = stream.state
        # The list of `Master`, which changes it in place.
        self.peers = peers
        self.throttle = WriteThrottle(self.state)
        self.disconnections = 0
        # The backlog has more blocks to free than one tick could.
        self.is_trimming = False
        # Replicas are about to continue from a recent offset. Until they do, the backlog may grow as far as
        # their buffers could.
        self.expects_replicas = False
        self.state.memory.add_holder(self, SHED_BUFFERS)

    def tick(self, now_ms: int) -> None:
        """Measure the memory, and apply the result to the writers, the replicas and the backlog."""
        backlog = self.stream.backlog
        peers = [peer for peer in self.peers if peer.is_fed()]
        for peer in peers:
            peer.note_progress(now_ms)
        own = [peer for peer in peers if self.is_waited_for(peer)]
        if backlog is None:
            self.throttle.tick([], 0, now_ms)
            return
        available = self.state.memory.available_bytes()
        snapshot_bytes = sum([peer.snapshot_bytes() for peer in peers])
        room = self._room(available + backlog.size_bytes + snapshot_bytes)
        self.throttle.tick(own, self._own_room(room) if own else 0, now_ms)
        # The part of the backlog that own replicas need is neither a cost of the others nor theirs to use.
        shared = max([0, *[peer.queue_bytes for peer in own]])
        for peer in peers:
            if peer not in own and (cost := self._cost(peer, shared)):
                peer_room = self._room(available + backlog.size_bytes - shared + peer.snapshot_bytes())
                if 0 < peer_room < cost:
                    self._disconnect(peer, cost)
        size_bytes_max = self.state.config.repl_backlog_size
        if self.expects_replicas:
            limit_bytes = self.state.config.client_output_buffer_limit["replica"].hard_bytes
            size_bytes_max = max(size_bytes_max, limit_bytes or EXPECTED_BYTES_MAX)
        if self.state.memory.limit_bytes:
            fitting = min(backlog.size_bytes + available // 2, room - snapshot_bytes)
            size_bytes_max = min(size_bytes_max, max(fitting, BUFFER_BYTES_MIN))
        backlog.size_bytes_max = size_bytes_max
        self.retain()
        self.is_trimming = backlog.trim()
        self.release_large_writes()

    def release_large_writes(self) -> None:
        """Under a hard limit, drop an acknowledged write that reaches beyond the size of the backlog.

        The backlog would otherwise keep a large value in memory after its key has changed.
        """
        backlog = self.stream.backlog
        if backlog is None or not self.state.memory.limit_bytes:
            return
        acknowledged = backlog.offset
        for peer in self.peers:
            if peer.is_counted() and not peer.uses_sync:
                acknowledged = min(acknowledged, peer.ack_offset)
        self.retain()
        backlog.drop_excess(backlog.offset - acknowledged)

    def is_waited_for(self, peer: Peer) -> bool:
        """Return whether the writers slow down for this replica, so that no output limit applies to it."""
        state = self.state
        # A replica cannot delay writes that its master has already accepted.
        if state.replication.is_replica or not peer.is_own_replica() or peer.is_stalled(state.now_ms):
            return False
        return state.memory.limit_bytes > 0 or (state.config.maxmemory > 0 and peer.is_in_full_sync)

    def retain(self) -> None:
        """Make the backlog keep the part of the stream that any replica has yet to be sent."""
        retained = 0
        for peer in self.peers:
            if peer.queue_bytes > retained and peer.is_fed():
                retained = peer.queue_bytes
        if self.stream.backlog is not None:
            self.stream.backlog.retained_bytes = retained

    def held_bytes(self) -> int:
        """Return the backlog that no replica needs, and the buffers that no writer waits for."""
        return self._idle_bytes() + max([0, *[cost for cost, _ in self._expendable()]])

    def shed(self, wanted_bytes: int) -> None:
        """Shorten the backlog. Disconnect the most expensive observer only if that frees nothing."""
        backlog = self.stream.backlog
        if backlog is None:
            return
        size_before = backlog.size_bytes
        kept = max(size_before - wanted_bytes, BUFFER_BYTES_MIN)
        backlog.shrink(kept)
        if backlog.size_bytes == size_before and (expendable := self._expendable()):
            cost, index = max(expendable)
            self._disconnect(self.peers[index], cost)
            self.retain()
            backlog.shrink(kept)
        backlog.size_bytes_max = min(backlog.size_bytes_max, kept)

    def trim(self, wanted_bytes: int) -> None:
        """Shorten the backlog. Redis keeps its backlog within maxmemory, where it costs commands nothing."""
        backlog = self.stream.backlog
        if backlog is not None and not self.expects_replicas:
            self.retain()
            backlog.shrink(max(backlog.size_bytes - wanted_bytes, BUFFER_BYTES_MIN))

    def _idle_bytes(self) -> int:
        backlog = self.stream.backlog
        if backlog is None:
            return 0
        return max(0, backlog.size_bytes - max(backlog.retained_bytes, BUFFER_BYTES_MIN))

    def _expendable(self) -> list[tuple[int, int]]:
        """Return the cost and the index of each replica that may be disconnected to free memory."""
        shared = max([0, *[peer.queue_bytes for peer in self.peers if self.is_waited_for(peer)]])
        costs = [
            (self._cost(peer, shared), index)
            for index, peer in enumerate(self.peers)
            if peer.is_fed() and not self.is_waited_for(peer)
        ]
        return [pair for pair in costs if pair[0] > self._room(0) > 0]

    def _cost(self, peer: Peer, shared_bytes: int) -> int:
        """Return the memory that disconnecting a replica frees, or 0 if only its output limit applies."""
        state = self.state
        if not state.memory.limit_bytes and (peer.state == ONLINE or state.replication.is_replica):
            return 0
        return peer.snapshot_bytes() + max(0, peer.queue_bytes - shared_bytes)

    def _room(self, pool_bytes: int) -> int:
        """Return the room within the memory that a replica has or could get. 0 is no limit."""
        memory = self.state.memory
        if memory.limit_bytes:
            return max(pool_bytes * ROOM_PERCENT // 100, memory.spare_bytes() // ROOM_SHARE, BUFFER_BYTES_MIN)
        return max(room_bytes(self.state), BUFFER_BYTES_MIN) if self.state.config.maxmemory else 0

    def _own_room(self, room: int) -> int:
        """Leave the dataset the memory to grow to maxmemory, and respect the replicas' output limit."""
        config = self.state.config
        room = min(room, max(self.state.memory.spare_bytes() * ROOM_PERCENT // 100, BUFFER_BYTES_MIN))
        hard_bytes = config.client_output_buffer_limit["replica"].hard_bytes
        return min(room, max(hard_bytes, config.repl_backlog_size)) if hard_bytes else room

    def _disconnect(self, peer: Peer, cost_bytes: int) -> None:
        cause = (
            "has stalled" if peer.is_stalled(self.state.now_ms) else "reads more slowly than clients write"
        )
        log.warning(
            "Disconnecting replica %s: it %s, and its %d buffered bytes do not fit in the free memory",
            peer.name(),
            cause,
            cost_bytes,
        )
        self.disconnections += 1
        self.state.statistics.output_limit_disconnections += 1
        self.state.close(peer.session)
