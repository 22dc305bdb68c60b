"""Registers Redis's module type `vectorset` without importing the libraries that its values need.

`vector_set_format` has the RDB format. A program without those libraries stops at the first vector set.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt.command_table.type_catalog import VECTOR_SET_INFO
from redoubt.data.knn import libraries
from redoubt.data.types.value import SnapshotView, Value
from redoubt.data.vector_sets.value import VectorSet, VectorSetView
from redoubt.persist.codec.module_fields import ModuleWriter
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.value_types.interface import ValueReader
from redoubt.persist.value_types.module_type import ModuleType
from redoubt.resp.replies import CommandError

ENCODING_VERSION: Final = 0
# An element with its links takes as long to write as this many strings.
STRINGS_PER_ELEMENT: Final = 128


class VectorSetType(ModuleType):
    """The value type of vector sets."""

    def __init__(self) -> None:
        super().__init__(VECTOR_SET_INFO, [VectorSet], ENCODING_VERSION)
        self.allows_guard = False  # Its libraries do not survive a failed allocation.

    def write_fields(self, view: SnapshotView, out: ModuleWriter) -> Iterator[None]:
        from redoubt.persist.value_types.vector_set_format import write_set

        assert isinstance(view, VectorSetView)
        return write_set(view, out)

    def field_reader(self, encoding_version: int) -> ValueReader:
        try:
            libraries.load()
        except CommandError as error:
            return _Refusal(error.text.decode().removeprefix("ERR "))
        from redoubt.persist.value_types.vector_set_format import VectorSetReader

        return VectorSetReader()

    def unpacked_count(self, value: Value) -> int:
        assert isinstance(value, VectorSet)
        return STRINGS_PER_ELEMENT * value.count() + value.shape.input_dimensions

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[list[bytes]]:
        assert isinstance(view, VectorSetView)
        shape = [b"%d" % number for number in view.members.shape]
        for _, element in view.elements():
            yield [b"VLOAD", key, *shape, *element]

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        from redoubt.data.vector_sets.comparison import Approximately

        assert isinstance(value, VectorSet)
        return {"value": Approximately(value.shape, sorted(value.members))}


class _Refusal(ValueReader):
    def __init__(self, reason: str) -> None:
        self.reason = reason

    def read(self, source: RdbSource) -> Value:
        raise source.unsupported(
            "a value that this installation can load", f"a vector set, and {self.reason}"
        )
