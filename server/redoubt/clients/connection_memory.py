"""Counts the memory that connections need even while idle, and decides whether another connection fits.

Most of that memory is TLS state. The server never disconnects an idle client for it, so
`redoubt.clients.reserve` refuses new clients instead. As in Redis, neither maxmemory nor maxmemory-clients
applies to this memory.
"""

from __future__ import annotations

from typing import Final

from redoubt.state.server import ServerState, Session

# A session, its stream and the kernel's objects for its socket.
CONNECTION_BYTES: Final = 4096
# Connections may always take this fraction (1/N) of the hard limit, so that clients can connect to a full
# server and delete data. The memory above the level where writes wait covers it.
GUARANTEED_SHARE: Final = 40
# Further connections must leave this fraction of the hard limit to the work of the connected clients.
HEADROOM_SHARE: Final = 64


def set_tls_bytes(session: Session, size_bytes: int) -> None:
    """Record the memory of a connection's TLS state."""
    session.state.tls_bytes += size_bytes - session.tls_bytes
    session.tls_bytes = size_bytes


def fits_connection(state: ServerState) -> bool:
    """Return whether the hard limit leaves room for a connection that has just been counted."""
    limit_bytes = state.memory.limit_bytes
    if not limit_bytes:
        return True
    total_bytes = len(state.sessions) * CONNECTION_BYTES + state.tls_bytes
    is_guaranteed = total_bytes <= limit_bytes // GUARANTEED_SHARE
    return is_guaranteed or state.memory.available_bytes() > limit_bytes // HEADROOM_SHARE
