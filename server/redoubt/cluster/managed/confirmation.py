"""Confirm that a restarted master without replicas still owns its slots.

No automatic failover was possible, but the operator or an administrator may have moved the slots. The node
therefore sends CLUSTER NODES to the client port of every known node. A majority of the voters, including this
node, must name the same owner at no lower config epoch than this node's. That is safe because an election
also needs a majority, and two majorities share a voter. If the owner is another node, this node follows that
owner.

Nodes that are waiting themselves answer from their saved topology, so a fully restarted cluster confirms
itself.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.bus.peer_query import PeerQuery, QueryListener
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.nodes_conf import CorruptNodes, parse
from redoubt.cluster.model.ports import replication_port
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import slots_of
from redoubt.resp.replies import Reply, Verbatim
from redoubt.state.server import ServerState

# The interval between rounds of queries until there is a majority.
ASK_EVERY_MS: Final = 300


class Confirmation(QueryListener):
    """The running queries and the answers so far."""

    def __init__(self, state: ServerState, topology: Topology, slots: int) -> None:
        self.state = state
        self.topology = topology
        self.boot_slots = slots
        self.boot_epoch = topology.myself.config_epoch
        self.answers: dict[str, str] = {}  # the owner's ID by peer, or "" if that owner's epoch is outdated
        self._asked_ms = 0
        self._queries: list[PeerQuery] = []

    def tick(self, now_ms: int) -> None:
        """Query every known node once per interval."""
        if now_ms - self._asked_ms < ASK_EVERY_MS:
            return
        self._asked_ms = now_ms
        self.stop()
        for node in self.topology.sorted_nodes():
            if node is not self.topology.myself and node.is_known and node.ip:
                query = PeerQuery(self.state, self, node.node_id, [b"CLUSTER", b"NODES"], now_ms)
                self._queries.append(query)
                query.begin(node.ip, replication_port(self.state.config, node))

    def stop(self) -> None:
        """Abandon the running queries."""
        for query in self._queries:
            query.abandon()
        self._queries = []

    def owner(self) -> str:
        """Return the ID of the owner that a majority names, or an empty string."""
        voters = self.topology.voters()
        mine = self.topology.myself.node_id
        named: dict[str, int] = {mine: int(self.topology.is_voter(self.topology.myself))}
        for voter in voters:
            if named_id := self.answers.get(voter.node_id):
                named[named_id] = named.get(named_id, 0) + 1
        for owner_id, count in named.items():
            if count >= self.topology.quorum():
                return owner_id
        return ""

    def missing(self) -> str:
        """Describe the missing answers, for REDOUBT STATUS."""
        voters, needed = len(self.topology.voters()), self.topology.quorum()
        return f"{len(self.answers) + 1} of {voters} masters answered, {needed} needed"

    def answered(self, query: PeerQuery, reply: Reply, now_ms: int) -> None:
        """Record the owner that one node's CLUSTER NODES reply names."""
        text = reply.text if isinstance(reply, Verbatim) else reply
        if not isinstance(text, bytes):
            return
        try:
            seen = parse(text.decode(errors="replace"), now_ms)
        except CorruptNodes:
            return
        owners: dict[str, int] = {}
        for slot in slots_of(self.boot_slots):
            owner = seen.owners[slot]
            if owner is not None and self._is_giver(slot, owner):
                owners[self.topology.myself.node_id] = self.boot_epoch
            elif owner is not None:
                owners[owner.node_id] = owner.config_epoch
        if len(owners) == 1:  # if the slots are split, the operator decides
            ((owner_id, epoch),) = owners.items()
            self.answers[query.node_id] = owner_id if epoch >= self.boot_epoch else ""

    def _is_giver(self, slot: int, owner: ClusterNode) -> bool:
        """Return whether `owner` granted the slot to this node, so the peer has only missed the new claim."""
        return any(
            grant.mask >> slot & 1 and owner.node_id == grant.source_id and owner.config_epoch <= grant.epoch
            for grant in self.topology.takings.values()
        )
