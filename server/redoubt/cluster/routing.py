"""Decide whether this node may run a command on its keys, or where to redirect the client.

The common case is one array lookup: `serves[slot]` is 1 only if the cluster state is ok and this node owns
the slot with no migration in the way. Other cases are checked in the same order as in Redis: cross-slot keys,
unassigned slot, cluster state, migrating slot, other owner.

The dispatcher calls this module through `ClusterHook.refusal` for every command.

Source: the Redis Cluster specification, "Redirection and resharding". The error texts match Redis.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.databases import named_database
from redoubt.clients import blocking, holds, key_waits, pauses
from redoubt.cluster.failover.availability import Availability
from redoubt.cluster.model.endpoints import direct_endpoint, endpoint_for, primary_site_for
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import SLOTS, ranges_of, slots_of
from redoubt.command_table import declare
from redoubt.data.native.buckets.slot_crc import share_slot
from redoubt.resp.replies import NO_REPLY, ErrorReply, NoReply
from redoubt.state import wait_reasons
from redoubt.state.server import ServerState

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.state.clients import Transaction
    from redoubt.state.server import Session

CROSS_SLOT: Final = ErrorReply(b"CROSSSLOT Keys in request don't hash to the same slot")
TRY_AGAIN: Final = ErrorReply(b"TRYAGAIN Multiple keys request during rehashing of slot")
DOWN: Final = ErrorReply(b"CLUSTERDOWN The cluster is down")
DOWN_READ_ONLY: Final = ErrorReply(b"CLUSTERDOWN The cluster is down and only accepts read commands")
UNSERVED: Final = ErrorReply(b"CLUSTERDOWN Hash slot not served")
# Clients retry after TRYAGAIN, and the address is usually known a moment later.
NO_EXTERNAL_ADDRESS: Final = ErrorReply(b"TRYAGAIN the owner of this slot is not in external-addresses")
# How a slot is held while its owner changes.
HELD_WRITES: Final = 1  # writes wait
HELD: Final = 2  # all commands wait
HELD_REFUSED: Final = 3  # the wait has no bound, so commands fail as for an unassigned slot
_share_slot: Final = share_slot  # Bound once, to avoid a global lookup per call.


class Routing:
    """The routing table, and the checks for slots that it does not serve."""

    def __init__(self, state: ServerState, topology: Topology, availability: Availability) -> None:
        self.state = state
        self.topology = topology
        self.availability = availability
        self.serves = bytearray(SLOTS)
        # Set in managed mode until the node has a role. The node's slots are then not served.
        self.is_held = False
        # Owned slots that are changing their owner, with their HELD_* mode.
        self.held: dict[int, int] = {}

    def hold(self, mask: int, how: int) -> None:
        """Postpone or refuse commands on these slots from now on."""
        for slot in slots_of(mask):
            self.held[slot] = how
            self.serves[slot] = 0
        if how == HELD_REFUSED:
            pauses.retry_postponed(self.state)

    def release(self, mask: int) -> None:
        """Stop holding these slots and retry the postponed commands, which run or are redirected."""
        for slot in slots_of(mask):
            self.held.pop(slot, None)
        self.refresh()
        pauses.retry_postponed(self.state)

    def refresh(self) -> None:
        """Rebuild `serves` from the topology and the cluster state."""
        serves = bytearray(SLOTS)
        if self.availability.is_ok and not self.is_held:
            for first, last in ranges_of(self.topology.myself.slots):
                serves[first : last + 1] = b"\x01" * (last - first + 1)
            for slot in self.topology.migrating:
                serves[slot] = 0
            for slot in self.held:
                serves[slot] = 0
        self.serves = serves
        if self.state.blocking.key_waiters:
            self.redirect_waiters()

    def redirect_waiters(self) -> None:
        """Unblock clients that wait for keys no longer served here. A client's keys share one slot."""
        topology = self.topology
        for ctx in key_waits.sessions(self.state):
            waiter = ctx.wait.waiter
            if waiter is None or not waiter.keys:
                continue
            slot = ctx.db.slot_of(waiter.keys[0])
            owner = topology.owners[slot]
            is_reading = (
                ctx.cluster_mode.is_readonly and ctx.row is not None and ctx.row.flags & declare.READONLY
            )
            is_ours = owner is topology.myself or (is_reading and topology.myself.master is owner)
            if not self.availability.is_ok:
                blocking.unblock(ctx, DOWN)
            elif owner is None:
                blocking.unblock(ctx, UNSERVED)
            elif not is_ours and slot not in topology.importing:
                blocking.unblock(ctx, self.moved(ctx, slot, owner))

    def release_all(self) -> None:
        """Release all held slots after a demotion."""
        if self.held:
            self.held.clear()
            self.refresh()
            pauses.retry_postponed(self.state)

    def refusal(self, ctx: Session, row: Row, argv: list[bytes]) -> ErrorReply | NoReply | None:
        """Return None if the command may run, NO_REPLY if it was postponed, or else the error."""
        if ctx.is_external and primary_site_for(ctx) is not None:
            return self._to_primary_site(ctx, declare.keys_of(row, argv, True))
        if row.first_key == row.last_key and row.first_key and not row.flags & declare.MOVABLE_KEYS:
            slot = ctx.db.slot_of(argv[row.first_key])
            if self.serves[slot]:
                return None
            if row.flags & declare.ROUTED_BY_CURSOR and argv[1] == b"0":
                return None
            return self._check_slot(ctx, row, row.flags, slot, argv, [argv[row.first_key]])
        return self._refusal_of_keys(ctx, row, row.flags, argv, declare.keys_of(row, argv, True))

    def refusal_of_transaction(
        self, ctx: Session, row: Row, argv: list[bytes], transaction: Transaction
    ) -> ErrorReply | NoReply | None:
        """Check the keys of all queued commands together. Return the same values as `refusal`."""
        keys: list[bytes] = []
        for index, queued_row in enumerate(transaction.rows):
            keys += declare.keys_of(queued_row, transaction.calls[index], True) or []
        return self._refusal_of_keys(ctx, row, transaction.flags, argv, keys)

    def _to_primary_site(self, ctx: Session, keys: list[bytes] | None) -> ErrorReply | None:
        """Redirect reads too, so that a client which writes to the primary site sees its own writes."""
        if not keys:
            return None
        slot = ctx.db.slot_of(keys[0])
        owner = self.topology.owners[slot]
        return UNSERVED if owner is None else self.moved(ctx, slot, owner)

    def _refusal_of_keys(
        self, ctx: Session, row: Row, flags: int, argv: list[bytes], keys: list[bytes] | None
    ) -> ErrorReply | NoReply | None:
        if not keys:
            return None
        if ctx.is_import_source:
            return self._refusal_of_import(ctx, row, flags, argv, keys)
        if len(keys) > 1 and not _share_slot(keys, SLOTS - 1):
            return CROSS_SLOT
        slot = ctx.db.slot_of(keys[0])
        return None if self.serves[slot] else self._check_slot(ctx, row, flags, slot, argv, keys)

    def _refusal_of_import(
        self, ctx: Session, row: Row, flags: int, argv: list[bytes], keys: list[bytes]
    ) -> ErrorReply | NoReply | None:
        """Check a command replayed from a server without slots. Its keys may span slots that are served
        here.
        """
        for key in keys:
            slot = ctx.db.slot_of(key)
            if not self.serves[slot]:
                refusal = self._check_slot(ctx, row, flags, slot, argv, [key])
                if refusal is not None:
                    return refusal
        return None

    def _check_slot(
        self, ctx: Session, row: Row, flags: int, slot: int, argv: list[bytes], keys: list[bytes]
    ) -> ErrorReply | NoReply | None:
        topology = self.topology
        owner = topology.owners[slot]
        if row.find_flags is not None:
            flags = row.find_flags(ctx, row, argv)
        has_keys = bool(flags & (declare.READONLY | declare.WRITE))
        is_channel = bool(flags & declare.PUBSUB) and not has_keys
        is_asking = ctx.cluster_mode.is_asking or bool(flags & declare.ASKING)
        if owner is None:
            return UNSERVED
        if not self.availability.is_ok:
            refusal = self._refusal_when_down(flags, is_channel)
            if refusal is not None:
                return refusal
        if owner is topology.myself and slot in self.held:
            return self._check_held(ctx, flags, argv, self.held[slot])
        target = topology.migrating.get(slot)
        is_migrating = owner is topology.myself and target is not None
        if (is_migrating or (is_asking and slot in topology.importing)) and self._crosses(ctx, row, argv):
            return TRY_AGAIN
        if is_migrating and target is not None and not is_channel:
            return self._check_migrating(ctx, row, slot, keys, target)
        if slot in topology.importing:
            if row.name == "migrate":
                return None  # MIGRATE may move the keys of an open slot in either direction
            if is_asking:
                # A single key, even if repeated, may be missing. The command reports that or creates the key.
                is_several = keys.count(keys[0]) < len(keys)
                return TRY_AGAIN if is_several and self._missing(ctx, keys) else None
        if owner is topology.myself:
            return None
        # A script without a write flag is checked again for each command that it runs.
        may_read_here = ctx.cluster_mode.is_readonly and not flags & declare.WRITE
        if topology.myself.master is owner and (is_channel or may_read_here):
            return None
        return self.moved(ctx, slot, owner)

    def _crosses(self, ctx: Session, row: Row, argv: list[bytes]) -> bool:
        """Return whether a command or EXEC uses a second database, whose keys may be on either node."""
        if len(self.state.keyspaces) == 1:
            return False
        calls = [(row, argv)]
        if row.name == "exec" and ctx.transaction is not None:
            calls = list(zip(ctx.transaction.rows, ctx.transaction.calls, strict=True))
        return any(named_database(one, call, ctx.database) != ctx.database for one, call in calls)

    def _check_held(
        self, ctx: Session, flags: int, argv: list[bytes], how: int
    ) -> ErrorReply | NoReply | None:
        """Postpone or refuse a command on a slot whose owner is changing."""
        if how == HELD_REFUSED:
            return UNSERVED
        if how == HELD_WRITES and not flags & (declare.WRITE | declare.MAY_REPLICATE):
            return None
        if ctx.may_postpone():
            holds.postpone(ctx, argv, wait_reasons.MIGRATION)
        return NO_REPLY

    def _refusal_when_down(self, flags: int, is_channel: bool) -> ErrorReply | None:
        if is_channel:
            return None if self.state.config.cluster_allow_pubsubshard_when_down else DOWN
        if not self.state.config.cluster_allow_reads_when_down:
            return DOWN
        return DOWN_READ_ONLY if flags & declare.WRITE else None

    def _check_migrating(
        self, ctx: Session, row: Row, slot: int, keys: list[bytes], target: ClusterNode
    ) -> ErrorReply | None:
        """Check a command on a MIGRATING slot. Run it if all keys are here, and send ASK if none is."""
        if row.name == "migrate" or row.flags & declare.ROUTED_BY_CURSOR:
            return None
        missing = self._missing(ctx, keys)
        if not missing:
            return None
        return TRY_AGAIN if missing < len(keys) else self._redirect(ctx, b"ASK", slot, target)

    def _missing(self, ctx: Session, keys: list[bytes]) -> int:
        return sum(1 for key in keys if ctx.db.peek(key, ctx.now_ms) is None)

    def moved(self, ctx: Session, slot: int, owner: ClusterNode) -> ErrorReply:
        return self._redirect(ctx, b"MOVED", slot, owner)

    def _redirect(self, ctx: Session, kind: bytes, slot: int, node: ClusterNode) -> ErrorReply:
        # The target of ASK may have no slots yet, which can hide it from the slot map.
        endpoint = endpoint_for(ctx, node) or direct_endpoint(ctx, node)
        if endpoint is None:
            return NO_EXTERNAL_ADDRESS
        if not endpoint.port:
            return UNSERVED  # The node's address was dropped. Clients retry this error.
        return ErrorReply(b"%s %d %s:%d" % (kind, slot, (endpoint.host or "").encode(), endpoint.port))
