"""Write the locations of values as JSONPaths that have only names and indexes.

Every release of Redoubt and RedisJSON reads such paths alike, so a master propagates them in place of a
filter whose result depends on the release (`redoubt.commands.json.propagation`).
"""

from __future__ import annotations

from typing import Final

from redoubt.data.json import nodes
from redoubt.data.json.tree import Node

# Leaves room for long names below the parser's limit for a path.
UNION_BYTES_MAX: Final = 16 * 1024


def exact_paths(root: Node, locations: list[list[int]], size_bytes_max: int) -> list[bytes] | None:
    """Return paths that select exactly these locations, or None if the paths would exceed the size.

    Later and deeper locations come first, so that a change at one path does not move the values of the next.
    Neighbors that differ in one step share a path, as in `$[7,2]["id"]`.
    """
    paths: list[bytes] = []
    walk = _Walk(root)
    union = _Union([])
    for location in sorted(locations, reverse=True):
        selectors = walk.selectors_of(location)
        if not union.take(selectors):
            if union.first:
                paths.append(union.path())
                size_bytes_max -= len(paths[-1])
            if size_bytes_max < 0:
                return None
            union = _Union(selectors)
    return [*paths, union.path()] if union.first else paths


class _Walk:
    """Visits locations, and remembers the way to the latest because the next usually shares most of it."""

    def __init__(self, root: Node) -> None:
        self._location: list[int] = []
        self._values: list[Node] = [root]
        self._selectors: list[bytes] = []

    def selectors_of(self, location: list[int]) -> list[bytes]:
        shared = 0
        while shared < min(len(location), len(self._location)) and location[shared] == self._location[shared]:
            shared += 1
        del self._values[shared + 1 :]
        self._location, self._selectors = location, self._selectors[:shared]
        for position in location[shared:]:
            name, value = nodes.member_at(self._values[-1], position)
            self._values.append(value)
            self._selectors.append(_quoted(name) if name else b"%d" % position)
        return self._selectors


class _Union:
    """Locations that differ from the first at only one level."""

    def __init__(self, first: list[bytes]) -> None:
        self.first = first
        self._level = -1
        self._others: list[bytes] = []
        self._size_bytes = 0

    def take(self, selectors: list[bytes]) -> bool:
        """Add a location if it fits, and return whether it does."""
        if len(selectors) != len(self.first) or self._size_bytes > UNION_BYTES_MAX:
            return False
        levels = [level for level in range(len(selectors)) if selectors[level] != self.first[level]]
        if len(levels) != 1 or self._level not in (-1, levels[0]):
            return False
        self._level = levels[0]
        self._others.append(selectors[self._level])
        self._size_bytes += len(self._others[-1]) + 1
        return True

    def path(self) -> bytes:
        steps = list(self.first)
        steps[self._level] = b",".join([steps[self._level], *self._others])
        return b"$[%b]" % b"][".join(steps)


def _quoted(name: bytes) -> bytes:
    """Quote a name with the only two escapes that the paths of RedisJSON have."""
    if b"\\" not in name:
        return name
    return b'"%b"' % nodes.content_of(name).replace(b"\\", b"\\\\").replace(b'"', b'\\"')
