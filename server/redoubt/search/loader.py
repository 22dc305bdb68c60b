"""Loads the search service at first use, so that a server without indexes pays nothing for search.

The node installs `DormantSearch`. The first `FT.*` command or stored definition replaces that hook with the
service.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from redoubt.hooks.search import SearchHook

if TYPE_CHECKING:
    from redoubt.interfaces import Link
    from redoubt.resp.replies import Reply
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import ServerState


def service_of(state: ServerState) -> SearchService:
    """Return the server's search service, and start the service if necessary."""
    if not state.search.is_active:
        from redoubt.search.service.service import SearchService

        service = SearchService(state)
        if state.config.is_cluster_mode:
            from redoubt.search.sharding.router import ClusterRouter

            service.router = ClusterRouter(service)
        state.search = service
    return cast("SearchService", state.search)


class DormantSearch(SearchHook):
    """Starts the service when a snapshot or the replication stream brings a catalog."""

    def __init__(self, state: ServerState) -> None:
        super().__init__()
        self.state = state

    def install_catalog(self, encoded: bytes) -> str:
        return service_of(self.state).install_catalog(encoded) if encoded else ""

    def load_index_image(self, piece: bytes, dataset_bytes: int) -> None:
        service_of(self.state).load_index_image(piece, dataset_bytes)

    def merge_catalog(self, encoded: bytes) -> str:
        return service_of(self.state).merge_catalog(encoded)

    def serve_peer(self, ctx: Link, message: bytes) -> Reply:
        return service_of(self.state).serve_peer(ctx, message)
