"""The three listpack entry sizes whose back length has two incompatible forms.

At 16,383, 2,097,151 and 268,435,455 bytes, a back length fills all of its bits. The long form has a leading
zero byte there. Redis 8.8 and Valkey 9.1 changed to the short form without a new RDB version. Each server
skips an entry by its own rule, and so misreads everything behind such a *disputed* entry in the other form.

    long    00 FF FF    Redoubt, Redis up to 8.6, Valkey up to 9.0
    short   7F FF       Redis 8.8, Valkey 9.1

All listpacks in memory have the long form, so the kernels need no check. Loaders convert either form. Writers
avoid listpacks with a disputed entry, except for streams, which have no other encoding.

Source: redis/redis pull request 15151 and valkey-io/valkey pull request 3601.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.encodings.listpack import END, FIRST, content_size, next_entry

# The head of a string of 4,096 bytes or more.
HEAD_BYTES: Final = 5
TEXT_BYTES_MIN: Final = 16383 - HEAD_BYTES
# By the length of a disputed string, the size of its long back length.
LONG_SIZES: Final = {TEXT_BYTES_MIN: 3, 2097151 - HEAD_BYTES: 4, 268435455 - HEAD_BYTES: 5}
# Searching this many bytes for the heads takes about as long as skipping one entry.
SEARCHED_BYTES_PER_ENTRY: Final = 256

# The bits in the result of `forms_in`.
LONG_FORM: Final = 1
SHORT_FORM: Final = 2

_HEADS: Final = [b"\xf0" + length.to_bytes(4, "little") for length in LONG_SIZES]
_LONE_SIZES: Final = [FIRST + HEAD_BYTES + length + size + 1 for length, size in LONG_SIZES.items()]


def is_disputed(text: bytes) -> bool:
    """Return whether the entry of a string is disputed."""
    return len(text) >= TEXT_BYTES_MIN and len(text) in LONG_SIZES


def has_disputed_entry(pack: bytes) -> bool:
    """Return whether a listpack has a disputed entry in either form. O(1) below 16 KiB."""
    return len(pack) > TEXT_BYTES_MIN and len(_back_length_positions(pack)) > 0


def forms_in(pack: bytes) -> int:
    """Return the forms of the disputed entries of a listpack, as bits."""
    forms = 0
    for at in _back_length_positions(pack):
        forms |= LONG_FORM if pack[at] == 0 else SHORT_FORM
    return forms


def is_size_of_lone_entry(size_bytes: int) -> bool:
    """Return whether a listpack of one disputed entry has this size."""
    return size_bytes > TEXT_BYTES_MIN and size_bytes in _LONE_SIZES


def in_long_form(pack: bytes) -> bytes:
    """Convert an untrusted listpack. A malformed listpack stays malformed."""
    positions = [at for at in _back_length_positions(pack) if pack[at] != 0]
    return _spliced(pack, positions, 1, b"\x00\xff") if positions else pack


def in_short_form(pack: bytes) -> bytes:
    """Convert a listpack from memory, for a reader that needs the short form."""
    positions = _back_length_positions(pack)
    return _spliced(pack, positions, 2, b"\x7f") if positions else pack


def _back_length_positions(pack: bytes) -> list[int]:
    """Return where the back length of each disputed entry starts. Stop at a malformed entry."""
    positions: list[int] = []
    size = len(pack)
    if size <= TEXT_BYTES_MIN or int.from_bytes(pack[:4], "little") != size:
        return positions
    is_dense = (pack[4] | pack[5] << 8) * SEARCHED_BYTES_PER_ENTRY > size
    if is_dense and not any(head in pack for head in _HEADS):
        return positions
    at = FIRST
    while size - at > TEXT_BYTES_MIN and pack[at] != END:
        long_size = LONG_SIZES.get(content_size(pack, at) - HEAD_BYTES, 0) if pack[at] == 0xF0 else 0
        if not long_size:
            at = next_entry(pack, at)
            continue
        at += content_size(pack, at)
        if pack[at : at + 2] not in (b"\x00\xff", b"\x7f\xff"):
            break
        positions.append(at)
        at += long_size if pack[at] == 0 else long_size - 1
    return positions


def _spliced(pack: bytes, positions: list[int], removed: int, added: bytes) -> bytes:
    """Replace `removed` bytes at each position with `added`."""
    size = len(pack) + len(positions) * (len(added) - removed)
    view = memoryview(pack)  # A slice of the bytes would be a second copy of up to 256 MiB.
    pieces: list[bytes | memoryview] = [size.to_bytes(4, "little")]
    done = 4
    for at in positions:
        pieces.append(view[done:at])
        pieces.append(added)
        done = at + removed
    pieces.append(view[done:])
    return b"".join(pieces)
