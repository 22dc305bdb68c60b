"""Keep a shard's right to the slots that it was granted, through restarts and failovers, for `manager.py`.

A taking (`slot_grants.py`) lasts from the grant until a majority knows the new owner. One routine,
`prepare_master`, prepares every master, whether it was promoted, restarted or woken.
"""

from __future__ import annotations

from redoubt.cluster.migration.context import Coordinator, MigrationContext
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.cluster.slots import slots_of
from redoubt.command_table.gates import GATE_LOADING


class Takings:
    """Claims the inherited takings of a new master, and drops those that are no longer needed."""

    def __init__(self, context: MigrationContext, coordinator: Coordinator) -> None:
        self.context = context
        self.state = context.state
        self.topology = context.topology
        self.coordinator = coordinator
        # When each taking was announced. Takings loaded from nodes.conf have no entry yet.
        self._taken_ms: dict[str, int] = {}
        self._is_prepared = False  # whether `prepare_master` has run for the current role
        # The offset of that preparation until the inherited takings are claimed, or -1.
        self._prepared_offset = -1
        self._has_restarted = True  # until the first change of role
        self._claim_epoch = 0  # the epoch that a restarted master has reserved for its takings

    def announced(self, name: str, now_ms: int) -> None:
        self._taken_ms[name] = now_ms

    def role_changed(self) -> None:
        self._is_prepared = self._has_restarted = False
        self._prepared_offset, self._claim_epoch = -1, 0

    def prepare_master(self, now_ms: int) -> None:
        """Settle the migrations that a promoted or restarted master finds in its data and in nodes.conf.

        End the inherited imports, claim the takings, and then sweep the slots of other shards. This must
        precede the first write and the first full sync, which would both abort an import that lacks only
        its COMMIT.
        """
        if self._is_prepared or not self._may_prepare():
            return
        self._is_prepared = True
        if not self.state.replication.is_standby:  # The primary site continues a standby's imports.
            self.coordinator.end_inherited_imports(now_ms)
        if self._has_restarted:
            self.forget_confirmed(now_ms)
        myself = self.topology.myself
        epochs = [one.epoch for one in self.topology.takings.values() if one.mask & ~myself.slots]
        # No election raises the epoch at a restart, or when the operator promotes a replica without slots.
        if epochs and (self._has_restarted or myself.config_epoch <= max(epochs)):
            self._claim_epoch = self.context.reserve_epoch(max(epochs))
        self._prepared_offset = self.state.replication.offset

    def _may_prepare(self) -> bool:
        """Return whether this master has its role and its data. A restarted synchronous one needs a term."""
        if not self.topology.myself.is_master or self.state.gates & GATE_LOADING:
            return False
        if not self._has_restarted:
            return True
        quorum = self.state.replication.quorum
        has_term = self.topology.synchronous.roster is None or (quorum is not None and bool(quorum.term()))
        return self.context.role.is_assigned and has_term

    def take_over(self, now_ms: int) -> bool:
        """Advance the preparation of a new master. Return whether the master has claimed takings."""
        self.prepare_master(now_ms)
        return self._prepared_offset >= 0 and self._claim_if_committed()

    def _claim_if_committed(self) -> bool:
        """Claim the inherited takings once no failover can undo them. Return whether there were any."""
        if not self.state.replication.synchronous.is_committed(self._prepared_offset):
            return False
        self._prepared_offset = -1
        if self._claim_epoch > self.topology.myself.config_epoch:
            self.context.claims.take_epoch(self._claim_epoch)
        inherited = [
            one for one in self.topology.takings.values() if not self.coordinator.has_import(one.name)
        ]
        for grant in inherited:
            self._claim(grant)
        self.context.sweeper.add_foreign()
        return bool(inherited)

    def _claim(self, grant: SlotGrant) -> None:
        """Claim the slots that were granted to this shard, unless the source has reclaimed them."""
        mine = 0
        for slot in slots_of(grant.mask & ~self.topology.granted() & ~self.topology.myself.slots):
            if not self._has_newer_owner(slot, grant):
                mine |= 1 << slot
        if mine:
            self.topology.set_owners(mine, self.topology.myself)
            self.context.file.mark(is_urgent=True)

    def reduce(self, exported: int) -> None:
        """Give up any right to slots that this shard has passed on."""
        for taking in list(self.topology.takings.values()):
            taking.mask &= ~exported
            if not taking.mask:
                del self.topology.takings[taking.name]

    def forget_confirmed(self, now_ms: int) -> None:
        """Drop a taking once a majority has answered a PING sent after this node's claim."""
        topology = self.topology
        for name, grant in list(topology.takings.items()):
            owner = topology.my_master() or topology.myself
            if self._is_overtaken(grant):
                del topology.takings[name]
                self.context.file.mark()
                continue
            if grant.mask & ~owner.slots:
                continue
            if owner is topology.myself:
                taken_ms = self._taken_ms.setdefault(name, now_ms)
                heard = [node for node in topology.voters() if node.answered_ms > taken_ms or node is owner]
                if len(heard) < topology.quorum():
                    continue
            del topology.takings[name]
            self._taken_ms.pop(name, None)
            self.context.file.mark()

    def _is_overtaken(self, grant: SlotGrant) -> bool:
        """Return whether other shards have since taken all slots of the grant."""
        return all(self._has_newer_owner(slot, grant) for slot in slots_of(grant.mask))

    def _has_newer_owner(self, slot: int, grant: SlotGrant) -> bool:
        """Return whether a claim voids a taking. The late claim of this shard's former master does not."""
        owner, head = self.topology.owners[slot], self.topology.my_master()
        if owner is None or owner is head or owner.config_epoch <= grant.epoch:
            return False
        return head is None or not (
            owner.shard_id == head.shard_id and owner.config_epoch < head.config_epoch
        )
