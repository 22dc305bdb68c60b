"""JSON documents in RDB: the module type ReJSON-RL.

In encoding version 3, the only field is the JSON text. Redis, Valkey and Dragonfly read that version, and
Redoubt writes it. In version 4 of Redis 8.8, the field is binary JSON. Other versions are refused by name.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from redoubt.command_table.type_catalog import JSON_INFO
from redoubt.data.encodings.json_cbor import CborConverter
from redoubt.data.encodings.json_text import JsonError, has_rounded_number, with_sorted_names
from redoubt.data.json.builder import Builder, check_length, parse
from redoubt.data.json.nodes import spliced, text_between, text_of
from redoubt.data.json.tree import TEXT_BYTES_MAX, Node, depths_in, length_of
from redoubt.data.native.memory import spent_pages
from redoubt.data.native.strings.string_loader import StringLoader
from redoubt.data.types.json_document import JsonDocument, root_in
from redoubt.data.types.value import SnapshotView, Structure, Value
from redoubt.persist.codec.module_fields import ModuleSource, ModuleWriter
from redoubt.persist.codec.source import NO_PAUSE, Pause, RdbSource
from redoubt.persist.codec.steps import COPIED_BYTES, STEP_WORK
from redoubt.persist.value_types.interface import ValueReader
from redoubt.persist.value_types.module_type import ModuleType

TEXT_VERSION: Final = 3
BINARY_VERSION: Final = 4
# RedisJSON's parser refuses a text with more levels, and with it the whole file. Valkey accepts one more.
REDIS_DEPTH_MAX: Final = 127
TOO_DEEP_FOR_REDIS: Final = (
    f"is a JSON document with more than {REDIS_DEPTH_MAX} levels, which Redis cannot load. Reduce its nesting"
)
# Measuring the depth of this many leaves takes about one step.
MEASURED_LEAVES_PER_STEP: Final = 64
# A loader pauses after this many leaves, which take at most about 0.5 ms.
LEAVES_PER_STEP: Final = 2
RELEASE_STEP_BYTES: Final = 1 << 20
MIGRATION_ADVICE: Final = ". Migrate with redoubt-follow, which copies such keys with JSON.GET"


class JsonType(ModuleType):
    """The JSON type."""

    def __init__(self) -> None:
        super().__init__(JSON_INFO, [JsonDocument], TEXT_VERSION)
        self.oldest_version = TEXT_VERSION
        self.newest_version = BINARY_VERSION
        self.version_advice = MIGRATION_ADVICE

    def write_fields(self, view: SnapshotView, out: ModuleWriter) -> Iterator[None]:
        root = root_in(view)
        if length_of(root) > STEP_WORK:
            yield from out.long_string(partial(text_between, root), length_of(root))
        elif out.string(text_of(root)):
            yield from out.pause()

    def field_reader(self, encoding_version: int) -> ValueReader:
        return JsonReader(encoding_version == BINARY_VERSION)

    def export_problems(self, view: SnapshotView) -> Iterator[str]:
        for leaves, depth in enumerate(depths_in(root_in(view)), 1):
            if depth > REDIS_DEPTH_MAX:
                yield TOO_DEEP_FOR_REDIS
                return
            if leaves % MEASURED_LEAVES_PER_STEP == 0:
                yield ""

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

    def __init__(self, is_binary: bool) -> None:
        self._is_binary = is_binary
        self._converter: CborConverter | None = None
        self._converted: list[bytes] = []
        self._converted_bytes = 0
        self._text = b""
        self._released_bytes = 0
        self._builder: Builder | None = None

    def read(self, source: RdbSource) -> Value:
        try:
            return JsonDocument(self._read(source))
        except JsonError as error:
            found = (
                f"{'binary JSON' if self._is_binary else 'text'} with an error: {error.located(self._text)}"
            )
            raise source.unsupported("a JSON document", found) from None

    def _read_binary(self, source: RdbSource) -> bytes:
        """Return the text of a binary document. May raise Pause."""
        if self._converter is None:
            self._converter = CborConverter(ModuleSource(source).string())
            source.commit_item()
        while True:
            self._converted.append(self._converter.step())
            self._converted_bytes += len(self._converted[-1])
            check_length(self._converted_bytes)
            if self._converter.is_done:
                break
            if source.pause_offset < NO_PAUSE:
                raise Pause
        text = b"".join(self._converted)
        self._converter, self._converted = None, []
        return text

    def _read(self, source: RdbSource) -> Node:
        if self._builder is None:
            self._text = self._read_binary(source) if self._is_binary else ModuleSource(source).string()
            if len(self._text) <= TEXT_BYTES_MAX:
                root = parse(self._text)
                source.has_rounded_number = root != self._text and has_rounded_number(self._text)
                return root
            source.commit_item()
            self._builder = Builder(self._text, watches_numbers=True)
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
        source.has_rounded_number = self._builder.has_rounded
        return self._builder.result

    def unfinished(self) -> Value | None:
        if self._builder is None:
            return None
        containers, self._builder = self._builder.containers, None
        return JsonDocument(spliced(b"[]", 0, 0, [(b"", container) for container in containers]))
