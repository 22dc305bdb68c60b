"""CLUSTER FLUSHSLOT and TRIMSLOTS: delete the keys of whole slots, in all databases.

Valkey and Redis masters also replicate these commands, so a replica or the AOF loader runs them without
checks, even outside cluster mode. Redoubt replicates DEL instead, which every version can apply.

Source: the behavior of Valkey 9.1 (CLUSTER FLUSHSLOT) and Redis 8.8 (TRIMSLOTS).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC
from redoubt.cluster.commands.admin import mask_of_distinct_ranges, slot_of
from redoubt.cluster.commands.inspection import cluster_of, keyspace_by_slot
from redoubt.cluster.slots import key_slot, lowest_slot, mask_of, slots_of
from redoubt.command_table.declare import (
    ADMIN,
    CLUSTER,
    NO_ASYNC_LOADING,
    SERVER,
    WRITE,
    command,
    wrong_subcommand_arity,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR, integer
from redoubt.data.keyspace.slot_tables import count_in_slot, keys_in_slot
from redoubt.resp.replies import OK, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.state.server import Session

# Redis before 7 accepts no command with more than a million arguments.
KEYS_PER_DEL: Final = 1000


@command(
    "CLUSTER FLUSHSLOT",
    "slot:integer [ASYNC | SYNC]",
    group=CLUSTER,
    flags=WRITE | ADMIN | NO_ASYNC_LOADING,
    memory=Memory.BOUNDED,
    since="9.0.0",
    complexity="O(N) for N keys in the slot",
    summary="Delete the keys of a hash slot in all databases.",
    categories=("keyspace",),
)
def flushslot(ctx: Session, argv: list[bytes]) -> Reply:
    changing = 0 if ctx.is_master_link else _changing_slots(ctx)
    if len(argv) > 4:
        raise wrong_subcommand_arity(argv)
    slot = slot_of(argv[2])
    way = argv[3].upper() if len(argv) == 4 else b""
    if len(argv) == 4 and way not in (b"ASYNC", b"SYNC"):
        raise CommandError(SYNTAX_ERROR)
    if changing >> slot & 1:
        raise CommandError(b"TRYAGAIN Slot %d is changing its owner" % slot)
    is_lazy = way == b"ASYNC" if way else ctx.state.config.lazyfree_lazy_user_flush
    _delete_slots(ctx, [slot], is_lazy, True)
    return OK


@command(
    "TRIMSLOTS",
    "RANGES numranges:integer (startslot:integer endslot:integer)...",
    group=SERVER,
    flags=WRITE,
    memory=Memory.BOUNDED,
    since="8.4.0",
    arity=-5,
    complexity="O(N) for N keys in the slots",
    summary="Delete the keys of hash slots that this node does not serve.",
    categories=("keyspace", "dangerous"),
)
def trimslots(ctx: Session, argv: list[bytes]) -> Reply:
    kept = 0
    if not ctx.is_master_link:
        topology = cluster_of(ctx).topology
        kept = _changing_slots(ctx) | topology.owned_by_shard() | mask_of(topology.importing)
    if argv[1].upper() != b"RANGES":
        raise CommandError(b"ERR missing ranges argument")
    if integer(argv[2]) * 2 != len(argv) - 3:
        raise CommandError(b"ERR invalid number of ranges")
    mask = mask_of_distinct_ranges(argv[3:])
    if mask & kept:
        raise CommandError(b"ERR the slot %d is served by this node" % lowest_slot(mask & kept))
    _delete_slots(ctx, list(slots_of(mask)), True, False)
    return OK


def _changing_slots(ctx: Session) -> int:
    """Return the slots in the last phase of an atomic migration, whose keys two shards hold."""
    cluster = cluster_of(ctx)
    keyspace_by_slot(ctx)
    topology = cluster.topology
    mask = topology.granted()
    if cluster.routing.held:
        mask |= mask_of(cluster.routing.held)
    for taking in topology.takings.values():
        mask |= taking.mask & ~topology.myself.slots
    return mask


def _delete_slots(ctx: Session, slots: list[int], is_lazy: bool, notifies: bool) -> None:
    state = ctx.state
    replication = state.replication
    is_propagated = replication.is_feeding and not ctx.is_unpropagated
    deleted = 0
    replication.begin_unit()
    for keyspace in state.keyspaces:
        for keys in _keys_by_slot(keyspace, slots):
            deleted += len(keys)
            for key in keys:
                keyspace.delete(key, is_lazy)
                if notifies:
                    state.events.notify(keyspace.database, EVENT_GENERIC, b"del", key)
            for at in range(0, len(keys) if is_propagated else 0, KEYS_PER_DEL):
                replication.feed(keyspace.database, [b"DEL", *keys[at : at + KEYS_PER_DEL]])
    replication.end_unit()
    if deleted:
        ctx.db.changes += 1  # the dispatcher counts a write only if the session's database changed
        ctx.elements = deleted
        ctx.rewritten = []


def _keys_by_slot(keyspace: Keyspace, slots: list[int]) -> list[list[bytes]]:
    if not keyspace.key_count:
        return []
    if not keyspace.is_cluster:
        wanted = set(slots)
        return [[key for key in keyspace.all_keys() if key_slot(key) in wanted]]
    return [keys_in_slot(keyspace, slot, count_in_slot(keyspace, slot)) for slot in slots]
