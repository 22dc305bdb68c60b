"""The master's side of a full sync: one snapshot, sent to one or more replicas.

The forkless snapshot goes directly to the links. Its size is unknown in advance, so a random 40-byte mark
ends it (`$EOF:`). The next slice is written only when every link has nearly drained, so a slow replica alone
costs no memory. A replica older than Redis 2.8.18 needs the size first, so its snapshot is gathered in
memory.

Writes during the sync do cost memory: changed keys are saved early, and the backlog retains the stream. Both
count against the replica's client-output-buffer-limit, as in Redis. `redoubt.replication.buffer_budget` slows
the writers or disconnects the replica before memory runs out.

The queued stream is sent only after the replica acknowledges the snapshot, because Redis recognizes the mark
only as the last bytes received. Source: Redis `src/replication.c` (diskless sync).
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.command_table.replica_guard import NEEDS_MODULES
from redoubt.data.time_slice import TimeSlice
from redoubt.persist.codec.formats import NEEDS_LONG_BACK_LENGTHS, PROBE
from redoubt.persist.snapshot.forkless import (
    CATCH_UP_US,
    LONG_SLICE_BYTES,
    begin_snapshot,
    deferred_bytes_max,
)
from redoubt.replication.peer import SENDING, SERVED, Peer, SyncProgress

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# The next slice waits while any link has more unsent bytes than this.
UNSENT_BYTES_MAX: Final = 512 * 1024


class FullSync(SyncProgress):
    """One snapshot that is being sent to replicas."""

    def __init__(self, state: ServerState, peers: list[Peer], replid: str, replid2: str, offset: int) -> None:
        super().__init__(all(peer.can_eof for peer in peers), state.now_ms)
        self.state = state
        self.peers = peers
        self.offset = offset
        self.started_ms = state.now_ms
        self.sent_bytes = 0
        self._has_modules = peers[0].can_apply(NEEDS_MODULES)
        self._reads_long_back_lengths = peers[0].can_apply(NEEDS_LONG_BACK_LENGTHS)
        self.is_over = False
        self.mark = b"%040x" % state.random.getrandbits(160)
        first = peers[0]
        rdb_format = PROBE if first.probe_offset >= 0 else first.rdb_format()
        has_indexes = first.probe_offset < 0 and any(peer.uses_index_images() for peer in peers)
        self.snapshot = begin_snapshot(
            state, None, first.wants_data, first.wants_functions, rdb_format, first.is_foreign(), has_indexes
        )
        # Without an EOF mark, the snapshot is gathered here until its size is known.
        self._gathered: list[bytes] = []
        for peer in peers:
            peer.state = SENDING
            peer.sync = self
            peer.queue_bytes = 0
            peer.is_in_full_sync = True
            if not peer.uses_sync:
                tail = f" {replid2}" if peer.is_redoubt else ""
                if peer.is_redoubt and peer.reads_history:
                    tail += f" {state.replication.history_text()}"
                peer.send(f"+FULLRESYNC {replid} {offset}{tail}\r\n".encode())
            if self.is_marked:
                peer.send(b"$EOF:" + self.mark + b"\r\n")

    def advance(self, now_ms: int) -> bool:
        """Send the next slice if every link has room and no standby must wait. Return whether it was sent."""
        if self.is_over:
            return False
        if self.snapshot.held_bytes:
            self._catch_up()
        unsent = max((peer.unsent_bytes() for peer in self.peers), default=0)
        if unsent > UNSENT_BYTES_MAX or self._is_beyond_horizon():
            return False
        self.progressed_ms = now_ms
        self._send_slice()
        return True

    def _is_beyond_horizon(self) -> bool:
        """Return whether a standby site would get writes that a failover at this site could still lose."""
        return any(0 <= peer.horizon < self.offset for peer in self.peers)

    def _send_slice(self) -> None:
        self.snapshot.write_slice(self.state.latency.clock_us)
        if self.unreadable_key() is not None:
            return
        # Join only part of the pending chunks. Joining a whole burst would double its memory.
        data = b"".join(self.snapshot.take_some(LONG_SLICE_BYTES))
        is_last = self.snapshot.is_done and not self.snapshot.pending_bytes
        self.sent_bytes += len(data)
        if not self.is_marked:
            self._gathered.append(data)
            if not is_last:
                return
            pieces, self._gathered = [b"$%d\r\n" % self.sent_bytes, *self._gathered], []
        else:
            pieces = [data + self.mark if is_last else data]
        for peer in self.peers:
            for piece in pieces:
                peer.send(piece)
        if is_last:
            self._end()

    def unreadable_key(self) -> bytes | None:
        """Return the key of a value in the snapshot so far that the replicas may be unable to load."""
        if not self._has_modules and self.snapshot.module_key() is not None:
            return self.snapshot.module_key()
        return None if self._reads_long_back_lengths else self.snapshot.long_back_length_key()

    def _catch_up(self) -> None:
        """Serialize queued values beyond a share of the limits, which only a slow link may approach.

        The output stays in memory until the links take it, so the output has a limit too. Otherwise, the
        entries behind a large value would cause a copy of that whole value.
        """
        limit = self.state.config.client_output_buffer_limit["replica"]
        limits = [size_bytes for size_bytes in (limit.soft_bytes, limit.hard_bytes) if size_bytes]
        share = min(limits, default=0) // 2
        snapshot, clock_us = self.snapshot, self.state.latency.clock_us
        if not 0 < share < snapshot.own_bytes:
            return
        pending_max = min(share, deferred_bytes_max(self.state) or share)
        time_slice = TimeSlice(clock_us, CATCH_UP_US)
        while (
            share < snapshot.own_bytes and snapshot.pending_bytes < pending_max and not time_slice.is_over()
        ):
            snapshot.write_queued()

    def pending_bytes(self) -> int:
        """Return the size of the snapshot's unsent output and of its copies."""
        return self.snapshot.pending_bytes + self.snapshot.own_bytes

    def extra_bytes(self) -> int:
        # Without a hard limit, a replica that needs the size first can still sync a full server.
        gathered_bytes = self.sent_bytes if self._gathered and self.state.memory.limit_bytes else 0
        return self.snapshot.extra_bytes + gathered_bytes

    def remaining_ms(self, now_ms: int) -> int:
        """Extrapolate from the keys. The last keys may be large, so the result grows with time."""
        snapshot = self.snapshot
        elapsed_ms = now_ms - self.started_ms
        remaining_ms = (
            elapsed_ms * (snapshot.key_count - snapshot.keys_written) // (snapshot.keys_written + 1)
        )
        return max(remaining_ms, elapsed_ms // 2)

    def set_alarm(self, size_bytes: int) -> None:
        self.snapshot.alarm_bytes = size_bytes

    def lose(self, peer: Peer) -> None:
        """Continue without a disconnected replica. Cancel the snapshot if no replica is left."""
        if peer in self.peers:
            self.peers.remove(peer)
        peer.sync = None
        if not self.peers and not self.is_over:
            self.give_up()

    def give_up(self) -> None:
        """Cancel the snapshot. The caller closes the links."""
        self.is_over = True
        self.snapshot.give_up()

    def _end(self) -> None:
        """Finish sending, and wait for the replicas' acknowledgements."""
        self.is_over = True
        duration_ms = self.state.now_ms - self.started_ms
        for peer in self.peers:
            peer.sync = None
            # The acknowledgement timeout starts now.
            peer.ack_ms = self.state.now_ms
            if peer.wants_snapshot_only:
                peer.state = SERVED
            log.info("Sent %d bytes to replica %s in %d ms", self.sent_bytes, peer.name(), duration_ms)
