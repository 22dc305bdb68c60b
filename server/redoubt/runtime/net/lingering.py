"""Keeps the socket of a closed connection open until the peer has closed it too.

A busy client sends its next commands before it reads. A closed socket answers them with a reset, and the
client's kernel or library then drops the unread replies. The client repeats commands that have already run.
`Transport.close` therefore ends only the output, and this module discards the remaining input.

The session has ended by then, so a lingering socket does not count as a client.

Source: RFC 9112, section 9.6.
"""

from __future__ import annotations

import os
from typing import Final

from redoubt.runtime.net.poller import Poller, Watched
from redoubt.runtime.net.readiness import READABLE
from redoubt.runtime.net.receiving import receive

# Long enough for a client's garbage collection or a few retransmissions.
LINGER_S: Final = 5.0
# Bounds the kernel's memory for clients that are refused in a loop. The oldest socket is closed first.
SOCKETS_MAX: Final = 1024


def linger(poller: Poller, descriptor: int) -> None:
    """Take over a descriptor whose output has ended."""
    if len(poller.lingering) >= SOCKETS_MAX:
        free_descriptor(poller)
    lingering = LingeringSocket(poller, descriptor)
    poller.lingering[descriptor] = lingering
    try:
        poller.watch(lingering, READABLE)
    except OSError:
        lingering.release()


def free_descriptor(poller: Poller) -> bool:
    """Close the oldest lingering socket. Return False if there is none."""
    if not poller.lingering:
        return False
    next(iter(poller.lingering.values())).release()
    return True


class LingeringSocket(Watched):
    """Discards input until its end or the timeout."""

    def __init__(self, poller: Poller, descriptor: int) -> None:
        super().__init__(descriptor)
        self.poller = poller
        self.timeout = poller.reactor.loop.call_later(LINGER_S, self.release)

    def on_ready(self, flags: int) -> None:
        try:
            data = receive(self.descriptor)
        except OSError:
            data = b""
        if data is not None and len(data) == 0:
            self.release()

    def on_fault(self) -> None:
        self.release()

    def release(self) -> None:
        if self.descriptor >= 0:
            self.timeout.cancel()
            self.poller.watch(self, 0)
            del self.poller.lingering[self.descriptor]
            os.close(self.descriptor)
            self.descriptor = -1
