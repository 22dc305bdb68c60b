"""Predict how many bytes a server needs for a key, a string, an integer or a listpack.

MEMORY USAGE reports the current size, and these models predict the size after an optimization. The Redoubt
model uses the server's own accounting. The Redis model follows its objects and jemalloc's size classes.

Source: Redis 7.0 `src/sds.h` and `src/object.c`, and the size classes in the jemalloc manual.
"""

from __future__ import annotations

from typing import Final

from redoubt.cli.memory.sampling import Sample, Samples
from redoubt.data.storage.sizes import EXPIRY_BYTES, size_of_name, size_of_text
from redoubt.data.types.value import size_of_packed

REDIS_OBJECT_BYTES: Final = 16
# A short string shares one allocation with its object.
REDIS_EMBEDDED_MAX: Final = 44
# A hash table entry. In cluster mode, a key's entry also links the keys of its slot.
REDIS_ENTRY_BYTES: Final = 24
REDIS_CLUSTER_ENTRY_BYTES: Final = 40
REDIS_POINTER_BYTES: Final = 8
# Shorter names may fit in 8 bytes in any jemalloc build, so they do not reveal the class spacing.
SIZE_CLASS_NAME_MIN: Final = 8


class RedoubtLayout:
    """The memory model of Redoubt. All methods return bytes."""

    def __init__(self, table_bytes: int) -> None:
        """`table_bytes` is the hash table overhead per key."""
        self.table_bytes = table_bytes

    def name(self, length: int) -> int:
        return size_of_name(length)

    def text(self, length: int) -> int:
        return size_of_text(length)

    def number(self, digits: int) -> int:
        """Return the size of an integer value. Only counters are stored as numbers."""
        return size_of_text(digits)

    def pack(self, length: int) -> int:
        """Return the size of a value whose listpack or intset has this length."""
        return size_of_packed(length)

    def key_overhead(self, sample: Sample) -> int:
        """Return the size of a key without its value."""
        return self.name(len(sample.key)) + self.table_bytes + (EXPIRY_BYTES if sample.expires else 0)

    def key_total(self, sample: Sample) -> int:
        """Return the size of a key with its value, as MEMORY USAGE reports it."""
        return sample.usage_bytes


class RedisLayout:
    """The memory model of Redis and Valkey, whose MEMORY USAGE omits the key table and entry padding."""

    def __init__(self, samples: Samples, is_cluster: bool, quantum: int = 0) -> None:
        """`quantum` is the spacing of jemalloc's small size classes, or 0 to infer it from the samples."""
        entry = REDIS_CLUSTER_ENTRY_BYTES if is_cluster else REDIS_ENTRY_BYTES
        # Redis's bundled jemalloc has a class every 8 bytes. Linux distributions use 16.
        remainders = {
            (sample.usage_bytes - entry) % 16
            for sample in samples.sampled
            if sample.kind == b"string" and len(sample.key) >= SIZE_CLASS_NAME_MIN
        }
        self.step = quantum or (16 if remainders <= {0} else 8)
        slots = 1 << max(samples.keys_total - 1, 1).bit_length()
        self.table_bytes = self.size_class(entry) + REDIS_POINTER_BYTES * slots // max(samples.keys_total, 1)
        self.uncounted_key = self.table_bytes - entry
        self.uncounted_element = self.size_class(REDIS_ENTRY_BYTES) - REDIS_ENTRY_BYTES

    def name(self, length: int) -> int:
        return self.size_class(length + 1 + (1 if length < 32 else _header(length)))

    def text(self, length: int) -> int:
        if length <= REDIS_EMBEDDED_MAX:
            return self.size_class(REDIS_OBJECT_BYTES + 4 + length)
        return REDIS_OBJECT_BYTES + self.size_class(length + 1 + _header(length))

    def number(self, digits: int) -> int:
        """Return the size of an integer value, which is stored inside the object."""
        return REDIS_OBJECT_BYTES

    def pack(self, length: int) -> int:
        """Return the size of a value whose listpack or intset has this length."""
        return REDIS_OBJECT_BYTES + self.size_class(length)

    def key_overhead(self, sample: Sample) -> int:
        """Return the size of a key without its value."""
        return self.name(len(sample.key)) + self.table_bytes

    def key_total(self, sample: Sample) -> int:
        """Return the size of a key with its value."""
        elements = sample.length if sample.encoding in (b"hashtable", b"skiplist") else 0
        return sample.usage_bytes + self.uncounted_key + self.uncounted_element * elements

    def size_class(self, size: int) -> int:
        """Round a size up to a jemalloc class. Above 128 bytes there are four classes per doubling."""
        if size <= 8:
            return 8
        step = self.step if size <= 128 else 1 << ((size - 1).bit_length() - 3)
        return (size + step - 1) & -step


Layout = RedoubtLayout | RedisLayout


def _header(length: int) -> int:
    """Return the SDS header size for a string of this length."""
    return 3 if length < 1 << 8 else 5 if length < 1 << 16 else 9
