"""A list chunk: a listpack, optionally compressed with LZF (list-compress-depth).

A listpack ends with FF. A compressed chunk consists of the LZF data, the uncompressed length and 00. The last
byte therefore identifies the form, and a list needs no separate flag. The thresholds and the LZF data match
Redis, so RDB files and DUMP use the stored bytes directly.

Source: Redis `src/quicklist.c` (__quicklistCompressNode).
"""

from __future__ import annotations

from typing import Final

import lzf

from redoubt.data.encodings.back_lengths import has_disputed_entry, is_size_of_lone_entry
from redoubt.data.encodings.listpack import END

# Redis: MIN_COMPRESS_BYTES and MIN_COMPRESS_IMPROVE. The saving must exceed the latter.
PACK_BYTES_MIN: Final = 48
SAVED_BYTES_MIN: Final = 8
# The trailer: four bytes of uncompressed length, and 00.
_TAIL_BYTES: Final = 5


def is_compressed(chunk: bytes) -> bool:
    """Return whether a chunk must be decompressed with `plain` before it is read."""
    return chunk[-1] != END


def is_lone_disputed(chunk: bytes) -> bool:
    """Return whether a chunk has a disputed entry, which a list always keeps in a chunk of its own."""
    size_bytes = len(chunk) if chunk[-1] == END else plain_length(chunk)
    return is_size_of_lone_entry(size_bytes) and has_disputed_entry(plain(chunk))


def compressed(chunk: bytes) -> bytes:
    """Compress a plain chunk. Return the chunk unchanged if compression saves too little."""
    size = len(chunk)
    if size < PACK_BYTES_MIN:
        return chunk
    data: bytes | None = lzf.compress(chunk, size)
    if data is None or len(data) + SAVED_BYTES_MIN >= size:
        return chunk
    return b"".join((data, size.to_bytes(4, "little"), b"\x00"))


def plain(chunk: bytes) -> bytes:
    """Return the listpack of a chunk. O(1) if the chunk is not compressed."""
    if chunk[-1] == END:
        return chunk
    pack: bytes = lzf.decompress(chunk[:-_TAIL_BYTES], plain_length(chunk))
    return pack


def lzf_data(chunk: bytes) -> memoryview:
    """Return the LZF data of a compressed chunk, without the trailer."""
    return memoryview(chunk)[:-_TAIL_BYTES]


def plain_length(chunk: bytes) -> int:
    """Return the uncompressed length of a compressed chunk."""
    return int.from_bytes(chunk[-_TAIL_BYTES:-1], "little")
