"""The state of the current event-loop iteration, which socket and file callbacks share.

An iteration begins with the first event after the loop has slept: input, a tick or a closed connection. The
clock is read once at that moment. Every callback calls `begin_iteration` before it passes anything to the
node. `redoubt.runtime.net.poller` then calls `end_iteration`, which `redoubt.runtime.loop` implements.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from redoubt.runtime.clock import Clock

if TYPE_CHECKING:
    from redoubt.node import Node


class Reactor:
    """A node, its event loop, and the clock reading of the current iteration."""

    def __init__(self, node: Node, loop: asyncio.AbstractEventLoop, clock: Clock) -> None:
        self.node = node
        self.loop = loop
        self.clock = clock
        self.config = node.state.config
        self.statistics = node.state.statistics
        clock.on_step = node.clock_stepped
        node.clock_stepped(clock.offset_ms)
        self.now_ms = self.clock.now_ms()
        node.dispatcher.time.set_clock(self.read_clock, clock.reading_us)
        self.is_in_iteration = False
        self.iteration_began_ns = self.clock.read_ns
        self.clients_began_us = 0  # the start of the iteration, or the end of the latest `serve_priority`
        node.state.faults.are_survived = True
        self.tasks: set[asyncio.Task[None]] = set()

    def begin_iteration(self) -> int:
        """Return the clock reading of the current iteration, starting an iteration if necessary."""
        self.node.dispatcher.batch_end_us = 0  # the previous batch's end time does not apply here
        if not self.is_in_iteration:
            self.is_in_iteration = True
            self.now_ms = self.clock.now_ms()
            self.iteration_began_ns = self.clock.read_ns
            self.clients_began_us = self.iteration_began_ns // 1000
            self.node.dispatcher.time.begin_turn(self.clients_began_us)
        return self.now_ms

    def end_iteration(self) -> None:
        """Finish the iteration. The subclass must clear `is_in_iteration`."""
        raise AssertionError

    def serve_priority(self) -> None:
        """Serve the links that come before clients, in the middle of a long iteration."""
        raise AssertionError

    def read_clock(self) -> int:
        """Read the clock again during a long iteration. Later callbacks get the new reading."""
        self.now_ms = self.clock.now_ms()
        return self.now_ms

    def spawn(self, work: Any) -> None:
        """Run a coroutine as a task, and keep a reference to the task."""
        task = self.loop.create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    def fault(self, where: str) -> None:
        """Log an internal error that a callback caught. The server continues."""
        self.node.state.faults.report(where)
