"""Disconnects the clients whose memory the hard limit leaves no room for.

Unlike maxmemory-clients (`redoubt.clients.memory`), this measures each client afresh and includes its watched
keys and subscriptions. `redoubt.maintenance.memory.governor` decides when memory is needed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.memory import evict, may_be_evicted
from redoubt.state.clients import CHANNEL, PATTERN, SHARD_CHANNEL

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# Disconnecting a smaller client would gain nothing.
LARGE_CLIENT_BYTES: Final = 32 * 1024
# The rest of an interrupted pipeline is not the client's fault, and counts only beyond this total.
DELAYED_BYTES_MAX: Final = 2 * 1024 * 1024
# A watched key or a channel has entries in two tables. A pattern is also compiled.
NAME_BYTES: Final = 512
PATTERN_BYTES: Final = 2048


def shed_clients(state: ServerState, wanted_bytes: int, spares_waiting: bool, spared_id: int = 0) -> int:
    """Close the largest clients until they have freed `wanted_bytes`. Return what they held."""
    if wanted_bytes <= 0:
        return 0
    freed_bytes = 0
    for size, session_id in sorted(_large_clients(state, spares_waiting, spared_id), reverse=True):
        if freed_bytes >= wanted_bytes:
            break
        freed_bytes += size
        evict(state.sessions[session_id])
    return freed_bytes


def sheddable_bytes(state: ServerState, spares_waiting: bool, spared_id: int = 0) -> int:
    """Return the most that `shed_clients` could free."""
    return sum([size for size, _ in _large_clients(state, spares_waiting, spared_id)])


def _large_clients(state: ServerState, spares_waiting: bool, spared_id: int) -> list[tuple[int, int]]:
    """Return the size and the ID of each client that is worth closing."""
    clients: list[tuple[int, int]] = []
    spares_delayed = sum([_delayed_bytes(session) for session in state.sessions.values()]) < DELAYED_BYTES_MAX
    for session in state.sessions.values():
        size = session.occupied_bytes() + _registered_bytes(session)
        if spares_delayed:
            size -= _delayed_bytes(session)
        is_spared = session.session_id == spared_id or (spares_waiting and is_waiting_to_write(session))
        if size > LARGE_CLIENT_BYTES and may_be_evicted(session) and not is_spared:
            clients.append((size, session.session_id))
    return clients


def evict_unless_fitting(session: Session) -> None:
    """Close a client instead of writing its large output, if the copy would cross the hard limit.

    One iteration can have output for thousands of subscribers. Closing the largest clients afterwards would
    be too late, because a connection frees its buffer only in the next iteration.
    """
    size = session.occupied_bytes() - _delayed_bytes(session)
    is_large = size > LARGE_CLIENT_BYTES and may_be_evicted(session)
    if is_large and not session.state.memory.fits_copy(sum([len(piece) for piece in session.out])):
        evict(session)


def is_waiting_to_write(session: Session) -> bool:
    """Return whether a client holds only input, which is freed when its postponed command may run."""
    if session.postponed is None or session.unsent_bytes > LARGE_CLIENT_BYTES:
        return False
    return session.transaction is None or session.transaction.size_bytes <= LARGE_CLIENT_BYTES


def _delayed_bytes(session: Session) -> int:
    """Return the input that waits only for the client's next turn, or for the rest of this turn."""
    is_delayed = session.is_interrupted or session is session.state.current
    return session.input_bytes() if is_delayed and not session.parser.big_missing else 0


def _registered_bytes(session: Session) -> int:
    """Estimate the memory of the watched keys and the subscriptions, from the length of the first name."""
    size = 0
    if session.watched is not None:
        for _, key in session.watched.keys:
            size += len(session.watched.keys) * (NAME_BYTES + len(key))
            break
    if session.subscriptions is not None:
        for kind in (CHANNEL, PATTERN, SHARD_CHANNEL):
            names = session.subscriptions.names[kind]
            for name in names:
                size += len(names) * ((PATTERN_BYTES if kind == PATTERN else NAME_BYTES) + len(name))
                break
    return size
