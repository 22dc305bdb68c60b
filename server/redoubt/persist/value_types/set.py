"""Sets in RDB: the stored intset, or a member count followed by the members.

The listpack format of Redis 7.2 (RDB 11) is read but never written, so that Redis 7.0 can load the files.
Loaded sets are validated, and the current limits determine their encoding.

Source: Redis `src/rdb.c` (RDB_TYPE_SET, RDB_TYPE_SET_INTSET, RDB_TYPE_SET_LISTPACK).
"""

from __future__ import annotations

from collections.abc import Iterator

from redoubt.command_table.type_catalog import SET_INFO
from redoubt.data.encodings import intset, listpack
from redoubt.data.native.listpacks import listpack_ops
from redoubt.data.types.set import FORM_INTEGERS, FORM_PACKED, MemberSet
from redoubt.data.types.snapshot_views import TableView
from redoubt.data.types.value import SnapshotView, Value
from redoubt.persist.codec.constants import TYPE_SET, TYPE_SET_INTSET, TYPE_SET_LISTPACK
from redoubt.persist.codec.encoding import write_length, write_text
from redoubt.persist.codec.rdb_batches import encoded_elements
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import Steps
from redoubt.persist.value_types.interface import ValueReader, ValueType, batched_commands


class SetType(ValueType):
    """The set type."""

    def __init__(self) -> None:
        super().__init__(SET_INFO, [MemberSet])

    def readers(self) -> dict[int, ValueReader]:
        return {TYPE_SET: SetReader(), TYPE_SET_INTSET: IntsetReader(), TYPE_SET_LISTPACK: PackedSetReader()}

    def type_byte(self, value: Value) -> int:
        assert isinstance(value, MemberSet)
        return TYPE_SET_INTSET if value.form == FORM_INTEGERS else TYPE_SET

    def unpacked_count(self, value: Value) -> int:
        assert isinstance(value, MemberSet)
        return 0 if value.form == FORM_INTEGERS else value.count()

    def write(self, value: Value, is_compressed: bool, out: list[bytes]) -> None:
        assert isinstance(value, MemberSet)
        if value.form == FORM_INTEGERS:
            write_text(value.packed, is_compressed, out)
            return
        members = value.members()
        write_length(len(members), out)
        for _ in Steps(is_compressed, out).texts(members):
            pass

    def write_in_steps(self, view: SnapshotView, steps: Steps) -> Iterator[None]:
        if not isinstance(view, TableView):
            assert isinstance(view.value, MemberSet)
            if not steps.is_for_file or view.value.form != FORM_INTEGERS:
                self.write(view.value, steps.is_compressed, steps.out)
            elif steps.text(view.value.packed):
                yield from steps.pause()
            return
        write_length(view.count, steps.out)
        while (bucket := view.next()) is not None:
            batch = encoded_elements(bucket.values, False, 0, steps.is_compressed)
            if batch is None:
                yield from steps.texts(list(bucket.values))
            elif steps.batch(batch, len(bucket.values)):
                yield from steps.pause()

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[list[bytes]]:
        if isinstance(view, TableView):
            while (bucket := view.next()) is not None:
                yield from batched_commands([b"SADD", key], list(bucket.values))
            return
        assert isinstance(view.value, MemberSet)
        yield from batched_commands([b"SADD", key], view.value.members())

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        assert isinstance(value, MemberSet)
        return {"value": frozenset(value.members())}

    def fingerprint(self, value: Value) -> int:
        assert isinstance(value, MemberSet)
        return hash((self.info.name, frozenset(value.members())))


class IntsetReader(ValueReader):
    """Reads the intset format."""

    def read(self, source: RdbSource) -> Value:
        packed = source.text()
        if not intset.is_valid(packed, source.checks_packs) or intset.length(packed) == 0:
            raise source.corrupt("an intset with members", f"{len(packed)} invalid bytes")
        value = MemberSet()
        value.packed = packed
        if value.count() > source.limits.set_integers:
            value.unpack()
        return value


class PackedSetReader(ValueReader):
    """Reads the listpack format."""

    def read(self, source: RdbSource) -> Value:
        packed = source.listpack()
        if not _is_valid_set(packed, source.checks_packs):
            raise source.corrupt("the listpack of a set", f"{len(packed)} invalid bytes")
        value = MemberSet()
        value.form = FORM_PACKED
        value.packed = packed
        if value.count() > source.limits.set_members:
            value.unpack()
        return value


def _is_valid_set(packed: bytes, is_deep: bool) -> bool:
    """Return whether an untrusted listpack is a valid, non-empty set without duplicates."""
    if not is_deep and listpack.is_framed(packed):
        return listpack.length(packed) > 0
    members = listpack_ops.texts(packed) if listpack.is_valid(packed) else []
    return 0 < len(frozenset(members)) == len(members)


class SetReader(ValueReader):
    """Reads members in batches. A small set is built in bulk at the end."""

    def __init__(self) -> None:
        self._set = MemberSet()
        self._members: list[bytes] = []
        self._left = -1

    def begin(self) -> ValueReader:
        return SetReader()

    def unfinished(self) -> Value | None:
        return self._set

    def read(self, source: RdbSource) -> Value:
        if self._left < 0:
            self._left = source.element_count()
            if self._left > max(source.limits.set_integers, source.limits.set_members):
                self._set.unpack()
            source.commit()
        table = self._set.table
        while self._left:
            members: list[bytes] = source.records(b"s", self._left)
            if table is None:
                self._members += members
            else:
                duplicate = table.load(members, [], self._left)
                if duplicate is not None:
                    raise source.corrupt("each member once", f"{duplicate!r} twice")
            self._left -= len(members)
            source.commit()
        if table is None and not self._set.fill(self._members, source.limits):
            raise source.corrupt("each member once", "a duplicate")
        return self._set
