"""Notices that a client has closed its connection while the server does not read from the connection.

A wait can pause a stream for a minute, and the event loop does not watch a paused socket.
`redoubt.runtime.net.stream` registers such sockets here. The kernel reports the end of the input even behind
unread bytes, but only after the receive buffer has had room for all of those bytes.
"""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable


class Hangups:
    """The watched sockets, by descriptor. Each is reported once."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._callbacks: dict[int, Callable[[], None]] = {}
        self._epoll = select.epoll()
        loop.add_reader(self._epoll.fileno(), self._report)

    def watch(self, descriptor: int, on_hangup: Callable[[], None]) -> None:
        if descriptor in self._callbacks:
            return
        try:
            self._epoll.register(descriptor, select.EPOLLRDHUP)
        except OSError:
            return  # The kernel is out of watches. The next iteration tries again.
        self._callbacks[descriptor] = on_hangup

    def forget(self, descriptor: int) -> None:
        if self._callbacks.pop(descriptor, None) is not None:
            try:
                self._epoll.unregister(descriptor)
            except OSError:
                pass  # Closing the socket has removed the watch.

    def _report(self) -> None:
        for descriptor, _ in self._epoll.poll(0):
            on_hangup = self._callbacks.get(descriptor)
            if on_hangup is not None:
                self.forget(descriptor)
                on_hangup()
