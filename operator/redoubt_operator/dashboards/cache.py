"""The rows of the cluster dashboard that show whether a cache is large enough, and for whose keys.

The panels use the members' own metrics. Only the masters of a cluster with an eviction policy report a curve.
"""

from redoubt_operator.dashboards.panels import Json, bars, graph, rate
from redoubt_operator.model.hit_ratio_estimate import FACTORS


def cache_row(labels: str) -> list[Json]:
    """Build the row. `labels` selects the cluster's Pods."""
    idle = f"sum by (le) ({rate('redoubt_evicted_key_idle_seconds_bucket', labels)})"
    return [
        bars(
            "Hit ratio by memory size",
            "Estimated hit ratio with a multiple of the current maxmemory. Where the bars are level, more "
            "memory gains nothing.",
            {_estimate(labels, factor): f"{factor:g}x" for factor in FACTORS},
        ),
        graph(
            "Misses by cause",
            "Estimated misses per second. More memory prevents only the misses on evicted keys.",
            {f"sum by (cause) ({rate('redoubt_cache_misses_total', labels)})": "{{cause}}"},
            is_stacked=True,
        ),
        graph(
            "Idle time of evicted keys",
            "How long an unused key stays in the cache.",
            {f"histogram_quantile(0.5, {idle})": "median", f"histogram_quantile(0.1, {idle})": "p10"},
            unit="s",
        ),
    ]


def prefix_row(labels: str) -> list[Json]:
    """Build the row for the prefixes in the directive key-prefixes."""
    hits, misses, evicted = (
        rate(f"redoubt_key_prefix_{name}_total", labels) for name in ("hits", "misses", "evicted_keys")
    )
    hint = "Declare the prefixes in spec.config.key-prefixes."
    return [
        graph(
            "Hits by key prefix",
            f"Estimated hits per second on masters and replicas. {hint}",
            {f"sum by (prefix) ({hits})": "{{prefix}}"},
        ),
        graph(
            "Misses by key prefix",
            f"Estimated misses per second, by cause. Misses on evicted keys show who lacks memory. {hint}",
            {f"sum by (prefix, cause) ({misses})": "{{prefix}} {{cause}}"},
        ),
        graph(
            "Evictions by key prefix",
            "Estimated evictions per second. A prefix with many evictions and few hits displaces "
            f"the other prefixes. {hint}",
            {f"sum by (prefix) ({evicted})": "{{prefix}}"},
            is_stacked=True,
        ),
    ]


def _estimate(labels: str, factor: float) -> str:
    """Return the query that weights each master's estimate by its reads."""
    reads = f"redoubt_cache_estimate_reads_per_second{{{labels}}}"
    ratio = f'redoubt_cache_estimated_hit_ratio{{{labels},memory_factor="{factor:g}"}}'
    return f"sum({ratio} * ignoring (memory_factor) {reads}) / sum({reads})"
