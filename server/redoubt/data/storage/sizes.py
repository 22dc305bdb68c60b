"""The number of bytes that keys, strings and buckets occupy.

In the compiled server these are parts of packed entries (`redoubt.data.native.buckets.entries`). In the
interpreted server they are CPython objects on a 64-bit machine.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.buckets import entries
from redoubt.data.native.memory.object_sizes import INTEGER_BYTES, size_of_length

# Whether keys and short values are packed into their bucket, which is fixed for a build.
PACKED: Final = bool(entries.IS_PACKED)
SHORT_MAX: Final = int(entries.SHORT_MAX)
# The overhead of a packed entry: tag, start offset, head and two lengths.
PACKED_ENTRY_BYTES: Final = 7
PACKED_NUMBER_BYTES: Final = 8
# A `CompressedText` without its data: object header, three attributes and GC header.
COMPRESSED_BYTES: Final = 64
# When packed, only the time. Otherwise also a dict entry at the usual load, with allocator overhead
# (measured).
EXPIRY_BYTES: Final = PACKED_NUMBER_BYTES if PACKED else INTEGER_BYTES + 56
# An access stamp, likewise.
STAMP_BYTES: Final = 4 if PACKED else INTEGER_BYTES + 56
# The `Bucket` object, its entries object, and its slots in two lists.
BUCKET_BYTES: Final = 160 if PACKED else 192
# The part of that size which `Entries.overhead_bytes` does not report.
BUCKET_BASE_BYTES: Final = 96 if PACKED else 176
# The table of one slot in cluster mode, without its buckets (measured).
TABLE_BYTES: Final = 64 if PACKED else 100


def size_of_bytes(text: bytes) -> int:
    """Return the allocated size of a bytes object."""
    return size_of_length(len(text))


def size_of_key(key: bytes) -> int:
    """Return the size of a key in its bucket."""
    return size_of_name(len(key))


def size_of_name(length: int) -> int:
    """Return the size of a key of this length in its bucket."""
    return PACKED_ENTRY_BYTES + size_of_text(length) if PACKED else size_of_length(length)


def size_of_text(length: int) -> int:
    """Return the size of a string value of this length in its bucket."""
    return length if length <= SHORT_MAX else size_of_length(length)
