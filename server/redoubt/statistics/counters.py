"""The counters behind INFO stats and the metrics.

Each component increments its own counters. The counters are not persisted or replicated.
"""

from __future__ import annotations

from typing import Final

# Redis's ERRORSTATS_LIMIT. Scripts can invent error codes, so their number must be bounded.
ERROR_CODES_MAX: Final = 128
# The buckets of the idle time of evicted keys, from a second to a week.
EVICTED_IDLE_BOUNDS_S: Final = [1, 10, 60, 300, 900, 3600, 21_600, 86_400, 604_800]


class Statistics:
    """Counters since the start or the last CONFIG RESETSTAT."""

    def __init__(self) -> None:
        self.connections_received = 0
        self.connections_rejected = 0
        self.commands_processed = 0
        self.net_input_bytes = 0
        self.net_output_bytes = 0
        # Replication traffic. The output is also included in `net_output_bytes`.
        self.net_repl_input_bytes = 0
        self.net_repl_output_bytes = 0
        self.payloads_checked = 0  # RESTORE payloads that were fully validated
        # Event-loop iterations and their total duration.
        self.loop_turns = 0
        self.loop_us = 0
        # The time spent in active expiry, and how often a cycle stopped at its limit.
        self.expiry_us = 0
        self.expiry_limits_reached = 0
        self.exceeded_ms = 0  # the time above maxmemory, excluding a period that is still running
        self.keyspace_hits = 0
        self.keyspace_misses = 0
        # The misses by cause, while `redoubt.maintenance.cache_estimate` runs.
        self.misses_evicted = 0
        self.misses_expired = 0
        self.misses_never_stored = 0
        # The idle time of evicted keys: a histogram, the sum, and the latest value.
        self.evicted_idle_counts = [0] * (len(EVICTED_IDLE_BOUNDS_S) + 1)
        self.evicted_idle_ms = 0
        self.evicted_idle_ms_last = 0
        self.expired_keys = 0
        self.expired_fields = 0
        # The part of these two counters that active expiry deleted.
        self.expired_keys_active = 0
        self.expired_fields_active = 0
        self.evicted_keys = 0
        self.evicted_clients = 0
        self.evicted_scripts = 0
        # What the hard memory limit has caused. The evictions are also included in `evicted_keys`.
        self.compacted_bytes = 0
        self.limit_evicted_keys = 0
        self.limit_refusals = 0
        self.limit_stopped_units = 0
        self.limit_wait_ms = 0
        # All entries that the slow log has received, including those that it has dropped since.
        self.slow_commands = 0
        self.slow_commands_us = 0
        self.slow_command_us_max = 0
        self.error_replies = 0
        self.authentications_denied = 0
        self.acl_commands_denied = 0
        self.acl_keys_denied = 0
        self.acl_channels_denied = 0
        self.acl_databases_denied = 0
        self.acl_certificates_denied = 0
        self.sync_full = 0
        self.sync_partial_ok = 0
        self.sync_partial_err = 0
        self.reads_processed = 0
        self.writes_processed = 0
        self.output_limit_disconnections = 0
        self.query_limit_disconnections = 0
        # Error replies by code, such as ERR or WRONGTYPE, for INFO errorstats.
        self.errors_by_code: dict[bytes, int] = {}

    def count_slow_command(self, duration_us: int) -> None:
        self.slow_commands += 1
        self.slow_commands_us += duration_us
        self.slow_command_us_max = max(self.slow_command_us_max, duration_us)

    def count_error(self, code: bytes) -> None:
        self.error_replies += 1
        codes = self.errors_by_code
        if code in codes or len(codes) < ERROR_CODES_MAX:
            codes[code] = codes.get(code, 0) + 1

    def count_evicted_idle(self, idle_ms: int) -> None:
        """Record the idle time of an evicted key."""
        index = 0
        while index < len(EVICTED_IDLE_BOUNDS_S) and idle_ms > EVICTED_IDLE_BOUNDS_S[index] * 1000:
            index += 1
        self.evicted_idle_counts[index] += 1
        self.evicted_idle_ms += idle_ms
        self.evicted_idle_ms_last = idle_ms
