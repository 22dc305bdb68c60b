"""Listpack operations for single elements of hashes and sets.

A write returns a new listpack. In `listpack_ops.pyx`, each operation is one call and one copy.

A hash alternates fields and values. `redoubt.data.encodings.listpack` defines the byte format, and
`packed_scores` has the operations of sorted sets.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.encodings.listpack import (
    FIRST,
    assemble,
    at_index,
    encode,
    length,
    next_entry,
    text_at,
)

PAIR: Final = 2


def texts(pack: bytes) -> list[bytes]:
    """Return all elements in order."""
    return texts_from(pack, FIRST, len(pack))


def texts_from(pack: bytes, at: int, count: int) -> list[bytes]:
    """Return up to `count` elements, starting at the byte offset `at`."""
    found: list[bytes] = []
    past = len(pack) - 1
    while at < past and count > 0:
        found.append(text_at(pack, at))
        at = next_entry(pack, at)
        count -= 1
    return found


def find(pack: bytes, text: bytes, step: int) -> int:
    """Return the byte offset of the first entry that equals `text`, or -1. Check every `step`-th entry.

    `bytes.find` runs in C and usually rules out a new member at once. A match counts only at the start of an
    entry, so the loop walks the entries up to each match.
    """
    entry = encode(text)
    candidate = pack.find(entry, FIRST)
    at = FIRST
    past = len(pack) - 1
    while at < past and candidate >= 0:
        if at == candidate:
            return at
        for _ in range(step):
            if at < past:
                at = next_entry(pack, at)
        if at > candidate:
            candidate = pack.find(entry, at)
    return -1


def splice(pack: bytes, at: int, past: int, entries: bytes, count: int) -> bytes:
    """Replace the bytes from `at` up to `past` with encoded `entries`. `count` is the new number of
    entries.
    """
    return assemble(pack[FIRST:at] + entries + pack[past:-1], count)


def pop_at(pack: bytes, index: int) -> tuple[bytes, bytes]:
    """Return the element at an existing index, and the listpack without that element."""
    at = at_index(pack, index)
    return text_at(pack, at), splice(pack, at, next_entry(pack, at), b"", length(pack) - 1)


def field(pack: bytes, name: bytes) -> bytes | None:
    """Return the value of a field, or None."""
    at = find(pack, name, PAIR)
    return None if at < 0 else text_at(pack, next_entry(pack, at))


def put_field(pack: bytes, name: bytes, value: bytes) -> tuple[bool, bytes]:
    """Set a field. Return whether the field is new, and the new listpack."""
    at = find(pack, name, PAIR)
    if at < 0:
        end = len(pack) - 1
        return True, splice(pack, end, end, encode(name) + encode(value), length(pack) + PAIR)
    first = next_entry(pack, at)
    return False, splice(pack, first, next_entry(pack, first), encode(value), length(pack))


def add_member(pack: bytes, member: bytes) -> bytes | None:
    """Return the listpack with the member added, or None if the member exists."""
    if find(pack, member, 1) >= 0:
        return None
    end = len(pack) - 1
    return splice(pack, end, end, encode(member), length(pack) + 1)
