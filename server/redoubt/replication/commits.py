"""Tracks the committed offset and the read lease of a synchronous master, and holds output accordingly.

Each event-loop iteration with writes ends with one GETACK, so all its clients share one round trip. A
confirmed GETACK also renews the lease (`read_lease.py`).
`redoubt.replication.synchronous` supplies the confirmed offsets.
"""

from __future__ import annotations

from typing import Final

from redoubt.clients.held_replies import HeldReplies
from redoubt.hooks.synchronous import AWAITS_LEASE, AWAITS_WRITES, NO_OFFSET
from redoubt.interfaces import LANE_CLIENT, Link
from redoubt.replication.pending_writes import PendingWrites
from redoubt.replication.read_lease import ReadLease
from redoubt.replication.stream import ReplicationStream
from redoubt.resp.replies import encode_command
from redoubt.state.server import Session

GETACK: Final = encode_command([b"REPLCONF", b"GETACK", b"*"])
# The buffer takes at most this fraction (1/N) of the memory budget. Parsed writes are larger than their
# bytes.
BUFFER_SHARE: Final = 8


class Commits:
    """The state of one period as a synchronous master."""

    def __init__(self, stream: ReplicationStream, held: HeldReplies) -> None:
        self.stream = stream
        self.state = stream.state
        self.held = held
        self.pending = PendingWrites()
        self.committed_offset = NO_OFFSET
        self.confirmed_offset = NO_OFFSET
        self.wants_probe = False
        self._has_advanced = False
        self._flushed_offset = stream.replication.offset
        self._lease = ReadLease(self.state)
        # The offset that this iteration's reads wait for, or NO_OFFSET under a lease.
        self._lease_offset = NO_OFFSET
        self._overflow_bytes = 0  # held since the buffer became full
        self._parked: list[Link] = []

    def advance(self, committed_offset: int, confirmed_offset: int) -> None:
        """Record the replicas' progress. The output leaves at the end of this iteration."""
        if committed_offset > self.committed_offset:
            self.committed_offset = committed_offset
            self.pending.commit(committed_offset)
            self._has_advanced = True
        if confirmed_offset > self.confirmed_offset:
            self.confirmed_offset = confirmed_offset
            self._has_advanced = True
        self._lease.confirm(confirmed_offset)

    def is_full(self) -> bool:
        """Return whether held replies and uncommitted writes exceed synchronous-buffer-limit."""
        return self.held.size_bytes + self.pending.size_bytes > self._limit_bytes()

    def _limit_bytes(self) -> int:
        return min(
            self.state.config.synchronous_buffer_limit, self.state.memory.spare_bytes() // BUFFER_SHARE
        )

    def seal(self, may_probe: bool) -> None:
        """Close this iteration's batch of writes, and append a GETACK if any client needs one."""
        replication = self.stream.replication
        if self.pending.unsealed:
            self.pending.seal(replication.offset, replication.offset - self._flushed_offset)
            self.wants_probe = True
        is_due = self._lease.is_renewal_due()
        # Only a confirmation of bytes that are sent after a read vouches for that read.
        self._lease_offset = NO_OFFSET if self._lease.is_valid() else replication.offset + 1
        if may_probe and replication.is_feeding and (self.wants_probe or (is_due and self._has_readers())):
            self.wants_probe = False
            self.stream.append(GETACK)
            self._lease.begin_renewal(replication.offset)
        self._flushed_offset = replication.offset

    def sort_output(self) -> None:
        """Leave only output that may be sent now in the clients' dirty lane. Call this after `seal`."""
        lanes = self.state.dirty_lanes
        links, lanes[LANE_CLIENT] = lanes[LANE_CLIENT], []
        if self._parked:
            links, self._parked = self._parked + links, []
        was_full = self.is_full()
        if not was_full:
            self._overflow_bytes = 0
        for link in links:
            if not isinstance(link, Session) or not self._hold_if_needed(link, was_full):
                lanes[LANE_CLIENT].append(link)
        if self._has_advanced:
            self._has_advanced = False
            self.held.release(self.committed_offset, self.confirmed_offset)

    def park_output(self) -> None:
        """Keep dependent output back while a busy script runs, whose writes have no offset yet."""
        lanes = self.state.dirty_lanes
        links, lanes[LANE_CLIENT] = lanes[LANE_CLIENT], []
        for link in links:
            if isinstance(link, Session) and (link.awaits or link.session_id in self.held.queues):
                self._parked.append(link)
            else:
                lanes[LANE_CLIENT].append(link)

    def _has_readers(self) -> bool:
        for link in self.state.dirty_lanes[LANE_CLIENT]:
            if isinstance(link, Session) and link.awaits & AWAITS_LEASE:
                return True
        return bool(self._parked)

    def _hold_if_needed(self, ctx: Session, was_full: bool) -> bool:
        write_offset = NO_OFFSET
        if ctx.awaits & AWAITS_WRITES:
            write_offset = self.pending.last_offset
        elif ctx.read_keys is not None:
            write_offset = self.pending.offset_of(ctx.read_keys)
        lease_offset = self._lease_offset if ctx.awaits & AWAITS_LEASE else NO_OFFSET
        ctx.awaits = 0
        ctx.read_keys = None
        is_ready = write_offset <= self.committed_offset and lease_offset <= self.confirmed_offset
        if is_ready and ctx.session_id not in self.held.queues:
            return False
        size_bytes = self.held.hold(ctx, write_offset, lease_offset)
        if was_full:
            # Data commands are waiting, but messages and other replies can still pile up.
            self._overflow_bytes += size_bytes
            if self._overflow_bytes > self._limit_bytes():
                self.held.close(ctx)
        return True
