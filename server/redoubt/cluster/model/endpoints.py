"""Choose the node addresses that a client receives in redirections and CLUSTER replies.

Clients of `port` and `tls-port` receive a node's internal IP or hostname, with the port for their protocol.
Clients of `external-port` cannot reach those addresses and receive `external-addresses` instead. A node
without an external address is hidden from external clients, which would otherwise hang on an unreachable
address.

Source: `cluster-preferred-endpoint-type` in the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.cluster.model.nodes import ClusterNode

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session


class Endpoint:
    """A node's host and port. A host of None means the host that the client is connected to."""

    def __init__(self, host: str | None, port: int) -> None:
        self.host = host
        self.port = port


def endpoint_for(ctx: Session, node: ClusterNode) -> Endpoint | None:
    """Return the address at which this client can reach a node, or None if there is none."""
    if ctx.is_external:
        primary = primary_site_for(ctx)
        if primary is not None:
            # With no address of this site left in its map, the client's next refresh asks the primary site.
            return primary if node.is_master else None
        address = ctx.state.config.external_addresses.get(node.node_id)
        return None if address is None else Endpoint(address[0], address[1])
    return Endpoint(preferred_host(ctx.state, node), node.client_port(ctx.is_encrypted))


def primary_site_for(ctx: Session) -> Endpoint | None:
    """Return the address to which a standby site sends this external client (`site-redirect`), or None."""
    if not ctx.state.replication.is_standby or ctx.cluster_mode.knows_redoubt:
        return None
    address = ctx.state.sites.redirection()
    return None if address is None else Endpoint(address[0], address[1])


def preferred_host(state: ServerState, node: ClusterNode) -> str | None:
    """Return a node's IP, its hostname or None, according to `cluster-preferred-endpoint-type`."""
    kind = state.config.cluster_preferred_endpoint_type
    if kind == "hostname":
        return node.hostname or "?"
    if kind == "unknown-endpoint":
        return None
    return node.ip
