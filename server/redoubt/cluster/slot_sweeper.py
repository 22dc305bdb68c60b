"""Delete the keys of slots that this node no longer owns, in time slices.

Deleting a million keys at once would stall the server for seconds. Each tick deletes a few hundred keys and
replicates the DELs. Clients cannot reach the remaining keys, because routing redirects to the new owner.

A slot that this node owns again before its turn is left alone. The schedule is not stored: every new master
derives it again from its keys and the topology.

A master that may have been replaced sweeps nothing. It can hear of a migration by its successor before it
hears of that successor, and its diverged file needs the writes that those slots received meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import mask_of, slots_of
from redoubt.command_table.gates import GATE_LOADING, GATES_FROZEN
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.slot_tables import count_in_databases, keys_in_slot
from redoubt.state.server import ServerState

# About a millisecond of work.
KEYS_PER_TICK: Final = 300


class SlotSweeper:
    """The slots whose keys await deletion."""

    def __init__(self, state: ServerState, topology: Topology, may_be_replaced: Callable[[], bool]) -> None:
        self.state = state
        self._may_be_replaced = may_be_replaced
        self.topology = topology
        self.mask = 0
        self.keys_removed = 0

    def add(self, mask: int) -> None:
        """Schedule the keys of these slots for deletion."""
        if not self.state.config.is_cluster_mode:
            return  # a single shard has all slots, and keeps its keys regardless of the topology
        if self.state.gates & GATE_LOADING:
            self.mask |= mask  # the keys of these slots may not be loaded yet
            return
        self._add_occupied(mask)

    def _add_occupied(self, mask: int) -> None:
        for keyspace in self.state.keyspaces:
            if keyspace.key_count:
                tables = keyspace.tables
                self.mask |= mask_of([slot for slot in slots_of(mask) if tables[slot] is not None])

    def keep(self, mask: int) -> None:
        """Unschedule slots that have returned to this node."""
        self.mask &= ~mask

    def add_foreign(self) -> None:
        """Schedule the slots of other shards that have keys here, apart from slots that are IMPORTING."""
        if not self.state.config.is_cluster_mode:
            return
        foreign, myself = 0, self.topology.myself
        for node in self.topology.nodes.values():
            if node is not myself and node.shard_id != myself.shard_id:
                foreign |= node.slots
        self._add_occupied(foreign & ~mask_of(self.topology.importing))

    def follow(self, slot: int, count: int, is_expiry: bool) -> None:
        """As a replica, count deleted keys as swept instead of as writes, if they have expired or moved."""
        owner = self.topology.owners[slot]
        if is_expiry or (owner is not None and owner.shard_id != self.topology.myself.shard_id):
            self.state.dispatcher.elements_changed -= count  # The dispatcher is about to add them.
            self.state.persistence.note_swept(count)
            self.state.replication.incidental_applied += 1

    def tick(self) -> None:
        """Delete one slice of keys."""
        if not self.mask:
            return
        if self.state.replication.is_replica or self.state.replication.is_standby:
            self.mask = 0  # the master or the primary site replicates its DELs
            return
        if self._must_wait():
            return
        self.state.sites.before_sweep()
        # Granted slots may be reclaimed, even by a successor that never claimed them.
        self.mask &= ~(self.topology.myself.slots | self.topology.granted())
        left = KEYS_PER_TICK
        while self.mask and left > 0:
            slot = (self.mask & -self.mask).bit_length() - 1
            for keyspace in self.state.keyspaces:
                left -= self._remove(keyspace, slot, left)
            if not count_in_databases(self.state.keyspaces, slot):
                self.mask &= ~(1 << slot)

    def is_busy(self) -> bool:
        """Return whether the next tick has keys to remove."""
        return self.mask != 0 and not self._must_wait()

    def _must_wait(self) -> bool:
        return self.state.gates & GATES_FROZEN != 0 or self._may_be_replaced()

    def _remove(self, keyspace: Keyspace, slot: int, keys_max: int) -> int:
        """Delete up to `keys_max` keys of one slot, and return the count."""
        replication = self.state.replication
        keys = keys_in_slot(keyspace, slot, keys_max)
        if not keys:
            return 0
        for key in keys:
            keyspace.delete(key)
        if replication.is_feeding and self.topology.myself.slots:
            replication.feed_incidental(keyspace.database, [b"DEL", *keys])
        elif replication.is_feeding:
            # An emptied shard's last write must cover all that a standby applies (`sites/removed_shards.py`).
            replication.feed(keyspace.database, [b"DEL", *keys])
        self.keys_removed += len(keys)
        self.state.persistence.note_swept(len(keys))
        return len(keys)
