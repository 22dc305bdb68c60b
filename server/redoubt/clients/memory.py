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
        if not limit or self.state.client_bytes <= limit:
            return
        candidates = [session for session in self.state.sessions.values() if may_be_evicted(session)]
        candidates.sort(key=_counted_bytes, reverse=True)
        for session in candidates:
            if self.state.client_bytes <= limit:
                return
            evict(session)


def evict(session: Session) -> None:
    """Close a client to free its memory, and drop its unwritten output before anything copies it."""
    state = session.state
    log.info("Evicting client: %s", client_line(session).decode("latin-1"))
    state.client_bytes -= session.counted_bytes
    session.counted_bytes = 0
    state.statistics.evicted_clients += 1
    session.out.clear()
    state.close(session)


def may_be_evicted(session: Session) -> bool:
    """Return whether a client may be closed to free memory."""
    is_plain = not session.is_replica and not session.is_master_link
    return is_plain and not session.is_eviction_exempt and not session.is_closed


def _counted_bytes(session: Session) -> int:
    return session.counted_bytes
