"""The values that the workloads of the parity check read and change.

Elements contain no line break. Raw replies can therefore be compared without decoding them.
Elements are random text, so compression does not hide their size.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from random import Random
from typing import Final

from redoubt.resp.replies import encode_command
from testbed.pods.client import encode

# All keys share a slot. A transaction or script increments BEFORE and AFTER around its workload.
KEYS: Final = (b"{p}first", b"{p}second", b"{p}result", b"{p}before", b"{p}after")
FIRST, SECOND, RESULT, BEFORE, AFTER = KEYS
# Values are written and read in pages, which are too small to affect the memory of a server.
PAGE_BYTES: Final = 256 << 10
# About what Redis needs for an element of a hash table or a skiplist, in addition to its text.
OVERHEAD_BYTES: Final = 80
NUMBER_BYTES: Final = 10
NOISE_BYTES: Final = 4 << 20
OUTLIER_BYTES: Final = 500_000
FAR_FUTURE_S: Final = 4_000_000_000


class Kind(StrEnum):
    """A value type, or a use of a type that needs its own data."""

    STRING = "string"
    JSON_TEXT = "json-text"
    KEYS = "keys"
    LIST = "list"
    SET = "set"
    HASH = "hash"
    EXPIRING_HASH = "expiring-hash"
    SORTED_SET = "sorted-set"
    LEXICAL_SET = "lexical-set"
    GEO = "geo"
    STREAM = "stream"
    PENDING_STREAM = "pending-stream"
    ARRAY = "array"
    HYPERLOGLOG = "hyperloglog"


WRITERS: Final = {
    Kind.LIST: b"RPUSH", Kind.SET: b"SADD", Kind.HASH: b"HSET", Kind.EXPIRING_HASH: b"HSET",
    Kind.SORTED_SET: b"ZADD", Kind.LEXICAL_SET: b"ZADD", Kind.GEO: b"GEOADD", Kind.ARRAY: b"ARMSET",
    Kind.HYPERLOGLOG: b"PFADD",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Source:
    """A value of `count` elements. A string is the concatenation of its elements.

    In a skewed value, the first and the last element are outliers, which mislead an estimate.
    """

    kind: Kind
    count: int
    element_bytes: int
    is_skewed: bool = False

    def __str__(self) -> str:
        return (
            f"{'skewed ' if self.is_skewed else ''}{self.kind} of {self.count:,} x {self.element_bytes:,} B"
        )

    @property
    def size_bytes(self) -> int:
        return self.count * (self.element_bytes + OVERHEAD_BYTES)

    @property
    def page_length(self) -> int:
        return max(1, PAGE_BYTES // (self.element_bytes + OVERHEAD_BYTES))

    def pages(self, indexes: range) -> Iterator[range]:
        return (indexes[at : at + self.page_length] for at in range(0, len(indexes), self.page_length))

    def elements(self, indexes: range) -> list[bytes]:
        """Return distinct elements that are not in sorted order. The shortest elements are integers."""
        noise, rest = _noise(), self.element_bytes - NUMBER_BYTES
        numbers = [10**9 + index * 2654435761 % (1 << 32) for index in indexes]
        elements = [b"%d%b" % (n, noise[n % NOISE_BYTES : n % NOISE_BYTES + rest]) for n in numbers]
        for index in (0, self.count - 1):
            if self.is_skewed and index in indexes:
                elements[indexes.index(index)] += noise[:OUTLIER_BYTES]
        return elements

    def names(self, indexes: range) -> list[bytes]:
        """Return the arguments that address elements, such as fields or stream IDs."""
        match self.kind:
            case Kind.KEYS | Kind.HASH | Kind.EXPIRING_HASH:
                return [b"{p}:%08d" % index for index in indexes]
            case Kind.STREAM | Kind.PENDING_STREAM:
                return [b"%d-1" % index for index in indexes]
            case Kind.ARRAY:
                return [b"%d" % index for index in indexes]
        return self.elements(indexes)

    def entries(self, indexes: range) -> list[bytes]:
        """Return the arguments that add elements, such as pairs of a score and a member."""
        match self.kind:
            case Kind.LIST | Kind.SET | Kind.HYPERLOGLOG:
                return self.elements(indexes)
            case Kind.SORTED_SET:
                columns = [[b"%d" % (10**7 + index) for index in indexes]]
            case Kind.LEXICAL_SET:
                columns = [[b"0"] * len(indexes)]
            case Kind.GEO:
                columns = [
                    [b"0.%07d" % (index * step % 10**7) for index in indexes] for step in (7919, 104729)
                ]
            case _:
                columns = [self.names(indexes)]
        return [word for row in zip(*columns, self.elements(indexes), strict=True) for word in row]


@lru_cache(maxsize=2)
def pipelines(source: Source, key: bytes) -> list[bytes]:
    """Return the pipelines that build FIRST, or SECOND, which is smaller and overlaps FIRST."""
    indexes = range(source.count) if key == FIRST else range(0, source.count * 5 // 4, 4)
    if source.kind is Kind.JSON_TEXT:
        records = b",".join(b'{"id":%d,"n":"u%d","t":[1,2]}' % (index, index) for index in indexes)
        return [encode("SET", key, b"[%b]" % records)]
    pages = [_write_page(source, key, page) for page in source.pages(indexes)]
    if source.kind in (Kind.STREAM, Kind.PENDING_STREAM):
        pages.insert(0, encode("XGROUP", "CREATE", key, "group", 0, "MKSTREAM"))
    return pages


def _write_page(source: Source, key: bytes, page: range) -> bytes:
    match source.kind:
        case Kind.STRING:
            return encode("APPEND", key, b"".join(source.elements(page)))
        case Kind.KEYS:
            return encode_command([b"MSET", *source.entries(page)])
        case Kind.STREAM | Kind.PENDING_STREAM:
            entries = zip(source.names(page), source.elements(page), strict=True)
            commands = b"".join([encode_command([b"XADD", key, name, b"f", text]) for name, text in entries])
        case _:
            commands = encode_command([WRITERS[source.kind], key, *source.entries(page)])
    if source.kind is Kind.PENDING_STREAM:
        commands += encode("XREADGROUP", "GROUP", "group", "reader", "STREAMS", key, ">")
    if source.kind is Kind.EXPIRING_HASH:
        commands += encode("HEXPIREAT", key, FAR_FUTURE_S, "FIELDS", len(page), *source.names(page))
    return commands


@lru_cache(maxsize=1)
def _noise() -> bytes:
    """Return enough text for an element of NOISE_BYTES at any offset below NOISE_BYTES."""
    return b64encode(Random(0).randbytes(NOISE_BYTES * 3 // 2))
