"""The kinds of entries that the campaign writes, as encoded commands and expected replies.

An entry is a key, or an element of one large key. One command writes an entry, so an entry is never half
written. The content depends only on a number, the variant, and is a slice of a pool that is encoded once.
"""

from __future__ import annotations

import base64
import struct
from functools import cache
from random import Random
from typing import Final

from testbed.pods.client import encode

VARIANTS: Final = 4093
VALUE_BYTES_MAX: Final = 4 << 20
ELEMENTS_MAX: Final = 2000
# Random text, which neither RDB nor value compression can shrink.
POOL: Final = base64.b64encode(Random(0).randbytes(VALUE_BYTES_MAX), b"xy")
NULL: Final = b"$-1\r\n"
EMPTY: Final = b"*0\r\n"
DOCUMENT_PREFIX: Final = b"document"
DOCUMENT_FIELDS: Final = 8
_SET: Final = b"*3\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n"


def bulk(word: bytes) -> bytes:
    """Encode a bulk string."""
    return b"$%d\r\n%b\r\n" % (len(word), word)


class Strings:
    """Strings of one size. This is also the base class of the other kinds."""

    label = b"string"
    # The reply to `read` for an absent entry.
    missing = NULL
    # Whether `write` replaces an entry. Otherwise the entry must be deleted first.
    replaces = True
    # Whether all entries are elements of the key `name`.
    shares_key = False

    def __init__(self, number: int, size_bytes: int) -> None:
        self.name = b"%b:%d" % (self.label, number)
        self.size_bytes = size_bytes

    def key(self, index: int) -> bytes:
        return b"%b:%d" % (self.name, index)

    def text(self, variant: int) -> bytes:
        return POOL[variant : variant + self.size_bytes]

    def write(self, index: int, variant: int) -> bytes:
        key, size = b"%b:%d" % (self.name, index), self.size_bytes
        return _SET % (len(key), key, size, POOL[variant : variant + size])

    def delete(self, index: int) -> bytes:
        return b"%b %b\r\n" % (b"UNLINK" if index % 2 else b"DEL", self.key(index))

    def read(self, index: int, variant: int) -> bytes:
        return b"GET %b:%d\r\n" % (self.name, index)

    def expected(self, variant: int) -> bytes:
        return bulk(self.text(variant))


class ExpiringStrings(Strings):
    """Strings with a TTL that outlasts the campaign."""

    label = b"expiring"

    def write(self, index: int, variant: int) -> bytes:
        return b"*5%b$2\r\nEX\r\n$5\r\n%d\r\n" % (super().write(index, variant)[2:], 86_400 + variant)


class JsonDocuments(Strings):
    """JSON documents, half text and half small objects."""

    label = b"json"

    def text(self, variant: int) -> bytes:
        half = self.size_bytes // 2
        tags = b",".join([b'{"n":%d,"tag":"%b"}' % (variant, POOL[variant : variant + 8])] * (half // 30))
        return b'{"body":"%b","tags":[%b]}' % (POOL[variant : variant + half], tags)

    def write(self, index: int, variant: int) -> bytes:
        return encode("JSON.SET", self.key(index), "$", self.text(variant))

    def read(self, index: int, variant: int) -> bytes:
        return encode("JSON.GET", self.key(index))


class Documents(Strings):
    """Hashes that the search index of the campaign covers."""

    label = DOCUMENT_PREFIX

    def text(self, variant: int) -> bytes:
        return POOL[variant : variant + self.size_bytes // DOCUMENT_FIELDS]

    def write(self, index: int, variant: int) -> bytes:
        title = b"%b %b" % (POOL[variant : variant + 6], POOL[index % 97 : index % 97 + 6])
        fields = [word for field in range(DOCUMENT_FIELDS) for word in (b"f%d" % field, self.text(variant))]
        return encode("HSET", self.key(index), "group", index % 10, "rank", variant, "title", title, *fields)

    def read(self, index: int, variant: int) -> bytes:
        return b"HGET %b f0\r\n" % self.key(index)


class Elements:
    """Distinct elements of one size, encoded back to back, so that any run of elements is one slice."""

    def __init__(self, size_bytes: int) -> None:
        count = VARIANTS + ELEMENTS_MAX
        members = [bulk(POOL[at * 11 : at * 11 + size_bytes]) for at in range(count)]
        numbers = [bulk(b"%d" % (10_000 + at)) for at in range(count)]
        self.members = b"".join(members)
        self.numbers = b"".join(numbers)
        self.pairs = b"".join(number + member for number, member in zip(numbers, members, strict=True))


elements_of = cache(Elements)


class Lists(Strings):
    """Lists with about `size_bytes` of elements. This is also the base class of the other collections."""

    label = b"list"
    missing = EMPTY
    replaces = False

    def __init__(self, number: int, size_bytes: int) -> None:
        super().__init__(number, size_bytes)
        element_bytes = max((16, 50, 200)[number % 3], size_bytes // ELEMENTS_MAX + 1)
        self.count = max(1, size_bytes // element_bytes)
        self.elements = elements_of(element_bytes)

    def run(self, encoded: bytes, variant: int) -> bytes:
        """Return the `count` encoded elements of a variant."""
        width = len(encoded) // (VARIANTS + ELEMENTS_MAX)
        return encoded[variant * width : (variant + self.count) * width]

    def command(self, words: tuple[bytes, ...], encoded: bytes, variant: int) -> bytes:
        """Encode a command whose last arguments are the elements of a variant."""
        count = len(words) + self.count * (2 if encoded is self.elements.pairs else 1)
        return b"*%d\r\n%b%b" % (count, b"".join(map(bulk, words)), self.run(encoded, variant))

    def write(self, index: int, variant: int) -> bytes:
        return self.command((b"RPUSH", self.key(index)), self.elements.members, variant)

    def read(self, index: int, variant: int) -> bytes:
        return b"LRANGE %b 0 -1\r\n" % self.key(index)

    def expected(self, variant: int) -> bytes:
        return b"*%d\r\n%b" % (self.count, self.run(self.elements.members, variant))


class SortedSets(Lists):
    """Sorted sets whose scores rise with the position in the pool."""

    label = b"zset"

    def write(self, index: int, variant: int) -> bytes:
        return self.command((b"ZADD", self.key(index)), self.elements.pairs, variant)

    def read(self, index: int, variant: int) -> bytes:
        return b"ZRANGE %b 0 -1\r\n" % self.key(index)


class Streams(Lists):
    """Streams with one entry."""

    label = b"stream"

    def write(self, index: int, variant: int) -> bytes:
        return self.command((b"XADD", self.key(index), b"1-1"), self.elements.pairs, variant)

    def read(self, index: int, variant: int) -> bytes:
        return b"XRANGE %b - +\r\n" % self.key(index)

    def expected(self, variant: int) -> bytes:
        return b"*1\r\n*2\r\n$3\r\n1-1\r\n*%d\r\n%b" % (
            2 * self.count,
            self.run(self.elements.pairs, variant),
        )


class Hashes(Lists):
    """Hashes with numbered fields."""

    label = b"hash"

    def __init__(self, number: int, size_bytes: int) -> None:
        super().__init__(number, size_bytes)
        self.missing = b"*%d\r\n%b" % (self.count, NULL * self.count)

    def write(self, index: int, variant: int) -> bytes:
        return self.command((b"HSET", self.key(index)), self.elements.pairs, variant)

    def read(self, index: int, variant: int) -> bytes:
        return self.command((b"HMGET", self.key(index)), self.elements.numbers, variant)


class Arrays(Hashes):
    """Arrays without gaps."""

    label = b"array"

    def write(self, index: int, variant: int) -> bytes:
        return self.command((b"ARSET", self.key(index), b"0"), self.elements.members, variant)

    def read(self, index: int, variant: int) -> bytes:
        return b"ARGETRANGE %b 0 %d\r\n" % (self.key(index), self.count - 1)


class Sets(Lists):
    """Sets of strings."""

    label = b"set"

    def __init__(self, number: int, size_bytes: int) -> None:
        super().__init__(number, size_bytes)
        self.missing = b"*%d\r\n%b" % (self.count, b":0\r\n" * self.count)

    def write(self, index: int, variant: int) -> bytes:
        return self.command((b"SADD", self.key(index)), self.elements.members, variant)

    def read(self, index: int, variant: int) -> bytes:
        return self.command((b"SMISMEMBER", self.key(index)), self.elements.members, variant)

    def expected(self, variant: int) -> bytes:
        return b"*%d\r\n%b" % (self.count, b":1\r\n" * self.count)


class BloomFilters(Sets):
    """Bloom filters, which must contain every inserted item."""

    label = b"bloom"

    def write(self, index: int, variant: int) -> bytes:
        words = (b"BF.INSERT", self.key(index), b"CAPACITY", b"%d" % self.size_bytes, b"ITEMS")
        return self.command(words, self.elements.members, variant)

    def read(self, index: int, variant: int) -> bytes:
        return self.command((b"BF.MEXISTS", self.key(index)), self.elements.members, variant)


class HyperLogLogs(Lists):
    """HyperLogLogs. Their count is approximate, so only their existence is checked."""

    label = b"hll"
    missing = b":0\r\n"

    def write(self, index: int, variant: int) -> bytes:
        return self.command((b"PFADD", self.key(index)), self.elements.members, variant)

    def read(self, index: int, variant: int) -> bytes:
        return b"EXISTS %b\r\n" % self.key(index)

    def expected(self, variant: int) -> bytes:
        return b":1\r\n"


class HashFields(Strings):
    """The fields of one large hash."""

    label = b"large-hash"
    shares_key = True

    def write(self, index: int, variant: int) -> bytes:
        return b"HSET %b %d %b\r\n" % (self.name, index, self.text(variant))

    def delete(self, index: int) -> bytes:
        return b"HDEL %b %d\r\n" % (self.name, index)

    def read(self, index: int, variant: int) -> bytes:
        return b"HGET %b %d\r\n" % (self.name, index)


class SortedSetMembers(Strings):
    """The members of one large sorted set."""

    label = b"large-zset"
    shares_key = True

    def member(self, index: int) -> bytes:
        return b"%d:%b" % (index, self.text(index % VARIANTS))

    def write(self, index: int, variant: int) -> bytes:
        return b"ZADD %b %d %b\r\n" % (self.name, variant, self.member(index))

    def delete(self, index: int) -> bytes:
        return b"ZREM %b %b\r\n" % (self.name, self.member(index))

    def read(self, index: int, variant: int) -> bytes:
        return b"ZSCORE %b %b\r\n" % (self.name, self.member(index))

    def expected(self, variant: int) -> bytes:
        return bulk(b"%d" % variant)


class Vectors(Strings):
    """The unquantized vectors of one vector set. A small EF keeps the graph cheap to build."""

    label = b"vectors"
    shares_key = True

    def text(self, variant: int) -> bytes:
        return b'{"variant":%d}' % variant

    def write(self, index: int, variant: int) -> bytes:
        start = 4 * (variant + index % 50_000)
        vector = _floats()[start : start + self.size_bytes]
        options = ("NOQUANT", "EF", 8, "SETATTR", self.text(variant))
        return encode("VADD", self.name, "FP32", vector, index, *options)

    def delete(self, index: int) -> bytes:
        return b"VREM %b %d\r\n" % (self.name, index)

    def read(self, index: int, variant: int) -> bytes:
        return b"VGETATTR %b %d\r\n" % (self.name, index)


@cache
def _floats() -> bytes:
    random = Random(0)
    return struct.pack("<65536f", *(random.gauss(0, 1) for _ in range(65536)))


_COLLECTION_BYTES: Final = (300, 2000, 10_000, 100_000)
# The kinds of a mixed dataset, with their sizes in bytes.
MIXTURE: Final[tuple[tuple[type[Strings], tuple[int, ...]], ...]] = (
    (Strings, (20, 100, 400)),
    (Strings, (1000, 2000, 6000)),
    (Strings, (20_000, 150_000, 1_000_000)),
    (ExpiringStrings, (50, 300, 3000)),
    (JsonDocuments, (300, 2000, 20_000)),
    (Documents, (400, 3000)),
    (Lists, _COLLECTION_BYTES),
    (SortedSets, _COLLECTION_BYTES),
    (Streams, _COLLECTION_BYTES),
    (Hashes, _COLLECTION_BYTES),
    (Arrays, _COLLECTION_BYTES),
    (Sets, _COLLECTION_BYTES),
    (BloomFilters, (2000, 10_000)),
    (HyperLogLogs, (300,)),
    (HashFields, (100, 1000)),
    (SortedSetMembers, (100, 400)),
)
