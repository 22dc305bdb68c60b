"""Read the fields of a hash or a JSON value in the same way.

A `Document` is a view that copies nothing. A hash can change in place, so read its fields before the next
pause. Indexes call `values`, and replies use `get` and `all_fields`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, Final

from redoubt.data.encodings.json_text import JsonError, decoded
from redoubt.data.json import nodes
from redoubt.data.json.path_parser import parse_path
from redoubt.data.json.query import CheckedQuery
from redoubt.data.json.tree import STRING, Node, length_of
from redoubt.data.types.hash import Hash
from redoubt.data.types.json_document import JsonDocument
from redoubt.data.types.value import Value
from redoubt.resp.replies import CommandError
from redoubt.search.languages import shown
from redoubt.search.schema import Definition

# From this dialect on, a JSONPath returns all of its values as an array.
MULTI_VALUE_DIALECT: Final = 3
# The objects of one field in a result.
FIELD_BYTES: Final = 256
# The text of a large JSON value exists as parts, and then as a whole.
TEXT_COPIES: Final = 2
# The words of a text and their postings, if most of the words are new.
INDEXED_TEXT_EXPANSION: Final = 16
_LITERALS: Final = {b"true": b"1", b"false": b"0", b"null": None}


class Document(ABC):
    """The fields of one key."""

    key: bytes
    # Raises CommandError unless this much memory fits. The owner sets it, for a query or for indexing.
    require: Callable[[int], None] | None = None

    @abstractmethod
    def get(self, path: bytes, dialect: int = 2) -> bytes | None:
        """Return a field as a reply shows it, or None."""

    @abstractmethod
    def values(self, path: bytes) -> list[Any]:
        """Return every value at a path. A string is bytes, unless it is inside a JSON array or object."""

    @abstractmethod
    def all_fields(self, dialect: int = 2) -> dict[bytes, bytes]:
        """Return the content for a query without RETURN."""

    def _require(self, size_bytes: int) -> None:
        if self.require is not None:
            self.require(size_bytes)


def read(definition: Definition, key: bytes, value: Value | None, now_ms: int) -> Document | None:
    """Return a view of a key, or None if the index does not cover values of this type."""
    if definition.is_json:
        return _JsonFields(key, value.root) if isinstance(value, JsonDocument) else None
    if isinstance(value, Hash) and (not value.has_hidden(now_ms) or value.visible_count(now_ms)):
        return _HashFields(definition, key, value, now_ms)
    return None


class _HashFields(Document):
    def __init__(self, definition: Definition, key: bytes, value: Hash, now_ms: int) -> None:
        self.key = key
        self._definition = definition
        self._hash = value
        self._now_ms = now_ms

    def get(self, path: bytes, dialect: int = 2) -> bytes | None:
        return self._hash.get(path, self._now_ms)

    def values(self, path: bytes) -> list[Any]:
        value = self._hash.get(path, self._now_ms)
        if value is None:
            return []
        self._require(INDEXED_TEXT_EXPANSION * len(value))
        return [value]

    def all_fields(self, dialect: int = 2) -> dict[bytes, bytes]:
        self._require(self._hash.size_bytes() + FIELD_BYTES * self._hash.count())
        fields = dict(self._hash.pairs(self._now_ms))
        definition = self._definition
        for special in (definition.language_field, definition.score_field, definition.payload_field):
            if special is not None:
                fields.pop(special, None)
        return fields


def _indexed_bytes(node: Node) -> int:
    return max(nodes.decoding_bytes(node), INDEXED_TEXT_EXPANSION * length_of(node))


class _JsonFields(Document):
    def __init__(self, key: bytes, root: Node) -> None:
        self.key = key
        self._root = root

    def get(self, path: bytes, dialect: int = 2) -> bytes | None:
        found = self._select(path)
        if not found:
            return None
        self._require(TEXT_COPIES * sum(map(length_of, found)))
        if dialect >= MULTI_VALUE_DIALECT:
            return b"[%b]" % b",".join(map(nodes.text_of, found))
        if nodes.first_byte(found[0]) == STRING:
            return nodes.content_of(found[0])
        text = nodes.text_of(found[0])
        return _LITERALS.get(text, text.removesuffix(b".0"))

    def values(self, path: bytes) -> list[Any]:
        found = self._select(path)
        self._require(sum(map(_indexed_bytes, found)))
        return [
            nodes.content_of(node) if nodes.first_byte(node) == STRING else decoded(nodes.text_of(node))
            for node in found
        ]

    def all_fields(self, dialect: int = 2) -> dict[bytes, bytes]:
        self._require(TEXT_COPIES * length_of(self._root))
        text = nodes.text_of(self._root)
        return {b"$": b"[%b]" % text if dialect >= MULTI_VALUE_DIALECT else text}

    def _select(self, path: bytes) -> list[Node]:
        found = self._select_exactly(path)
        # Search in Redis reads `$name` as `$.name`, whereas the JSON commands read a member `$name`.
        if not found and path[:1] == b"$" and path[1:2].isalpha():
            return self._select_exactly(b"$." + path[1:])
        return found

    def _select_exactly(self, path: bytes) -> list[Node]:
        try:
            steps = parse_path(path).steps
        except JsonError:  # RETURN and LOAD accept any name, and omit a name that selects nothing.
            return []
        query = CheckedQuery(self._root, self._require)
        try:
            return [match.value for match in query.select(steps, self._root)]
        except JsonError as error:
            raise CommandError(b"Cannot read %b: %b" % (shown(path), shown(str(error).encode()))) from None
