"""JSON documents in RDB: the module type ReJSON-RL.

In encoding version 3, the only field is the JSON text. Redis, Valkey and Dragonfly read that version. The
binary versions of RedisJSON 1 and of Redis 8.8 are refused by name.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from redoubt.command_table.type_catalog import JSON_INFO
from redoubt.data.encodings.json_text import JsonError, with_sorted_names
from redoubt.data.json.builder import Builder, parse
from redoubt.data.json.nodes import spliced, text_between, text_of
from redoubt.data.json.tree import TEXT_BYTES_MAX, Node, length_of
from redoubt.data.native import spent_pages
from redoubt.data.native.string_loader import StringLoader
from redoubt.data.types.json_document import JsonDocument, root_in
from redoubt.data.types.value import SnapshotView, Structure, Value
from redoubt.persist.codec.module_fields import ModuleSource, ModuleWriter
from redoubt.persist.codec.source import NO_PAUSE, Pause, RdbSource
from redoubt.persist.codec.steps import COPIED_BYTES, STEP_WORK
from redoubt.persist.value_types.interface import ValueReader
from redoubt.persist.value_types.module_type import ModuleType

TEXT_VERSION: Final = 3
# A loader pauses after this many leaves, which take at most about 0.5 ms.
LEAVES_PER_STEP: Final = 2
RELEASE_STEP_BYTES: Final = 1 << 20
MIGRATION_ADVICE: Final = ". Migrate with redoubt-follow, which copies such keys with JSON.GET"


class JsonType(ModuleType):
    """The JSON type."""

    def __init__(self) -> None:
        super().__init__(JSON_INFO, [JsonDocument], TEXT_VERSION)
        self.oldest_version = TEXT_VERSION
        self.version_advice = MIGRATION_ADVICE

    def write_fields(self, view: SnapshotView, out: ModuleWriter) -> Iterator[None]:
        root = root_in(view)
        if length_of(root) > STEP_WORK:
            yield from out.long_string(partial(text_between, root), length_of(root))
        elif out.string(text_of(root)):
            yield from out.pause()

    def field_reader(self, encoding_version: int) -> ValueReader:
        return JsonReader()

    def unpacked_count(self, value: Value) -> int:
        return 1

    def rewrite_word_count(self, value: Structure) -> int:
        return 4

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[list[bytes]]:
        root = root_in(view)
        loader = StringLoader(length_of(root), False)
        for first in range(0, length_of(root), COPIED_BYTES):
            if first:
                yield []
            loader.add(text_between(root, first, first + COPIED_BYTES))
        text = loader.finish()
        assert text is not None
        yield [b"JSON.SET", key, b"$", text]

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        """Ignore the order of names, which Redis may change when it deletes a member."""
        assert isinstance(value, JsonDocument)
        return {"value": with_sorted_names(text_of(value.root))}


class JsonReader(ValueReader):
    """Reads and validates the text. Other servers do not write the canonical form."""

    def __init__(self) -> None:
        self._text = b""
        self._released_bytes = 0
        self._builder: Builder | None = None

    def read(self, source: RdbSource) -> Value:
        try:
            return JsonDocument(self._read(source))
        except JsonError as error:
            raise source.unsupported(
                "a JSON document", f"text with an error: {error.located(self._text)}"
            ) from None

    def _read(self, source: RdbSource) -> Node:
        if self._builder is None:
            self._text = ModuleSource(source).string()
            if len(self._text) <= TEXT_BYTES_MAX:
                return parse(self._text)
            source.commit_item()
            self._builder = Builder(self._text)
        leaves = 0
        while self._builder.result is None:
            if leaves >= LEAVES_PER_STEP and source.pause_offset < NO_PAUSE:
                raise Pause
            self._builder.step()
            leaves += 1
            consumed = self._builder.consumed_bytes()
            if consumed - self._released_bytes >= RELEASE_STEP_BYTES:
                # The text and the tree together may not fit where the document alone did.
                spent_pages.release(self._text, self._released_bytes, consumed)
                self._released_bytes = consumed
        return self._builder.result

    def unfinished(self) -> Value | None:
        if self._builder is None:
            return None
        containers, self._builder = self._builder.containers, None
        return JsonDocument(spliced(b"[]", 0, 0, [(b"", container) for container in containers]))
