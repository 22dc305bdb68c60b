"""The INFO fields for the event loop, active expiry, eviction, slow commands and the main thread.

The counters live in `Statistics`, so CONFIG RESETSTAT resets them. Importing this module registers the
fields. Source: https://redis.io/docs/latest/commands/info/
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.command_table.declare import TOTAL_DURATION
from redoubt.data.native.text.info_text import fixed_point
from redoubt.maintenance.dataset import Maintenance
from redoubt.reports import info

if TYPE_CHECKING:
    from redoubt.reports.info import Fields
    from redoubt.state.server import ServerState


def loop(state: ServerState) -> Fields:
    """Return the number and duration of event-loop iterations, and the time spent in commands."""
    counters = state.statistics
    turns = state.rates.loop_turns.per_second()
    return [
        ("eventloop_cycles", counters.loop_turns),
        ("eventloop_duration_sum", counters.loop_us),
        ("eventloop_duration_cmd_sum", TOTAL_DURATION.usec),
        ("instantaneous_eventloop_cycles_per_sec", turns),
        (
            "instantaneous_eventloop_duration_usec",
            state.rates.loop_us.per_second() // max(turns, 1),
        ),
    ]


def expiry(state: ServerState) -> Fields:
    """Return the progress of active expiry and the time spent above maxmemory."""
    maintenance = state.maintenance
    assert isinstance(maintenance, Maintenance)
    counters = state.statistics
    exceeded_ms = state.now_ms - maintenance.exceeded_since_ms if maintenance.exceeded_since_ms else 0
    return [
        ("expired_keys_active", counters.expired_keys_active),
        ("expired_subkeys_active", counters.expired_fields_active),
        ("expired_stale_perc", fixed_point(maintenance.expiry.stale_percent, 2)),
        ("expired_time_cap_reached_count", counters.expiry_limits_reached),
        ("expire_cycle_cpu_milliseconds", counters.expiry_us // 1000),
        ("total_eviction_exceeded_time", counters.exceeded_ms + exceeded_ms),
        ("current_eviction_exceeded_time", exceeded_ms),
    ]


def slow_commands(state: ServerState) -> Fields:
    """Return the number and duration of the commands that reached the slow log."""
    counters = state.statistics
    return [
        ("slowlog_commands_count", counters.slow_commands),
        ("slowlog_commands_time_ms_max", fixed_point(counters.slow_command_us_max / 1000, 2)),
        ("slowlog_commands_time_ms_sum", fixed_point(counters.slow_commands_us / 1000, 2)),
    ]


def thread(state: ServerState) -> Fields:
    """Return the main thread's CPU time, and its time in event-loop iterations, in seconds."""
    system, user = state.process.thread_seconds()
    return [
        ("used_cpu_sys_main_thread", fixed_point(system, 6)),
        ("used_cpu_user_main_thread", fixed_point(user, 6)),
        ("used_active_time_main_thread", fixed_point(state.statistics.loop_us / 1e6, 6)),
    ]


info.register("stats", loop)
info.register("stats", expiry)
info.register("stats", slow_commands)
info.register("cpu", thread)
