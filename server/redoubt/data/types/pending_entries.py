"""The pending entries list (PEL) of a consumer group or a consumer: an ordered map by stream ID.

IDs are mostly appended at the end and removed near the start, and a group may have a million of them. The map
is a sequence of non-empty chunks, searched by bisection. Each chunk is two parallel lists, so an entry has 16
bytes of overhead. Copies share their chunks until a write.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from typing import Any, Final

from mypy_extensions import mypyc_attr

from redoubt.data.native.memory.gc_tracking import untracked

# Bounds the cost of an insert. Smaller chunks would make lookups more expensive.
CHUNK_IDS_MAX: Final = 512
# New maps share this list, which must stay empty.
_NO_CHUNKS: Final[list[Any]] = []

_bisect_left: Final = bisect_left
_untracked: Final = untracked


@mypyc_attr(acyclic=True)
class Pending:
    """A delivered but unacknowledged entry. It is immutable after loading, because copies share it."""

    def __init__(self, owner: bytes, delivered_ms: int, deliveries: int) -> None:
        self.owner = owner  # the consumer's name
        # Negative for an entry that XNACK has released. The value then orders the released entries.
        self.delivered_ms = delivered_ms
        self.deliveries = deliveries

    def is_released(self) -> bool:
        """Return whether the entry has no consumer, because XNACK has released the entry."""
        return self.delivered_ms < 0

    def is_idle(self, now_ms: int, idle_ms_min: int) -> bool:
        """Return whether the entry passes a minimum idle time. A released entry passes any."""
        return not idle_ms_min or self.delivered_ms < 0 or now_ms - self.delivered_ms >= idle_ms_min


@mypyc_attr(acyclic=True)
class IdMap:
    """An ordered map from stream IDs to pending entries."""

    def __init__(self) -> None:
        self.total = 0
        self._ids: list[list[int]] = _NO_CHUNKS
        self._values: list[list[Pending]] = _NO_CHUNKS
        # The last id of each chunk.
        self._lasts: list[int] = _NO_CHUNKS
        # Whether a copy of the map may share each chunk.
        self._is_shared: list[bool] = _NO_CHUNKS

    def copy(self) -> IdMap:
        """Return a copy-on-write copy."""
        self._is_shared = [True] * len(self._ids)
        clone = IdMap()
        clone.total = self.total
        clone._ids = list(self._ids)
        clone._values = list(self._values)
        clone._lasts = list(self._lasts)
        clone._is_shared = list(self._is_shared)
        clone._untrack()
        return clone

    def _own(self, chunk_index: int) -> list[int]:
        """Unshare a chunk before a write, and return its IDs."""
        if self._is_shared[chunk_index]:
            self._is_shared[chunk_index] = False
            self._ids[chunk_index] = _untracked(list(self._ids[chunk_index]))
            self._values[chunk_index] = _untracked(list(self._values[chunk_index]))
        return self._ids[chunk_index]

    def free_some(self) -> bool:
        """Free one chunk of a discarded map. Return False if none was left."""
        if not self._ids:
            return False
        self._ids.pop()
        self._values.pop()
        self._lasts.pop()  # Otherwise each ID would pin an allocator arena, and all would be freed at once.
        return True

    def get(self, entry_id: int) -> Pending | None:
        """Return the pending entry for an ID, or None."""
        if self._is_behind_all(entry_id):
            return None
        chunk_index = _position(self._lasts, entry_id)
        ids = self._ids[chunk_index]
        at = _position(ids, entry_id)
        return self._values[chunk_index][at] if ids[at] == entry_id else None

    def find_all(self, wanted: list[int]) -> list[Pending]:
        """Return the entries up to the first missing ID. Neighboring IDs need no search.

        Each ID in `wanted` is replaced with the stored object, which a second map can then share.
        """
        found: list[Pending] = []
        ids: list[int] = []
        chunk_index = at = 0
        for entry_id in wanted:
            at += 1
            if at >= len(ids) or ids[at] != entry_id:
                if not ids or not ids[0] <= entry_id <= ids[-1]:
                    if self._is_behind_all(entry_id):
                        break
                    chunk_index = _position(self._lasts, entry_id)
                    ids = self._ids[chunk_index]
                at = _position(ids, entry_id)
                if ids[at] != entry_id:
                    break
            wanted[len(found)] = ids[at]
            found.append(self._values[chunk_index][at])
        return found

    def put(self, entry_id: int, pending: Pending) -> Pending | None:
        """Insert or replace the pending entry for an ID. Return the replaced entry, or None."""
        if self._is_behind_all(entry_id):
            self._append(entry_id, pending)
            return None
        chunk_index = _position(self._lasts, entry_id)
        ids = self._own(chunk_index)
        values = self._values[chunk_index]
        at = _position(ids, entry_id)
        if ids[at] == entry_id:
            replaced = values[at]
            values[at] = pending
            return replaced
        self.total += 1
        ids.insert(at, entry_id)
        values.insert(at, pending)
        if len(ids) > CHUNK_IDS_MAX:
            self._halve(chunk_index)
        return None

    def _is_behind_all(self, entry_id: int) -> bool:
        return not self._lasts or entry_id > self._lasts[-1]

    def _append(self, entry_id: int, pending: Pending) -> None:
        self.total += 1
        chunk_index = len(self._lasts) - 1
        if chunk_index < 0:
            self._ids = [_untracked([entry_id])]
            self._values = [_untracked([pending])]
            self._lasts = [entry_id]
            self._is_shared = [False]
        elif len(self._ids[chunk_index]) >= CHUNK_IDS_MAX:
            self._ids.append(_untracked([entry_id]))
            self._values.append(_untracked([pending]))
            self._lasts.append(entry_id)
            self._is_shared.append(False)
            self._untrack()
        else:
            self._own(chunk_index).append(entry_id)
            self._values[chunk_index].append(pending)
            self._lasts[chunk_index] = entry_id

    def remove(self, entry_id: int) -> Pending | None:
        """Remove an ID and return its entry, or None."""
        if self._is_behind_all(entry_id):
            return None
        chunk_index = _position(self._lasts, entry_id)
        ids = self._ids[chunk_index]
        at = _position(ids, entry_id)
        if ids[at] != entry_id:
            return None
        self.total -= 1
        if self.total == 0:
            pending = self._values[0][0]
            self._ids = self._values = self._lasts = self._is_shared = _NO_CHUNKS
            return pending
        ids = self._own(chunk_index)
        pending = self._values[chunk_index].pop(at)
        del ids[at]
        if not ids:
            del self._ids[chunk_index]
            del self._values[chunk_index]
            del self._lasts[chunk_index]
            del self._is_shared[chunk_index]
        elif at == len(ids):
            self._lasts[chunk_index] = ids[-1]
        return pending

    def first(self) -> int:
        """Return the lowest ID. The map must not be empty."""
        return self._ids[0][0]

    def last(self) -> int:
        """Return the highest ID. The map must not be empty."""
        return self._lasts[-1]

    def slice(
        self, first: int, last: int, count: int, now_ms: int = 0, idle_ms_min: int = 0
    ) -> list[tuple[int, Pending]]:
        """Return up to `count` (0 for all) IDs from `first` to `last` inclusive, with their entries.

        With `idle_ms_min`, skip the entries that have been idle for less time at `now_ms`.
        """
        found: list[tuple[int, Pending]] = []
        if self._is_behind_all(first):
            return found
        for chunk_index in range(_position(self._lasts, first), len(self._ids)):
            ids = self._ids[chunk_index]
            values = self._values[chunk_index]
            for at in range(_position(ids, first), len(ids)):
                if ids[at] > last or (count and len(found) == count):
                    return found
                if values[at].is_idle(now_ms, idle_ms_min):
                    found.append((ids[at], values[at]))
        return found

    def chunks(self) -> Iterator[tuple[list[int], list[Pending]]]:
        """Iterate over the IDs and entries of each chunk. The caller must not modify the lists."""
        return zip(self._ids, self._values, strict=True)

    def _halve(self, chunk_index: int) -> None:
        middle = len(self._ids[chunk_index]) // 2
        self._ids.insert(chunk_index + 1, _untracked(self._ids[chunk_index][middle:]))
        self._values.insert(chunk_index + 1, _untracked(self._values[chunk_index][middle:]))
        del self._ids[chunk_index][middle:]
        del self._values[chunk_index][middle:]
        self._lasts.insert(chunk_index, self._ids[chunk_index][-1])
        self._is_shared.insert(chunk_index, False)
        self._untrack()

    def _untrack(self) -> None:
        """Hide the lists of chunks from the garbage collector. A map with one chunk does not need that."""
        if len(self._ids) > 1:
            _untracked(self._ids)
            _untracked(self._values)
            _untracked(self._lasts)


def _position(ids: list[int], entry_id: int) -> int:
    """Return the index of the first ID that is not lower. Most requests are for the oldest entry."""
    return 0 if ids[0] >= entry_id else _bisect_left(ids, entry_id)
