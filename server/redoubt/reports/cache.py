"""The INFO fields and the metrics that report whether a cache is large enough.

`redoubt.maintenance.cache_estimate` produces the values. None of them contains a key name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.reports import metrics
from redoubt.reports.info import Fields
from redoubt.reports.metrics import Sample, counter, distribution, gauge, histogram
from redoubt.statistics.counters import EVICTED_IDLE_BOUNDS_S
from redoubt.statistics.hit_ratio_curve import FACTORS

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

FACTOR_NAMES: Final = [str(factor).removesuffix(".0") for factor in FACTORS]

HIT_RATIO: Final = gauge(
    "redoubt_cache_estimated_hit_ratio",
    "Estimated hit ratio with `memory_factor` times the current maxmemory, from 0.25 to 4. The value for 1 "
    "is measured. 0 for a size that would refuse writes. Absent while there is no estimate.",
)
READS: Final = gauge(
    "redoubt_cache_estimate_reads_per_second",
    "Key lookups per second in the window of the estimate. Use it as the weight when you combine shards.",
)
SETTLED: Final = gauge(
    "redoubt_cache_estimate_settled",
    "1 if the estimate has held for a whole hit-ratio-window, also since the cache became full.",
)
MISSES: Final = counter(
    "redoubt_cache_misses_total",
    "Estimated number of misses by `cause`: evicted, expired, or never_stored, which includes deleted keys.",
)
EVICTED_IDLE: Final = histogram(
    "redoubt_evicted_key_idle_seconds", "Idle time of evicted keys under an LRU, LRM or LFU policy."
)


def cache_fields(state: ServerState) -> Fields:
    """Return the fields of INFO cache."""
    curve, statistics = state.maintenance.hit_ratio_curve, state.statistics
    status = "settled" if curve.is_settled() else "preliminary" if curve.ratios else "collecting"
    if curve.mismatch:
        status = "unreliable"
    fields: Fields = [
        ("hit_ratio_estimate", "off" if state.keyspaces[0].tracking.miniatures is None else status)
    ]
    if curve.mismatch:
        fields.append(("hit_ratio_estimate_mismatch", curve.mismatch))
    for index, ratio in enumerate(curve.ratios):
        fields.append((f"hit_ratio_at_{int(FACTORS[index] * 100)}_percent", f"{ratio:.4f}"))
    for cause, count in _misses(state):
        fields.append((f"misses_{cause}", count))
    average_ms = statistics.evicted_idle_ms // max(sum(statistics.evicted_idle_counts), 1)
    fields.append(("evicted_key_idle_ms_avg", average_ms))
    fields.append(("evicted_key_idle_ms_last", statistics.evicted_idle_ms_last))
    fields.append(("dataset_growth_bytes", state.maintenance.growth.grown_bytes))
    fields.append(("dataset_growth_seconds", state.maintenance.growth.period_ms // 1000))
    fields.append(("dataset_steady_growth_bytes", state.maintenance.growth.steady_bytes()))
    return fields


def cache_samples(state: ServerState) -> list[Sample]:
    """Collect the metrics of the estimate."""
    curve, statistics = state.maintenance.hit_ratio_curve, state.statistics
    samples = [
        HIT_RATIO.sample(round(ratio, 4), f'memory_factor="{FACTOR_NAMES[index]}"')
        for index, ratio in enumerate(curve.ratios)
    ]
    samples += [READS.sample(round(curve.reads_per_s, 2)), SETTLED.sample(int(curve.is_settled()))]
    samples += [MISSES.sample(count, f'cause="{cause}"') for cause, count in _misses(state)]
    bounds = [float(bound) for bound in EVICTED_IDLE_BOUNDS_S]
    idle_s = statistics.evicted_idle_ms / 1000
    return samples + distribution(EVICTED_IDLE, bounds, statistics.evicted_idle_counts, idle_s, "")


def _misses(state: ServerState) -> list[tuple[str, int]]:
    statistics = state.statistics
    return [
        ("evicted", statistics.misses_evicted),
        ("expired", statistics.misses_expired),
        ("never_stored", statistics.misses_never_stored),
    ]


metrics.register(cache_samples, [HIT_RATIO, READS, SETTLED, MISSES, EVICTED_IDLE])
