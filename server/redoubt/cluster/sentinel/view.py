"""Describe a cluster of one shard in Sentinel's terms: master, replicas and other Sentinels.

Every field comes from existing cluster state. `s_down` is PFAIL, `o_down` is FAIL, and the quorum is a
majority of the members. Addresses follow `cluster-announce-*` and `cluster-preferred-endpoint-type`, as for
cluster clients.

Source: the Redis Sentinel documentation, "Sentinel API", and the replies of Redis 7.0.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.model.endpoints import preferred_host
from redoubt.cluster.model.nodes import FAILED, ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.resp.replies import CommandError
from redoubt.state.server import ServerState

NO_SUCH_MASTER: Final = b"ERR No such master with that name"
SEVERAL: Final = (
    b"ERR this cluster has %d shards, but the Sentinel protocol supports only one: use a cluster client"
)

Fields = list[tuple[bytes, bytes]]


class ClientOrigin:
    """How a client connected. This selects the ports, and gives a fallback for this node's address."""

    def __init__(self, is_encrypted: bool, local: str) -> None:
        self.is_encrypted = is_encrypted
        self.local = local  # the "host:port" that the client connected to


class SentinelView:
    """The shard as Sentinel clients see it."""

    def __init__(self, state: ServerState, topology: Topology) -> None:
        self.state = state
        self.topology = topology

    # Nodes.

    def master(self) -> ClusterNode | None:
        """Return the master, or None if unknown. Raise CommandError if there are several shards."""
        masters = self.topology.masters()
        if len(masters) > 1:
            raise CommandError(SEVERAL % len(masters))
        return masters[0] if masters else None

    def master_named(self, name: bytes) -> ClusterNode:
        """Return the master if `name` matches `sentinel-master-name`. Otherwise raise CommandError."""
        master = self.master()
        if master is None or name != self.name():
            raise CommandError(NO_SUCH_MASTER)
        return master

    def is_standby(self) -> bool:
        """Return whether clients must ask the Sentinels of another site for the master."""
        return self.state.replication.is_standby and not self.state.sites.is_switching()

    def health(self, node: ClusterNode, role: bytes) -> bytes:
        """Return a node's down flags. Clients skip a master that is down, and so a standby's master."""
        return b",s_down,o_down" if role == b"master" and self.is_standby() else health_of(node)

    def name(self) -> bytes:
        """Return the name that clients use for the master."""
        return self.state.config.sentinel_master_name.encode()

    def replicas(self, master: ClusterNode) -> list[ClusterNode]:
        """Return the replicas sorted by ID, for a stable order."""
        return sorted(master.replicas, key=lambda node: node.node_id)

    def others(self) -> list[ClusterNode]:
        """Return the other members that have a Sentinel port."""
        myself = self.topology.myself
        return [node for node in self.topology.sorted_nodes() if node is not myself and node.sentinel_port]

    # Addresses.

    def host(self, node: ClusterNode, origin: ClientOrigin) -> str:
        """Return a node's hostname if preferred and known, or else an IP address."""
        if self.state.config.cluster_preferred_endpoint_type == "hostname" and node.hostname:
            return node.hostname
        return node.ip or preferred_host(self.state, node) or origin.local.rpartition(":")[0].strip("[]")

    def address(self, node: ClusterNode, origin: ClientOrigin) -> tuple[bytes, bytes]:
        return self.host(node, origin).encode(), b"%d" % node.client_port(origin.is_encrypted)

    # Replies.

    def master_fields(self, master: ClusterNode, origin: ClientOrigin) -> Fields:
        """Describe the master (SENTINEL MASTER)."""
        now_ms = self.state.now_ms
        host, port = self.address(master, origin)
        return [
            *self._instance(master, self.name(), host, port, b"master"),
            (b"info-refresh", b"%d" % self._silence_ms(master)),
            (b"role-reported", b"master"),
            (b"role-reported-time", b"%d" % (now_ms - max(master.created_ms, master.claimed_ms))),
            (b"config-epoch", b"%d" % master.config_epoch),
            (b"num-slaves", b"%d" % len(master.replicas)),
            (b"num-other-sentinels", b"%d" % len(self.others())),
            (b"quorum", b"%d" % self.quorum()),
            (b"failover-timeout", b"%d" % self.state.config.cluster_manual_failover_timeout),
            (b"parallel-syncs", b"%d" % max(1, len(master.replicas))),
        ]

    def replica_fields(self, replica: ClusterNode, master: ClusterNode, origin: ClientOrigin) -> Fields:
        """Describe a replica (SENTINEL REPLICAS)."""
        host, port = self.address(replica, origin)
        master_host, master_port = self.address(master, origin)
        own = self.state.replication if replica is self.topology.myself else None
        is_linked = (own or replica).is_synced and not master.is_suspected
        offset = (own or replica).offset
        return [
            *self._instance(replica, b"%s:%s" % (host, port), host, port, b"slave"),
            (b"info-refresh", b"%d" % self._silence_ms(replica)),
            (b"role-reported", b"slave"),
            (b"role-reported-time", b"%d" % (self.state.now_ms - replica.created_ms)),
            (b"master-link-down-time", b"%d" % (0 if is_linked else self._silence_ms(master))),
            (b"master-link-status", b"ok" if is_linked else b"err"),
            (b"master-host", master_host),
            (b"master-port", master_port),
            (b"slave-priority", b"%d" % self.state.config.replica_priority),
            (b"slave-repl-offset", b"%d" % max(offset, 0)),
            (b"replica-announced", b"1"),
        ]

    def sentinel_fields(self, node: ClusterNode, origin: ClientOrigin) -> Fields:
        """Describe another member as a Sentinel (SENTINEL SENTINELS)."""
        host = self.host(node, origin).encode()
        return [
            *self._instance(node, node.node_id.encode(), host, b"%d" % node.sentinel_port, b"sentinel"),
            (b"last-hello-message", b"%d" % self._silence_ms(node)),
            (b"voted-leader", b"?"),  # unlike Sentinels, the members elect no leader
            (b"voted-leader-epoch", b"0"),
        ]

    def _instance(self, node: ClusterNode, name: bytes, host: bytes, port: bytes, role: bytes) -> Fields:
        """Return the fields that masters, replicas and Sentinels share."""
        silence_ms = b"%d" % self._silence_ms(node)
        waiting_ms = self.state.now_ms - node.ping_sent_ms if node.ping_sent_ms else 0
        return [
            (b"name", name),
            (b"ip", host),
            (b"port", port),
            (b"runid", node.node_id.encode()),
            (b"flags", role + self.health(node, role)),
            (b"link-pending-commands", b"%d" % (node.ping_sent_ms != 0)),
            (b"link-refcount", b"1"),
            (b"last-ping-sent", b"%d" % waiting_ms),
            (b"last-ok-ping-reply", silence_ms),
            (b"last-ping-reply", silence_ms),
            (b"down-after-milliseconds", b"%d" % self.state.config.cluster_node_timeout),
        ]

    def _silence_ms(self, node: ClusterNode) -> int:
        """Return the time since a node's last PONG, or 0 for this node."""
        if node is self.topology.myself:
            return 0
        return self.state.now_ms - max(node.pong_received_ms, node.created_ms)

    # The quorum.

    def quorum(self) -> int:
        """Return the size of a majority of the members."""
        return len(self.topology.nodes) // 2 + 1

    def usable(self) -> int:
        """Count the reachable members, including this node."""
        return sum(1 for node in self.topology.nodes.values() if node.is_known and not node.is_suspected)

    def check_quorum(self) -> str:
        """Return the reply of SENTINEL CKQUORUM. Raise CommandError if no majority is reachable."""
        usable = self.usable()
        if usable >= self.quorum():
            return f"OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
        raise CommandError(
            b"NOQUORUM %d usable Sentinels. Not enough available Sentinels to reach the majority and "
            b"authorize a failover" % usable
        )


def health_of(node: ClusterNode) -> bytes:
    """Return the down flags that follow a node's role in the `flags` field."""
    if not node.is_suspected:
        return b""
    return b",s_down,o_down" if node.flags & FAILED else b",s_down"
