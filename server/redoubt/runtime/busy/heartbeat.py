"""Answers the cluster bus and the health port from inside a script, a transaction or replicated commands.

A node whose work outlasts the node timeout is healthy. Other nodes must not fail it, and the kubelet must
not kill it. Every 100 ms (`redoubt.hooks.long_work`), the heartbeat answers bus PINGs and HTTP requests.
Other bus messages are postponed (`Bus.received_while_busy`). Redis serves its bus only in a script and after
`busy-reply-threshold`, which exceeds a node timeout of three seconds.

A command that cannot be interrupted, such as KEYS, blocks the heartbeat as in Redis. The liveness probe
tolerates two minutes.
"""

from __future__ import annotations

import os
import select
from typing import TYPE_CHECKING, Final

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.transport import POSTPONED_BYTES_MAX, Bus
from redoubt.cluster.model.nodes import BusLink
from redoubt.interfaces import LANE_BUS, Effect, Link, SaveFile
from redoubt.runtime.net.readiness import READABLE, WRITABLE
from redoubt.runtime.net.stream import Stream

if TYPE_CHECKING:
    from redoubt.runtime.loop import Runtime

READ_BYTES: Final = 64 * 1024


def read_stream(descriptor: int, ended: set[int]) -> bytes:
    """Read from a socket, and record EOF in `ended`. The event loop sees the EOF again later."""
    try:
        data = os.read(descriptor, READ_BYTES)
    except BlockingIOError:
        return b""
    except OSError:
        data = b""
    if not data:
        ended.add(descriptor)
    return data


class Heartbeat:
    """Polls the cluster bus and the health port."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        # Bus descriptors that have reached EOF.
        self.ended: set[int] = set()

    def beat(self) -> None:
        """Poll every watched socket once and answer."""
        self.serve_health_port()
        poll = select.poll()
        for descriptor, stream in self.runtime.network.streams.items():
            if descriptor not in self.ended and is_readable_bus_link(stream.link):
                poll.register(descriptor, select.POLLIN)
        now_ms = self.runtime.clock.now_ms()
        for descriptor, _ in poll.poll(0):
            self.read_bus(descriptor, now_ms)
        self.flush()

    def serve_health_port(self) -> None:
        """Accept, answer and close HTTP connections. None of that changes the node."""
        listeners, poller = self.runtime.listeners, self.runtime.network.poller
        port = listeners.health_port
        if port is None:
            return
        for acceptor in listeners.health_acceptors:
            poller.serve(acceptor, READABLE)
        port.is_busy = True
        for connection in list(port.connections):
            transport = connection.transport
            assert transport is not None
            poller.serve(transport, READABLE | WRITABLE)
            if transport.is_ended:
                poller.ended.remove(transport)
                transport.release()
        port.is_busy = False

    def read_bus(self, descriptor: int, now_ms: int) -> None:
        stream = self.runtime.network.streams.get(descriptor)
        if stream is None or not isinstance(stream.link, BusLink):
            return
        data = read_stream(descriptor, self.ended)
        if not data:
            return
        bus = stream.link.owner
        assert isinstance(bus, Bus)
        data = stream.take(data)
        if data:
            bus.received_while_busy(stream.link, data, now_ms)

    def flush(self) -> None:
        """Write nodes.conf, on which a queued vote relies, and then write to the bus.

        Other effects wait. A forked save, for example, would contain half of a transaction.
        """
        state = self.runtime.node.state
        lanes = state.dirty_lanes
        if not lanes[LANE_BUS]:
            return
        promises = [one for one in state.effects if is_config_write(one)]
        state.effects = [one for one in state.effects if not is_config_write(one)]
        self.runtime.perform_each(promises)
        links, lanes[LANE_BUS] = lanes[LANE_BUS], []
        for link in links:
            link.is_dirty = False
            if isinstance(link.handle, Stream):
                link.handle.flush()

    def finish(self) -> None:
        """Schedule the postponed bus messages."""
        self.ended = set()
        self.runtime.loop.call_soon(self.catch_up)

    def catch_up(self) -> None:
        """Process the bus messages that were postponed during the work."""
        for stream in list(self.runtime.network.streams.values()):
            link = stream.link
            if isinstance(link, BusLink) and link.postponed:
                link.owner.received(link, b"", self.runtime.begin_iteration())


def is_config_write(effect: Effect) -> bool:
    """Return whether an effect writes nodes.conf."""
    return isinstance(effect, SaveFile) and isinstance(effect.job, ConfigFile)


def is_readable_bus_link(link: Link | None) -> bool:
    """Return whether a link is an inbound bus link with room for more postponed messages."""
    return (
        isinstance(link, BusLink)
        and link.is_inbound
        and not link.is_closed
        and link.postponed_bytes + link.reader.missing_bytes < POSTPONED_BYTES_MAX
    )
