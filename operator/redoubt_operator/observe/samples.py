"""Parse a server's metrics and compute rates from recent scrapes.

The text is scanned line by line, which costs a hundredth of a full parse. A rate is the difference between
the oldest and the newest scrape kept. The series names are those of redis_exporter, which the server follows.
"""

from __future__ import annotations

import re
from array import array
from collections import deque
from math import inf
from operator import lt, sub
from typing import Final

from redoubt_operator.model.hit_ratio_estimate import FACTORS, HitRatioEstimate
from redoubt_operator.model.sample import NO_SLOT, Sample, SlotShare
from redoubt_operator.model.slots import SLOTS as SLOT_COUNT

# With a scrape every 5 s, rates cover the last minute.
SCRAPES_KEPT: Final = 13
# A server's counters have 64 bits. Sums and rates of such values stay finite.
VALUE_MAX: Final = 2.0**64

USED: Final = "redis_memory_used_bytes"
LIMIT: Final = "redis_memory_max_bytes"
KEYS: Final = "redis_db_keys"
FIRST_DATABASE: Final = 'db="db0"'
KEYS_OUTSIDE_DB0: Final = "redis_db_keys of other databases"  # Derived here, not exported by servers.
EVICTED: Final = "redis_evicted_keys_total"
EXPIRED: Final = "redis_expired_keys_total"
COMMANDS: Final = "redis_commands_processed_total"
HITS: Final = "redis_keyspace_hits_total"
MISSES: Final = "redis_keyspace_misses_total"
ERRORS: Final = "redis_errors_total"  # Only the series with OOM_LABEL is read.
OOM_LABEL: Final = 'err="OOM"'
CLIENTS: Final = "redis_connected_clients"
CLIENTS_MAX: Final = "redis_max_clients"
OFFSET: Final = "redis_master_repl_offset"
SLOTS: Final = "redoubt_cluster_slots"
SYNCED: Final = "redoubt_replica_synced"
REPLICAS: Final = "redis_connected_slaves"
SAVED: Final = "redis_rdb_last_bgsave_status"
LOGS: Final = "redis_aof_enabled"
LOGGED: Final = "redis_aof_last_write_status"
REWRITTEN: Final = "redis_aof_last_bgrewrite_status"
DEGRADED: Final = "redoubt_synchronous_degraded"
BLOCKED: Final = "redoubt_synchronous_blocked"
EXPIRING: Final = "redis_db_keys_expiring"
INSTANCE: Final = "redis_instance_info"  # Only the start of its policy label is read.
EVICTS_ALL: Final = 'maxmemory_policy="allkeys-'
EVICTS_VOLATILE: Final = 'maxmemory_policy="volatile-'
# Older servers lack these series.
IN_SYNC: Final = "redoubt_replicas_in_sync"
SYMPTOM: Final = "redoubt_cluster_symptom"
BUSY: Final = "redoubt_script_busy"
WRITES_REFUSED: Final = "redoubt_cluster_writes_refused"
HARD_LIMIT: Final = "redoubt_memory_limit_bytes"
UNRECLAIMABLE: Final = "redoubt_memory_unreclaimable_bytes"
PRESSURE: Final = "redoubt_memory_pressure"
PRESSURE_LIMITING: Final = 2
LIMIT_EVICTED: Final = "redoubt_memory_limit_evicted_keys_total"
LIMIT_REFUSED: Final = "redoubt_memory_limit_refusals_total"
LIMIT_WAITED: Final = "redoubt_memory_limit_wait_seconds_total"
THROTTLED: Final = "redoubt_replication_write_throttle_seconds_total"
COMPRESSION_SAVED: Final = "redoubt_compression_saved_bytes"
USER_CLIENTS: Final = "redoubt_user_connections"
ESTIMATE: Final = "redoubt_cache_estimated_hit_ratio"  # Its series are kept apart, under their labels.
ESTIMATE_LABELS: Final = tuple(f'memory_factor="{factor:g}"' for factor in FACTORS)
ESTIMATE_READS: Final = "redoubt_cache_estimate_reads_per_second"
ESTIMATE_SETTLED: Final = "redoubt_cache_estimate_settled"
LARGEST_SLOT: Final = ("redoubt_cluster_largest_slot", "redoubt_cluster_largest_slot_ratio")
BUSIEST_SLOT: Final = ("redoubt_cluster_busiest_slot", "redoubt_cluster_busiest_slot_ratio")
# Derived here. The name of the user with the most connections follows this prefix.
TOP_USER: Final = "connections of "
SERIES: Final = (
    *(USED, LIMIT, KEYS, EVICTED, EXPIRED, COMMANDS, HITS, MISSES, CLIENTS, OFFSET, SLOTS, SYNCED),
    *(SAVED, LOGGED, REWRITTEN, ERRORS, DEGRADED, BLOCKED, CLIENTS_MAX, REPLICAS, BUSY, WRITES_REFUSED),
    *(HARD_LIMIT, UNRECLAIMABLE, PRESSURE, LIMIT_EVICTED, LIMIT_REFUSED, LIMIT_WAITED, THROTTLED),
    *(LOGS, USER_CLIENTS, ESTIMATE, ESTIMATE_READS, ESTIMATE_SETTLED, IN_SYNC, SYMPTOM, EXPIRING, INSTANCE),
    COMPRESSION_SAVED,
    *LARGEST_SLOT,
    *BUSIEST_SLOT,
)
_COUNTERS: Final = (
    *(EVICTED, EXPIRED, COMMANDS, HITS, MISSES, ERRORS),
    *(LIMIT_EVICTED, LIMIT_REFUSED, LIMIT_WAITED, THROTTLED),
)
# Interns the names, because the scrapes of thousands of Pods stay in memory.
_NAMES: Final = {name: name for name in SERIES}
_ESCAPE: Final = re.compile(r"\\(.)")
QUERY: Final = "&".join(f"name[]={name}" for name in SERIES)


def read_series(text: str) -> dict[str, float]:
    """Sum each known series over all its labels. Invalid lines are skipped."""
    values: dict[str, float] = {}
    top_user = (0.0, "")
    for line in text.splitlines():
        if not line or line[0] == "#":
            continue
        name_end = line.find("{")
        labels_end = line.rfind("}")
        name = _NAMES.get(line[:name_end] if name_end > 0 else line.partition(" ")[0])
        if name is None or (name == ERRORS and OOM_LABEL not in line):
            continue
        rest = (line[labels_end + 1 :] if name_end > 0 else line[len(name) :]).split()
        try:
            value = float(rest[0])
        except IndexError, ValueError:
            continue
        if not abs(value) <= VALUE_MAX:  # NaN fails every comparison.
            continue
        values[name] = values.get(name, 0.0) + value
        if name == KEYS and FIRST_DATABASE not in line:
            values[KEYS_OUTSIDE_DB0] = values.get(KEYS_OUTSIDE_DB0, 0.0) + value
        elif name == ESTIMATE:
            values |= {label: value for label in ESTIMATE_LABELS if label in line}
        elif name == INSTANCE:
            values |= {label: value for label in (EVICTS_ALL, EVICTS_VOLATILE) if label in line}
        elif name == USER_CLIENTS:
            top_user = max(top_user, (value, line[name_end:labels_end].partition('"')[2][:-1]))
    if top_user[0]:
        values[TOP_USER + _ESCAPE.sub(r"\1", top_user[1])] = top_user[0]
    return values


class History:
    """One Pod's newest scrape, and its counters from the last minute."""

    def __init__(self) -> None:
        self._newest: dict[str, float] = {}
        # The scrape time, then the counters.
        self._counters: deque[array[float]] = deque(maxlen=SCRAPES_KEPT)

    def add(self, taken_at_s: float, values: dict[str, float]) -> None:
        """Add a scrape. A decreased counter means a restart, which clears the history."""
        counters = array("d", [taken_at_s, *(values.get(name, 0.0) for name in _COUNTERS)])
        if self._counters and any(map(lt, counters[1:], self._counters[-1][1:], strict=False)):
            self._counters.clear()
        self._counters.append(counters)
        self._newest = values

    def forget_before(self, oldest_s: float) -> None:
        """Drop older scrapes, but keep two so that rates exist when scrapes are rare."""
        while len(self._counters) > 2 and self._counters[0][0] < oldest_s:
            self._counters.popleft()

    def sample(self) -> Sample | None:
        """Return the newest scrape with its rates. The caller adds the replication lag."""
        if not self._counters:
            return None
        last, taken_at_s = self._newest, self._counters[-1][0]
        elapsed_s, *grown = map(sub, self._counters[-1], self._counters[0], strict=False)
        growth = dict(zip(_COUNTERS, grown, strict=True))

        def rate(name: str) -> float:
            return growth[name] / elapsed_s if elapsed_s > 0 else 0.0

        top_user = next((name for name in last if name.startswith(TOP_USER)), "")
        hits = growth[HITS]
        lookups = hits + growth[MISSES]
        return Sample(
            taken_at_s=taken_at_s,
            used_memory_bytes=int(last.get(USED, 0.0)),
            maxmemory_bytes=int(last.get(LIMIT, 0.0)),
            keys=int(last.get(KEYS, 0.0)),
            keys_outside_db0=int(last.get(KEYS_OUTSIDE_DB0, 0.0)),
            evicted_keys=int(last.get(EVICTED, 0.0)),
            evicted_per_s=rate(EVICTED),
            expired_per_s=rate(EXPIRED),
            commands_per_s=rate(COMMANDS),
            oom_errors_per_s=rate(ERRORS),
            hit_ratio=hits / lookups if lookups > 0 else None,
            connected_clients=int(last.get(CLIENTS, 0.0)),
            max_clients=int(last.get(CLIENTS_MAX, 0.0)),
            top_user=top_user.removeprefix(TOP_USER),
            top_user_connections=int(last.get(top_user, 0.0)),
            is_save_failed=last.get(SAVED) == 0.0,
            is_aof_failed=last.get(LOGS) != 0.0 and 0.0 in (last.get(LOGGED), last.get(REWRITTEN)),
            memory_limit_bytes=int(last.get(HARD_LIMIT, 0.0)),
            unreclaimable_bytes=int(last.get(UNRECLAIMABLE, 0.0)),
            is_limiting_writes=last.get(PRESSURE) == PRESSURE_LIMITING,
            limit_evicted_per_s=rate(LIMIT_EVICTED),
            limit_refusals_per_s=rate(LIMIT_REFUSED),
            limit_wait_share=rate(LIMIT_WAITED),
            throttled_share=rate(THROTTLED),
            lookups_per_s=rate(HITS) + rate(MISSES),
            estimate=_estimate(last),
            evictable_share=_evictable_share(last),
            largest_slot=_slot_share(last, LARGEST_SLOT),
            busiest_slot=_slot_share(last, BUSIEST_SLOT),
            saved_bytes=int(last.get(COMPRESSION_SAVED, 0.0)),
        )

    def newest(self, name: str) -> float | None:
        """Return the newest value of a series."""
        return self._newest.get(name)


def _estimate(values: dict[str, float]) -> HitRatioEstimate | None:
    ratios = tuple(values.get(label, -1.0) for label in ESTIMATE_LABELS)
    reads_per_s = values.get(ESTIMATE_READS, 0.0)
    if not (0 < reads_per_s < inf and all(0 <= ratio <= 1 for ratio in ratios)):
        return None
    return HitRatioEstimate(ratios, reads_per_s, is_settled=bool(values.get(ESTIMATE_SETTLED)))


def _evictable_share(values: dict[str, float]) -> float:
    if EVICTS_VOLATILE in values:
        return min(max(values.get(EXPIRING, 0.0), 0.0) / max(values.get(KEYS, 0.0), 1.0), 1.0)
    return float(EVICTS_ALL in values)


def _slot_share(values: dict[str, float], names: tuple[str, str]) -> SlotShare:
    slot, share = (values.get(name, 0.0) for name in names)
    return SlotShare(int(slot), share) if 0 <= slot < SLOT_COUNT and 0 < share <= 1 else NO_SLOT
