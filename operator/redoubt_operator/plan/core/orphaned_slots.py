"""Find the shard of slots whose owner is neither a known member nor in the status.

A restored resource has no status. If the volume of a master is missing or has not been read yet, only the
slot maps of the other members name that master, and a slot map does not number the shards.

A replica of the master identifies the shard. Otherwise the most similar initial range decides. That is a
guess, so nothing may depend on it while an unread volume could contradict it.

The lost master of a migration's source still owns the slots that it had granted. Its successor has their
keys, but claims the slots only after the target has denied taking them. No guess may give them away.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from redoubt_operator.model.observation import Claim
from redoubt_operator.model.slots import SlotRange
from redoubt_operator.plan.core.slot_ownership import intersection, overlap, slot_ranges
from redoubt_operator.plan.core.view import Server


@dataclass(frozen=True, slots=True)
class OrphanedSlots:
    """The slots that a shard gets from an unidentified owner."""

    slots: tuple[SlotRange, ...] = ()
    is_guess: bool = False
    unread_volumes: tuple[str, ...] = ()  # Claims of other shards that may belong to the owner.


def orphaned_slots(
    vacant: Mapping[int, Sequence[Server]],
    held: Sequence[tuple[SlotRange, ...]],
    owned: Mapping[str, tuple[SlotRange, ...]],
    claims: Sequence[Claim],
    targets: Collection[int],
) -> dict[int, OrphanedSlots]:
    """Distribute orphaned slots. `held` has the slots of each shard, and `vacant` the shards without any.

    `targets` are the vacant shards to which a grant may be open.
    """
    if not vacant:
        return {}
    taken = tuple(one for slots in held for one in slots)
    orphans = {node_id: slots for node_id, slots in owned.items() if not overlap(slots, taken)}
    found: dict[int, OrphanedSlots] = {}
    for index, servers in vacant.items():
        followed = (one.status.master_id for one in servers if one.status)
        if owner := next((one for one in followed if one in orphans), None):
            found[index] = OrphanedSlots(orphans.pop(owner))
    # A target's volumes count too, because an earlier guess can have made that shard look new in the status.
    unidentified = vacant.keys() - found.keys()
    read = {one.pod.claim for index in unidentified for one in vacant[index] if one.node_id}
    unread = [
        one
        for one in claims
        if one.shard in unidentified and not (one.name in read or one.is_retired or one.is_terminating)
    ]
    initial = slot_ranges(len(held))
    pairs = sorted(
        (-sum(one.last - one.first + 1 for one in intersection(slots, [initial[index]])), index, owner)
        for index in unidentified - set(targets)
        for owner, slots in orphans.items()
    )
    for _, index, owner in pairs:
        if index not in found and owner in orphans:
            volumes = tuple(one.name for one in unread if one.shard != index)
            found[index] = OrphanedSlots(orphans.pop(owner), bool(unread) and len(unidentified) > 1, volumes)
    return found
