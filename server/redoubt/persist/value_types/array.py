"""Arrays in RDB (type 28, version 14) and in the AOF.

The RDB form is the element count, a flag, and the index before the cursor if the flag is 1. Each element is
an index, a tag and a value. Redis tags a value by its form in memory, and accepts any value as a string.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt.command_table.type_catalog import ARRAY_INFO
from redoubt.data.native.arrays.sparse_slots import Slots
from redoubt.data.types.array import BATCH_ELEMENTS, INDEX_MAX, ArrayView, SparseArray
from redoubt.data.types.value import SnapshotView, Value
from redoubt.persist.codec.constants import TYPE_ARRAY, VERSION_ARRAYS
from redoubt.persist.codec.encoding import write_length
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import ELEMENT_WORK, Steps
from redoubt.persist.value_types.interface import ValueReader, ValueType
from redoubt.resp.doubles import integer_text, stored_text

TAG_STRING: Final = 0
TAG_INTEGER: Final = 1
TAG_DOUBLE: Final = 2
TAG_SHORT_STRING: Final = 3


class ArrayType(ValueType):
    """The array type."""

    def __init__(self) -> None:
        super().__init__(ARRAY_INFO, [SparseArray])

    def readers(self) -> dict[int, ValueReader]:
        return {TYPE_ARRAY: ArrayReader()}

    def type_byte(self, value: Value) -> int:
        return TYPE_ARRAY

    def rdb_version(self, value: Value) -> int:
        return VERSION_ARRAYS

    def write_in_steps(self, view: SnapshotView, steps: Steps) -> Iterator[None]:
        assert isinstance(view, ArrayView)
        for number in [view.count, 1, view.cursor - 1] if view.cursor else [view.count, 0]:
            write_length(number, steps.out)
        while (batch := view.next_batch()) is not None:
            for index, value in batch:
                write_length(index, steps.out)
                write_length(TAG_STRING, steps.out)
                if steps.text(value):
                    yield from steps.pause()
            if steps.add_work(BATCH_ELEMENTS * ELEMENT_WORK):
                yield from steps.pause()

    def unpacked_count(self, value: Value) -> int:
        assert isinstance(value, SparseArray)
        return 2 * value.count()

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[list[bytes]]:
        assert isinstance(view, ArrayView)
        while (batch := view.next_batch()) is not None:
            words = [word for index, value in batch for word in (b"%d" % index, value)]
            yield [b"ARMSET", key, *words] if words else []
        if view.cursor:
            yield [b"ARSEEK", key, b"%d" % view.cursor]

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        assert isinstance(value, SparseArray)
        return {"value": (value.cursor, value.slots.scan(0, INDEX_MAX, value.count()))}


class ArrayReader(ValueReader):
    """Reads an array, one element at a time."""

    def __init__(self) -> None:
        self._array = SparseArray(Slots())
        self._remaining = -1

    def begin(self) -> ValueReader:
        return ArrayReader()

    def read(self, source: RdbSource) -> Value:
        if self._remaining < 0:
            count, has_cursor = source.length(), source.length()
            if has_cursor > 1:
                raise source.corrupt("the cursor flag of an array", str(has_cursor))
            self._array.cursor = _index(source) + 1 if has_cursor else 0
            if count == 0:
                raise source.empty()
            self._remaining = count
            source.commit()
        while self._remaining:
            index = _index(source)
            if not self._array.put(index, _value(source)):
                raise source.corrupt("distinct array indexes", f"the index {index} twice")
            self._remaining -= 1
            source.commit()
        source.limits.has_new_arrays = True
        return self._array

    def unfinished(self) -> Value | None:
        return self._array


def _index(source: RdbSource) -> int:
    index = source.length()
    if index > INDEX_MAX:
        raise source.corrupt("an array index", str(index))
    return index


def _value(source: RdbSource) -> bytes:
    tag = source.length()
    if tag in (TAG_STRING, TAG_SHORT_STRING):
        return source.text()
    if tag == TAG_INTEGER:
        return integer_text(source.little(8, True))
    if tag != TAG_DOUBLE:
        raise source.corrupt("the tag of an array element", str(tag))
    text = stored_text(source.double())
    return text + b".0" if text.lstrip(b"-").isdigit() else text
