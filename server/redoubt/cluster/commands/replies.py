"""Build the replies of CLUSTER NODES, SLOTS, SHARDS, LINKS and INFO.

The formats match Redis field by field, because clients build their routing tables from these replies. The
addresses depend on how the client connected (`endpoints.py`). No function here changes state.

Source: the Redis 7.2 documentation of these commands.
"""

from __future__ import annotations

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.model import nodes_conf
from redoubt.cluster.model.endpoints import direct_endpoint, endpoint_for, known_ports
from redoubt.cluster.model.nodes import FAILED, PFAIL, BusLink, ClusterNode
from redoubt.cluster.slots import ranges_of
from redoubt.cluster.wire import messages
from redoubt.command_table.gates import GATE_LOADING
from redoubt.resp.replies import MapReply, Reply
from redoubt.state.server import Session


def nodes_text(cluster: Cluster, ctx: Session) -> bytes:
    """Return the text of CLUSTER NODES."""
    lines = _lines(cluster, cluster.topology.sorted_nodes(), ctx)
    return "".join([line + "\n" for line in lines]).encode()


def replicas_lines(cluster: Cluster, master: ClusterNode, ctx: Session) -> Reply:
    """Return the lines of CLUSTER REPLICAS."""
    return [line.encode() for line in _lines(cluster, master.replicas, ctx)]


def _lines(cluster: Cluster, nodes: list[ClusterNode], ctx: Session) -> list[str]:
    lines: list[str] = []
    for node in nodes:
        endpoint = endpoint_for(ctx, node)
        if endpoint is None and node is cluster.topology.myself:
            endpoint = direct_endpoint(ctx, node)  # Parsers expect the line of the node that answers.
        if endpoint is None:
            continue
        address = f"{endpoint.host}:{endpoint.port}" if endpoint.is_exclusive else ""
        lines.append(
            nodes_conf.describe(
                cluster.topology,
                node,
                is_encrypted=ctx.is_encrypted,
                address=address,
                clock_offset_ms=ctx.state.clock_offset_ms,
            )
        )
    return lines


def slots_reply(cluster: Cluster, ctx: Session) -> Reply:
    """Return CLUSTER SLOTS: each range with its master and its usable replicas."""
    rows: list[tuple[int, int, ClusterNode]] = []
    for node in cluster.topology.sorted_nodes():
        if node.is_master and endpoint_for(ctx, node):
            rows.extend([(first, last, node) for first, last in ranges_of(node.slots)])
    rows.sort(key=_first_slot)
    return [_slots_row(cluster, first, last, node, ctx) for first, last, node in rows]


def _first_slot(row: tuple[int, int, ClusterNode]) -> int:
    return row[0]


def _slots_row(cluster: Cluster, first: int, last: int, master: ClusterNode, ctx: Session) -> Reply:
    shown = [master, *[node for node in master.replicas if not _is_going(cluster, node)]]
    return [first, last, *[_endpoint(node, ctx) for node in shown if endpoint_for(ctx, node)]]


def _is_going(cluster: Cluster, node: ClusterNode) -> bool:
    """Return whether clients should avoid a replica that has failed or is about to leave."""
    if node is cluster.topology.myself:
        return cluster.is_terminating or cluster.role.is_resigning
    return node.is_failed or node.is_terminating or node.is_resigning


def _endpoint(node: ClusterNode, ctx: Session) -> Reply:
    """Return a node of CLUSTER SLOTS: preferred endpoint, port, ID and other known addresses."""
    endpoint = endpoint_for(ctx, node)
    assert endpoint is not None, "only who can be reached is shown"
    kind = ctx.state.config.cluster_preferred_endpoint_type
    more: list[Reply] = []
    if kind != "ip" and not endpoint.is_exclusive:
        more += [b"ip", node.ip.encode()]
    if kind != "hostname" and node.hostname and not endpoint.is_exclusive:
        more += [b"hostname", node.hostname.encode()]
    shown = None if endpoint.host is None else endpoint.host.encode()
    return [shown, endpoint.port, node.node_id.encode(), more]


def shards_reply(cluster: Cluster, ctx: Session) -> Reply:
    """Return CLUSTER SHARDS: each shard with its slots and nodes."""
    shards: list[list[ClusterNode]] = []
    by_head: dict[str, list[ClusterNode]] = {}
    for node in cluster.topology.sorted_nodes():
        if not node.is_known or endpoint_for(ctx, node) is None:
            continue
        head = node.master or node
        members = by_head.get(head.node_id)
        if members is None:
            members = by_head[head.node_id] = []
            shards.append(members)
        members.append(node)
    return [_shard(cluster, members, ctx) for members in shards]


def _shard(cluster: Cluster, members: list[ClusterNode], ctx: Session) -> Reply:
    slots: list[Reply] = []
    for node in members:
        for first, last in ranges_of(node.slots):
            slots += [first, last]
    nodes: list[Reply] = [_member(cluster, node, ctx) for node in members]
    return MapReply([(b"slots", slots), (b"nodes", nodes)])


def _member(cluster: Cluster, node: ClusterNode, ctx: Session) -> Reply:
    endpoint = endpoint_for(ctx, node)
    assert endpoint is not None, "only who can be reached is shown"
    # The external port serves both plain and TLS clients, if the node does.
    port, tls_port, address, hostname = node.port, node.tls_port, node.ip, node.hostname
    if endpoint.is_exclusive:
        port, tls_port = known_ports(ctx.state, node)
        port, tls_port = port and endpoint.port, tls_port and endpoint.port
        address, hostname = endpoint.host or "", ""
    pairs: list[tuple[Reply, Reply]] = [(b"id", node.node_id.encode())]
    if port or not tls_port:
        pairs.append((b"port", port))
    if tls_port:
        pairs.append((b"tls-port", tls_port))
    pairs += [
        (b"ip", address.encode()),
        (b"endpoint", None if endpoint.host is None else endpoint.host.encode()),
    ]
    if hostname:
        pairs.append((b"hostname", hostname.encode()))
    is_myself = node is cluster.topology.myself
    offset = cluster.state.replication.offset if is_myself else node.offset
    pairs += [
        (b"role", b"master" if node.is_master else b"replica"),
        (b"replication-offset", offset),
        (b"health", _health(cluster, node, is_myself)),
    ]
    return MapReply(pairs)


def _health(cluster: Cluster, node: ClusterNode, is_myself: bool) -> bytes:
    if node.flags & (FAILED | PFAIL):
        return b"fail"
    is_loading = node.is_replica and node.offset == 0
    if is_myself:
        is_loading = bool(cluster.state.gates & GATE_LOADING) or (
            node.is_replica and not cluster.state.replication.is_synced
        )
    return b"loading" if is_loading else b"online"


def links_reply(cluster: Cluster) -> Reply:
    """Return CLUSTER LINKS: the inbound and outbound bus links."""
    rows: list[Reply] = []
    for node in cluster.topology.sorted_nodes():
        if node.link is not None and node.link.is_connected:
            rows.append(_link(cluster, node, node.link, b"to"))
        if node.inbound is not None:
            rows.append(_link(cluster, node, node.inbound, b"from"))
    return rows


def _link(cluster: Cluster, node: ClusterNode, link: BusLink, direction: bytes) -> Reply:
    buffered_bytes = link.buffered_bytes()
    return MapReply(
        [
            (b"direction", direction),
            (b"node", node.node_id.encode()),
            (b"create-time", cluster.state.unix_of(link.created_ms)),
            (b"events", b"rw" if buffered_bytes else b"r"),
            # Only the kernel allocates more than is used.
            (b"send-buffer-allocated", buffered_bytes),
            (b"send-buffer-used", buffered_bytes),
        ]
    )


def info_pairs(cluster: Cluster) -> list[tuple[str, str | int]]:
    """Return the fields of CLUSTER INFO."""
    topology = cluster.topology
    availability = cluster.availability
    bus = cluster.bus
    head = topology.my_master() or topology.myself
    pairs: list[tuple[str, str | int]] = [
        ("cluster_state", "ok" if availability.is_ok else "fail"),
        ("cluster_slots_assigned", availability.slots_assigned()),
        ("cluster_slots_ok", availability.slots_ok()),
        ("cluster_slots_pfail", availability.slots_of_nodes_flagged(PFAIL)),
        ("cluster_slots_fail", availability.slots_of_nodes_flagged(FAILED)),
        ("cluster_known_nodes", len(topology.nodes)),
        ("cluster_size", len(topology.masters())),
        ("cluster_current_epoch", topology.current_epoch),
        ("cluster_my_epoch", head.config_epoch),
    ]
    for direction, counts in (("sent", bus.sent), ("received", bus.received_count)):
        for kind, name in enumerate(messages.KIND_NAMES):
            if counts[kind]:
                pairs.append((f"cluster_stats_messages_{name}_{direction}", counts[kind]))
        pairs.append((f"cluster_stats_messages_{direction}", sum(counts)))
    pairs.append(("total_cluster_links_buffer_limit_exceeded", bus.links_over_limit))
    return pairs
