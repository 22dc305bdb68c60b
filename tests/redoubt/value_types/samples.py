"""Sample values for the conformance test.

Every registered type needs a sample in each of its encodings, and one too large to copy or free at once.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from tests.redoubt.value_types import tape

Words = tuple[Any, ...]

LATER_MS = 4_000_000_000_000
NAMES = [b"name:%d" % number for number in range(700)]
PAIRS = [word for name in NAMES for word in (name, b"value")]
SCORED = [word for score, name in enumerate(NAMES) for word in (score / 4, name)]
# More than 1 MiB, and more listpacks than a snapshot view copies.
BLOCKS = [b"%09d" % number * 1000 for number in range(300)]


@dataclass(frozen=True, slots=True)
class Sample:
    """Commands that create and change a value. The key is left out and becomes the first argument."""

    type: bytes
    encoding: bytes
    create: list[Words]
    change: Words
    remark: str = ""
    directives: dict[str, str] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return "-".join(filter(None, [self.type.decode(), self.encoding.decode(), self.remark]))

    @property
    def is_large(self) -> bool:
        return self.remark == "large"


def on_key(key: bytes, words: Words) -> Words:
    """Insert the key behind the name of a command or subcommand."""
    return (*words[0].split(), key, *words[1:])


EXPIRE_FIELD = ("HPEXPIREAT", LATER_MS, "FIELDS", 1, NAMES[0])
SET_FIELD = ("HSET", NAMES[1], "changed")
CONSUME = [("XGROUP CREATE", "group", 0), ("XCLAIM", "group", "consumer", 0, "1-1", "FORCE")]
RELEASE = ("XNACK", "group", "FAIL", "IDS", 1, "1-1")
PRODUCE = [("XADD", f"{LATER_MS}-1", "a", 1), ("XIDMPRECORD", "producer", "first", f"{LATER_MS}-1")]
ADD_ENTRY = ("XADD", "*", "new", "entry")
INCREMENT_JSON = ("JSON.NUMINCRBY", "$.n", 1)


def set_json(texts: list[bytes]) -> Words:
    return ("JSON.SET", "$", b'{"texts":["%b"],"n":1.5}' % b'","'.join(texts))


def add_vectors(names: list[bytes], *options: Any, reduce: Words = ()) -> list[Words]:
    return [("VADD", *reduce, "VALUES", 3, at, -0.7, 3, name, *options) for at, name in enumerate(names)]


SAMPLES = [
    Sample(b"ReJSON-RL", b"raw", [set_json(NAMES[:2])], INCREMENT_JSON, "inline"),
    Sample(b"ReJSON-RL", b"raw", [set_json(NAMES[:100])], INCREMENT_JSON, "text"),
    Sample(b"ReJSON-RL", b"raw", [set_json(NAMES)], INCREMENT_JSON, "tree"),
    Sample(b"ReJSON-RL", b"raw", [set_json([*NAMES, *BLOCKS[:150]])], INCREMENT_JSON, "large"),
    Sample(b"string", b"embstr", [("SET", "text")], ("APPEND", "!")),
    Sample(b"string", b"int", [("INCRBY", 42)], ("INCR",)),
    Sample(b"string", b"raw", [("SET", "text" * 100)], ("APPEND", "!")),
    Sample(b"string", b"raw", [("SET", "text"), ("APPEND", "!")], ("SETRANGE", 0, "T"), "growable"),
    Sample(b"string", b"raw", [("SET", "text" * 2000)], ("APPEND", "!"), "lz4", {"value-compression": "lz4"}),
    Sample(b"string", b"raw", [("SETRANGE", 8 << 20, "end")], ("SETRANGE", 8 << 20, "END"), "large"),
    Sample(b"list", b"listpack", [("RPUSH", "a", 1, "b")], ("LPOP",)),
    Sample(b"list", b"quicklist", [("RPUSH", *BLOCKS[:4])], ("LPOP",)),
    Sample(b"list", b"quicklist", [("RPUSH", *BLOCKS[:4])], ("LPOP",), "lzf", {"list-compress-depth": "1"}),
    Sample(b"list", b"quicklist", [("RPUSH", *BLOCKS)], ("RPOP",), "large"),
    Sample(b"set", b"intset", [("SADD", 1, 2, 70_000)], ("SREM", 2)),
    Sample(b"set", b"listpack", [("SADD", "a", "b")], ("SADD", "c")),
    Sample(b"set", b"hashtable", [("SADD", *NAMES)], ("SREM", NAMES[5])),
    Sample(b"set", b"hashtable", [("SADD", *NAMES, *BLOCKS)], ("SREM", *NAMES), "large"),
    Sample(b"zset", b"listpack", [("ZADD", 1.5, "a", "inf", "b")], ("ZINCRBY", 1, "a")),
    Sample(b"zset", b"skiplist", [("ZADD", *SCORED)], ("ZPOPMIN",)),
    Sample(b"zset", b"skiplist", [("ZADD", 1, block) for block in BLOCKS], ("ZPOPMIN",), "large"),
    Sample(b"hash", b"listpack", [("HSET", *PAIRS[:6])], SET_FIELD),
    Sample(b"hash", b"listpackex", [("HSET", *PAIRS[:6]), EXPIRE_FIELD], SET_FIELD),
    Sample(b"hash", b"hashtable", [("HSET", *PAIRS)], SET_FIELD),
    Sample(b"hash", b"hashtable", [("HSET", *PAIRS[:6], "url", "x" * 99)], SET_FIELD, "packed"),
    Sample(b"hash", b"hashtable", [("HSET", *PAIRS), EXPIRE_FIELD], SET_FIELD, "ttl"),
    Sample(b"hash", b"hashtable", [("HSET", *PAIRS, *BLOCKS), EXPIRE_FIELD], ("HDEL", *NAMES), "large"),
    Sample(b"stream", b"stream", [("XADD", "1-1", "a", 1), *CONSUME], ADD_ENTRY),
    Sample(b"stream", b"stream", [("XADD", "1-1", "a", 1), *CONSUME, RELEASE], ADD_ENTRY, "released"),
    Sample(b"stream", b"stream", PRODUCE, ADD_ENTRY, "producers"),
    Sample(b"stream", b"stream", [("XADD", "MAXLEN", 0, "1-1", "a", 1)], ADD_ENTRY, "empty"),
    Sample(
        b"stream", b"stream", [*[("XADD", "1-*", "a", one) for one in BLOCKS], *CONSUME], ADD_ENTRY, "large"
    ),
    Sample(b"array", b"sliced-array", [("ARMSET", 3, "a", 2**64 - 2, 1.5, 9, "")], ("ARSEEK", 4)),
    Sample(b"array", b"sliced-array", [("ARRING", 600, *NAMES)], ("ARRING", 300, "x"), "ring"),
    Sample(b"array", b"sliced-array", [("ARINSERT", *BLOCKS, *NAMES)], ("ARDELRANGE", 5, 900), "large"),
    Sample(b"trietype0", b"raw", [("FT.SUGADD", "a", 0.1, "PAYLOAD", "p")], ("FT.SUGADD", "a", 1, "INCR")),
    Sample(
        b"trietype0",
        b"raw",
        [("FT.SUGADD", name, 1, "PAYLOAD", name * 200) for name in NAMES],
        ("FT.SUGDEL", NAMES[99]),
        "large",
    ),
    Sample(b"MBbloom--", b"raw", [("BF.ADD", "a")], ("BF.ADD", "b")),
    Sample(b"MBbloom--", b"raw", [("BF.MADD", *NAMES)], ("BF.MADD", *range(200)), "scaled"),
    Sample(b"MBbloom--", b"raw", [("BF.INSERT", "CAPACITY", 10**6, "ITEMS", 1)], ("BF.ADD", "b"), "large"),
    Sample(b"vectorset", b"raw", add_vectors(NAMES[:3]), add_vectors(NAMES[2:3])[0]),
    Sample(b"vectorset", b"raw", add_vectors(NAMES[:3], "BIN", "M", 4), ("VSETATTR", NAMES[2], "{}"), "bin"),
    Sample(
        b"vectorset",
        b"raw",
        add_vectors(NAMES[:3], "NOQUANT", reduce=("REDUCE", 2)),
        ("VREM", NAMES[1]),
        "reduced",
    ),
    Sample(
        b"vectorset", b"raw", add_vectors(NAMES[:130], "SETATTR", BLOCKS[0]), ("VREM", NAMES[99]), "large"
    ),
    Sample(tape.NAME, b"tape", [("TAPE.PUSH", "a", 12, "")], ("TAPE.PUSH", "b")),
    Sample(tape.NAME, b"tape", [("TAPE.PUSH", *BLOCKS, BLOCKS[0] * 20)], ("TAPE.PUSH", "b"), "large"),
]
