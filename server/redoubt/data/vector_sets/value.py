"""A vector set as a value of the keyspace, and its snapshot view.

The size of a value may change only between `begin_change` and `end_change`, but graphs grow
in the background. A set therefore reports the size that its latest `measure` found.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from typing import Final

from redoubt.command_table.type_catalog import VECTOR_SET_INFO
from redoubt.data.knn import libraries
from redoubt.data.storage.hash_table import Table
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.digest import Digest
from redoubt.data.types.value import SnapshotView, Structure
from redoubt.data.vector_sets.shape import Element, Shape
from redoubt.data.work import Work

# One piece of lazy freeing takes about as long as a bucket of keys.
ELEMENTS_PER_PIECE: Final = 8
_UIDS: Final = count()


class VectorSet(Structure):
    """Read through `members`, and write through the methods of this class. Call `measure` after writing."""

    def __init__(self, shape: Shape) -> None:
        """Raise CommandError if the libraries are missing."""
        libraries.load()
        from redoubt.data.vector_sets.members import Members

        self.shape = shape
        self.members = Members(shape)
        self.uid = next(_UIDS)  # only VINFO shows this number
        self.views: list[VectorSetView] = []
        self.search_count = 0  # paused searches, which delay lazy freeing
        self.measure()

    def put(self, element: Element) -> None:
        if self.views and (member_id := self.members.id_of(element.name)) is not None:
            self._preserve(member_id)
        self.members.put(element)

    def set_attributes(self, member_id: int, attributes: bytes) -> None:
        self._preserve(member_id)
        self.members.set_attributes(member_id, attributes)

    def remove(self, member_id: int) -> None:
        self._preserve(member_id)
        self.members.remove(member_id)

    def measure(self) -> None:
        self.measured_bytes = self.members.size_bytes()

    def kept_during[T](self, search: Work[T]) -> Work[T]:
        """Run a search, and keep the set readable even if its key is deleted during a pause."""
        self.search_count += 1
        try:
            return (yield from search)
        finally:
            self.search_count -= 1

    def type_name(self) -> bytes:
        return VECTOR_SET_INFO.name

    def encoding_name(self) -> bytes:
        return b"raw"

    def size_bytes(self) -> int:
        return self.measured_bytes

    def count(self) -> int:
        return len(self.members.store)

    def copy(self) -> VectorSet:
        clone = VectorSet(self.shape)
        clone.members.store.builder = self.members.store.builder
        for element in self.members:
            clone.put(element)
        clone.measure()
        return clone

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix(b"%b %d %d %d %d" % (VECTOR_SET_INFO.name, *self.shape))
        for element in self.members:
            digest.add(b"%d:%b%b%b%b" % (len(element.name), *element))

    def snapshot_view(self) -> SnapshotView:
        self.views = [*self.views, VectorSetView(self)]
        return self.views[-1]

    def open_views(self) -> list[SnapshotView]:
        return [*self.views]

    def close_view(self, view: SnapshotView) -> None:
        self.views = [other for other in self.views if other is not view]

    def element_table(self) -> Table | None:
        return self.members.ids_by_name

    def free_some(self, pieces: int) -> bool:
        self.members.store.builder = None
        return self.search_count > 0 or self.members.free_some(pieces * ELEMENTS_PER_PIECE)

    def _preserve(self, member_id: int) -> None:
        for view in self.views:
            view.preserve(member_id)


class VectorSetView(SnapshotView):
    """Keeps the old form of each unread element that changes."""

    def __init__(self, vector_set: VectorSet) -> None:
        super().__init__(vector_set)
        self.is_live = True
        self.members = vector_set.members
        self.ids = self.members.store.ids().copy()
        self.has_attributes = self.members.attribute_count > 0
        self.last_read_id = -1
        self.preserved: dict[int, Element] = {}

    def preserve(self, member_id: int) -> None:
        if member_id > self.last_read_id and member_id in self.ids and member_id not in self.preserved:
            element = self.preserved[member_id] = self.members.element(member_id)
            self.hold(sum(map(size_of_bytes, element)))

    def elements(self) -> Iterator[tuple[int, Element]]:
        """Yield each element with its ID, in ascending order. A view can be read only once."""
        for member_id in self.ids:
            self.last_read_id = member_id
            if element := self.preserved.pop(member_id, None):
                self.hold(-sum(map(size_of_bytes, element)))
            yield member_id, element or self.members.element(member_id)
