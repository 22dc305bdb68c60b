"""Derive a value with changes at many locations. `redoubt.commands.json.edit` is the caller.

A change copies its leaf and the ancestors. Locations in one leaf, or below one member, share that copy.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.json import nodes
from redoubt.data.json.tree import Node

# Up to this many members of one container are replaced one by one, which is faster than splitting a leaf.
SINGLE_CHANGES_MAX: Final = 4


def changed(node: Node, locations: list[list[int]], change: Callable[[Node], Node | None]) -> Node | None:
    """Call `change` for each location in turn, and return the new value or None if every call returned None.

    The locations must be in descending order, so that no change moves a location that is still to come.
    """
    return _changed(node, locations, 0, change)


def _changed(
    node: Node, locations: list[list[int]], level: int, change: Callable[[Node], Node | None]
) -> Node | None:
    positions: list[int] = []
    groups: list[list[list[int]]] = []
    own_count = 0
    for location in locations:
        if len(location) == level:
            own_count += 1
        elif positions and positions[-1] == location[level]:
            groups[-1].append(location)
        else:
            positions.append(location[level])
            groups.append([location])
    result: Node | None = None
    done = 0
    while done < len(positions):
        past = positions[done] + 1
        if len(positions) <= SINGLE_CHANGES_MAX:
            first, members = past - 1, [nodes.member_at(node, past - 1)]
        else:
            first, members = nodes.members_until(node, past)
        lowest = past
        while done < len(positions) and positions[done] >= first:
            name, old = members[positions[done] - first]
            new = _changed(old, groups[done], level + 1, change)
            if new is not None:
                lowest = positions[done]
                members[lowest - first] = (name, new)
            done += 1
        if lowest < past:
            node = result = nodes.spliced(node, lowest, past, members[lowest - first :])
    for _ in range(own_count):
        new = change(node)
        if new is not None:
            node = result = new
    return result
