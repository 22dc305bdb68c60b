"""The elements of one vector set, in columns that the vector's ID indexes.

`value` wraps this class as a keyspace value, and makes all changes.
"""

from __future__ import annotations

import sys
from array import array
from collections.abc import Iterator
from typing import Final, cast

from pyroaring import BitMap
from sortedcontainers import SortedList

from redoubt.data.knn.decoding import Vector
from redoubt.data.knn.store import VectorStore
from redoubt.data.storage.sizes import PACKED, size_of_bytes
from redoubt.data.types.element_table import ElementTable
from redoubt.data.vector_sets.quantization import SCALES, all_to_stored, store_options, to_blob, to_stored
from redoubt.data.vector_sets.shape import Element, Shape

# The objects of an empty set, apart from its store, its name table and its columns.
SET_BYTES: Final = 1024
# A pointer in a list that has room to grow.
SORTED_ENTRY_BYTES: Final = 9
# The serial number of an unused ID.
UNUSED: Final = 0


class Members:
    """Names, attributes and vectors."""

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        self.store = VectorStore(store_options(shape))
        self.ids_by_name = ElementTable()
        self.sorted_names = SortedList()
        self.free_ids = BitMap()
        self.names: list[bytes] = []
        self.attributes: list[bytes] = []
        self.scales = bytearray()
        # The number of the write that added each name. A paused search recognizes a reused ID by this number.
        self.serials = array("Q")
        self.last_serial = UNUSED
        self.attribute_count = 0
        self.text_bytes = 0

    def __iter__(self) -> Iterator[Element]:
        return map(self.element, self.store.ids())

    def id_of(self, name: bytes) -> int | None:
        return cast("int | None", self.ids_by_name.get(name))

    def vector(self, member_id: int) -> Vector:
        vector = self.store.get(member_id)
        assert vector is not None
        return vector

    def element(self, member_id: int) -> Element:
        scales = bytes(self.scales[_scales_of(member_id)])
        blob = to_blob(self.shape, self.vector(member_id), scales)
        return Element(self.names[member_id], self.attributes[member_id], blob, scales)

    def put(self, element: Element) -> None:
        """Add or replace an element. Raise InvalidVector before any change."""
        vector = to_stored(self.shape, element)
        known_id = member_id = self.id_of(element.name)
        if member_id is None:
            member_id = self.free_ids.min() if self.free_ids else len(self.names)
        self.store.put(member_id, vector)  # first, because this is the allocation that may fail
        self.last_serial += 1
        if known_id is None:
            self._add_name(member_id, element.name)
        self.scales[_scales_of(member_id)] = element.scales
        self.set_attributes(member_id, element.attributes)

    def extend(self, names: list[bytes], attributes: list[bytes], blobs: list[bytes], scales: bytes) -> None:
        """Add elements with distinct new names under the next IDs. Raise InvalidVector before any change."""
        ids = list(range(len(self.names), len(self.names) + len(names)))
        self.store.extend(ids, all_to_stored(self.shape, blobs, scales))
        self.names += names
        self.attributes += attributes
        self.scales += scales
        self.serials.extend(range(self.last_serial + 1, self.last_serial + 1 + len(ids)))
        self.last_serial += len(ids)
        for member_id, name in zip(ids, names, strict=True):
            self._index_name(member_id, name)
        self.attribute_count += len(attributes) - attributes.count(b"")
        self.text_bytes += sum(map(size_of_bytes, filter(None, attributes)))

    def set_attributes(self, member_id: int, attributes: bytes) -> None:
        for text, sign in ((self.attributes[member_id], -1), (attributes, 1)):
            if text:
                self.attribute_count += sign
                self.text_bytes += sign * size_of_bytes(text)
        self.attributes[member_id] = attributes

    def remove(self, member_id: int) -> None:
        name = self.names[member_id]
        self.store.remove(member_id)
        self.ids_by_name.remove(name)
        self.sorted_names.remove(name)
        self.set_attributes(member_id, b"")
        self.names[member_id], self.serials[member_id] = b"", UNUSED
        self.text_bytes -= _name_bytes(name)
        self.free_ids.add(member_id)

    def size_bytes(self) -> int:
        """Return the memory that counts toward maxmemory."""
        columns = sum(map(sys.getsizeof, (self.names, self.attributes, self.scales, self.serials)))
        vectors = self.store.size_bytes()
        return SET_BYTES + columns + vectors + self.text_bytes + self.ids_by_name.size_bytes()

    def free_some(self, count: int) -> bool:
        """Free the texts of some elements of a discarded set. Return whether more remain."""
        del self.names[-count:], self.attributes[-count:], self.sorted_names[-count:]
        return bool(self.names)

    def _add_name(self, member_id: int, name: bytes) -> None:
        if self.free_ids:
            self.free_ids.remove(member_id)
            self.names[member_id], self.serials[member_id] = name, self.last_serial
        else:
            self.names.append(name)
            self.serials.append(self.last_serial)
            self.attributes.append(b"")
        self._index_name(member_id, name)

    def _index_name(self, member_id: int, name: bytes) -> None:
        self.ids_by_name.put(name, member_id)
        self.sorted_names.add(name)
        self.text_bytes += _name_bytes(name)


def _scales_of(member_id: int) -> slice:
    return slice(SCALES.size * member_id, SCALES.size * (member_id + 1))


def _name_bytes(name: bytes) -> int:
    """A packed name table has its own copy of a name. Otherwise the table already counts the object."""
    return SORTED_ENTRY_BYTES + (size_of_bytes(name) if PACKED else 0)
