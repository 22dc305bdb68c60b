"""The set type, with the same choice of intset, listpack or hash table as Redis.

A set of integers is an intset up to set-max-intset-entries. Another small set is a listpack, within
set-max-listpack-entries and set-max-listpack-value. Any other set is an `ElementTable`, which samples members
in O(1). A set never converts back to a smaller encoding.

Source: `src/t_set.c` of Redis 7.2.
"""

from __future__ import annotations

from random import Random
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings import intset, listpack
from redoubt.data.encodings.integers import parse_integer
from redoubt.data.native.listpacks import intset_ops, listpack_batch, listpack_ops
from redoubt.data.storage.hash_table import Table
from redoubt.data.storage.limits import Limits
from redoubt.data.types.digest import OBJECT_SET, Digest
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE, PRESENT, ElementTable, names_in
from redoubt.data.types.sampling import distinct_indexes
from redoubt.data.types.snapshot_views import TableView
from redoubt.data.types.value import (
    INLINE_INTEGERS,
    INLINE_MAX,
    INLINE_MEMBERS,
    NOT_INLINE,
    STRUCTURE_BYTES,
    SnapshotView,
    Structure,
    size_of_packed,
)

FORM_INTEGERS: Final = 0
FORM_PACKED: Final = 1
FORM_TABLE: Final = 2

_ENCODINGS: Final = (b"intset", b"listpack", b"hashtable")
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_add_integers: Final = intset_ops.add_members
_contains_integer: Final = intset_ops.contains
_integers_at: Final = intset_ops.texts_at
_select_integers: Final = intset_ops.select
_without_integers: Final = intset_ops.without
_add_members: Final = listpack_batch.add_members
_build: Final = listpack_batch.build
_contains: Final = listpack_batch.contains
_pick: Final = listpack_batch.pick
_select: Final = listpack_batch.select
_without: Final = listpack_batch.without
_add_member: Final = listpack_ops.add_member
_pop_at: Final = listpack_ops.pop_at
_texts: Final = listpack_ops.texts


@mypyc_attr(acyclic=True)
class MemberSet(Structure):
    """An unordered set of strings."""

    def __init__(self, form: int = FORM_INTEGERS, packed: bytes = intset.EMPTY) -> None:
        self.form = form
        # The intset or the listpack.
        self.packed = packed
        self.table: ElementTable | None = None

    def type_name(self) -> bytes:
        return b"set"

    def encoding_name(self) -> bytes:
        return _ENCODINGS[self.form]

    def size_bytes(self) -> int:
        if self.table is not None:
            return STRUCTURE_BYTES + self.table.size_bytes()
        return size_of_packed(len(self.packed))

    def inline_kind(self) -> int:
        if self.table is not None or len(self.packed) > INLINE_MAX:
            return NOT_INLINE
        return INLINE_INTEGERS if self.form == FORM_INTEGERS else INLINE_MEMBERS

    def inline_content(self) -> bytes:
        return self.packed

    def copy(self) -> Structure:
        clone = MemberSet(self.form, self.packed)
        if self.table is not None:
            clone.table = self.table.copy()
        return clone

    def count(self) -> int:
        """Return the number of members."""
        if self.table is not None:
            return self.table.key_count
        return intset.length(self.packed) if self.form == FORM_INTEGERS else listpack.length(self.packed)

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix_type(OBJECT_SET)
        for members in [self.members()] if self.table is None else map(names_in, self.table.buckets):
            for member in members:
                digest.add(member)

    def snapshot_view(self) -> SnapshotView:
        if self.table is None:
            return SnapshotView(self.copy())
        view = TableView(self, self.table, self.table.size_bytes())
        self.table.open_view(view)
        return view

    def free_some(self, pieces: int) -> bool:
        return False

    def open_views(self) -> list[SnapshotView]:
        return [] if self.table is None else list(self.table.views or [])

    def close_view(self, view: SnapshotView) -> None:
        assert self.table is not None
        self.table.close_view(view)

    def element_table(self) -> Table | None:
        return self.table

    def has(self, member: bytes) -> bool:
        if self.table is not None:
            return self.table.get(member) is not None
        if self.form == FORM_PACKED:
            return _contains(self.packed, member, 1)
        return _contains_integer(self.packed, member)

    def select(self, members: list[bytes], is_present: bool) -> list[bytes]:
        """Return those of `members` that the set contains, or those that the set lacks."""
        table = self.table
        if table is not None:
            return [member for member in members if (table.get(member) is not None) == is_present]
        if self.form == FORM_PACKED:
            return _select(self.packed, members, is_present)
        return _select_integers(self.packed, members, is_present)

    def expect(self, first: bytes, count: int, limits: Limits) -> None:
        """Choose the encoding before adding `count` members, of which `first` is the first."""
        if self.table is not None or count <= min(limits.set_members, limits.set_integers):
            return
        is_texts = self.form == FORM_PACKED or (self.count() == 0 and parse_integer(first) is None)
        if count > (limits.set_members if is_texts else limits.set_integers):
            self.unpack()

    def add(self, member: bytes, limits: Limits) -> bool:
        """Add a member and return whether it is new."""
        if self.form == FORM_INTEGERS:
            if parse_integer(member) is not None:
                return self._add_integer(member, limits)
            self._pack_texts(member, limits)
        if self.table is not None:
            return self.table.put(member, PRESENT)
        packed = _add_member(self.packed, member)
        if packed is None:
            return False
        if listpack.length(packed) > limits.set_members or len(member) > limits.set_bytes:
            return self.unpack().put(member, PRESENT)
        self.packed = packed
        return True

    def add_all(self, members: list[bytes], limits: Limits) -> int:
        """Add one or more members, as `add` would one by one. Return the number of new members."""
        count = self.count()
        if self.form == FORM_INTEGERS and parse_integer(members[0]) is None:
            self._pack_texts(members[0], limits)
        packed: bytes | None = None
        if self.form == FORM_INTEGERS:
            packed = _add_integers(self.packed, members, limits.set_integers)
        elif self.form == FORM_PACKED:
            packed = _add_members(self.packed, members, limits.set_bytes, limits.set_members)
        if packed is not None:
            self.packed = packed
        else:
            for member in members:
                self.add(member, limits)
        return self.count() - count

    def fill(self, members: list[bytes], limits: Limits) -> bool:
        """Add members to an empty set in bulk. Return False if there is a duplicate."""
        if len(frozenset(members)) != len(members):
            return False
        self.fill_distinct(members, limits)
        return True

    def fill_distinct(self, members: list[bytes], limits: Limits) -> None:
        """Add one or more distinct members to an empty set, with the encoding that `add` would reach."""
        if len(members) > max(limits.set_members, limits.set_integers):
            self.unpack().fill(members)
        elif parse_integer(members[0]) is not None:
            self.add_all(members, limits)
        elif len(members) > limits.set_members or _longest(members) > limits.set_bytes:
            self.unpack().fill(members)
        else:
            self.form = FORM_PACKED
            self.packed = _build(members)

    def remove(self, member: bytes) -> bool:
        """Remove a member and return whether it existed."""
        return self.remove_all([member]) == 1

    def remove_all(self, members: list[bytes]) -> int:
        """Remove members and return the number that existed."""
        count = self.count()
        if self.table is not None:
            for member in members:
                self.table.remove(member)
        elif self.form == FORM_PACKED:
            self.packed = _without(self.packed, members, 1)
        else:
            self.packed = _without_integers(self.packed, members)
        return count - self.count()

    def members(self) -> list[bytes]:
        """Return all members: ascending for an intset, in insertion order for a listpack, otherwise
        unordered.
        """
        if self.table is not None:
            return self.table.names()
        if self.form == FORM_PACKED:
            return _texts(self.packed)
        return _integers_at(self.packed, 0, self.count())

    def portion(self, cursor: int, count: int = ELEMENTS_AT_ONCE) -> tuple[int, list[bytes]]:
        """Return the next cursor (0 at the end) and about `count` members. The set must not change."""
        return (0, self.members()) if self.table is None else self.table.portion(cursor, count)

    def random_member(self, random: Random) -> bytes:
        """Return a uniformly random member. The set must not be empty."""
        if self.table is not None:
            return self.table.random_name(random)
        position = int(random.random() * self.count())
        if self.form == FORM_INTEGERS:
            return _integers_at(self.packed, position, 1)[0]
        return _pick(self.packed, [position], 1)[0]

    def random_members(self, random: Random, count: int) -> list[bytes]:
        """Return `count` distinct random members. `count` must be less than the size of the set."""
        if self.table is not None:
            return self.table.random_names(random, count)
        indexes = distinct_indexes(random, self.count(), count)
        if self.form == FORM_PACKED:
            return _pick(self.packed, indexes, 1)
        return [_integers_at(self.packed, index, 1)[0] for index in indexes]

    def pop_random(self, random: Random) -> bytes:
        """Remove and return a uniformly random member. The set must not be empty."""
        if self.form == FORM_PACKED:
            member, self.packed = _pop_at(self.packed, int(random.random() * self.count()))
            return member
        member = self.random_member(random)
        self.remove(member)
        return member

    def scan(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """Return the next cursor (0 at the end) and a batch of members. A compact set is returned whole."""
        return (0, self.members()) if self.table is None else self.table.scan_some(cursor, count)

    def unpack(self) -> ElementTable:
        """Convert the set to a table if necessary, and return the table."""
        if self.table is not None:
            return self.table
        table = ElementTable(has_values=False)
        for member in self.members():  # A set that was loaded without deep validation can have duplicates.
            table.put(member, PRESENT)
        self.table = table
        self.form = FORM_TABLE
        self.packed = b""
        return table

    def _add_integer(self, member: bytes, limits: Limits) -> bool:
        packed = _add_integers(self.packed, [member], limits.set_integers)
        if packed is None:
            return self.unpack().put(member, PRESENT)
        is_new = len(packed) > len(self.packed)
        self.packed = packed
        return is_new

    def _pack_texts(self, member: bytes, limits: Limits) -> None:
        """Convert an intset to a listpack or a table before a non-integer member is added."""
        if intset.length(self.packed) == 0 and limits.set_members and len(member) <= limits.set_bytes:
            self.form = FORM_PACKED
            self.packed = listpack.EMPTY
            return
        numbers = self.members()
        if len(numbers) >= limits.set_members or max(len(member), _longest(numbers)) > limits.set_bytes:
            self.unpack()
        else:
            self.form = FORM_PACKED
            self.packed = _build(numbers)


def _longest(members: list[bytes]) -> int:
    longest = 0
    for member in members:
        longest = max(longest, len(member))
    return longest
