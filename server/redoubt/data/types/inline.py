"""Convert small collections, JSON documents and growable strings to and from their inline form.

For a hash of five fields, the objects take as much memory as the fields. The compiled server therefore stores
only a type byte and the content, such as a listpack (`redoubt.data.native.buckets.entries`). The key's entry
embeds short content, and refers to longer content. Each lookup creates a new temporary object, and
`Keyspace.end_change` writes any changes back.

The keyspace registers these functions with the entries module.
"""

from __future__ import annotations

from redoubt.data.types.hash import Hash, inline_hash
from redoubt.data.types.json_document import JsonDocument
from redoubt.data.types.list import TextList
from redoubt.data.types.set import FORM_INTEGERS, FORM_PACKED, MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.data.types.value import (
    INLINE_GROWABLE,
    INLINE_HASH,
    INLINE_INTEGERS,
    INLINE_JSON,
    INLINE_LIST,
    INLINE_MEMBERS,
    INLINE_SORTED_SET,
    GrowableText,
    Structure,
)


def inlined(value: object) -> tuple[int, bytes] | None:
    """Return the type byte and the content of a value, or None if the value must remain an object."""
    if isinstance(value, Structure):
        kind = value.inline_kind()
        return (kind, value.inline_content()) if kind else None
    if isinstance(value, GrowableText) and value.inline_kind():
        return INLINE_GROWABLE, value.slice(0, len(value.buffer))
    return None


def from_inline(kind: int, content: bytes) -> Structure | GrowableText:
    """Recreate a value from its inline form. `kind` is the type byte."""
    if kind == INLINE_HASH:
        return Hash(content)
    if kind == INLINE_SORTED_SET:
        return SortedSet(content)
    if kind == INLINE_LIST:
        return TextList(content)
    if kind == INLINE_MEMBERS:
        return MemberSet(FORM_PACKED, content)
    if kind == INLINE_INTEGERS:
        return MemberSet(FORM_INTEGERS, content)
    if kind == INLINE_JSON:
        return JsonDocument(content)
    return GrowableText(content) if kind == INLINE_GROWABLE else inline_hash(kind, content)
