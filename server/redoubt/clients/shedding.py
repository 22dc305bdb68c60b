"""Disconnects the clients whose memory the hard limit leaves no room for.

Unlike maxmemory-clients (`redoubt.clients.memory`), this measures each client afresh and includes its watched
keys and subscriptions. `redoubt.maintenance.memory.governor` decides when memory is needed.
"""

from __future__ import annotations

from collections.abc import Iterator
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from redoubt.clients.memory import evict, is_listener, is_stalled, may_be_evicted
from redoubt.command_table.declare import MAY_REPLICATE, SKIP_MONITOR, WRITE
from redoubt.state.clients import CHANNEL, PATTERN, SHARD_CHANNEL
from redoubt.state.wait_reasons import NOT_READING

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# Disconnecting a smaller client would gain nothing.
LARGE_CLIENT_BYTES: Final = 32 * 1024
# One message fills the socket queues of all subscribers, so even short queues add up.
LISTENER_QUEUE_BYTES: Final = 4 * 1024
# Subscribers share their waiting messages, so closing one is certain to free only its socket queue.
LISTENER_GAIN_BYTES: Final = 128 * 1024
# The rest of an interrupted pipeline is not the client's fault, and counts only beyond this total.
DELAYED_BYTES_MAX: Final = 2 * 1024 * 1024
# Requests in progress are ordinary traffic up to this fraction (1/N) of the limit. Their clients would only
# connect and send them again.
REQUESTS_SHARE: Final = 32
# A watched key or a channel has entries in two tables. A pattern is also compiled.
NAME_BYTES: Final = 512
PATTERN_BYTES: Final = 2048
# Clients of a higher rank are closed first.
RANK_STALLED: Final = 2
RANK_ACTIVE: Final = 1
RANK_RECEIVING_RESULT: Final = 0  # The reply to a write, such as a pop, can be the only copy of its data.
MAY_WRITE: Final = WRITE | MAY_REPLICATE | SKIP_MONITOR  # The last flag marks scripts.


def shed_clients(state: ServerState, wanted_bytes: int, spares_waiting: bool, spared_id: int = 0) -> int:
    """Close clients, by rank and then by size, until they have freed `wanted_bytes`. Return the amount.

    The memory is free on return. A command may call this, because the running client is never closed.
    """
    if wanted_bytes <= 0:
        return 0
    freed_bytes = 0
    for _, size, session_id in sorted(_large_clients(state, spares_waiting, spared_id), reverse=True):
        if freed_bytes >= wanted_bytes:
            break
        session = state.sessions[session_id]
        is_shared = state.process.charges_sockets and is_listener(session)
        freed_bytes += min(size, LISTENER_GAIN_BYTES) if is_shared else size
        evict(session)
    return freed_bytes


def sheddable_bytes(state: ServerState, spares_waiting: bool, spared_id: int = 0) -> int:
    """Return the most that `shed_clients` could free."""
    return sum([size for _, size, _ in _large_clients(state, spares_waiting, spared_id)])


def result_bytes(state: ServerState) -> int:
    """Return the results of writes that clients are reading. Only an imminent kill closes those clients."""
    sessions = [session for session in state.sessions.values() if _rank(session) == RANK_RECEIVING_RESULT]
    return sum([session.occupied_bytes() for session in sessions if not session.is_replica])


def _large_clients(state: ServerState, spares_waiting: bool, spared_id: int) -> list[tuple[int, int, int]]:
    """Return the rank, the size and the ID of each client that is worth closing."""
    clients: list[tuple[int, int, int]] = []
    senders: list[tuple[int, int, int]] = []
    spares_delayed = sum([_delayed_bytes(session) for session in state.sessions.values()]) < DELAYED_BYTES_MAX
    for session in state.sessions.values():
        size = session.occupied_bytes() + _registered_bytes(session)
        socket_bytes = state.process.socket_bytes(session)
        if spares_delayed and _delayed_bytes(session):
            size -= _delayed_bytes(session)
        else:
            size += socket_bytes
        is_large = size > LARGE_CLIENT_BYTES or (socket_bytes > LISTENER_QUEUE_BYTES and is_listener(session))
        is_spared = session.session_id == spared_id or (spares_waiting and is_waiting_to_write(session))
        if is_large and may_be_evicted(session) and not is_spared:
            rank = _rank(session)
            if rank == RANK_ACTIVE and _is_sending(session):
                senders.append((rank, size, session.session_id))
            elif rank != RANK_RECEIVING_RESULT or state.memory.is_critical:
                clients.append((rank, size, session.session_id))
    is_ordinary = sum([size for _, size, _ in senders]) <= state.memory.limit_bytes // REQUESTS_SHARE
    return clients if is_ordinary and not state.memory.is_critical else clients + senders


def _is_sending(session: Session) -> bool:
    """Return whether a client's memory is its commands, and not output, watched keys or subscriptions."""
    other_bytes = (
        session.unsent_bytes + sum([len(piece) for piece in session.out]) + _registered_bytes(session)
    )
    return other_bytes <= LARGE_CLIENT_BYTES and not is_listener(session)


def is_waiting_to_write(session: Session) -> bool:
    """Return whether a client holds only input, which is freed when its postponed command may run."""
    if session.wait.postponed is None or session.unsent_bytes > LARGE_CLIENT_BYTES:
        return False
    return session.transaction is None or session.transaction.size_bytes <= LARGE_CLIENT_BYTES


def _rank(session: Session) -> int:
    if is_stalled(session):
        return RANK_STALLED
    may_have_written = session.unanswered_flags & MAY_WRITE != 0
    has_output = session.unsent_bytes > 0 or len(session.out) > 0
    return (
        RANK_RECEIVING_RESULT if has_output and may_have_written and not is_listener(session) else RANK_ACTIVE
    )


def _delayed_bytes(session: Session) -> int:
    """Return the input that waits only for the client's next turn."""
    return session.input_bytes() if session.holds & NOT_READING and not session.parser.big_missing else 0


def _registered_bytes(session: Session) -> int:
    """Return the memory of the watched keys and the subscriptions."""
    size = 0
    if session.watched is not None:
        keys = session.watched.keys
        size += _names_bytes(map(itemgetter(1), keys), len(keys), NAME_BYTES)
    if session.subscriptions is not None:
        for kind in (CHANNEL, PATTERN, SHARD_CHANNEL):
            names = session.subscriptions.names[kind]
            size += _names_bytes(iter(names), len(names), PATTERN_BYTES if kind == PATTERN else NAME_BYTES)
    return size


def _names_bytes(names: Iterator[bytes], count: int, entry_bytes: int) -> int:
    """A short first name stands for all. A long one could get a small client disconnected."""
    first = len(next(names, b""))
    lengths = count * first if first <= entry_bytes else first + sum(map(len, names))
    return count * entry_bytes + lengths
