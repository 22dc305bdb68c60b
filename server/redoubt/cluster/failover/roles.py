"""Switch this node between master and replica, in both the topology and the replication.

The topology names the master by node ID, but the replication follows an address. `Roles` keeps the address in
step, also when the master moves or its address is learned later. The callers decide when the role changes.

Source: the Redis Cluster specification, "Slave promotion".
"""

from __future__ import annotations

import logging

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.model.nodes import ClusterNode, new_id
from redoubt.cluster.model.ports import replication_port
from redoubt.cluster.model.topology import Topology
from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")


class Roles:
    """Applies role changes of this node."""

    def __init__(self, state: ServerState, topology: Topology, file: ConfigFile) -> None:
        self.state = state
        self.topology = topology
        self.file = file
        # Counts changes of role or master, so that work for the previous role can be abandoned.
        self.changes = 0

    def become_replica(self, master: ClusterNode) -> None:
        """Become a replica of `master`."""
        topology = self.topology
        myself = topology.myself
        assert master is not myself
        if myself.master is master:
            return
        changes_shard = master.shard_id != myself.shard_id
        topology.migrating.clear()
        topology.importing.clear()
        topology.set_replica(myself, master)
        log.warning("Configured as a replica of %s", master.node_id)
        self.changes += 1
        # No fsync is needed. If this node forgets the change, its old claim loses to the higher epoch.
        self.file.mark()
        self.align_replication()
        if changes_shard:  # the data of the former shard must not win an election
            self.state.replication.is_synced = False

    def become_master(self) -> None:
        """Become a master. The caller assigns the slots."""
        myself = self.topology.myself
        if myself.is_replica:
            self.topology.set_master(myself)
            self.changes += 1
            self.file.mark(is_urgent=True)
        self.align_replication()

    def start_new_shard(self) -> None:
        """Take a new shard ID after CLUSTER RESET."""
        self.topology.myself.shard_id = new_id(self.state.random)
        self.file.mark()

    def align_replication(self) -> None:
        """Make the replication match the topology. This method is idempotent."""
        myself = self.topology.myself
        master = myself.master
        if myself.is_master:
            self.state.replication.become_master(self.state.now_ms)
            return
        if master is None:
            return
        if master.ip and (port := replication_port(self.state.config, master)):
            self.state.replication.become_replica(master.ip, port, self.state.now_ms)
        elif not self.state.replication.is_replica:
            # The address may be lost since before a restart. Data in a master's state would count as synced.
            self.state.replication.become_replica("", 0, self.state.now_ms)
