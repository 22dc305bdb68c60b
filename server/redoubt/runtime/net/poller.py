"""Serves the ready sockets, ends each event-loop iteration, and yields to uvloop when uvloop has work.

A callback of uvloop for each read costs as much as a command. The poller therefore keeps all sockets in an
epoll set of its own, and runs many iterations inside one callback. A request then needs three system calls,
as in Redis: one to wait, one to read and one to write.

uvloop still runs the timers, signals, threads and tasks. The two take turns:

- The poller returns as soon as one of uvloop's timers, callbacks or descriptors is ready.
- uvloop never sleeps, and calls the poller once in each of its own iterations, because it watches an eventfd
  that stays readable. The poller clears that eventfd while it runs, so that uvloop does not look ready.

Do not create a uvloop transport in the server. Such a transport writes only after the poller has returned.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from redoubt.runtime.net.readiness import FLAG_BITS, LOOP_EVENT, READABLE, WRITABLE, Readiness
from redoubt.runtime.reactor import Reactor


class Watched:
    """A socket that the poller can watch."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor  # -1 once the socket is closed
        self.flags = 0  # the events that the poller watches for

    def on_ready(self, flags: int) -> None:
        """Handle an event. A long script may have served the socket since, so an event is only a hint."""
        raise AssertionError

    def on_fault(self) -> None:
        """Keep an exception in `on_ready` from repeating in every iteration."""
        raise AssertionError

    def release(self) -> None:
        """Close the descriptor."""
        raise AssertionError


class Poller:
    """The listening and the connected sockets of the process."""

    def __init__(self, reactor: Reactor) -> None:
        self.reactor = reactor
        self.watched: list[Watched | None] = []  # by descriptor
        # The poller releases these between events, because the node is not reentrant.
        self.ended: list[Watched] = []
        self.lingering: dict[int, Watched] = {}  # by descriptor, oldest first. See `lingering.py`.
        self.is_continuing = False  # the node asked for another iteration before uvloop's turn
        readiness = Readiness(reactor.loop)
        self._change: Callable[[int, int, int], None] = readiness.change
        self._wait: Callable[[bool], list[int]] = readiness.wait
        self._is_loop_due: Callable[[], bool] = readiness.is_loop_due
        self._eventfd = os.eventfd(1, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        reactor.loop.add_reader(self._eventfd, self.run)

    def watch(self, watched: Watched, flags: int) -> None:
        """Set the events that a socket waits for. Raise OSError if the kernel is out of watches."""
        if flags != watched.flags:
            descriptor = watched.descriptor
            while len(self.watched) <= descriptor:
                self.watched.append(None)
            self._change(descriptor, watched.flags, flags)
            watched.flags = flags
            self.watched[descriptor] = watched if flags else None

    def run(self) -> None:
        """Run event-loop iterations until uvloop has work, and at least one."""
        if not self.is_continuing:
            self.finish()  # The output of a tick must not wait for the clients' commands.
        if self._is_loop_due():
            self.iterate()
        else:
            os.eventfd_read(self._eventfd)
            try:
                while self.iterate():
                    pass
            finally:
                os.eventfd_write(self._eventfd, 1)
        self.is_continuing = self.reactor.is_in_iteration

    def iterate(self) -> bool:
        """Wait for events and serve them. Return False if uvloop has work."""
        is_loop_ready = False
        for event in self._wait(not self.reactor.is_in_iteration and not self.ended):
            if event == LOOP_EVENT:
                is_loop_ready = True
                continue
            watched = self.watched[event >> FLAG_BITS]
            if watched is not None:
                self.serve(watched, event & (READABLE | WRITABLE))
            if self.ended:
                self.release_ended()  # A dead BLPOP client must not get the element of the next event.
        self.finish()
        return not is_loop_ready and not self._is_loop_due()

    def serve(self, watched: Watched, flags: int) -> None:
        try:
            watched.on_ready(flags)
        except Exception:
            self.reactor.fault("serving a socket")
            watched.on_fault()

    def finish(self) -> None:
        """End the iteration if one has begun, and release the sockets that have ended."""
        reactor = self.reactor
        if reactor.is_in_iteration:
            reactor.end_iteration()
        if self.ended:
            must_poll_first = reactor.is_in_iteration  # for the fairness between clients
            self.release_ended()
            if reactor.is_in_iteration and not must_poll_first:
                reactor.end_iteration()

    def release_ended(self) -> None:
        ended, self.ended = self.ended, []
        for watched in ended:
            try:
                watched.release()
            except Exception:
                self.reactor.fault("closing a connection")
