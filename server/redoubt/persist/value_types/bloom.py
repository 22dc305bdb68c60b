"""Bloom filters in RDB (module type MBbloom--, encoding version 4) and in the AOF.

The fields are the item count, the number of sub-filters, the options and the expansion. Each sub-filter then
has its parameters, its bits and its item count.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt.command_table.type_catalog import BLOOM_INFO
from redoubt.data.native.memory.page_release import drop_pages
from redoubt.data.types.bloom import FILTER_RECORD, BloomFilter, BloomView, SubFilter
from redoubt.data.types.value import SnapshotView, Value
from redoubt.persist.codec.module_fields import ModuleSource, ModuleWriter
from redoubt.persist.codec.source import Pause, RdbSource
from redoubt.persist.codec.steps import COPIED_BYTES
from redoubt.persist.value_types.interface import ValueReader
from redoubt.persist.value_types.module_type import ModuleType

ENCODING_VERSION: Final = 4
FIELDS_PER_SUB_FILTER: Final = 8


class BloomType(ModuleType):
    """The Bloom filter type."""

    def __init__(self) -> None:
        super().__init__(BLOOM_INFO, [BloomFilter], ENCODING_VERSION)
        self.allows_guard = False  # The guard would count the bits twice, although the reader moves them.

    def write_fields(self, view: SnapshotView, out: ModuleWriter) -> Iterator[None]:
        assert isinstance(view, BloomView)
        for number in FILTER_RECORD.unpack_from(view.header):
            out.unsigned(number)
        for part, bits in view.parts:
            out.unsigned(part.capacity)
            out.double(part.error_rate)
            out.unsigned(part.hash_count)
            out.double(part.bits_per_item)
            out.unsigned(part.bit_count)
            out.unsigned(part.power)
            yield from out.long_string(bits.slice, bits.length)
            out.unsigned(part.item_count)

    def field_reader(self, encoding_version: int) -> ValueReader:
        return BloomReader(encoding_version)

    def unpacked_count(self, value: Value) -> int:
        assert isinstance(value, BloomFilter)
        return FIELDS_PER_SUB_FILTER * len(value.sub_filters)

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[list[bytes]]:
        assert isinstance(view, BloomView)
        yield [b"BF.LOADCHUNK", key, b"1", view.header]
        iterator = 1
        for _, bits in view.parts:
            for first in range(0, bits.length, COPIED_BYTES):
                chunk = bits.slice(first, first + COPIED_BYTES)
                iterator += len(chunk)
                yield [b"BF.LOADCHUNK", key, b"%d" % iterator, chunk]

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        assert isinstance(value, BloomFilter)
        return {"value": (value.header(), [part.bits.content() for part in value.sub_filters])}


class BloomReader(ValueReader):
    """Reads a filter, one sub-filter at a time."""

    def __init__(self, encoding_version: int) -> None:
        self._encoding_version = encoding_version
        self._bloom = BloomFilter(0, 0)
        self._item_count = 0
        self._sub_filter_count = 0
        # The bits of the last sub-filter while they are copied into its buffer, and the progress.
        self._pending: list[bytes | bytearray] = []
        self._copied_bytes = 0

    def read(self, source: RdbSource) -> Value:
        if not self._sub_filter_count:
            self._read_head(source)
            source.commit()
        self._copy_bits(source)
        while len(self._bloom.sub_filters) < self._sub_filter_count:
            self._read_sub_filter(source)
            source.commit()
            self._copy_bits(source)
        if self._bloom.count() != self._item_count:
            raise source.corrupt(f"a Bloom filter with {self._item_count} items", str(self._bloom.count()))
        return self._bloom

    def unfinished(self) -> Value | None:
        return self._bloom

    def _read_head(self, source: RdbSource) -> None:
        if self._encoding_version != ENCODING_VERSION:
            raise source.unsupported(
                "encoding version 4", f"MBbloom-- data of version {self._encoding_version}"
            )
        fields = ModuleSource(source)
        self._item_count, count, options, expansion = [fields.unsigned() for _ in range(4)]
        self._bloom = BloomFilter(options, expansion)
        if not self._bloom.is_valid(count):
            found = f"a Bloom filter with options {options}, expansion {expansion} and {count} sub-filters"
            raise source.unsupported("valid parameters and 64-bit hashes", found)
        self._sub_filter_count = count

    def _read_sub_filter(self, source: RdbSource) -> None:
        fields = ModuleSource(source)
        capacity, error_rate, hash_count = fields.unsigned(), fields.double(), fields.unsigned()
        part = SubFilter(
            capacity, error_rate, hash_count, fields.double(), fields.unsigned(), fields.unsigned()
        )
        bits = fields.string()
        part.byte_count, part.item_count = len(bits), fields.unsigned()
        if not part.is_valid():
            raise source.corrupt("a sub-filter of a Bloom filter", "inconsistent parameters")
        self._bloom.append(part)
        self._pending, self._copied_bytes = [bits], 0

    def _copy_bits(self, source: RdbSource) -> None:
        """Move the pending bits in steps, so that a large filter neither blocks nor takes twice its size."""
        while self._pending:
            part, first = self._bloom.sub_filters[-1], self._copied_bytes
            self._copied_bytes += COPIED_BYTES
            part.bits.overwrite(first, bytes(self._pending[0][first : self._copied_bytes]))
            if self._copied_bytes >= part.byte_count:
                self._pending.clear()
                return
            if first:  # Stay one step behind, because a page can span two steps.
                drop_pages(self._pending, first - COPIED_BYTES, COPIED_BYTES)
            if source.offset() + part.byte_count > source.pause_offset:
                raise Pause
