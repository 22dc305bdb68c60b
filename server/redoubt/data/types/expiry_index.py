"""An index of names by expiry time, in absolute milliseconds above 0.

The index is a sorted set with the times as scores, so it is compact when small and never pauses when large. A
double represents every millisecond of the next 285,000 years exactly.

A keyspace indexes the hashes that have fields with a TTL.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.native.sorted_sets.zadd_outcome import SAME
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import STRUCTURE_BYTES

_LIMITS: Final = Limits()
# Keep the listpack short, because every deletion of a key searches it.
_LIMITS.zset_members = 32


@mypyc_attr(acyclic=True)
class ExpiryIndex:
    """Maps names to expiry times, and finds the next name to expire."""

    def __init__(self) -> None:
        self.names = SortedSet()
        # The earliest expiry time, or 0 if the index is empty.
        self.next_ms = 0
        # Names imported in bulk. They count toward the length, but do not expire until `set` adds them here.
        self.joined: ExpiryIndex | None = None

    def __len__(self) -> int:
        return self.names.count() + (0 if self.joined is None else len(self.joined))

    def get(self, name: bytes) -> int:
        """Return the expiry time of a name, or 0."""
        score = self.names.find_score(name)
        return 0 if score is None else int(score)

    def set(self, name: bytes, due_ms: int) -> None:
        """Set or replace the expiry time of a name."""
        if self.names.put(name, float(due_ms), _LIMITS) != SAME:
            self._update_next(due_ms)

    def remove(self, name: bytes) -> bool:
        """Remove a name and return whether it existed."""
        if not self.next_ms or not self.names.remove(name):
            return False
        self._find_next()
        return True

    def join(self, other: ExpiryIndex) -> None:
        """Attach another index for `take_joined`, in O(1). `other` must have no joined index itself."""
        if other.next_ms:
            other.joined, self.joined = self.joined, other

    def take_joined(self, limit: int) -> list[bytes]:
        """Remove and return up to `limit` joined names."""
        joined = self.joined
        if joined is None:
            return []
        names = [name for name, _ in joined.names.slice(0, min(limit, joined.names.count()))]
        for name in names:
            joined.names.remove(name)
        if not joined.names.count():
            self.joined = joined.joined
        return names

    def _update_next(self, due_ms: int) -> None:
        """Update the earliest time after a name was given `due_ms`."""
        if due_ms <= self.next_ms or not self.next_ms:
            self.next_ms = int(float(due_ms))
        else:
            self._find_next()

    def _find_next(self) -> None:
        self.next_ms = int(self.names.at(0)[1]) if self.names.count() else 0

    def due(self, now_ms: int, limit: int) -> list[bytes]:
        """Return up to `limit` names that expired before `now_ms`, earliest first, without removing them."""
        if not 0 < self.next_ms < now_ms:
            return []
        first = self.names.slice(0, min(limit, self.names.count()))
        return [name for name, score in first if score < now_ms]

    def size_bytes(self) -> int:
        names = self.names
        if names.score_index is None:
            return 2 * STRUCTURE_BYTES + size_of_bytes(names.packed)
        return STRUCTURE_BYTES + names.size_bytes()
