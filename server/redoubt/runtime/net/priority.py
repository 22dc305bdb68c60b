"""Reads the links of replication, the cluster bus and slot migration ahead of the waiting clients.

The event loop serves every ready socket once per iteration. With hundreds of busy clients, each message of a
slot migration would wait for longer than the whole write pause. `redoubt.runtime.loop` therefore polls these
links between two clients, after each `priority-preemptive-poll-interval-us` of client work.

Source of the directive: Valkey 9.2.
"""

from __future__ import annotations

import os
import select
from collections.abc import Callable
from typing import Final

from redoubt.interfaces import Link
from redoubt.state.server import Session
from redoubt.state.wait_reasons import TURN

# As much as the event loop reads at once.
READ_BYTES: Final = 256 * 1024


class PriorityLinks:
    """The connected links that come before clients, by descriptor."""

    def __init__(self) -> None:
        self.links: dict[int, Link] = {}
        self._receivers: dict[int, Callable[[bytes], None]] = {}
        self._poll = select.poll()

    def add(self, descriptor: int, link: Link, receive: Callable[[bytes], None]) -> None:
        self.links[descriptor] = link
        self._receivers[descriptor] = receive
        self._poll.register(descriptor, select.POLLIN)

    def remove(self, descriptor: int) -> None:
        if self.links.pop(descriptor, None) is not None:
            del self._receivers[descriptor]
            self._poll.unregister(descriptor)

    def read(self) -> bool:
        """Deliver the input that has arrived. Return whether there was any."""
        has_input = False
        for descriptor, _ in self._poll.poll(0):
            link = self.links.get(descriptor)
            if link is None or link.is_paused or link.is_closed:
                continue
            try:
                data = os.read(descriptor, READ_BYTES)
            except OSError:
                continue  # The event loop notices the end of a connection by itself.
            if data:
                has_input = True
                self._receivers[descriptor](data)
        return has_input

    def has_unfinished_work(self) -> bool:
        """Return whether a slot import waits for its next time slice or has a reply to send."""
        for link in self.links.values():
            if isinstance(link, Session) and link.is_slot_import and (link.holds & TURN.bit or link.is_dirty):
                return True
        return False
