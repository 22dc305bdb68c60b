"""The Prometheus metrics of search: index sizes, backfill progress and query latency.

The node imports this module at startup. A server that has never used search has none of these series.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.reports import metrics
from redoubt.reports.server_metrics import DURATION_BOUNDS_S
from redoubt.search.loader import service_of

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# Applications can create an index per tenant. Only the largest indexes get their own series.
INDEXES_MAX: Final = 100

INDEXES: Final = metrics.gauge("redoubt_search_indexes", "Number of search indexes.")
DOCUMENTS: Final = metrics.gauge(
    "redoubt_search_index_documents",
    f"Documents of an index on this server. Reported for the {INDEXES_MAX} largest indexes.",
)
SIZE: Final = metrics.gauge("redoubt_search_index_bytes", "Memory of an index on this server.")
BACKFILL: Final = metrics.gauge(
    "redoubt_search_index_backfill_ratio", "Progress of an index's backfill, which is 1 when complete."
)
DURATION: Final = metrics.histogram(
    "redoubt_search_query_duration_seconds", "Time that this server took for its part of a query."
)
TIMEOUTS: Final = metrics.counter("redoubt_search_timeouts_total", "Queries that reached their timeout.")
REFUSALS: Final = metrics.counter(
    "redoubt_search_refused_queries_total", "Queries that were refused, because too many were waiting."
)


def collect(state: ServerState) -> list[metrics.Sample]:
    """Return the search metrics, or none on a server that has never used search."""
    if not state.search.is_active:
        return []
    service = service_of(state)
    counters = service.counters
    indexes = sorted(service.indexes.all(), key=lambda live: (live.completion() == 1, -live.size_bytes()))
    samples = [INDEXES.sample(len(indexes)), TIMEOUTS.sample(counters.timeouts)]
    samples.append(REFUSALS.sample(service.scheduler.refusal_count))
    samples += metrics.distribution(DURATION, DURATION_BOUNDS_S, counters.durations, counters.usec / 1e6, "")
    for live in indexes[:INDEXES_MAX]:
        name = live.name.decode(errors="backslashreplace")
        labels = metrics.labels([("db", f"db{live.record.database}"), ("index", name)])
        samples.append(DOCUMENTS.sample(len(live.index), labels))
        samples.append(SIZE.sample(live.size_bytes(), labels))
        samples.append(BACKFILL.sample(live.completion(), labels))
    return samples


metrics.register(collect, [INDEXES, DOCUMENTS, SIZE, BACKFILL, DURATION, TIMEOUTS, REFUSALS])
