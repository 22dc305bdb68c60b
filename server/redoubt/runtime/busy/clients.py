"""Serves other clients from inside a script that has exceeded busy-reply-threshold.

The event loop is not reentrant, so this module polls the sockets itself. That includes the listeners, because
SCRIPT KILL often comes on a new connection. Nearly all commands get a BUSY error.

The usual output order applies: writes from before the script go to the replicas first, then replies go out.
The script's own writes and its caller's output stay buffered, and the master's stream waits.
`redoubt.runtime.busy.heartbeat` serves the cluster bus and the health port.

Source: Redis's processEventsWhileBlocked.
"""

from __future__ import annotations

import os
import select
from typing import TYPE_CHECKING, Final

from redoubt.interfaces import LANE_CLIENT, LANE_REPLICA, Link
from redoubt.runtime.busy.heartbeat import Heartbeat, read_stream
from redoubt.runtime.net.readiness import READABLE
from redoubt.runtime.net.stream import Stream
from redoubt.state.server import Session

if TYPE_CHECKING:
    from redoubt.runtime.loop import Runtime

# The limit on handshake steps per poll.
HANDSHAKE_STEPS_MAX: Final = 16


class BusyService:
    """Serves other clients while a script runs."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        # Descriptors that have reached EOF.
        self.ended: set[int] = set()
        self.heartbeat = Heartbeat(runtime)

    def serve(self, caller: Link) -> None:
        """Poll every socket once, run the commands that arrived, and send the replies."""
        state = self.runtime.node.state
        current = state.current
        now_ms = state.now_ms
        state.busy_caller = caller
        poll = select.poll()
        acceptors = {one.descriptor: one for one in self.runtime.listeners.for_clients()}
        for descriptor in acceptors:
            poll.register(descriptor, select.POLLIN)
        for descriptor, stream in self.runtime.network.streams.items():
            if stream.link is not caller and self.is_served(descriptor, stream):
                poll.register(descriptor, select.POLLIN)
        for descriptor, _ in poll.poll(0):
            if descriptor in acceptors:
                acceptors[descriptor].on_ready(READABLE)
            else:
                self.read(descriptor)
        self.runtime.network.handshakes.do_steps(HANDSHAKE_STEPS_MAX)
        self.flush(caller)
        state.busy_caller = None
        state.current = current
        state.now_ms = now_ms
        if self.runtime.exit_code >= 0:
            self.runtime.clean_up()
            os._exit(self.runtime.exit_code)  # SHUTDOWN NOSAVE: the script must not continue

    def is_served(self, descriptor: int, stream: Stream) -> bool:
        """Return whether to read from a stream."""
        link = stream.link
        return (
            isinstance(link, Session)
            and stream.is_reading
            and not link.is_master_link
            and not link.is_closed
            and descriptor not in self.ended
        )

    def read(self, descriptor: int) -> None:
        stream = self.runtime.network.streams.get(descriptor)
        if stream is None:
            return
        data = read_stream(descriptor, self.ended)
        if data:
            stream.data_received(data)

    def flush(self, caller: Link) -> None:
        """Perform pending effects, then write to replicas, then to all clients except the caller."""
        state = self.runtime.node.state
        self.runtime.perform_pending()
        self.runtime.flush_stream()
        self.flush_lane(LANE_REPLICA, caller)
        is_held = state.replication.holds_replies()
        self.runtime.hold_late_replies()
        if not is_held:
            self.flush_lane(LANE_CLIENT, caller)

    def flush_lane(self, number: int, caller: Link) -> None:
        lanes = self.runtime.node.state.dirty_lanes
        links, lanes[number] = lanes[number], []
        for link in links:
            handle = link.handle
            if link is caller:
                lanes[number].append(link)
            else:
                link.is_dirty = False
                if isinstance(handle, Stream):
                    handle.flush()

    def finish(self) -> None:
        """Leave the sockets to the event loop again."""
        self.heartbeat.finish()
        self.ended = set()
