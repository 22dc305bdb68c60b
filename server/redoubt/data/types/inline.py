"""Convert small hashes, sets, sorted sets, lists and JSON documents to and from their inline form.

For a hash of five fields, the objects take as much memory as the fields. The compiled server therefore stores
a short listpack or intset directly in the key's entry, after a type byte
(`redoubt.data.native.buckets.entries`). Each lookup creates a new temporary object, and `Keyspace.end_change`
writes any changes back.

The keyspace registers these functions with the entries module.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.types.hash import Hash
from redoubt.data.types.json_document import JsonDocument
from redoubt.data.types.list import TextList
from redoubt.data.types.set import FORM_INTEGERS, FORM_PACKED, MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import (
    INLINE_HASH,
    INLINE_INTEGERS,
    INLINE_JSON,
    INLINE_LIST,
    INLINE_SORTED_SET,
    Structure,
)

_HASH: Final = INLINE_HASH[0]
_SORTED_SET: Final = INLINE_SORTED_SET[0]
_LIST: Final = INLINE_LIST[0]
_JSON: Final = INLINE_JSON[0]
_INTEGERS: Final = INLINE_INTEGERS[0]


def inlined(value: object) -> bytes:
    """Return the inline form of a value, or empty bytes if the value must remain an object."""
    return value.inlined() if isinstance(value, Structure) else b""


def from_inline(kind: int, packed: bytes) -> Structure:
    """Recreate a structure from its inline form. `kind` is the type byte."""
    if kind == _HASH:
        return Hash(packed)
    if kind == _SORTED_SET:
        return SortedSet(packed)
    if kind == _LIST:
        return TextList(packed)
    if kind == _JSON:
        return JsonDocument(packed)
    return MemberSet(FORM_INTEGERS if kind == _INTEGERS else FORM_PACKED, packed)
