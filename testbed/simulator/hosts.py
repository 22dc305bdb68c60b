"""The hosts of a simulation, and the connections between them.

These classes only hold state. `world` runs the hosts and delivers their traffic.
"""

from __future__ import annotations

from collections.abc import Callable

from redoubt.interfaces import Link
from redoubt.node import Node
from testbed.simulator.page_cache import PageCache

# The address of test clients, for cuts and delays.
CLIENTS = "client"


class Clock:
    """The monotonic clock of a machine, as a function of the world's time."""

    def __init__(self) -> None:
        self._percent = 100
        self._since_ms = 0
        self._reading_ms = 0

    def drift(self, percent: int, world_ms: int) -> None:
        """Run fast by this percentage from now on, or slow if the percentage is negative."""
        self._reading_ms, self._since_ms, self._percent = self.read(world_ms), world_ms, 100 + percent

    def read(self, world_ms: int) -> int:
        return self._reading_ms + (world_ms - self._since_ms) * self._percent // 100

    def wait_ms(self, due_ms: int, world_ms: int) -> int:
        """Return the world's time until this clock shows `due_ms`."""
        return -((self.read(world_ms) - due_ms) * 100 // self._percent)


class Stream:
    """A TCP connection between two hosts, or between a test client and a host."""

    def __init__(self, near: End, far: End) -> None:
        self.ends = (near, far)
        near.other, far.other = far, near


class End:
    """One end of a stream: the host's link, or a test client's inbox."""

    __slots__ = (
        "address",
        "deliver_ms",
        "host",
        "inbox",
        "incarnation",
        "is_closed",
        "link",
        "on_arrival",
        "other",
    )

    def __init__(self, host: Host | None, link: Link | None) -> None:
        self.host = host
        self.address = host.address if host else CLIENTS
        self.link = link
        self.incarnation = host.incarnation if host else 0
        self.inbox = b""  # The bytes that a test client has received.
        # Called when a test client receives data or its stream ends.
        self.on_arrival: Callable[[], None] | None = None
        self.is_closed = False
        self.deliver_ms = 0  # The arrival time of the last event, which keeps the stream in order.
        self.other: End

    def is_alive(self) -> bool:
        """Return whether the process that opened this end still runs."""
        return self.host is None or (self.host.node is not None and self.host.incarnation == self.incarnation)


class Host:
    """One address, with a persistent disk and at most one process."""

    def __init__(self, address: str, config: dict[str, str]) -> None:
        self.address = address
        self.config = config
        self.disk: dict[str, bytes] = {}
        self.page_cache = PageCache()
        # Temporary files, which do not outlive the process.
        self.drafts: dict[str, bytes] = {}
        self.node: Node | None = None
        self.incarnation = 0
        self.listening: set[int] = set()
        self.ends: dict[End, None] = {}
        self.clock = Clock()
        self.is_frozen = False
        self.is_off = False
        self.is_disk_stalled = False
        self.is_blocked = False  # The process is frozen inside a write to the stalled disk.
        self.fsync_ms = 0  # The duration of a background fsync.
        self.tickers = 0  # A generation counter. Rescheduling or thawing cancels the earlier tick.
        self.tick_due_ms = 0
        self.deferred: list[Callable[[], None]] = []
        self.exit_code: int | None = None
        # The number of socket writes so far, and the write at which to kill the process. Earlier writes of
        # that event-loop iteration are delivered, and later writes are not.
        self.sends = 0
        self.dies_at_send = -1
        self.is_dying = False
