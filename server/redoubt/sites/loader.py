"""Starts site replication when a node has a site name, so that other servers never import its modules.

The name can come from the configuration, from nodes.conf or from a later CONFIG SET.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.cluster.cluster import Cluster

if TYPE_CHECKING:
    from redoubt.sites.service import Sites
    from redoubt.state.server import ServerState


def start_sites(state: ServerState) -> None:
    """Start the service if it is needed, now or after a CONFIG SET."""
    for name in ("site-name", "site-primary"):
        state.config.on_change(name, lambda: _follow_config(state))
    cluster = state.cluster
    if isinstance(cluster, Cluster) and (state.config.site_name or cluster.topology.site):
        _service(cluster, is_starting=True)


def running_service(state: ServerState) -> Sites | None:
    """Return the service if this node belongs to a site."""
    cluster = state.cluster
    return _service(cluster) if isinstance(cluster, Cluster) and state.sites.is_active else None


def _follow_config(state: ServerState) -> str:
    cluster = state.cluster
    if not isinstance(cluster, Cluster):
        return "site-name requires cluster-enabled yes" if state.config.site_name else ""
    if state.config.site_name and not state.config.site_primary:
        return "set site-primary together with site-name, or before it"
    if state.config.site_name or state.sites.is_active:
        _service(cluster).follow_config()
    return ""


def _service(cluster: Cluster, is_starting: bool = False) -> Sites:
    from redoubt.sites.service import Sites

    if not isinstance(cluster.state.sites, Sites):
        cluster.state.sites = Sites(cluster, is_starting)
    return cluster.state.sites
