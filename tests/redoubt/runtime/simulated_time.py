"""A fake clock, and an event loop whose timers follow it. Sockets and callbacks stay real."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import uvloop

from redoubt.runtime.clock import Clock
from tests.redoubt.harness import START_MS

# Enough event-loop iterations for a chain of callbacks to finish.
SETTLE_ITERATIONS = 10


class Times:
    """A wall clock and a monotonic clock that the test sets."""

    def __init__(self) -> None:
        self.wall_ms = START_MS
        self.steady_ms = 5_000
        self.asleep_ms = 0

    def pass_by(self, duration_ms: int) -> None:
        self.wall_ms += duration_ms
        self.steady_ms += duration_ms

    def clock(self) -> Clock:
        return Clock(
            lambda: self.wall_ms * 1_000_000,
            lambda: self.steady_ms * 1_000_000,
            lambda: self.asleep_ms * 1_000_000,
        )


class SimulatedLoop(uvloop.Loop):
    """An event loop in which a timer fires only when the test calls `run_next_timer`."""

    def __init__(self) -> None:
        super().__init__()
        self.times = Times()
        self.timers: list[tuple[int, asyncio.Handle]] = []

    def call_later(self, delay: float, callback: Callable[..., object], *args: Any, **_: Any) -> Any:
        handle = asyncio.Handle(callback, args, self)
        self.timers.append((self.times.steady_ms + round(delay * 1000), handle))
        return handle

    def settle(self) -> None:
        """Run the callbacks that are ready. No simulated time passes."""
        for _ in range(SETTLE_ITERATIONS):
            self.run_until_complete(asyncio.sleep(0))

    def run_next_timer(self) -> int:
        """Advance the clock to the earliest timer and run it. Return the milliseconds that passed."""
        pending = sorted(
            (timer for timer in self.timers if not timer[1].cancelled()), key=lambda timer: timer[0]
        )
        assert pending, "no timer is set"
        (due_ms, handle), *self.timers = pending
        passed_ms = max(due_ms - self.times.steady_ms, 0)
        self.times.pass_by(passed_ms)
        self.call_soon(handle._run)
        self.settle()
        return passed_ms
