"""Remember that this master took over in a switchover, and has every write of the former master.

A drained master exits right after its switchover, and the same drain may have evicted the operator. Only the
new master can then tell the operator that the former master's volume has no writes of its own.

The final offset alone is no proof, because a master resumes writes if it does not learn the result in time.
The proof is a message that the former master sends as a replica, still at that offset.
"""

from __future__ import annotations

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire.messages import Message
from redoubt.state.server import ServerState


class Predecessor:
    """The master that last paused its writes for this node."""

    def __init__(self, state: ServerState, topology: Topology) -> None:
        self.state = state
        self.topology = topology
        self._awaited: ClusterNode | None = None
        self._node_id = ""
        self._replid = ""  # of this master's stream, for which the proof holds

    def expect(self, master: ClusterNode | None) -> None:
        self._awaited = master

    def heard(self, sender: ClusterNode, message: Message) -> None:
        """Check the first message that the former master sends after its demotion."""
        if sender is not self._awaited or not message.master_id:
            return
        self._awaited = None
        myself, replication = self.topology.myself, self.state.replication
        is_complete = 0 < message.offset == replication.offset2 - 1
        if myself.is_master and message.master_id == myself.node_id and is_complete:
            self._node_id, self._replid = sender.node_id, replication.replid

    def node_id(self) -> str:
        """Return the former master's ID, or "" without a proof."""
        return self._node_id if self._replid == self.state.replication.replid else ""
