"""Spread the busiest slots over the shards, after `slot_placement.py` has evened out the memory.

Keys hash evenly, so uneven load comes from a few hot slots. Moving only those slots evens out the commands
and hardly changes the memory. As a weight, one hot key would instead drive all other slots off its shard.
"""

from collections.abc import Sequence
from typing import Final

from redoubt_operator.model.observation import SlotStats
from redoubt_operator.model.slots import SLOTS
from redoubt_operator.plan.scaling.slot_placement import SLOT_BYTES_MIN

HOT_SHARE: Final = 1 / 1024  # Of all commands, which also limits the number of hot slots.
COMMANDS_PER_MINUTE_MIN: Final = 6000  # A lower rate of a slot rests on too few samples.
# Fractions of an average shard: the tolerated difference in load, and the data that a shard may gain.
GAP_SHARE: Final = 0.1
BYTES_SHARE: Final = 0.1


def spread_hot_slots(placed: dict[int, list[int]], stats: Sequence[SlotStats]) -> dict[int, list[int]]:
    """Return a placement in which hot slots have moved to the least busy shards."""
    owner = {slot: shard for shard, slots in placed.items() for slot in slots}
    known = [one for one in stats if one.slot in owner]
    load = dict.fromkeys(placed, 0)
    for one in known:
        load[owner[one.slot]] += one.commands_per_minute
    total = sum(load.values())
    total_bytes = max(sum(one.memory_bytes for one in known), SLOT_BYTES_MIN * SLOTS)
    room = dict.fromkeys(placed, BYTES_SHARE * total_bytes / len(placed))
    hot = [one for one in known if one.commands_per_minute >= max(HOT_SHARE * total, COMMANDS_PER_MINUTE_MIN)]
    for one in sorted(hot, key=lambda one: (-one.commands_per_minute, one.slot)):
        donor, receiver = owner[one.slot], min(load, key=lambda shard: (load[shard], shard))
        relief = load[donor] - load[receiver] - one.commands_per_minute
        if relief > GAP_SHARE * total / len(placed) and one.memory_bytes <= room[receiver]:
            owner[one.slot] = receiver
            load[donor] -= one.commands_per_minute
            load[receiver] += one.commands_per_minute
            room[receiver] -= one.memory_bytes
    spread: dict[int, list[int]] = {shard: [] for shard in placed}
    for slot in sorted(owner):
        spread[owner[slot]].append(slot)
    return spread
