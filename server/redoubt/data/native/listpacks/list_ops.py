"""Operations on the chunks of a list. Each chunk must be a plain listpack.

The functions for the ends of a list change `chunks[position]`. `list_ops.pyx` makes those changes in place if
`chunks` holds the only reference to the chunk. An `index` counts elements within one chunk, and the kernel
walks to an index from the nearer end.
"""

from __future__ import annotations

from redoubt.data.encodings.listpack import (
    FIRST,
    assemble,
    at_index,
    encode,
    length,
    next_entry,
    previous_entry,
)
from redoubt.data.encodings.listpack import text_at as text_at_offset


def push(chunks: list[bytes], position: int, text: bytes, is_first: bool, bytes_max: int) -> bool:
    """Prepend or append an element. Return False if the chunk would exceed `bytes_max`."""
    return push_many(chunks, position, [text], 0, is_first, bytes_max, 1) == 1


def push_many(
    chunks: list[bytes],
    position: int,
    texts: list[bytes],
    at: int,
    is_first: bool,
    bytes_max: int,
    limit: int,
) -> int:
    """Push up to `limit` of `texts[at:]` while the chunk stays within `bytes_max`. Return their number."""
    pack = chunks[position]
    size = len(pack)
    entries: list[bytes] = []
    for place in range(at, min(at + limit, len(texts))):
        entry = encode(texts[place])
        size += len(entry)
        if size > bytes_max:
            break
        entries.append(entry)
    if entries:
        parts = [*reversed(entries), pack[FIRST:-1]] if is_first else [pack[FIRST:-1], *entries]
        chunks[position] = assemble(b"".join(parts), length(pack) + len(entries))
    return len(entries)


def pop(chunks: list[bytes], position: int, is_first: bool) -> bytes:
    """Remove and return the first or the last element."""
    pack = chunks[position]
    text = text_at_offset(pack, FIRST if is_first else previous_entry(pack, len(pack) - 1))
    cut(chunks, position, 1, is_first)
    return text


def cut(chunks: list[bytes], position: int, count: int, is_first: bool) -> None:
    """Remove the first or the last `count` elements, which must exist."""
    pack = chunks[position]
    kept = length(pack) - count
    entries = pack[_seek(pack, count) : -1] if is_first else pack[FIRST : _seek(pack, kept)]
    chunks[position] = assemble(entries, kept)


def text_at(pack: bytes, index: int) -> bytes:
    """Return the element at an index, which must exist."""
    return text_at_offset(pack, _seek(pack, index))


def texts_at(pack: bytes, index: int, count: int) -> list[bytes]:
    """Return `count` elements from an index on. The elements must exist."""
    found: list[bytes] = []
    at = _seek(pack, index)
    for _ in range(count):
        found.append(text_at_offset(pack, at))
        at = next_entry(pack, at)
    return found


def matches(pack: bytes, text: bytes, is_forward: bool, looked_max: int, found_max: int) -> list[int]:
    """Return the indexes of up to `found_max` occurrences among the first or last `looked_max` elements."""
    entry = encode(text)
    found: list[int] = []
    if entry not in pack:
        return found
    count = length(pack)
    at = FIRST if is_forward else len(pack) - 1
    for looked in range(min(looked_max, count)):
        if len(found) == found_max:
            break
        if not is_forward:
            at = previous_entry(pack, at)
        if pack.startswith(entry, at):
            found.append(looked if is_forward else count - 1 - looked)
        if is_forward:
            at = next_entry(pack, at)
    return found


def with_text(pack: bytes, index: int, text: bytes, replaces: bool) -> bytes:
    """Return the chunk with `text` inserted at an index, or in place of the element at that index."""
    at = _seek(pack, index)
    past = next_entry(pack, at) if replaces else at
    return assemble(pack[FIRST:at] + encode(text) + pack[past:-1], length(pack) + (0 if replaces else 1))


def without_indexes(pack: bytes, indexes: list[int]) -> bytes:
    """Return the chunk without the elements at the given indexes, which must exist and ascend."""
    parts: list[bytes] = []
    kept_from, index = FIRST, 0
    for removed in indexes:
        at = kept_from
        for _ in range(removed - index):
            at = next_entry(pack, at)
        parts.append(pack[kept_from:at])
        kept_from, index = next_entry(pack, at), removed + 1
    return assemble(b"".join([*parts, pack[kept_from:-1]]), length(pack) - len(indexes))


def _seek(pack: bytes, index: int) -> int:
    """Return the byte offset of an index, walking from the nearer end."""
    behind = length(pack) - index
    if index <= behind:
        return at_index(pack, index)
    at = len(pack) - 1
    for _ in range(behind):
        at = previous_entry(pack, at)
    return at
