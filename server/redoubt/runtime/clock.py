"""The server's two clocks: monotonic time for timeouts and leases, and the system clock for expiry.

Expiry times need the system clock, because they must mean the same on other servers and after a restart.
Timeouts need a clock that cannot be set. Otherwise a correction by an hour would detect a dead master an
hour late, or declare all nodes dead at once.

Monotonic time starts at the system clock's value, and NTP slews both clocks alike. They differ only by the
sum of the system clock's steps, so the node needs one reading and an offset (`ServerState.unix_ms`).

Monotonic time includes any suspension of the machine, during which the leases of this server have expired.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

# The resolution of expiry times. A smaller difference between the clocks is not a step.
STEP_NS_MIN: Final = 1_000_000
# Readings that lie further apart were interrupted, and cannot be compared.
READING_NS_MAX: Final = 400_000


def suspended_ns() -> int:
    """Return for how long the machine has been suspended since it booted."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) - time.monotonic_ns()


class Clock:
    """Reads monotonic time, and notices the steps of the system clock."""

    def __init__(
        self,
        wall_ns: Callable[[], int] = time.time_ns,
        steady_ns: Callable[[], int] = time.perf_counter_ns,
        asleep_ns: Callable[[], int] = suspended_ns,
    ) -> None:
        self._wall_ns = wall_ns
        self._steady_ns = steady_ns
        self._asleep_ns = asleep_ns
        self._slept_ns = asleep_ns()
        # The value of `steady_ns` at the last reading.
        self.read_ns = steady_ns()
        self._origin_ns = wall_ns() - self.read_ns
        # The system clock minus monotonic time. `on_step` receives each new value.
        self.offset_ms = 0
        self.on_step: Callable[[int], None] | None = None

    def now_ms(self) -> int:
        """Return monotonic time."""
        self.read_ns = self._steady_ns()
        offset_ns = self._wall_ns() - self.read_ns - self._origin_ns
        if not -STEP_NS_MIN < offset_ns - self.offset_ms * 1_000_000 < STEP_NS_MIN:
            self._follow_step(offset_ns)
        return (self.read_ns + self._origin_ns) // 1_000_000

    def reading_us(self) -> int:
        """Return the last reading in microseconds, without reading the clock again."""
        return (self.read_ns + self._origin_ns) // 1000

    def _follow_step(self, offset_ns: int) -> None:
        sleep_ns = self._asleep_ns() - self._slept_ns
        if sleep_ns >= STEP_NS_MIN:
            self._slept_ns += sleep_ns
            self._origin_ns += sleep_ns
            offset_ns -= sleep_ns
        if self._steady_ns() - self.read_ns <= READING_NS_MAX:  # Otherwise the next reading decides.
            self.offset_ms = (offset_ns + 500_000) // 1_000_000
            if self.on_step is not None:
                self.on_step(self.offset_ms)
