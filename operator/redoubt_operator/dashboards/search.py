"""The row of search panels: index memory, backfill progress and query latency.

The cluster dashboard and the member dashboard both end with this row. A server without indexes has no series.
"""

from redoubt_operator.dashboards.panels import Json, graph, rate


def search_row(selector: str) -> list[Json]:
    """Build the row for the Pods that these labels select."""
    durations = f"sum by (le) ({rate('redoubt_search_query_duration_seconds_bucket', selector)})"
    return [
        graph(
            "Search index memory",
            "Memory of each index, summed over the Pods. Index memory counts toward maxmemory.",
            {f"sum by (index) (redoubt_search_index_bytes{{{selector}}})": "{{index}}"},
            unit="bytes",
        ),
        graph(
            "Search backfill progress",
            "Share of the existing keys that each index has scanned, on the slowest Pod.",
            {f"min by (index) (redoubt_search_index_backfill_ratio{{{selector}}})": "{{index}}"},
            unit="percentunit",
        ),
        graph(
            "Search latency (p50 and p99)",
            "Time that a Pod takes for its shard's part of a query, excluding network time.",
            {f"histogram_quantile(0.5, {durations})": "p50", f"histogram_quantile(0.99, {durations})": "p99"},
            unit="s",
        ),
    ]
