"""Autocomplete dictionaries in files: the module type "trietype0" of Redis's search module.

A value is a count, and then a string and a score for each entry. Encoding version 1 adds a payload, and
version 2 a document count that suggestions do not use. Strings end with a zero byte. Redoubt writes version
1, which older releases of Redis also read.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import isnan

from redoubt.command_table.type_catalog import SUGGESTIONS_INFO
from redoubt.data.types.suggestions import Suggestion, Suggestions, SuggestionsView
from redoubt.data.types.value import SnapshotView, Value
from redoubt.persist.codec.constants import module_id_of
from redoubt.persist.codec.module_fields import ModuleSource, ModuleWriter
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.value_types.interface import ValueReader
from redoubt.persist.value_types.module_type import ModuleType


class SuggestionsType(ModuleType):
    """The file formats of `Suggestions`."""

    def __init__(self) -> None:
        super().__init__(SUGGESTIONS_INFO, [Suggestions], 2)
        self.module_id = module_id_of(SUGGESTIONS_INFO.name.decode(), 1)

    def write_fields(self, view: SnapshotView, out: ModuleWriter) -> Iterator[None]:
        assert isinstance(view, SuggestionsView)
        out.unsigned(view.count)
        for string, score, payload in view.in_order():
            if out.string(string + b"\0"):
                yield from out.pause()
            out.double(score)
            if out.string(payload + b"\0"):
                yield from out.pause()

    def field_reader(self, encoding_version: int) -> ValueReader:
        return _Reader(encoding_version)

    def unpacked_count(self, value: Value) -> int:
        assert isinstance(value, Suggestions)
        return value.count()

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[list[bytes]]:
        assert isinstance(view, SuggestionsView)
        for string, score, payload in view.in_order():
            yield [b"FT.SUGADD", key, string, b"%r" % score, *([b"PAYLOAD", payload] if payload else [])]

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        assert isinstance(value, Suggestions)
        return {"value": list(map(tuple, value.in_order()))}


class _Reader(ValueReader):
    def __init__(self, encoding_version: int) -> None:
        self._version = encoding_version
        self._value = Suggestions()
        self._remaining = -1

    def read(self, source: RdbSource) -> Value:
        fields = ModuleSource(source)
        if self._remaining < 0:
            self._remaining = fields.unsigned()
            source.commit()
        while self._remaining:
            string, score = fields.string()[:-1], fields.double()
            payload = fields.string()[:-1] if self._version >= 1 else b""
            if self._version >= 2:
                fields.unsigned()
            if not string or b"\0" in string or isnan(score):
                raise source.corrupt("a suggestion", "an invalid string or score")
            self._value.replace(string, Suggestion(string, score, payload))
            self._remaining -= 1
            source.commit()
        if not self._value.count():
            raise source.empty()
        return self._value

    def unfinished(self) -> Value:
        return self._value
