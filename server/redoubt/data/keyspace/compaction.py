"""Walks over all data in small steps, and moves every block that lies in a closed slab of the heap.

A move copies the bytes of a block and updates its only reference (`redoubt.data.native.memory.heap`). No
value changes, so snapshots, WATCH and replication need no notice. Commands run between the steps. The walk
may then miss a block or visit it twice, which costs only some of the gain.

`PARTS` lists the attributes through which each class owns more memory. The parts of other classes stay where
they are: vector sets, suggestions, the consumer groups of a stream, and the terms of search indexes.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.data.json.name_index import NameIndex
from redoubt.data.json.tree import Piece, Tree
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.arrays.sparse_slots import Slots
from redoubt.data.native.buckets.entries import Entries, move_entries
from redoubt.data.native.memory import heap
from redoubt.data.native.sorted_sets.score_index import ScoreIndex
from redoubt.data.storage.compression import CompressedText
from redoubt.data.storage.hash_table import Bucket, Table
from redoubt.data.types.array import SparseArray
from redoubt.data.types.bloom import BloomFilter, SubFilter
from redoubt.data.types.element_table import ElementTable
from redoubt.data.types.expiry_index import ExpiryIndex
from redoubt.data.types.hash import Hash
from redoubt.data.types.json_document import JsonDocument
from redoubt.data.types.list import TextList
from redoubt.data.types.set import MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.stream import Stream
from redoubt.data.types.value import GrowableText

PARTS: Final[dict[type, tuple[str, ...]]] = {
    GrowableText: ("buffer",),
    CompressedText: ("packed",),
    Hash: ("packed", "table", "deadlines"),
    MemberSet: ("packed", "table"),
    SortedSet: ("packed", "score_index"),
    TextList: ("chunks", "counts"),
    Stream: ("packs", "node_ids", "groups", "group_sizes"),
    SparseArray: ("slots",),
    BloomFilter: ("sub_filters",),
    SubFilter: ("bits",),
    JsonDocument: ("root",),
    Tree: ("root", "names"),
    Piece: ("text", "nested", "children"),
    NameIndex: ("buckets",),
    ExpiryIndex: ("names",),
    ElementTable: ("directory",),
    Bucket: ("values",),
}
# One step copies at most about 0.5 MB: this many items of a list, or this many rows of up to 512 elements.
ITEMS_PER_STEP: Final = 32
ROWS_PER_STEP: Final = 2

# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_has_parts: Final = heap.has_parts
_is_in_closed_slab: Final = heap.is_in_closed_slab
_move_attribute: Final = heap.move_attribute
_move_items: Final = heap.move_items


class Compaction:
    """One walk over all databases."""

    def __init__(self, keyspaces: list[Keyspace], lists: list[object]) -> None:
        """`lists` hold further objects that may move, directly or in nested lists."""
        self._keyspaces = list(keyspaces)
        self._table_index = 0
        self._bucket_index = 0
        # Objects that have moved, but whose parts have not. A sequence comes with the position to resume at.
        self._owners: list[tuple[Any, int]] = [(keyspace.field_deadlines, 0) for keyspace in keyspaces]
        self._add(lists)

    def step(self) -> bool:
        """Move the parts of one object. Return False at the end."""
        if self._owners:
            owner, position = self._owners.pop()
            self._move_parts(owner, position)
        elif self._keyspaces:
            self._next_bucket(self._keyspaces[-1])
        else:
            return False
        return True

    def _next_bucket(self, keyspace: Keyspace) -> None:
        if not keyspace.key_count or self._table_index == len(keyspace.tables):
            self._keyspaces.pop()
            self._table_index = self._bucket_index = 0
            return
        keyspace.forget_location()  # The cached lookup is a second reference to a table and a bucket.
        _move_items(keyspace.tables, self._table_index, self._table_index + 1)
        table = keyspace.tables[self._table_index]
        if table is None or self._bucket_index >= table.bucket_count():
            self._table_index += 1
            self._bucket_index = 0
            return
        _move_bucket(keyspace, table, self._bucket_index)
        self._owners.append((table.buckets[self._bucket_index], 0))
        self._bucket_index += 1

    def _move_parts(self, owner: Any, position: int) -> None:
        names = PARTS.get(type(owner))
        if names is not None:
            for name in names:
                part = _move_attribute(owner, name)
                if _has_parts(part):
                    self._owners.append((part, 0))
        elif isinstance(owner, Entries):
            self._add(move_entries(owner))
        elif isinstance(owner, list):
            if position + ITEMS_PER_STEP < len(owner):
                self._owners.append((owner, position + ITEMS_PER_STEP))
            self._add(_move_items(owner, position, position + ITEMS_PER_STEP))
        elif isinstance(owner, bytearray):
            heap.move_buffer(owner)
        elif isinstance(owner, ScoreIndex):
            if owner.move_rows(position, ROWS_PER_STEP):
                self._owners.append((owner, position + ROWS_PER_STEP))
        elif isinstance(owner, Slots) and owner.move_slices(position, ROWS_PER_STEP):
            self._owners.append((owner, position + ROWS_PER_STEP))

    def _add(self, owners: list[object]) -> None:
        for owner in owners:
            self._owners.append((owner, 0))


def _move_bucket(keyspace: Keyspace, table: Table, index: int) -> None:
    """Move a bucket of a database. The bucket leaves `Keyspace.buckets` meanwhile, to have one reference.

    The bucket returns to the same position, because `measure_buckets` samples by position. Another sample
    would change used_memory, and a full cache would evict keys without any write.
    """
    is_moving = _is_in_closed_slab(table.buckets[index])
    vacated = keyspace.buckets.vacate(table.buckets[index]) if is_moving else None
    _move_attribute(table, "directory")
    if isinstance(table.directory, list):
        _move_items(table.directory, index, index + 1)
    if vacated is not None:
        moved = table.buckets[index]
        vacated[moved.list_index] = moved
