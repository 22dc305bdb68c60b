"""Keeps the time that commands see current, without reading the clock for every command.

`state.now_ms` is set once per event-loop iteration. Commands behind a slow command must not see the time from
before it, or a lock with a 200 ms TTL could expire before its reply is sent. The time is therefore refreshed
once it is a millisecond old. The dispatcher notices that for free when it samples durations. Code that makes,
changes or frees a large value in an untimed command calls `Dispatcher.sample_next_command`.

Time is frozen inside a transaction or a script. Without a clock, as in simulations, the time of the iteration
applies. Source: Redis's `commandTimeSnapshot`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# How long a clock reading stays valid. This is the resolution of expiry times.
READING_US_MAX: Final = 1000
# Idle times use a coarse clock that ticks advance. A lag this large advances it immediately.
COARSE_MS: Final = 100
NEVER_US: Final = 1 << 62


class CommandTime:
    """Refreshes `state.now_ms` while the commands of one event-loop iteration run."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.clock_ms: Callable[[], int] | None = None
        self.reading_us: Callable[[], int] | None = None
        self.last_us = 0  # the monotonic time of the last TIME
        # `state.now_ms` is stale once the duration clock reaches this value.
        self.refresh_at_us = NEVER_US

    def set_clock(self, clock_ms: Callable[[], int], reading_us: Callable[[], int] | None = None) -> None:
        """Use the clock that also gives the node the time of each iteration.

        `reading_us` returns that clock's last reading in microseconds.
        """
        self.clock_ms = clock_ms
        self.reading_us = reading_us
        self.refresh_at_us = 0

    def begin_turn(self, now_us: int) -> None:
        """Record that the clock was just read for a new iteration."""
        self.refresh_at_us = now_us + READING_US_MAX

    def invalidate(self) -> None:
        """Force a refresh before the next command."""
        if self.clock_ms is not None:
            self.refresh_at_us = 0

    def unix_us(self, is_frozen: bool) -> int:
        """Return the Unix time in microseconds. `is_frozen` applies inside a transaction or a script."""
        if self.clock_ms is not None and not is_frozen:
            self.state.now_ms = self.clock_ms()
        now_ms = self.state.now_ms
        now_us = now_ms * 1000 if self.reading_us is None else self.reading_us()
        if now_us // 1000 != now_ms:
            # The clock was read again since this script began, so keep the script's earlier time.
            now_us = self.last_us if self.last_us // 1000 == now_ms else now_ms * 1000
        self.last_us = now_us
        return now_us + self.state.clock_offset_ms * 1000

    def refresh(self, now_us: int) -> int:
        """Read the clock and return the Unix time. `now_us` is the current value of the duration clock."""
        state = self.state
        if self.clock_ms is not None:
            state.now_ms = self.clock_ms()
            now_ms = state.unix_ms()
            self.refresh_at_us = now_us + READING_US_MAX
            if now_ms - state.keyspaces[0].clock_ms >= COARSE_MS:
                state.keyspaces[0].tracking.set_clock(state.now_ms, state.clock_offset_ms)
                for keyspace in state.keyspaces:
                    keyspace.clock_ms = now_ms
        return state.unix_ms()
