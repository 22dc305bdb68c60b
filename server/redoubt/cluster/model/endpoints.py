"""Choose the node addresses that a client receives in redirections and CLUSTER replies.

Clients of `port` and `tls-port` receive a node's internal IP or hostname, with the port for their protocol.
Clients of `external-port` cannot reach those addresses and receive `external-addresses` instead. A node
without an external address is hidden from external clients, which would otherwise hang on an unreachable
address.

`stable-addresses` replaces the internal addresses for applications. Other nodes, the operator and the tools
send a REDOUBT command, and keep receiving the nodes' own addresses. A master without a stable address
also appears under its own address, so a failover never waits for an address.

Source: `cluster-preferred-endpoint-type` in the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.ports import own_ports

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session


class Endpoint:
    """A node's host and port. A host of None means the host that the client is connected to."""

    def __init__(self, host: str | None, port: int, is_exclusive: bool = False) -> None:
        self.host = host
        self.port = port
        # The client must not learn the node's other addresses, which some libraries would prefer.
        self.is_exclusive = is_exclusive


def endpoint_for(ctx: Session, node: ClusterNode) -> Endpoint | None:
    """Return the address at which this client can reach a node, or None if the node is hidden."""
    if ctx.is_external or ctx.cluster_mode.knows_redoubt or not ctx.state.config.stable_addresses:
        return direct_endpoint(ctx, node)
    hosts = ctx.state.config.stable_addresses.get(node.node_id)
    if hosts is None and not node.slots:
        return None  # The node is joining or leaving, and the client would remember its address for too long.
    host, tls_host = hosts if hosts is not None else ("", "")
    if ctx.is_encrypted:
        host = tls_host or node.hostname  # The client verifies this name.
    if not host:
        return direct_endpoint(ctx, node)
    port, tls_port = known_ports(ctx.state, node)
    return Endpoint(host, (tls_port or port) if ctx.is_encrypted else (port or tls_port), True)


def known_ports(state: ServerState, node: ClusterNode) -> tuple[int, int]:
    """Return the plain port and the TLS port behind a node's stable or external address.

    Such an address outlives the node's own address and ports, which are dropped when its Pod is gone. All
    members have the same ports. node-redis would dial port 0 forever, and meanwhile follow no redirection.
    """
    return (node.port, node.tls_port) if node.port or node.tls_port else own_ports(state.config)


def direct_endpoint(ctx: Session, node: ClusterNode) -> Endpoint | None:
    """Return a node's address without regard to `stable-addresses`."""
    if ctx.is_external:
        primary = primary_site_for(ctx)
        if primary is not None:
            # With no address of this site left in its map, the client's next refresh asks the primary site.
            return primary if node.is_master else None
        address = ctx.state.config.external_addresses.get(node.node_id)
        return None if address is None else Endpoint(address[0], address[1], True)
    return Endpoint(preferred_host(ctx.state, node), node.client_port(ctx.is_encrypted))


def primary_site_for(ctx: Session) -> Endpoint | None:
    """Return the address to which a standby site sends this external client (`site-redirect`), or None."""
    if not ctx.state.replication.is_standby or ctx.cluster_mode.knows_redoubt:
        return None
    address = ctx.state.sites.redirection()
    return None if address is None else Endpoint(address[0], address[1], True)


def preferred_host(state: ServerState, node: ClusterNode) -> str | None:
    """Return a node's IP, its hostname or None, according to `cluster-preferred-endpoint-type`."""
    kind = state.config.cluster_preferred_endpoint_type
    if kind == "hostname":
        return node.hostname or "?"
    if kind == "unknown-endpoint":
        return None
    return node.ip
