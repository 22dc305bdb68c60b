"""Determine the outcome of a granted migration without guessing.

After the grant, the source or its successor neither serves nor claims the slots until one outcome is certain:

- The target's shard owns the slots, as shown by TAKEN, a claim on the bus or the reply to a query. The local
  keys are then swept.
- The target can no longer take the slots, because its shard's master does not know the migration. A queried
  target first aborts an ungranted import, and reads no grant from a closed connection. The source then
  reclaims the slots under a new config epoch, which voids the grant everywhere. It does the same after all
  other shards have been forgotten.

Until then, clients receive CLUSTERDOWN, and the source queries the target's client port every 300 ms.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.bus.peer_query import PeerQuery, QueryListener
from redoubt.cluster.failover.claims import raise_epoch
from redoubt.cluster.migration.context import Coordinator, MigrationContext
from redoubt.cluster.migration.job import range_words
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.ports import replication_port
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.cluster.routing import HELD_REFUSED
from redoubt.cluster.slots import slots_of
from redoubt.resp.replies import Reply

log = logging.getLogger("redoubt")

ASK_EVERY_MS: Final = 300
# The interval for checking the topology while clients wait.
POLL_MS: Final = 5
# Commands on granted slots wait this long before they are refused.
WAIT_MS_MAX: Final = 500
# A frozen target obeys no grant older than this. Until then, no other node may deny the grant on its behalf.
GRANT_MS_MAX: Final = 3_000


class OpenGrant:
    """The progress of resolving one grant."""

    def __init__(self, since_ms: int) -> None:
        self.since_ms = since_ms
        self.asked_ms = 0
        self.is_refusing = False
        self.queries: list[PeerQuery] = []
        # The masters that could own the slots and have denied knowing the migration.
        self.denials: set[str] = set()
        # The epoch for reclaiming the slots once the replicas acknowledge it, or 0 if undecided.
        self.epoch = 0
        self.epoch_offset = 0
        self.epoch_fed_ms = 0


class Outcome(QueryListener):
    """Resolves this node's open grants."""

    def __init__(self, context: MigrationContext, coordinator: Coordinator) -> None:
        self.context = context
        self.state = context.state
        self.topology = context.topology
        self.coordinator = coordinator
        self._open: dict[str, OpenGrant] = {}

    def tick(self, now_ms: int) -> None:
        """Check the topology for each open grant, and query the possible owners."""
        if (
            not self.topology.grants
            or not self.topology.myself.is_master
            or not self.context.role.is_assigned
        ):
            return
        for grant in list(self.topology.grants.values()):
            if self.has_arrived(grant):
                self._settle(grant, True, now_ms)
                continue
            opened = self._opened(grant, now_ms)
            if opened.epoch:
                self._reclaim_when_acknowledged(grant, opened, now_ms)
                continue
            if not opened.is_refusing and now_ms - opened.since_ms >= WAIT_MS_MAX:
                opened.is_refusing = True
                self.context.routing.hold(grant.mask, HELD_REFUSED)
            if self.coordinator.is_linked(grant.name) or now_ms - opened.asked_ms < ASK_EVERY_MS:
                continue
            if now_ms - opened.since_ms >= GRANT_MS_MAX and self._is_only_possible_owner(grant, now_ms):
                self._reserve_epoch(grant, opened, now_ms)
            else:
                self._ask(grant, opened, now_ms)

    def next_tick_ms(self) -> int:
        """Return when the next early tick is due, or 0."""
        if not self._open:
            return 0
        now_ms = self.state.now_ms
        is_new = any(now_ms - opened.since_ms < WAIT_MS_MAX or opened.epoch for opened in self._open.values())
        return now_ms + POLL_MS if is_new else 0

    def taken(self, name: str, owner_id: str, epoch: int, now_ms: int) -> None:
        """Apply a node's report that `owner_id` owns the granted slots under this epoch."""
        grant = self.topology.grants.get(name)
        owner = self.topology.find(owner_id)
        if grant is None or owner is None or epoch <= grant.epoch:
            return
        self.topology.set_master(owner)
        raise_epoch(owner, epoch, grant.mask)
        self.topology.current_epoch = max(self.topology.current_epoch, epoch)
        self.context.claims.adopt(owner, epoch, grant.mask, now_ms)
        self.tick(now_ms)

    def _opened(self, grant: SlotGrant, now_ms: int) -> OpenGrant:
        opened = self._open.get(grant.name)
        if opened is None:
            opened = OpenGrant(now_ms)
            self._open[grant.name] = opened
        return opened

    def has_arrived(self, grant: SlotGrant) -> bool:
        """Return whether other nodes own all slots of the grant."""
        for slot in slots_of(grant.mask):
            owner = self.topology.owners[slot]
            if owner is None or owner is self.topology.myself or owner.node_id == grant.source_id:
                return False
        return True

    # Queries.

    def _holders(self, grant: SlotGrant) -> list[ClusterNode]:
        """Return the masters that may own the slots: the target's shard, or all if the target is unknown."""
        target = self.topology.find(grant.target_id)
        masters = [
            node
            for node in self.topology.sorted_nodes()
            if node.is_master and node.is_known and node is not self.topology.myself
        ]
        if target is None:
            return [node for node in masters if not node.is_failed]
        shard = [node for node in masters if node is target or node.shard_id == target.shard_id != ""]
        alive = [node for node in shard if not node.is_failed]
        return alive or shard

    def _is_only_possible_owner(self, grant: SlotGrant, now_ms: int) -> bool:
        """Return whether CLUSTER FORGET has removed the target, and left only this shard.

        An unknown target is not enough, because the source's successor may not have met the target yet.
        """
        myself = self.topology.myself
        return self.topology.is_forgotten(grant.target_id, now_ms) and all(
            node is myself or node.master is myself for node in self.topology.sorted_nodes()
        )

    def _ask(self, grant: SlotGrant, opened: OpenGrant, now_ms: int) -> None:
        opened.asked_ms = now_ms
        for query in opened.queries:
            query.abandon()
        opened.queries = []
        argv = [b"CLUSTER", b"SYNCSLOTS", b"OUTCOME", grant.name.encode(), grant.source_id.encode()]
        for node in self._holders(grant):
            query = PeerQuery(self.state, self, node.node_id, [*argv, *range_words(grant.mask)], now_ms)
            opened.queries.append(query)
            query.begin(node.ip, replication_port(self.state.config, node))

    def answered(self, query: PeerQuery, reply: Reply, now_ms: int) -> None:
        """Handle a reply: `taken <owner> <epoch>`, `open` or `unknown`."""
        grant = self.topology.grants.get(query.argv[3].decode())
        if grant is None or not isinstance(reply, list) or not reply:
            return
        if reply[0] == b"taken":
            self.taken(grant.name, bytes(reply[1]).decode(), int(reply[2]), now_ms)
        elif reply[0] == b"unknown":
            self._denied(grant, query.node_id, now_ms)
        self.context.settle(now_ms)

    def _denied(self, grant: SlotGrant, node_id: str, now_ms: int) -> None:
        """Record a denial, and start reclaiming once every possible owner has denied."""
        opened = self._opened(grant, now_ms)
        holders = self._holders(grant)
        if not any(node.node_id == node_id for node in holders):
            return
        if node_id != grant.target_id and now_ms - opened.since_ms < GRANT_MS_MAX:
            return
        opened.denials.add(node_id)
        if all(node.node_id in opened.denials for node in holders) and not opened.epoch:
            self._reserve_epoch(grant, opened, now_ms)
            self._reclaim_when_acknowledged(grant, opened, now_ms)

    def _reserve_epoch(self, grant: SlotGrant, opened: OpenGrant, now_ms: int) -> None:
        opened.epoch = self.context.reserve_epoch(grant.epoch)
        opened.epoch_offset = self.state.replication.offset
        opened.epoch_fed_ms = now_ms

    def _reclaim_when_acknowledged(self, grant: SlotGrant, opened: OpenGrant, now_ms: int) -> None:
        """Reclaim the slots once the replicas have acknowledged the epoch.

        Wait while the write gate is closed, because a successor may have been elected under the same epoch.
        """
        if self.context.gate.close_if_expired(now_ms):
            return
        if not self.state.replication.synchronous.is_committed(opened.epoch_offset):
            return
        is_known = self.state.replication.is_acknowledged(opened.epoch_offset)
        if not is_known and now_ms - opened.epoch_fed_ms < WAIT_MS_MAX:
            return
        if self.context.is_epoch_free(opened.epoch):
            self._settle(grant, False, now_ms)
        else:
            self._reserve_epoch(grant, opened, now_ms)

    # Settling.

    def forget(self) -> None:
        """Abandon all queries, because the grants belonged to another cluster or dataset."""
        for opened in self._open.values():
            for query in opened.queries:
                query.abandon()
        self._open = {}

    def _settle(self, grant: SlotGrant, has_arrived: bool, now_ms: int) -> None:
        """End a grant, and either sweep or reclaim its slots."""
        del self.topology.grants[grant.name]
        opened = self._open.pop(grant.name, None)
        epoch = 0 if opened is None else opened.epoch
        if opened is not None:
            for query in opened.queries:
                query.abandon()
        if not has_arrived:
            self._reclaim(grant, epoch, now_ms)
        self.context.file.mark(is_urgent=True)
        self.context.routing.release(grant.mask)
        self.coordinator.settled(grant, has_arrived, now_ms)

    def _reclaim(self, grant: SlotGrant, epoch: int, now_ms: int) -> None:
        log.warning("Slot migration %s: the target did not take over the slots. Reclaiming them.", grant.name)
        topology = self.topology
        topology.set_owners(grant.mask, topology.myself)
        self.context.claims.take_epoch(epoch)
        self.context.gossip.announce(now_ms)
