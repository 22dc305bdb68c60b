"""Keeps the IMPORTING and MIGRATING states of a key-by-key migration across failovers, for `Cluster.settle`.

The keys of an open slot are split between two shards. A new target that did not know the state would sweep
the keys that have moved, and a new source would report those keys as missing. The states therefore travel
with the data, as a field of the replication stream and of its snapshots. A replica only stores the field.

The field has one word for each direction and peer, such as `<ID:5,7-9`.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import format_ranges, mask_of, mask_of_ranges, parse_ranges, ranges_of, slots_of
from redoubt.command_table.gates import GATES_FROZEN
from redoubt.state.server import ServerState

IMPORTING: Final = "<"
MIGRATING: Final = ">"


class OpenSlots:
    """Replicates a master's open slots, and reopens them after a promotion."""

    def __init__(self, state: ServerState, topology: Topology, file: ConfigFile) -> None:
        self.state = state
        self.topology = topology
        self.file = file
        self._replicated_version = -1

    def inherit(self) -> None:
        """As a new master, reopen the former master's open slots that have not changed their owner."""
        topology = self.topology
        for word in self.state.replication.open_slots().split():
            node_id, _, ranges = word[1:].partition(":")
            peer = topology.find(node_id)
            if peer is None:
                continue
            mask = mask_of_ranges(parse_ranges(ranges.replace(",", " ")))
            if word[0] == IMPORTING:
                topology.importing.update(dict.fromkeys(slots_of(mask & ~topology.myself.slots), peer))
            else:
                topology.migrating.update(dict.fromkeys(slots_of(mask & topology.myself.slots), peer))
            self._changed()

    def forget(self) -> None:
        """Close all slots and inherit none, because this node has left its shard."""
        self.topology.migrating.clear()
        self.topology.importing.clear()
        if self.state.replication.open_slots():
            self.state.replication.put_open_slots("")

    def update(self) -> None:
        """As a master, follow the failovers of the peers, and replicate any change."""
        topology, replication = self.topology, self.state.replication
        if topology.version == self._replicated_version:
            return
        if self.state.gates & GATES_FROZEN or replication.is_standby:
            return  # The stream must not grow. No key moves meanwhile.
        words = self._words(IMPORTING, topology.importing) + self._words(MIGRATING, topology.migrating)
        text = " ".join(words)
        if text != replication.open_slots():
            replication.put_open_slots(text)
        self._replicated_version = topology.version

    def _words(self, direction: str, peers: dict[int, ClusterNode]) -> list[str]:
        """Point each slot at the current master of its peer's shard, and return the words of the field."""
        slots_by_peer: dict[ClusterNode, list[int]] = {}
        for slot, peer in peers.items():
            slots_by_peer.setdefault(peer, []).append(slot)
        words = []
        for peer, slots in slots_by_peer.items():
            master = self._master_of_shard(peer)
            if master is not peer:
                peers.update(dict.fromkeys(slots, master))
                self._changed()
            ranges = format_ranges(ranges_of(mask_of(slots))).replace(" ", ",")
            words.append(f"{direction}{master.node_id}:{ranges}")
        return words

    def _master_of_shard(self, peer: ClusterNode) -> ClusterNode:
        """Return the member that has replaced `peer`, or else `peer` itself."""
        if not peer.shard_id or peer.shard_id == self.topology.myself.shard_id:
            return peer
        owners = [node for node in self.topology.masters() if node.shard_id == peer.shard_id]
        return max(owners, key=lambda node: node.config_epoch, default=peer.master or peer)

    def _changed(self) -> None:
        self.topology.version += 1
        self.file.mark()
