"""Accounts for client memory, and evicts the largest clients above maxmemory-clients.

`state.client_bytes` is the sum of `Session.occupied_bytes` and of the socket queues that the cgroup charges.
A client is measured in each round of `redoubt.clients.limits`, after a partial write, and after a large
input. INFO reports the sum without visiting the clients. The sum counts against maxmemory, or against the
memory budget if there is a hard limit. Replication links are excluded, so that a lagging replica cannot cause
key evictions on its master.

Under a hard limit, maxmemory-clients does not apply to the request that a client is sending, or to replies
that it is reading. Such replies often refer to stored values, which Redis 8.8 does not count either, and the
memory budget has admitted the rest.

Replication links and CLIENT NO-EVICT clients are never evicted. Source: the Redis documentation of client
eviction.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients import holds, pubsub, watches
from redoubt.clients.client_info import client_line
from redoubt.resp.requests import RequestParser
from redoubt.state.wait_reasons import ABANDONING

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# A client with less pending input than this is measured only by the rounds.
INPUT_BYTES_NOTED: Final = 16 * 1024
# A connection may keep this much input that it has already run.
IDLE_INPUT_BYTES_MAX: Final = 1024
# Linux's default send queue holds this much of a burst of messages, uncounted. Where the server bounds that
# queue, the messages wait in the server instead, and must not cost the subscriber its connection.
SEND_QUEUE_BYTES: Final = 4 * 1024 * 1024
# Longer than a TCP retransmission or a client's pause for garbage collection.
STALLED_MS: Final = 1000

log = logging.getLogger("redoubt")


class ClientMemory:
    """Measures and evicts the clients of one server."""

    def __init__(self, state: ServerState) -> None:
        self.state = state

    def measure(self, session: Session) -> None:
        """Update the client's share of `state.client_bytes`."""
        if session.is_closed:
            return
        if session.is_replica or session.is_master_link:
            set_share(session, 0, 0)
            return
        _release_input(session)
        size = session.occupied_bytes()
        self.state.buffer_peaks.note(session.input_bytes(), session.unsent_bytes)
        if self.state.memory.limit_bytes:
            socket_bytes = self.state.process.socket_bytes(session)
            set_share(session, size + socket_bytes, size - _tolerated_bytes(session))
        else:
            set_share(session, size, size)

    def received(self, session: Session) -> None:
        """Measure a client after input if its input buffer is large or its last measurement was."""
        if not self.state.config.maxmemory_clients and not self.state.memory.limit_bytes:
            return
        _release_input(session)
        if session.input_bytes() > INPUT_BYTES_NOTED or session.buffers.counted_bytes > INPUT_BYTES_NOTED:
            self.measure(session)
            self.evict()

    def evict(self) -> None:
        """Close the largest clients until the total is within the limit."""
        limit = self.state.config.clients_limit_bytes()
        if not limit or self.state.limited_client_bytes <= limit:
            return
        candidates = [session for session in self.state.sessions.values() if may_be_evicted(session)]
        candidates.sort(key=_limited_bytes, reverse=True)
        for session in candidates:
            if self.state.limited_client_bytes <= limit:
                return
            evict(session)


def set_share(session: Session, size_bytes: int, limited_bytes: int) -> None:
    """Record the memory of a client, and the part that maxmemory-clients applies to."""
    state = session.state
    state.client_bytes += size_bytes - session.buffers.counted_bytes
    state.limited_client_bytes += limited_bytes - session.buffers.limited_bytes
    session.buffers.counted_bytes = size_bytes
    session.buffers.limited_bytes = limited_bytes


def evict(session: Session) -> None:
    """Close a client and free its memory at once, because a running command may be waiting for it."""
    state = session.state
    log.info("Evicting client: %s", client_line(session).decode("latin-1"))
    set_share(session, 0, 0)
    state.statistics.evicted_clients += 1
    state.close(session)
    state.process.drop_connection(session)
    session.out.clear()
    session.unsent_bytes = 0
    session.parser = RequestParser()
    holds.drop_input(session)
    session.transaction = None
    watches.unwatch_all(session)
    pubsub.unsubscribe_all(state.pubsub, session)


def may_be_evicted(session: Session) -> bool:
    """Return whether a client may be closed to free memory. After QUIT, a client can still hold output."""
    if session.is_replica or session.is_master_link or session.buffers.is_eviction_exempt:
        return False
    is_running = session is session.state.current or session is session.state.busy_caller
    return not is_running and (not session.is_closed or session.unsent_bytes > 0)


def is_stalled(session: Session) -> bool:
    """Return whether a client has stopped in the middle of reading its output or of sending a request."""
    since_ms = session.state.now_ms - STALLED_MS
    if session.unsent_bytes and session.wait.backlog is not None and not is_listener(session):
        # The client may read only after it has sent its whole pipeline.
        return session.idle_ms() > STALLED_MS
    if session.unsent_bytes:
        return session.sent_ms < since_ms
    is_awaited = session.parser.arguments_missing > 0 and not session.is_paused
    return is_awaited and session.active_ms < since_ms


def is_listener(session: Session) -> bool:
    """Return whether a client's output is other clients' traffic instead of its own replies."""
    return session.subscriptions is not None or session.is_monitor


def _release_input(session: Session) -> None:
    """Free the last read of a client, which the parser would keep until the next one."""
    parser = session.parser
    if parser.position > IDLE_INPUT_BYTES_MAX and not parser.pending_bytes() and not session.is_master_link:
        parser.feed(b"")


def _tolerated_bytes(session: Session) -> int:
    """Return the memory that is exempt from maxmemory-clients. A stalled client may keep one value."""
    if is_listener(session):
        return min(session.unsent_bytes, SEND_QUEUE_BYTES) if session.state.process.charges_sockets else 0
    if is_stalled(session):
        return min(session.unsent_bytes, session.sending_bytes)
    request_bytes = session.parser.gathered_bytes if session.parser.arguments_missing else 0
    if not session.holds & ABANDONING:  # Redis would have run this input instead of buffering it.
        request_bytes += session.wait.backlog_bytes()
    return request_bytes + session.unsent_bytes + sum([len(piece) for piece in session.out])


def _limited_bytes(session: Session) -> int:
    return session.buffers.limited_bytes
