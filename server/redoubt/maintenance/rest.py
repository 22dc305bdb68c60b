"""Decides when a server is so quiet that it can sleep through some ticks, and skip its housekeeping.

After a sleep the CPU's caches are cold, so even a tick without work costs as much as a hundred commands. A
server rests when it has had no writes for a while:

- Housekeeping runs once a second. It measures the memory, the tables and the clients, none of which change
  without input.
- If no protocol is in the middle of anything, the next tick waits until a PING or an expiry is due. Any event
  on a connection ends that sleep, so failures are noticed as quickly as ever.
"""

from __future__ import annotations

from typing import Final

from redoubt.state.server import ServerState
from redoubt.state.wait_reasons import KEYS

# Work that follows a write, such as the measurement of tables, has this long at the full rate.
SETTLING_MS: Final = 5_000
RESTING_PERIOD_MS: Final = 1_000
# The other timers count in seconds, such as those of save points and acknowledgments, and may be this late.
SLEEP_MS_MAX: Final = 400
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

    def sleep_until_ms(self, now_ms: int) -> int:
        """Return the latest time for the next tick if no event comes first, or 0 for the regular time."""
        state, replication = self.state, self.state.replication
        has_waits = state.holds.active & ~KEYS.bit != 0 or len(state.blocking.claiming) > 0
        has_heartbeats = state.sites.is_active or replication.synchronous.is_on
        is_linking = replication.is_replica and not replication.link_is_up
        if (
            now_ms - self._busy_ms < SETTLING_MS
            or has_waits
            or has_heartbeats
            or is_linking
            or state.config.timeout
        ):
            return 0
        until_ms = now_ms + SLEEP_MS_MAX
        return until_ms if state.cluster is None else min(until_ms, state.cluster.calm_until_ms(now_ms))
