"""The INFO fields and the metrics of the hard memory limit: real memory, and what the server did about it.

`redoubt.maintenance.memory.governor` produces the values.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.reports import metrics
from redoubt.reports.info import Fields
from redoubt.reports.memory_report import human
from redoubt.reports.metrics import Sample, counter, gauge

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

PRESSURE_NAMES: Final = ("none", "reclaiming", "limiting")

LIMIT: Final = gauge(
    "redoubt_memory_limit_bytes", "Hard memory limit from the cgroup or memory-limit, or 0 if there is none."
)
UNRECLAIMABLE: Final = gauge(
    "redoubt_memory_unreclaimable_bytes", "Memory that counts toward the hard limit, without the page cache."
)
PRESSURE: Final = gauge(
    "redoubt_memory_pressure",
    "0 without pressure, 1 while memory is reclaimed, and 2 while the hard limit of this server or of a "
    "replica makes writes wait, fail or evict keys.",
)
COMPACTED: Final = counter("redoubt_memory_compacted_bytes_total", "Bytes moved to empty sparse pages.")
EVICTED: Final = counter(
    "redoubt_memory_limit_evicted_keys_total",
    "Number of keys evicted below maxmemory because of a hard limit.",
)
REFUSALS: Final = counter(
    "redoubt_memory_limit_refusals_total", "Number of commands refused because of a hard limit."
)
STOPPED: Final = counter(
    "redoubt_memory_limit_stopped_units_total",
    "Number of transactions and scripts that the hard limit stopped after they had written.",
)
WAITED: Final = counter(
    "redoubt_memory_limit_wait_seconds_total", "Time for which writes waited while memory was reclaimed."
)


def limit_fields(state: ServerState, real_bytes: int) -> Fields:
    """Return the fields for INFO memory. `real_bytes` is the unreclaimable memory."""
    memory, statistics = state.memory, state.statistics
    memory.peak_bytes = max(memory.peak_bytes, real_bytes)
    return [
        ("memory_limit", memory.limit_bytes),
        ("memory_limit_human", human(memory.limit_bytes)),
        ("used_memory_unreclaimable", real_bytes),
        ("used_memory_unreclaimable_peak", memory.peak_bytes),
        ("memory_pressure", PRESSURE_NAMES[memory.pressure()]),
        ("memory_dataset_limit", memory.dataset_limit_bytes),
        ("memory_compacted_bytes", statistics.compacted_bytes),
        ("memory_limit_evicted_keys", statistics.limit_evicted_keys),
        ("memory_limit_refusals", statistics.limit_refusals),
        ("memory_limit_stopped_units", statistics.limit_stopped_units),
        ("memory_limit_wait_ms", statistics.limit_wait_ms),
        ("mem_clients_tls", state.tls_bytes),
    ]


def limit_samples(state: ServerState) -> list[Sample]:
    """Collect the metrics of the hard limit."""
    statistics = state.statistics
    return [
        LIMIT.sample(state.memory.limit_bytes),
        UNRECLAIMABLE.sample(state.process.unreclaimable_bytes()),
        PRESSURE.sample(state.memory.pressure()),
        COMPACTED.sample(statistics.compacted_bytes),
        EVICTED.sample(statistics.limit_evicted_keys),
        REFUSALS.sample(statistics.limit_refusals),
        STOPPED.sample(statistics.limit_stopped_units),
        WAITED.sample(statistics.limit_wait_ms / 1000),
    ]


metrics.register(
    limit_samples, [LIMIT, UNRECLAIMABLE, PRESSURE, COMPACTED, EVICTED, REFUSALS, STOPPED, WAITED]
)
