"""Decides when a server is so quiet that its housekeeping can run once a second instead of at every tick.

Housekeeping measures the memory, the tables and the clients, and none of these change without input. After a
sleep the CPU's caches are cold, so this work is most of an idle server's CPU time. The timers of the cluster
and of replication run at every tick, and so does expiry.
"""

from __future__ import annotations

from typing import Final

from redoubt.state.server import ServerState

# Work that follows a write, such as the measurement of tables, has this long at the full rate.
SETTLING_MS: Final = 5_000
RESTING_PERIOD_MS: Final = 1_000
# More traffic than this within one tick can leave buffers to watch. Health checks and scrapes have less.
TRAFFIC_BYTES_MAX: Final = 64 * 1024


class Rest:
    """The activity of one server."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self._busy_ms = self._housekept_ms = state.now_ms
        self._changes = 0
        self._traffic_bytes = 0

    def is_housekeeping_due(self, now_ms: int) -> bool:
        """Call this once per tick. Any input makes housekeeping due, because it may have changed a limit."""
        state, statistics = self.state, self.state.statistics
        changes = state.dispatcher.elements_changed + statistics.expired_keys + statistics.evicted_keys
        new_bytes = statistics.net_input_bytes + statistics.net_output_bytes - self._traffic_bytes
        self._traffic_bytes += new_bytes
        is_working = state.scheduler.due_ms != 0 or state.memory.is_tight or state.replication.is_syncing
        if is_working or changes != self._changes or new_bytes > TRAFFIC_BYTES_MAX:
            self._changes, self._busy_ms = changes, now_ms
        if (
            new_bytes
            or now_ms - self._busy_ms < SETTLING_MS
            or now_ms - self._housekept_ms >= RESTING_PERIOD_MS
        ):
            self._housekept_ms = now_ms
            return True
        return False
