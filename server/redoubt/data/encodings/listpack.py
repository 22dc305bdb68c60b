"""Redis's listpack format: a short sequence of strings in one immutable `bytes`.

A Python object is larger than most elements. As a dict, a hash with five short fields takes four times as
much memory as in Redis. Small hashes, sets and sorted sets, and all list chunks, are therefore listpacks. RDB
files, DUMP and full syncs use the stored bytes directly.

    total bytes (4) | number of entries (2) | entry ... | FF
    entry = encoding and content | back length, for reverse traversal

A canonical 64-bit integer is stored in 1 to 9 bytes and decodes to the same text. Positions are byte offsets.
The first entry is at `FIRST`, and the position after the last entry holds `END`.
`redoubt.data.native.listpacks.listpack_ops` implements changes, each of which copies at most a few KiB.

A listpack from an external source must pass `is_valid` first, because other functions check no bounds.
Before that, `redoubt.data.encodings.back_lengths` converts the back lengths of newer servers.

Source: `listpack.md` by Salvatore Sanfilippo, and Redis `src/listpack.c`.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.encodings.integers import INTEGER_LENGTH_MAX, parse_integer
from redoubt.resp.doubles import integer_text

FIRST: Final = 6
END: Final = 0xFF
EMPTY: Final = b"\x07\x00\x00\x00\x00\x00\xff"
# The count in the header has 16 bits. This value means that the entries must be counted.
COUNT_UNKNOWN: Final = 0xFFFF

# Precomputed encodings of small integers, short strings and header fields.
_SMALL_INTEGERS: Final = [bytes([number, 1]) for number in range(128)]
_TEXT_HEADS: Final = [bytes([0x80 | size]) for size in range(64)]
_TEXT_ENDS: Final = [bytes([1 + size]) for size in range(64)]
_SIZES: Final = [size.to_bytes(4, "little") for size in range(2048)]
_COUNTS: Final = [count.to_bytes(2, "little") for count in range(1024)]


def encode(text: bytes) -> bytes:
    """Return the complete entry for a string."""
    size = len(text)
    if 0 < size <= INTEGER_LENGTH_MAX and text[0] <= 57:
        number = parse_integer(text)
        if number is not None:
            return encode_integer(number)
    if size < 64:
        return _TEXT_HEADS[size] + text + _TEXT_ENDS[size]
    if size < 4096:
        head = bytes([0xE0 | size >> 8, size & 0xFF])
    else:
        head = b"\xf0" + size.to_bytes(4, "little")
    return head + text + _length_behind(len(head) + size)


def encode_integer(number: int) -> bytes:
    """Return the complete entry for a 64-bit integer."""
    if 0 <= number < 128:
        return _SMALL_INTEGERS[number]
    if -4096 <= number < 4096:
        bits = number & 0x1FFF
        return bytes([0xC0 | bits >> 8, bits & 0xFF, 2])
    if -(1 << 15) <= number < 1 << 15:
        return b"\xf1" + number.to_bytes(2, "little", signed=True) + b"\x03"
    if -(1 << 23) <= number < 1 << 23:
        return b"\xf2" + number.to_bytes(3, "little", signed=True) + b"\x04"
    if -(1 << 31) <= number < 1 << 31:
        return b"\xf3" + number.to_bytes(4, "little", signed=True) + b"\x05"
    return b"\xf4" + number.to_bytes(8, "little", signed=True) + b"\x09"


def build(texts: list[bytes]) -> bytes:
    """Build a listpack from strings."""
    return assemble(b"".join([encode(text) for text in texts]), len(texts))


def assemble(entries: bytes, count: int) -> bytes:
    """Wrap encoded entries in a header and an end marker."""
    return _header(len(entries) + FIRST + 1, count) + entries + b"\xff"


def frame_of_long_text(size: int) -> tuple[bytes, bytes]:
    """Return the bytes before and after a text of 4,096 bytes or more that is alone in a listpack."""
    head = b"\xf0" + size.to_bytes(4, "little")
    tail = _length_behind(len(head) + size) + b"\xff"
    return _header(FIRST + len(head) + size + len(tail), 1) + head, tail


def _header(size: int, count: int) -> bytes:
    """Return the header for a listpack of `size` bytes."""
    head = _SIZES[size] if size < len(_SIZES) else size.to_bytes(4, "little")
    tail = _COUNTS[count] if count < len(_COUNTS) else min(count, COUNT_UNKNOWN).to_bytes(2, "little")
    return head + tail


def length(pack: bytes) -> int:
    """Return the number of entries. O(1) for up to 65,534 entries."""
    count = pack[4] | pack[5] << 8
    return count if count != COUNT_UNKNOWN else count_entries(pack, FIRST, len(pack) - 1)


def count_entries(data: bytes, at: int, past: int) -> int:
    """Count the entries from `at` up to, but excluding, `past`."""
    count = 0
    while at < past:
        at = next_entry(data, at)
        count += 1
    return count


def next_entry(pack: bytes, at: int) -> int:
    """Return the position after the entry at `at`."""
    head = pack[at]
    if head < 0x80:
        return at + 2
    if head < 0xC0:  # A string of up to 63 bytes, with a one-byte back length.
        return at + 2 + (head & 0x3F)
    size = content_size(pack, at)
    return at + size + _length_behind_size(size)


def previous_entry(pack: bytes, at: int) -> int:
    """Return the position of the entry before the one at `at`, which must not be the first."""
    size = shift = 0
    while True:
        at -= 1
        byte = pack[at]
        size |= (byte & 0x7F) << shift
        if byte < 0x80:
            return at - size
        shift += 7


def text_at(pack: bytes, at: int) -> bytes:
    """Return the text of the entry at `at`."""
    head = pack[at]
    if head < 0x80:
        return integer_text(head)
    if head < 0xC0:
        return pack[at + 1 : at + 1 + (head & 0x3F)]
    if 0xE0 <= head < 0xF0:
        return pack[at + 2 : at + 2 + ((head & 0x0F) << 8 | pack[at + 1])]
    if head == 0xF0:
        size = int.from_bytes(pack[at + 1 : at + 5], "little")
        return pack[at + 5 : at + 5 + size]
    return integer_text(_integer_at(pack, at))


def view_at(pack: bytes, at: int) -> memoryview:
    """Like `text_at`, without copying a long text."""
    if pack[at] == 0xF0:
        return memoryview(pack)[at + 5 : at + content_size(pack, at)]
    return memoryview(text_at(pack, at))


def integer_at(pack: bytes, at: int) -> int:
    """Return the integer at `at`. The entry must satisfy `is_integer_at`."""
    head = pack[at]
    return head if head < 0x80 else _integer_at(pack, at)


def is_integer_at(pack: bytes, at: int) -> bool:
    """Return whether the entry at `at` is stored as an integer."""
    head = pack[at]
    return head < 0x80 or 0xC0 <= head < 0xE0 or 0xF1 <= head <= 0xF4


def at_index(pack: bytes, index: int) -> int:
    """Return the position of the entry with a zero-based index. The entry must exist."""
    at = FIRST
    for _ in range(index):
        at = next_entry(pack, at)
    return at


def is_valid(pack: bytes) -> bool:
    """Validate the size, entries, count and end marker of an untrusted listpack."""
    size = len(pack)
    if size < FIRST + 1 or int.from_bytes(pack[:4], "little") != size or pack[-1] != END:
        return False
    at = FIRST
    past = size - 1
    count = 0
    while at < past:
        following = _valid_entry_end(pack, at, past)
        if following < 0:
            return False
        at = following
        count += 1
    claimed = pack[4] | pack[5] << 8
    return at == past and claimed in (count, COUNT_UNKNOWN)


def is_framed(pack: bytes) -> bool:
    """Check only the header and the end marker of an untrusted listpack."""
    size = len(pack)
    if size < FIRST + 1 or pack[-1] != END or (pack[4] & pack[5]) == END:
        return False  # A listpack with an unknown count needs a full walk anyway.
    return (pack[0] | pack[1] << 8 | pack[2] << 16 | pack[3] << 24) == size


def _valid_entry_end(pack: bytes, at: int, past: int) -> int:
    """Return the position after an entry, or -1 if the entry is malformed or extends beyond `past`."""
    head = pack[at]
    if head > 0xF4 or at + _head_size(head) > past:
        return -1
    size = content_size(pack, at)
    end = at + size + _length_behind_size(size)
    if end > past:
        return -1
    is_right = pack[end - 1] == size if size < 128 else pack[at + size : end] == _length_behind(size)
    return end if is_right and _is_shortest(pack, at, size) else -1


def _is_shortest(pack: bytes, at: int, size: int) -> bool:
    """Return whether an entry has the encoding that `encode` chooses, as all entries from Redis do.

    Lookups compare encoded entries, so they would miss any other encoding of the same text.
    """
    head = pack[at]
    if head < 0x80:
        return True
    if head < 0xC0:
        may_be_integer = 1 < size <= 1 + INTEGER_LENGTH_MAX and pack[at + 1] <= 57
        return not may_be_integer or parse_integer(pack[at + 1 : at + size]) is None
    if head < 0xE0:
        return head != 0xC0 or pack[at + 1] >= 128
    if head <= 0xF0:
        return size >= (5 + 4096 if head == 0xF0 else 2 + 64)
    # The shortest integer does not fit the next smaller encoding, which has 13, 16, 24 or 32 bits.
    limit = 1 << (12 if head == 0xF1 else 15 + 8 * (head - 0xF2))
    return not -limit <= _integer_at(pack, at) < limit


def _head_size(head: int) -> int:
    """Return the number of bytes needed to determine an entry's size."""
    if 0xE0 <= head < 0xF0:
        return 2
    return 5 if head == 0xF0 else 1


def content_size(pack: bytes, at: int) -> int:
    """Return the size of an entry, excluding its back length."""
    head = pack[at]
    if head < 0x80:
        return 1
    if head < 0xC0:
        return 1 + (head & 0x3F)
    if head < 0xE0:
        return 2
    if head < 0xF0:
        return 2 + ((head & 0x0F) << 8 | pack[at + 1])
    if head == 0xF0:
        return 5 + int.from_bytes(pack[at + 1 : at + 5], "little")
    return 9 if head == 0xF4 else head - 0xF1 + 3


def _integer_at(pack: bytes, at: int) -> int:
    head = pack[at]
    if head < 0xE0:
        bits = (head & 0x1F) << 8 | pack[at + 1]
        return bits if bits < 4096 else bits - 8192
    size = content_size(pack, at) - 1
    if size == 8:
        return int.from_bytes(pack[at + 1 : at + 9], "little", signed=True)
    number = 0
    for index in range(size):
        number |= pack[at + 1 + index] << 8 * index
    return number if pack[at + size] < 0x80 else number - (1 << 8 * size)


def _length_behind(size: int) -> bytes:
    """Encode a back length, with seven bits per byte and the most significant byte first."""
    if size < 128:
        return bytes([size])
    byte_count = _length_behind_size(size)
    marked = [size >> 7 * index & 0x7F | 0x80 for index in range(byte_count - 2, -1, -1)]
    return bytes([size >> 7 * (byte_count - 1), *marked])


def _length_behind_size(size: int) -> int:
    if size < 128:
        return 1
    if size < 16383:
        return 2
    if size < 2097151:
        return 3
    return 4 if size < 268435455 else 5
