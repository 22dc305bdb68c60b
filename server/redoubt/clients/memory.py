"""Accounts for client memory, and evicts the largest clients above maxmemory-clients.

`state.client_bytes` is the sum of `Session.occupied_bytes`. A client is measured in each round of
`redoubt.clients.limits`, after a partial write, and after a large input. INFO reports the sum without
visiting the clients. The sum counts against maxmemory, or against the memory budget if there is a hard limit.
Replication links are excluded, so that a lagging replica cannot cause key evictions on its master.

Replication links and CLIENT NO-EVICT clients are never evicted. Source: the Redis documentation of client
eviction.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients.client_info import client_line

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# A client with less pending input than this is measured only by the rounds.
INPUT_BYTES_NOTED: Final = 16 * 1024
# Under a hard limit, disconnecting a client with smaller buffers would gain nothing.
LARGE_CLIENT_BYTES: Final = 32 * 1024

log = logging.getLogger("redoubt")


class ClientMemory:
    """Measures and evicts the clients of one server."""

    def __init__(self, state: ServerState) -> None:
        self.state = state

    def measure(self, session: Session) -> None:
        """Update the client's share of `state.client_bytes`."""
        if session.is_closed:
            return
        is_counted = not session.is_replica and not session.is_master_link
        size = 0
        if is_counted:
            size = session.occupied_bytes()
            self.state.buffer_peaks.note(session.input_bytes(), session.unsent_bytes)
        self.state.client_bytes += size - session.counted_bytes
        session.counted_bytes = size

    def received(self, session: Session) -> None:
        """Measure a client after input if its input buffer is large or its last measurement was."""
        if not self.state.config.maxmemory_clients and not self.state.memory.limit_bytes:
            return
        if session.input_bytes() > INPUT_BYTES_NOTED or session.counted_bytes > INPUT_BYTES_NOTED:
            self.measure(session)
            self.evict()

    def evict(self) -> None:
        """Close the largest clients until the total is within the limit."""
        limit = self.state.config.clients_limit_bytes()
        if limit and self.state.client_bytes > limit:
            evict_largest(self.state, self.state.client_bytes - limit, 0)


def evict_largest(
    state: ServerState, wanted_bytes: int, client_bytes_min: int, spares_waiting: bool = False
) -> int:
    """Close the largest clients above a size until they have freed `wanted_bytes`. Return what they held."""
    freed_bytes = 0
    if wanted_bytes <= 0 or state.client_bytes <= client_bytes_min:
        return 0
    candidates = [
        session
        for session in state.sessions.values()
        if session.counted_bytes >= client_bytes_min and may_be_evicted(session)
        if not (spares_waiting and is_waiting_to_write(session))
    ]
    candidates.sort(key=_counted_bytes, reverse=True)
    for session in candidates:
        if freed_bytes >= wanted_bytes:
            break
        freed_bytes += session.counted_bytes
        _evict(session)
    return freed_bytes


def evict_unless_fitting(session: Session) -> None:
    """Close a client instead of writing its large output, for which the hard limit leaves no room.

    One iteration can have output for thousands of subscribers. Closing the largest clients afterwards would
    be too late, because a connection frees its buffer only in the next iteration.
    """
    if session.occupied_bytes() <= LARGE_CLIENT_BYTES or not may_be_evicted(session):
        return
    if not session.state.memory.fits_copy(sum([len(piece) for piece in session.out])):
        session.out.clear()
        _evict(session)


def _evict(session: Session) -> None:
    state = session.state
    log.info("Evicting client: %s", client_line(session).decode("latin-1"))
    state.client_bytes -= session.counted_bytes
    session.counted_bytes = 0
    state.statistics.evicted_clients += 1
    state.close(session)


def is_waiting_to_write(session: Session) -> bool:
    """Return whether a client holds only input that will be freed when its postponed command may run."""
    return session.postponed is not None and session.unsent_bytes < LARGE_CLIENT_BYTES


def may_be_evicted(session: Session) -> bool:
    """Return whether a client may be closed to free memory."""
    is_plain = not session.is_replica and not session.is_master_link
    return is_plain and not session.is_eviction_exempt and not session.is_closed


def _counted_bytes(session: Session) -> int:
    return session.counted_bytes
