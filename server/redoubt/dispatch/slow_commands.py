"""Records slow commands in the slow log and the latency monitor.

The dispatcher does not time every command. A run of untimed commands can still be slow, for example because
it freed a huge value or the process was descheduled. Such a run is recorded as its only command, or as "one
of N pipelined commands".

docs/development/performance.md has the measurements.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import FAST, SKIP_SLOWLOG, Row
from redoubt.statistics.latency import COMMAND, FAST_COMMAND

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session
    from redoubt.statistics.latency import LatencyMonitor
    from redoubt.statistics.slowlog import SlowLog

NEVER_US: Final = 1 << 60
# Below this threshold, 61 fast commands together could look slow, so every command is timed.
SAMPLED_THRESHOLD_US_MIN: Final = 1000


class SlowCommands:
    """Applies the slow log and latency monitor thresholds."""

    def __init__(self, state: ServerState, log: SlowLog, monitor: LatencyMonitor) -> None:
        self.state = state
        self.log = log
        self.monitor = monitor
        self.threshold_us = NEVER_US
        state.config.on_change("slowlog-log-slower-than", self.apply_config)
        state.config.on_change("latency-monitor-threshold", self.apply_config)
        self.apply_config()

    def apply_config(self) -> str:
        """Give the dispatcher the lower of the two thresholds."""
        log_us = self.state.config.slowlog_log_slower_than
        monitor_us = self.state.config.latency_monitor_threshold * 1000
        self.threshold_us = min(NEVER_US if log_us < 0 else log_us, monitor_us or NEVER_US)
        self.state.dispatcher.set_slow_threshold(
            self.threshold_us, self.threshold_us < SAMPLED_THRESHOLD_US_MIN
        )
        return ""

    def record(self, ctx: Session, row: Row, argv: list[bytes], duration_us: int) -> None:
        """Record a timed command that reached the threshold."""
        self.monitor.note(FAST_COMMAND if row.flags & FAST else COMMAND, duration_us, self.state.unix_ms())
        if not row.flags & SKIP_SLOWLOG:
            self._log(ctx, argv, duration_us)

    def record_untimed(self, ctx: Session, argv: list[bytes], count: int, duration_us: int) -> None:
        """Record a slow run of `count` untimed commands. `argv` is the last or the next command."""
        self.monitor.note(FAST_COMMAND, duration_us, self.state.unix_ms())
        if count == 1:
            self._log(ctx, argv, duration_us)
        else:
            self._log(ctx, [b"(one of %d pipelined commands up to)" % count, *argv], duration_us)

    def _log(self, ctx: Session, argv: list[bytes], duration_us: int) -> None:
        if 0 <= self.state.config.slowlog_log_slower_than <= duration_us:
            self.log.add(self.state.unix_ms(), ctx.peer, ctx.name, argv, duration_us)
            self.state.statistics.count_slow_command(duration_us)
