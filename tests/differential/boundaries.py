"""Values at every boundary of the RDB encodings, and the commands that read and change each value.

The numbers come from the formats and from Redis's default limits, and not from Redoubt's constants.
`test_boundaries.py` moves the values between servers.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from random import Random
from typing import Final, NamedTuple

from tests.effort import IS_PROOF, effort

Word = bytes | str | int
Call = tuple[Word, ...]


def around(*numbers: int) -> list[int]:
    return sorted({number + step for number in numbers for step in (-1, 0, 1)})


# A listpack entry has a head of 2 or 5 bytes, and its back length grows after 127 and about 2 ** 14 bytes.
LENGTHS: Final = around(1, 11, 20, 44, 63, 64, 125, 255, 4095, 8192, 16378, 16383, 32768) + effort(
    test=[], proof=around(65535, 131072, 2097146)
)
# The last boundary of a back length. Each value takes 256 MiB.
HUGE_LENGTHS: Final = around(268435450)
INTEGERS: Final = around(0, *[sign << bits for sign in (1, -1) for bits in (7, 12, 15, 23, 31, 63)])
# The limits of RDB lengths, stream nodes and packed encodings.
COUNTS: Final = around(64, 128) + effort(test=[513], proof=around(100, 512, 16384))
# Packed encodings then hold long strings and many elements.
LARGE_PACKS: Final = {
    "hash-max-listpack-value": 1 << 22,
    "set-max-listpack-value": 1 << 22,
    "zset-max-listpack-value": 1 << 22,
    "hash-max-listpack-entries": 40_000,
    "list-max-listpack-size": -5,
    "list-compress-depth": 1,
    "stream-node-max-bytes": 1 << 23,
    "stream-node-max-entries": 12_000,
}
WITH_VECTOR_SETS: Final = ("redis-8.6", "redis-8.8")
FAR_MS: Final = 4_000_000_000_000
# Keeps a command far below any limit on its arguments.
BATCH: Final = 1000


class Case(NamedTuple):
    """The commands that create, read and change one key. `unordered` reads have replies in any order."""

    key: bytes
    writes: list[Call]
    reads: list[Call]
    changes: list[Call]
    unordered: tuple[Call, ...] = ()


Builder = Callable[[bytes, list[bytes]], Case]


def text_of(length: int) -> bytes:
    """Return a string that LZF can compress, and that ends differently for each length."""
    block = Random(length).randbytes(min(length, 100))
    return (block * (length // 100 + 1))[:length]


def element_lists(has_large_packs: bool) -> Iterator[tuple[str, list[bytes]]]:
    """Yield distinct elements for one key, with a name for the boundary."""
    for length in LENGTHS:
        # With the default limits, most types store all long strings in the same way.
        if has_large_packs or IS_PROOF or length < 66 or length in around(16378):
            yield f"length:{length}", [b"first", text_of(length), b"last"]
    for length in effort(test=[16378], proof=around(16378)):
        yield f"only:{length}", [text_of(length)]
        yield f"random:{length}", [Random(number).randbytes(length) for number in range(6)]
        yield f"several:{length}", [b"%d" % number + text_of(length - 1) for number in range(9)]
    yield "integers", [b"%d" % number for number in INTEGERS]
    if has_large_packs:
        return
    for count in COUNTS:
        yield f"count:{count}", [b"e%d" % number for number in range(count)]


def cases_of_numbers_and_strings(server: str) -> list[Case]:
    """Return the cases that do not depend on the limits of packed encodings."""
    texts = [*map(text_of, LENGTHS), *[b"%d" % number for number in INTEGERS]]
    found = [string_case(b"string:%d" % at, text) for at, text in enumerate(texts)]
    found += [string_case(text_of(length), b"key name") for length in around(63, 16383)]
    found += [set_case(b"intset:%d" % number, [b"5", b"%d" % number]) for number in INTEGERS]
    found += [set_case(b"intsets:%d" % count, [b"%d" % at for at in range(count)]) for count in around(512)]
    found += [score_case(b"scores:%d" % number, number) for number in INTEGERS]
    found += [id_case(b"ids:%d" % number, number) for number in INTEGERS if number > 0]
    if server in WITH_VECTOR_SETS and IS_PROOF:  # A server takes seconds to load its vector library.
        found += [vector_set_case(b"vectors:%d" % n, text_of(n)) for n in around(63, 16383)]
    return found


def cases_of_collections(server: str, has_large_packs: bool) -> list[Case]:
    """Return the cases of all collection types that a reference server has."""
    builders = [list_case, set_case, sorted_set_case, hash_case, stream_case]
    if server not in ("redis-7.0", "valkey-8.1"):
        builders.append(timed_hash_case)
    if server == "redis-8.8":
        builders.append(array_case)
    found = [
        builder(f"{builder.__name__}:{has_large_packs}:{name}".encode(), elements)
        for name, elements in element_lists(has_large_packs)
        for builder in builders
    ]
    if has_large_packs and IS_PROOF:  # The header of a listpack can count only 65,534 entries.
        for builder, count in ((hash_case, 32767), (hash_case, 32768), (stream_case, 11_000)):
            found.append(builder(b"uncounted:%d" % count, [b"e%d" % number for number in range(count)]))
    return found


def _batched(head: Call, groups: list[tuple[Word, ...]]) -> list[Call]:
    return [
        (*head, *[word for group in groups[at : at + BATCH] for word in group])
        for at in range(0, len(groups), BATCH)
    ]


def string_case(key: bytes, text: bytes) -> Case:
    return Case(key, [("SET", key, text)], [("GET", key)], [("APPEND", key, "0")])


def list_case(key: bytes, elements: list[bytes]) -> Case:
    middle = elements[len(elements) // 2]
    reads: list[Call] = [("LRANGE", key, 0, -1), ("LINDEX", key, -2), ("LPOS", key, elements[0], "RANK", -1)]
    changes: list[Call] = [
        ("LINSERT", key, "AFTER", middle, "after"),
        ("LINSERT", key, "BEFORE", "after", middle),
        ("LPUSH", key, "head", middle, "head"),
        ("RPUSH", key, "tail"),
        ("LSET", key, 0, middle),
        ("LREM", key, -1, middle),
        ("RPOP", key),
    ]
    return Case(key, _batched(("RPUSH", key), [(one,) for one in elements]), reads, changes)


def set_case(key: bytes, elements: list[bytes]) -> Case:
    writes = _batched(("SADD", key), [(one,) for one in elements])
    changes: list[Call] = [("SADD", key, 7, elements[-1]), ("SREM", key, elements[0])]
    return Case(key, writes, [("SISMEMBER", key, elements[-1])], changes, (("SMEMBERS", key),))


def sorted_set_case(key: bytes, elements: list[bytes]) -> Case:
    reads: list[Call] = [("ZRANGE", key, 0, -1, "WITHSCORES"), ("ZRANGE", key, 0, -1, "REV")]
    changes: list[Call] = [("ZADD", key, 1, "new"), ("ZINCRBY", key, 2, elements[0]), ("ZPOPMAX", key)]
    return Case(key, _batched(("ZADD", key), list(enumerate(elements))), reads, changes)


def score_case(key: bytes, number: int) -> Case:
    """Servers print large scores differently, so select by score."""
    reads: list[Call] = [("ZRANGE", key, number, number, "BYSCORE"), ("ZRANGE", key, 0, -1, "REV")]
    writes: list[Call] = [("ZADD", key, "-inf", "low", number, "edge", "inf", "high")]
    return Case(key, writes, reads, [("ZADD", key, number, "equal")])


def hash_case(key: bytes, elements: list[bytes]) -> Case:
    """Each element is a field, and the value of another field."""
    writes = _batched(("HSET", key), list(zip(elements, [*elements[1:], elements[0]], strict=True)))
    changes: list[Call] = [("HSET", key, "new", elements[-1]), ("HDEL", key, elements[0])]
    reads = _batched(("HMGET", key), [(one,) for one in elements[-BATCH:]])
    return Case(key, writes, reads, changes, (("HKEYS", key), ("HVALS", key)))


def timed_hash_case(key: bytes, elements: list[bytes]) -> Case:
    case = hash_case(key, elements)
    fields = ("FIELDS", 1, elements[len(elements) // 2])
    case.writes.append(("HPEXPIREAT", key, FAR_MS, *fields))
    case.reads.append(("HPEXPIRETIME", key, *fields))
    return case


def stream_case(key: bytes, elements: list[bytes]) -> Case:
    """The middle element is also a field, a group and a consumer."""
    middle, last = elements[len(elements) // 2], len(elements)
    writes: list[Call] = [
        ("XADD", key, f"1-{number}", "data", element, "type", "order")
        for number, element in enumerate(elements, 1)
    ]
    writes += [
        ("XADD", key, "2-1", middle, "other fields"),
        ("XADD", key, "2-2", "data", "deleted", "type", "order"),
        ("XDEL", key, "2-2"),
        ("XGROUP", "CREATE", key, middle, 0),
        ("XREADGROUP", "GROUP", middle, middle, "COUNT", 1, "STREAMS", key, ">"),
    ]
    reads: list[Call] = [("XRANGE", key, "-", "+"), ("XREVRANGE", key, "+", "-"), ("XPENDING", key, middle)]
    changes: list[Call] = [
        ("XREADGROUP", "GROUP", middle, "second", "COUNT", 3, "STREAMS", key, ">"),
        ("XADD", key, "3-1", "data", middle, "type", "order"),
        ("XDEL", key, f"1-{last}"),
        ("XTRIM", key, "MINID", "1-2"),
    ]
    return Case(key, writes, reads, changes)


def id_case(key: bytes, number: int) -> Case:
    """A node stores the differences from its first ID, and the difference of a sequence can be negative."""
    ids = [f"1-{number}", f"1-{2 * number % (1 << 64) or number + 1}", f"{1 + number}-0"]
    writes: list[Call] = [("XADD", key, one, "f", "v") for one in (ids if number < 1 << 63 else ids[::2])]
    reads: list[Call] = [("XRANGE", key, "-", "+"), ("XREVRANGE", key, "+", "-")]
    return Case(key, writes, reads, [("XADD", key, f"{1 + number}-*", "f", "v"), ("XDEL", key, ids[0])])


def array_case(key: bytes, elements: list[bytes]) -> Case:
    last = len(elements)
    reads: list[Call] = [("ARGETRANGE", key, 0, last), ("ARGETRANGE", key, last, 0)]
    changes: list[Call] = [("ARSET", key, last, elements[0]), ("ARDEL", key, 0)]
    return Case(key, _batched(("ARMSET", key), list(enumerate(elements))), reads, changes)


def vector_set_case(key: bytes, name: bytes) -> Case:
    attributes = b'{"a":"%s"}' % (b"x" * (len(name) - 8))
    vector = ("FP32", struct.pack("<2f", 1, 0))
    writes: list[Call] = [("VADD", key, *vector, name, "NOQUANT", "SETATTR", attributes)]
    reads: list[Call] = [("VGETATTR", key, name), ("VEMB", key, name), ("VCARD", key)]
    return Case(key, writes, reads, [("VADD", key, *vector, "new", "NOQUANT")])
