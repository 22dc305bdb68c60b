"""Scalable Bloom filters, which have the same bits as those of RedisBloom.

A filter is a chain of sub-filters. Items go into the last sub-filter. When that sub-filter is full, a larger
one with half the error rate follows, so that the error rates add up to less than the requested rate.

Source: the values and the BF.SCANDUMP replies of RedisBloom.
"""

from __future__ import annotations

from math import ceil, log
from struct import Struct
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.native.probabilistic import bloom_ops
from redoubt.data.types.digest import Digest
from redoubt.data.types.value import PAGE_BYTES, GrowableText, SnapshotView, Structure, TextView

# The option bits. Every new filter has the first two.
EXACT_SIZE: Final = 1
HASH_64: Final = 4
NONSCALING: Final = 8
# An RDB string, and therefore a sub-filter, cannot be larger.
BYTES_MAX: Final = 512 * 1024 * 1024
# A double reaches 0 after 1,075 halvings. That bounds both the sub-filters and the hashes of an item.
HALVINGS_MAX: Final = 1075
# The header of BF.SCANDUMP has one record for the filter, and one record for each sub-filter.
FILTER_RECORD: Final = Struct("<QIII")
SUB_FILTER_RECORD: Final = Struct("<QQQddIQB")

# RedisBloom rounds these constants to 15 digits, which affects the sizes.
_LN_2: Final = 0.693147180559945
_LN_2_SQUARED: Final = 0.480453013918201
# The objects around the bits.
_FILTER_BYTES: Final = 256
_SUB_FILTER_BYTES: Final = 304
_FREED_PIECE_BYTES: Final = 64 * 1024
# Bound once, because compiled code would otherwise look up these functions on every call.
_contains: Final = bloom_ops.contains
_insert: Final = bloom_ops.insert


@mypyc_attr(acyclic=True)
class SubFilter:
    """One bit array with its parameters. `BloomFilter.append` allocates the bits."""

    def __init__(
        self,
        capacity: int,
        error_rate: float,
        hash_count: int,
        bits_per_item: float,
        bit_count: int,
        power: int,
    ) -> None:
        self.capacity = capacity
        self.error_rate = error_rate
        self.hash_count = hash_count
        self.bits_per_item = bits_per_item
        self.bit_count = bit_count
        # If not 0, only the first 2 ** power bits are used, as in old versions of RedisBloom.
        self.power = power
        self.byte_count = bit_count // 8
        self.item_count = 0
        self.bits = GrowableText(b"")

    def is_valid(self) -> bool:
        """Return whether parameters from a file or a client are safe to use."""
        return (
            0.0 < self.error_rate < 1.0
            and 0 < self.hash_count <= HALVINGS_MAX
            and 0 < self.bit_count <= 8 * self.byte_count <= 8 * BYTES_MAX
            and self.power < self.bit_count.bit_length()
            and 0 < self.capacity < 1 << 48
            and self.item_count < 1 << 48
        )

    def without_bits(self) -> SubFilter:
        """Return a copy of the parameters and the item count."""
        clone = SubFilter(
            self.capacity, self.error_rate, self.hash_count, self.bits_per_item, self.bit_count, self.power
        )
        clone.byte_count, clone.item_count = self.byte_count, self.item_count
        return clone

    def record(self) -> bytes:
        """Return this sub-filter's part of the BF.SCANDUMP header."""
        return SUB_FILTER_RECORD.pack(
            self.byte_count, self.bit_count, self.item_count, self.error_rate, self.bits_per_item,
            self.hash_count, self.capacity, self.power,
        )  # fmt: skip


def plan_sub_filter(capacity: int, error_rate: float) -> SubFilter:
    """Return the smallest sub-filter for a capacity and an error rate, in whole 64-bit words."""
    bits_per_item = -log(error_rate) / _LN_2_SQUARED
    bit_count = (max(int(float(capacity) * bits_per_item), 1) + 63) // 64 * 64
    return SubFilter(capacity, error_rate, ceil(_LN_2 * bits_per_item), bits_per_item, bit_count, 0)


@mypyc_attr(acyclic=True)
class BloomFilter(Structure):
    """A Bloom filter. The filter of a key has at least one sub-filter."""

    def __init__(self, options: int, expansion: int) -> None:
        self.options = options
        self.expansion = expansion
        self.sub_filters: list[SubFilter] = []
        self.byte_count = 0
        self.views: list[SnapshotView] | None = None
        # The sub-filters in the form that `bloom_ops` takes.
        self._bit_arrays: list[tuple[bytearray, int, int]] = []

    def is_valid(self, sub_filter_count: int) -> bool:
        """Return whether parameters from a file or a client are supported."""
        return (
            self.options & ~(EXACT_SIZE | NONSCALING) == HASH_64
            and (0 if self.options & NONSCALING else 1) <= self.expansion < 1 << 32
            and 0 < sub_filter_count <= HALVINGS_MAX
        )

    def append(self, part: SubFilter) -> None:
        """Add a sub-filter, and allocate its bits."""
        part.bits.buffer = bloom_ops.zeroed(part.byte_count)
        used_bits = 1 << part.power if part.power else part.bit_count
        self._bit_arrays.append((part.bits.buffer, used_bits, part.hash_count))
        self.sub_filters.append(part)
        self.byte_count += part.byte_count

    def contains(self, item: bytes) -> bool:
        return _contains(self._bit_arrays, item)

    def insert(self, item: bytes) -> None:
        """Add an item that the filter does not contain to the last sub-filter."""
        last = self.sub_filters[-1]
        if self.views is not None:
            for bit in bloom_ops.bits_of(self._bit_arrays[-1], item):
                last.bits.writable(bit >> 3, (bit >> 3) + 1)
        _insert(self._bit_arrays, item)
        last.item_count += 1

    def header(self) -> bytes:
        """Return the first chunk of BF.SCANDUMP, which has everything except the bits."""
        record = FILTER_RECORD.pack(self.count(), len(self.sub_filters), self.options, self.expansion)
        return record + b"".join([part.record() for part in self.sub_filters])

    def type_name(self) -> bytes:
        return b"MBbloom--"

    def encoding_name(self) -> bytes:
        return b"raw"

    def size_bytes(self) -> int:
        return _FILTER_BYTES + _SUB_FILTER_BYTES * len(self.sub_filters) + self.byte_count

    def count(self) -> int:
        return sum([part.item_count for part in self.sub_filters])

    def copy(self) -> BloomFilter:
        clone = BloomFilter(self.options, self.expansion)
        for part in self.sub_filters:
            clone.append(part.without_bits())
            clone.sub_filters[-1].bits.buffer[:] = part.bits.buffer
        return clone

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix(self.type_name() + self.header())
        for part in self.sub_filters:
            digest.mix(part.bits.content())

    def snapshot_view(self) -> SnapshotView:
        if self.byte_count <= PAGE_BYTES:
            return BloomView(self.copy(), False)
        self.views = [*(self.views or []), BloomView(self, True)]
        return self.views[-1]

    def open_views(self) -> list[SnapshotView]:
        return self.views or []

    def close_view(self, view: SnapshotView) -> None:
        self.views = [other for other in self.open_views() if other is not view] or None

    def free_some(self, pieces: int) -> bool:
        if self.sub_filters:
            last = self.sub_filters[-1]
            past, last.byte_count = last.byte_count, max(last.byte_count - pieces * _FREED_PIECE_BYTES, 0)
            # The overlap releases the pages at the edge of the previous step.
            bloom_ops.clear(last.bits.buffer, last.byte_count, past + 2 * _FREED_PIECE_BYTES)
            if not last.byte_count:
                del self.sub_filters[-1], self._bit_arrays[-1]
        return bool(self.sub_filters)


class BloomView(SnapshotView):
    """A copy of a filter's parameters, and a copy-on-write view of each bit array."""

    def __init__(self, bloom: BloomFilter, is_live: bool) -> None:
        super().__init__(bloom)
        self.is_live = is_live
        self.header = bloom.header()
        self.parts = [(part.without_bits(), TextView(part.bits)) for part in bloom.sub_filters]
        for _, bits in self.parts:
            bits.on_held = self.hold

    def close(self) -> None:
        while self.parts:
            self.parts.pop()[1].close()
        super().close()
