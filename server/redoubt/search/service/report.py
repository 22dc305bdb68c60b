"""INFO search: the indexes of this node, their memory and their backfills.

The names that Redis 8 also has mean the same here. Reporting does not start the search service.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from redoubt.reports import info

if TYPE_CHECKING:
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import ServerState


def search_fields(state: ServerState) -> info.Fields:
    """Return the fields of INFO search."""
    service = cast("SearchService", state.search) if state.search.is_active else None
    indexes = [] if service is None else service.indexes.all()
    progress = [] if service is None else [build.share for build in service.indexes.builds()]
    return [
        ("search_number_of_indexes", 0 if service is None else service.indexes.defined_count()),
        ("search_total_num_docs_in_indexes", sum(len(live.index) for live in indexes)),
        ("search_used_memory_indexes", state.keyspaces[0].search_bytes),
        ("search_number_of_active_indexes_indexing", len(progress)),
        ("search_number_of_failed_indexes", sum(live.failure is not None for live in indexes)),
        ("search_backfill_progress", f"{min(progress, default=1):.4f}"),
        ("search_pending_keys", sum(len(live.changed) for live in indexes)),
        ("search_pending_vectors", state.graph_builder.pending_count()),
        ("search_errors_indexing_failures", sum(live.index.failures.count for live in indexes)),
        ("search_total_queries_processed", 0 if service is None else service.counters.queries),
        ("search_total_query_timeouts", 0 if service is None else service.counters.timeouts),
        ("search_total_queries_refused", 0 if service is None else service.scheduler.refusal_count),
        ("search_unfinished_queries", 0 if service is None else len(service.scheduler.queries)),
    ]


info.register("search", search_fields)
