"""The replies of a modelled server to REDOUBT STATUS, CLUSTER NODES and CLUSTER SLOT-STATS."""

from __future__ import annotations

from redoubt_operator.model.observation import KnownNode, MemberStatus, Role, SlotStats
from testbed.data_plane.state import Server, count, known_node, ranges


def status_of(server: Server) -> MemberStatus:
    status = MemberStatus(
        node_id=server.node_id,
        phase=server.phase,
        role=server.role,
        config_epoch=server.config_epoch,
        current_epoch=server.current_epoch,
        data_epoch=server.data_epoch,
        repl_offset=server.offset,
        synced=server.synced,
        link_up=server.link_up,
        master_id=server.master_id,
        slots=count(server.slots),
        keys=server.keys,
        lease_transitions=server.lease,
        boot_slots=count(server.boot_slots),
        data_lost=server.data_lost,
        bootstrap_marker=server.bootstrap_marker,
        cluster_ok=server.cluster_ok,
        indexes_building=server.indexes_building,
        indexes_rebuilding=server.indexes_rebuilding,
        indexed_percent=server.indexed_percent,
        indexing_ms=server.indexing_ms,
        write_error=server.write_error,
        disk_refuses_writes=int(server.disk_refuses_writes),
        disk_free_bytes=server.disk_free_bytes,
        dataset_bytes=server.dataset_bytes,
        busy=server.is_busy,
        linked_replicas=server.linked_replicas,
        voters_version=server.voters_version,
        voters=",".join(server.voters),
        exports=sum(one.is_active for one in server.exports),
    )
    return status if server.leases is None else server.leases.reported(status, server.lines)


def nodes_of(server: Server) -> tuple[KnownNode, ...]:
    mine = KnownNode(
        server.node_id,
        server.ip,
        6379,
        16379,
        ("myself", "master" if server.role is Role.MASTER else "slave"),
        server.master_id,
        server.config_epoch,
        True,
        ranges(server.slots),
        tuple(f"[{slot}{way}]" for slot, way in sorted(server.open_slots.items())),
    )
    return (mine, *(known_node(node_id, line) for node_id, line in sorted(server.lines.items())))


def figures_of(server: Server, key_bytes: int) -> tuple[SlotStats, ...]:
    return tuple(
        SlotStats(slot, server.table.get(slot, 0), key_bytes * server.table.get(slot, 0))
        for one in ranges(server.slots)
        for slot in range(one.first, one.last + 1)
    )
