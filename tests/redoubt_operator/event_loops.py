"""Event loops for the operator's tests, on which a busy machine trips no timeout.

The operator gives a server one second to reply. A test process can stall for longer than that.
"""

from __future__ import annotations

import asyncio
import selectors
import time
from collections.abc import Coroutine
from types import SimpleNamespace
from typing import Any, Final
from unittest.mock import patch

import uvloop

from redoubt_operator.observe import members

HANG_S: Final = 120.0
ITERATION_S: Final = 0.0001
"""Each iteration takes this long on the idle clock, so that timers also fire in a loop that is never idle."""
STRETCH: Final = 60
LOOP_CLOCK: Final = SimpleNamespace(**vars(time) | {"monotonic": lambda: asyncio.get_running_loop().time()})
"""Replaces the `time` module of code that measures a timeout with `time.monotonic`."""


def run[T](scenario: Coroutine[Any, Any, T]) -> T:
    """Run a scenario whose clients and fake servers share one event loop.

    The loop's clock advances only while the loop waits. A timeout therefore expires only if no fake server
    has anything left to do, however long the work takes.
    """
    with asyncio.Runner(loop_factory=_IdleClockLoop) as runner:
        return runner.run(asyncio.wait_for(scenario, HANG_S))


def run_with_real_servers[T](scenario: Coroutine[Any, Any, T]) -> T:
    """Run a scenario on uvloop, as the operator does, with much longer timeouts for server processes."""
    timeout = asyncio.timeout
    with (
        patch.object(asyncio, "timeout", lambda delay_s: timeout(delay_s and delay_s * STRETCH)),
        patch.object(members, "DEADLINE_S", members.DEADLINE_S * STRETCH),
    ):
        return uvloop.run(asyncio.wait_for(scenario, HANG_S))


class _IdleClock(selectors.DefaultSelector):
    def __init__(self) -> None:
        super().__init__()
        self.now_s = time.monotonic()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self.now_s += ITERATION_S
        if (ready := super().select(0)) or timeout == 0:
            return ready
        began_s = time.monotonic()
        ready = super().select(timeout)
        waited_s = time.monotonic() - began_s
        self.now_s += waited_s if timeout is None else min(waited_s, timeout)
        return ready


class _IdleClockLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._idle_clock = _IdleClock()
        super().__init__(self._idle_clock)

    def time(self) -> float:
        return self._idle_clock.now_s
