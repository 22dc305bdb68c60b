"""When the loop comes back for a tick.

One that is overdue, as after a slice of a snapshot, leaves clients a millisecond. It comes sooner once none
has asked for a tenth of that: a timer would have the server sleep through half of a save because somebody
sends a PING now and then.

Owned by `redoubt.runtime.loop`, which says what a tick is.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

CLIENTS_NS: Final = 1_000_000
# A client that sends command after command over a near network asks again within this time.
QUIET_NS: Final = 100_000


class Ticker:
    """The one planned tick of a process."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        tick: Callable[[], None],
        commands_processed: Callable[[], int],
        steady_ns: Callable[[], int] = time.perf_counter_ns,
    ) -> None:
        self.loop = loop
        self.tick = tick
        self.commands_processed = commands_processed
        self.steady_ns = steady_ns
        self._handle: asyncio.Handle | None = None
        # As of the last tick, or of the last look since.
        self._commands = 0
        self._quiet_ns = 0
        self._latest_ns = 0

    def plan(self, delay_ms: int) -> None:
        """Tick after this time, instead of what was planned before."""
        if self._handle is not None:
            self._handle.cancel()
        if delay_ms > 0:
            self._handle = self.loop.call_later(delay_ms / 1000, self._tick)
            return
        now_ns = self.steady_ns()
        self._quiet_ns = now_ns
        self._latest_ns = now_ns + CLIENTS_NS
        self._handle = self.loop.call_soon(self._read_first)

    def _read_first(self) -> None:
        """Have the loop look at the sockets, which it may not have done since the last tick."""
        self._handle = self.loop.call_soon(self._tick_if_quiet)

    def _tick_if_quiet(self) -> None:
        now_ns = self.steady_ns()
        if self.commands_processed() != self._commands:
            self._commands = self.commands_processed()
            self._quiet_ns = now_ns + QUIET_NS
        if now_ns >= min(self._quiet_ns, self._latest_ns):
            self._tick()
        else:
            self._handle = self.loop.call_soon(self._tick_if_quiet)

    def _tick(self) -> None:
        self._commands = self.commands_processed()
        self.tick()
