"""The read lease, under which a synchronous master answers reads without a round trip to its replicas.

A confirmed GETACK proves that this server was still the master when it sent the GETACK. The lease lasts for
READ_LEASE_MS from that time, not from the confirmation, which can be delayed. A new master waits out that
lease before it serves clients, so a read under the old lease misses none of the new master's writes.

`redoubt.replication.commits` sends the GETACKs, and holds the replies to reads while there is no lease.
"""

from __future__ import annotations

from redoubt.config.safety_timers import READ_LEASE_MS
from redoubt.hooks.synchronous import NO_OFFSET
from redoubt.state.server import ServerState


class ReadLease:
    """The lease of one period as a master. Outside cluster mode, the lease is always valid."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self._until_ms = 0
        # The GETACK that will renew the lease, and its time.
        self._renewal_offset = NO_OFFSET
        self._renewal_ms = 0

    def is_valid(self) -> bool:
        return self._remaining_ms() > 0

    def is_renewal_due(self) -> bool:
        """Return whether a read should cause a GETACK. An early renewal keeps steady reads from waiting."""
        remaining_ms = self._remaining_ms()
        return remaining_ms <= 0 or (remaining_ms < READ_LEASE_MS // 2 and self._renewal_offset == NO_OFFSET)

    def begin_renewal(self, getack_offset: int) -> None:
        """Record a GETACK that ends at this offset, unless an earlier renewal awaits its confirmation."""
        if self._renewal_offset == NO_OFFSET:
            self._renewal_offset = getack_offset
            self._renewal_ms = self.state.now_ms

    def confirm(self, confirmed_offset: int) -> None:
        """Renew the lease if the replicas have confirmed the recorded GETACK."""
        if NO_OFFSET < self._renewal_offset <= confirmed_offset:
            self._until_ms = self._renewal_ms + READ_LEASE_MS
            self._renewal_offset = NO_OFFSET

    def _remaining_ms(self) -> int:
        return READ_LEASE_MS if self.state.cluster is None else self._until_ms - self.state.now_ms
