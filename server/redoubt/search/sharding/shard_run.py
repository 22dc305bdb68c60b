"""Answer for one share of a query on this node.

The node chooses the slots that it serves, and runs the operation on their documents. The operation can pause,
so the node checks afterwards that no migration took keys away or added foreign keys meanwhile. Otherwise the
operation runs again, and MIGRATE waits for that run. Queries and a key-by-key migration therefore take turns,
and neither starves.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.cluster.slots import ALL_SLOTS, mask_of, ranges_of
from redoubt.resp.replies import CommandError, ErrorReply, Reply
from redoubt.search.operation import Operation, Partial, ShardView
from redoubt.search.sharding.coverage import Receipt, Share
from redoubt.search.sharding.member import Member
from redoubt.search.sharding.wire import Done, Outcome, Unavailable

if TYPE_CHECKING:
    from pyroaring import BitMap

    from redoubt.config.config import Config
    from redoubt.data.work import Work
    from redoubt.search.index.index import Index
    from redoubt.search.service.catalog import Record
    from redoubt.search.service.jobs import Job
    from redoubt.state.server import Session
    from redoubt.statistics.accounts import Account

# Each query sends the keys of an open slot to two nodes. Only hash tags make a slot this large.
OPEN_SLOT_KEYS_MAX: Final = 100_000
KEYS_PER_STEP: Final = 512
IDS_PER_STEP: Final = 8_192
LARGE_OPEN_SLOT: Final = (
    b"ERR Slot %d has too many documents to search during a key-by-key migration. Use CLUSTER MIGRATESLOTS"
)
NOT_SERVING: Final = Unavailable("does not serve all slots that are assigned or migrating to it")
NOT_MASTER: Final = Unavailable("has no confirmed master")


class ShardRun(Operation):
    """An operation that is restricted to a share. The result is [receipt, partial result]."""

    def __init__(
        self,
        member: Member,
        index: Record,
        operation: Operation,
        config: Config,
        share: Share,
        on_done: Callable[[Outcome], None],
        account: Account,
    ) -> None:
        self.index_name = index.name
        self.timeout_ms = config.search_timeout if operation.timeout_ms is None else operation.timeout_ms
        self.needs_complete_index = operation.needs_complete_index
        self.is_write = operation.is_write
        self.is_preliminary = operation.is_preliminary
        self._member = member
        self._database = index.database
        self._operation = operation
        self._config = config
        self._share = share
        self._on_done = on_done
        self._account = account
        self._holds_transfers = False
        self._job: Job[Partial] | None = None  # refers back to this object, so it is cleared at the end
        self._start()

    def cancel(self) -> None:
        job, self._job = self._job, None
        if job is not None:
            job.cancel()
        self._hold_transfers(False)

    def on_shard(self, view: ShardView) -> Work[Partial]:
        """Return an empty result if this node serves none of the slots, or a migration interfered."""
        if not self._slots:
            return []
        index = view.index
        view.config = self._config
        view.is_repeat = self._share.is_repeat
        view.allowed = allowed = yield from self._allowed(index)
        receipt = Receipt(self._slots)
        for slot, target_id in self._open_slots.items():
            receipt.open_slots.append((slot, target_id, (yield from self._keys(index, slot, allowed))))
        partial = yield from self._operation.on_shard(view)
        has_foreign_keys = allowed is None and index.slots & ~self._slots
        return [] if has_foreign_keys or self._has_lost_keys() else [receipt.to_wire(), partial]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        return self._operation.merge(partials, ctx)

    def _start(self) -> None:
        """Choose the slots before the index catches up, so that the index has all their keys."""
        member = self._member
        self._is_master = member.cluster.is_confirmed_master()
        self._slots = self._served_slots() if self._is_master else 0
        migrating = member.topology.migrating.items()
        self._open_slots = {slot: target.node_id for slot, target in migrating if self._slots >> slot & 1}
        self._keys_moved = member.state.transfers.keys_moved
        self._keys_swept = member.cluster.claims.sweeper.keys_removed
        self._job = member.service.run_on_shard(self._database, self, self._ended)
        self._job.account = self._account

    def _served_slots(self) -> int:
        """Return the mask of the requested slots that this node can answer for now.

        A granted slot may already take writes at its target. An importing slot counts only after its source
        has listed the covered keys. A deletion also leaves out the slots whose writes are paused.
        """
        topology = self._member.topology
        served = topology.myself.slots & ~topology.granted()
        for slot in self._share.covered_keys:
            if slot in topology.importing:
                served |= 1 << slot
        if self.is_write:
            served &= ~mask_of(self._member.cluster.routing.held)
        return served & self._share.slots

    def _has_lost_keys(self) -> bool:
        """Return whether keys may have left since `_start`. Any migrated key counts, whatever its slot.

        For a read, a slot's new owner is harmless until the sweeper deletes the local keys.
        """
        member = self._member
        if not member.topology.myself.is_master or member.state.transfers.keys_moved != self._keys_moved:
            return True
        is_sweeping = member.cluster.claims.sweeper.keys_removed != self._keys_swept
        return (is_sweeping or self.is_write) and self._slots & ~self._served_slots() != 0

    def _allowed(self, index: Index) -> Work[BitMap | None]:
        """Return the documents of the chosen slots, or None if the index has no others."""
        own, foreign = index.slots & self._slots, index.slots & ~self._slots
        if not (foreign or self._open_slots or self._share.covered_keys):
            return None
        # Collect the ids of the side that has fewer slots.
        if own.bit_count() < foreign.bit_count():
            allowed = yield from _ids_in(index, self._slots)
        else:
            allowed = index.ids.copy()  # before any pause, in which more foreign keys can arrive
            allowed -= yield from _ids_in(index, ALL_SLOTS & ~self._slots)
        for keys in self._share.covered_keys.values():
            for count, key in enumerate(keys, 1):
                if (document_id := index.id_of(key)) is not None:
                    allowed.discard(document_id)
                if count % KEYS_PER_STEP == 0:
                    yield
        return allowed & index.ids

    def _keys(self, index: Index, slot: int, allowed: BitMap | None) -> Work[list[bytes]]:
        """List the keys of an open slot that the target must leave out. A deletion leaves out none."""
        assert allowed is not None
        keys: list[bytes] = []
        if self.is_write:
            return keys
        ids = index.ids_in_slots([slot]) & allowed
        if len(ids) > OPEN_SLOT_KEYS_MAX:
            raise CommandError(LARGE_OPEN_SLOT % slot)
        for count, document_id in enumerate(ids, 1):
            if (key := index.key_of(document_id)) is not None:
                keys.append(key)
            if count % KEYS_PER_STEP == 0:
                yield
        return keys

    def _ended(self, result: Partial | ErrorReply) -> None:
        """Report the outcome, or repeat a disturbed run while MIGRATE waits."""
        self._job = None
        is_disturbed = bool(self._slots) and result == []
        self._hold_transfers(is_disturbed)
        if is_disturbed:
            self._start()
        elif not (self._is_master and self._member.topology.myself.is_master):
            self._on_done(NOT_MASTER)
        elif not self._slots:
            self._on_done(NOT_SERVING)
        else:
            self._on_done(result if isinstance(result, ErrorReply) else Done(result))

    def _hold_transfers(self, holds: bool) -> None:
        """Take or release this run's hold on MIGRATE, at most once each, because runs can overlap."""
        if holds != self._holds_transfers:
            self._holds_transfers = holds
            self._member.state.transfers.hold(holds)


def _ids_in(index: Index, slots: int) -> Work[BitMap]:
    """Collect the documents of a mask of slots."""
    ids = index.ids_in_slots(())
    slots_per_step = 1 + IDS_PER_STEP * (1 + index.slots.bit_count()) // (1 + len(index))
    for first, last in ranges_of(slots):
        for start in range(first, last + 1, slots_per_step):
            if found := index.ids_in_slot_range(start, min(start + slots_per_step - 1, last)):
                ids |= found
                yield
    return ids
