"""The mapping between keys and document ids.

Keys are sorted by their slot and then by a hash. One structure therefore finds both the id of a key and the
ids of a slot. Ids stay dense, because a new key takes the lowest free id.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable
from typing import Any, Final

import numpy as np
from pyroaring import BitMap

from redoubt.data.key_slot import key_slot
from redoubt.data.work import Work
from redoubt.search.index.columns import Column
from redoubt.search.index.sorted_numbers import SortedNumbers

# With the 14 bits of a slot, a position is exact in a double.
_HASH_BITS: Final = 38
_HASH_MASK: Final = (1 << _HASH_BITS) - 1


class KeyTable:
    """The keys of one index. Bit n of `slots` is set if slot n has a key."""

    def __init__(self) -> None:
        self.ids = BitMap()
        self.slots = 0
        self.keys: Column[bytes] = Column()
        self._free = BitMap()
        self._order = SortedNumbers()
        self._slot_counts = array("I", [0]) * (1 << 14)

    def id_of(self, key: bytes) -> int | None:
        """Return the id of a key, or None. Positions can collide, so the stored key decides."""
        position = _position(key)
        first = self._order.first_id(position)
        if first is None or self.keys.get(first) == key:
            return first
        for _, ids in self._order.between(position, position):
            for document_id in ids:
                if self.keys.get(document_id) == key:
                    return document_id
        return None

    def add(self, key: bytes, reserved: Iterable[BitMap]) -> int:
        """Give a new key an id that is in none of the reserved sets."""
        usable = self._free
        for ids in reserved:
            usable = usable - ids
        document_id = usable.min() if usable else len(self.keys)
        self._free.discard(document_id)
        self.ids.add(document_id)
        self.keys.put(document_id, key)
        position = _position(key)
        self._order.add(position, document_id)
        self._count(position, 1)
        return document_id

    def restore(self, ids: list[int], keys: list[Any]) -> None:
        """Add keys with ascending ids to a new table. `merge_restored` must follow before any other use."""
        added = BitMap(ids)
        self._free.add_range(len(self.keys), ids[-1])
        self._free -= added
        self.ids |= added
        self.keys.extend(ids, keys)
        slots, hashes = (np.fromiter(map(one, keys), np.int64, len(keys)) for one in (key_slot, hash))
        self._order.restore(slots << _HASH_BITS | hashes & _HASH_MASK, np.array(ids))
        np.add.at(np.frombuffer(self._slot_counts, np.uint32), slots, 1)

    def merge_restored(self) -> Work[None]:
        is_used = np.frombuffer(self._slot_counts, np.uint32) > 0
        self.slots = int.from_bytes(np.packbits(is_used, bitorder="little").tobytes(), "little")
        return self._order.merge_restored()

    def remove(self, key: bytes, document_id: int) -> None:
        self._free.add(document_id)
        self.ids.remove(document_id)
        self.keys.put(document_id, None)
        position = _position(key)
        self._order.remove(position, document_id)
        self._count(position, -1)

    def ids_in_slots(self, slots: Iterable[int]) -> BitMap:
        found = array("I")
        for slot in slots:
            if self._slot_counts[slot]:
                first = float(slot << _HASH_BITS)
                for _, ids in self._order.between(first, first + _HASH_MASK):
                    found += ids
        return BitMap(found)

    def ids_in_slot_range(self, first: int, last: int) -> BitMap:
        """Return the IDs of an inclusive range of slots, in time that does not depend on its width."""
        found = array("I")
        for _, ids in self._order.between(float(first << _HASH_BITS), float(last << _HASH_BITS | _HASH_MASK)):
            found += ids
        return BitMap(found)

    def size_bytes(self) -> int:
        return self.keys.size_bytes + self._order.size_bytes() + self._slot_counts.__sizeof__()

    def free(self) -> Work[None]:
        yield from self.keys.free()
        yield from self._order.free()

    def _count(self, position: float, change: int) -> None:
        """Count a key in or out of its slot, and flip the slot's bit if the count leaves or reaches 0."""
        slot = int(position) >> _HASH_BITS
        before = self._slot_counts[slot]
        self._slot_counts[slot] += change
        if not before or not before + change:
            self.slots ^= 1 << slot


def _position(key: bytes) -> float:
    """Return the slot and the hash as one number. The hash differs between processes, so never store it."""
    return float(key_slot(key) << _HASH_BITS | hash(key) & _HASH_MASK)
