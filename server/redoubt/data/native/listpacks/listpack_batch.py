"""Operations on several fields of a packed hash, or on several members of a packed set.

In `listpack_batch.pyx`, each operation is one call, and a write makes one new listpack. `width` is the number
of entries of an element: 2 for a hash, and 1 for a set.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.encodings import listpack
from redoubt.data.native.listpacks import listpack_ops

PAIR: Final = 2


def build(texts: list[bytes]) -> bytes:
    """Build a listpack from strings."""
    return listpack.build(texts)


def column(pack: bytes, is_values: bool) -> list[bytes]:
    """Return the fields or the values of a hash."""
    return listpack_ops.texts(pack)[int(is_values) :: PAIR]


def pick(pack: bytes, indexes: list[int], width: int) -> list[bytes]:
    """Return the entries of the elements at the given indexes, which may repeat and have any order."""
    texts = listpack_ops.texts(pack)
    return [texts[index * width + part] for index in indexes for part in range(width)]


def values_of(pack: bytes, fields: list[bytes], bytes_max: int) -> list[bytes | None] | None:
    """Return the value or None for each field. Return None if the values exceed `bytes_max` in total."""
    values: list[bytes | None] = []
    for field in fields:
        value = listpack_ops.field(pack, field)
        bytes_max -= 0 if value is None else len(value)
        if bytes_max < 0:
            return None
        values.append(value)
    return values


def put_fields(pack: bytes, pairs: list[bytes], length_max: int, fields_max: int) -> bytes | None:
    """Set alternating fields and values. Return None if a string or the number of fields is too large."""
    if any(len(word) > length_max for word in pairs):
        return None
    for place in range(0, len(pairs) - 1, PAIR):
        is_new, pack = listpack_ops.put_field(pack, pairs[place], pairs[place + 1])
        if is_new and listpack.length(pack) // PAIR > fields_max:
            return None
    return pack


def add_members(pack: bytes, members: list[bytes], length_max: int, members_max: int) -> bytes | None:
    """Add members to a set. Return None if a member or the number of members is too large."""
    if any(len(member) > length_max for member in members):
        return None
    for member in members:
        longer = listpack_ops.add_member(pack, member)
        if longer is not None:
            if listpack.length(longer) > members_max:
                return None
            pack = longer
    return pack


def without(pack: bytes, names: list[bytes], width: int) -> bytes:
    """Remove the named fields or members that exist."""
    for name in names:
        at = past = listpack_ops.find(pack, name, width)
        if at >= 0:
            for _ in range(width):
                past = listpack.next_entry(pack, past)
            pack = listpack_ops.splice(pack, at, past, b"", listpack.length(pack) - width)
    return pack


def select(pack: bytes, members: list[bytes], is_present: bool) -> list[bytes]:
    """Return those of `members` that the set contains, or those that the set lacks."""
    return [member for member in members if (listpack_ops.find(pack, member, 1) >= 0) == is_present]


def contains(pack: bytes, name: bytes, width: int) -> bool:
    """Return whether a field or a member exists."""
    return listpack_ops.find(pack, name, width) >= 0
