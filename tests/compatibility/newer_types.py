"""Commands that create JSON, Bloom filters, arrays, vector sets and indexes, and a reading of all of them.

`write_newer_types.py` runs the commands on a released server and records its reading. `test_newer_types.py`
compares that with the reading of the current server.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Iterator
from contextlib import closing
from random import Random
from typing import Any, Final

from redoubt.resp.replies import ErrorReply
from testbed.processes import Connection, ServerProcess, until
from tests.compatibility.contents import Contents, dataset, plain
from tests.compatibility.write_files import LATER_MS, Words

QUERIES: Final[list[Words]] = [
    ("FT.SEARCH", "products", "*", "SORTBY", "price", "LIMIT", 0, 100, "NOCONTENT"),
    ("FT.SEARCH", "shop", "@title:lamp @tags:{even}", "SORTBY", "price", "RETURN", 1, "title"),
    ("FT.SEARCH", "products", "lantern", "SORTBY", "price", "NOCONTENT"),
    ("FT.SEARCH", "products", "@place:[13 52 50 km] @stock:[3 9]", "SORTBY", "price", "NOCONTENT"),
    ("FT.SEARCH", "products", "*=>[KNN 3 @vector $v AS d]", "PARAMS", 2, "v", struct.pack("<2f", 4.2, 1),
     "SORTBY", "d", "NOCONTENT", "DIALECT", 2),
    ("FT.SEARCH", "users", "@city:{Oslo}", "SORTBY", "age", "NOCONTENT"),
    ("FT.SYNDUMP", "products"),
    ("FT.DICTDUMP", "words"),
]  # fmt: skip


def first_definitions() -> Iterator[Words]:
    """Yield the commands without a key, which any master of a cluster accepts."""
    yield (
        *("FT.CREATE", "products", "PREFIX", 1, "product:", "SCHEMA", "title", "TEXT", "WEIGHT", 2),
        *("tags", "TAG", "price", "NUMERIC", "SORTABLE", "place", "GEO"),
        *("vector", "VECTOR", "HNSW", 6, "TYPE", "FLOAT32", "DIM", 2, "DISTANCE_METRIC", "L2"),
    )
    yield "FT.ALTER", "products", "SCHEMA", "ADD", "stock", "NUMERIC"
    yield "FT.ALIASADD", "shop", "products"
    yield "FT.SYNUPDATE", "products", "lights", "lamp", "lantern"
    yield "FT.CREATE", "dropped", "SCHEMA", "title", "TEXT"
    yield (
        *("FT.CREATE", "users", "ON", "JSON", "PREFIX", 1, "user:", "SCHEMA"),
        *("$.city", "AS", "city", "TAG", "$.age", "AS", "age", "NUMERIC"),
    )
    yield "FT.DICTADD", "words", "lamp"


def later_definitions() -> Iterator[Words]:
    yield "FT.DROPINDEX", "dropped"
    yield "FT.ALTER", "users", "SCHEMA", "ADD", "$.name", "AS", "name", "TEXT"


def first_writes() -> Iterator[Words]:
    """Yield writes of one key each, in every encoding of the newer types."""
    yield from _documents(range(12))
    scalars = [None, True, -0.0, 1e300, 0.1, 2**64 - 1, -(2**63), 'Zo\u00eb "q"\n', [], {}]
    yield "JSON.SET", "json:scalars", "$", json.dumps(scalars)
    yield (
        "JSON.SET",
        "json:tree",
        "$",
        json.dumps({f"name {at}": [at, {"in": "x" * 20}] for at in range(200)}),
    )
    yield "JSON.SET", "json:deep", "$", "[" * 128 + "]" * 128
    yield "PEXPIREAT", "json:tree", LATER_MS
    yield "BF.MADD", "bloom:default", *range(20)
    yield "BF.RESERVE", "bloom:scaled", 0.01, 10, "EXPANSION", 3
    yield "BF.MADD", "bloom:scaled", *range(100)
    yield "BF.INSERT", "bloom:fixed", "CAPACITY", 50, "NONSCALING", "ITEMS", "a", "b"
    yield "ARMSET", "array:sparse", 0, "first", 7, 12, 1 << 40, "far", 5, "", 6, "1.5"
    yield "ARINSERT", "array:dense", *range(300)
    yield "ARRING", "array:ring", 3, *"abcde"
    draw = Random(1)
    for key, options in (("float", ["NOQUANT"]), ("q8", []), ("binary", ["BIN"]), ("reduced", [])):
        head = ["REDUCE", 4] if key == "reduced" else []
        for at in range(12):
            vector = ("VALUES", 8, *[str(round(draw.gauss(0, 1), 3)) for _ in range(8)])
            attributes = ["SETATTR", json.dumps({"year": 2000 + at})] if at % 2 else []
            yield "VADD", f"vectors:{key}", *head, *vector, f"element {at}", *options, *attributes
    yield "FT.SUGADD", "suggestions", "running", 2, "PAYLOAD", "payload"
    yield "FT.SUGADD", "suggestions", "rust", 1
    yield "XADD", "stream", "1-1", "data", b"x" * 16378, "type", "order"
    yield "XGROUP", "CREATE", "stream", "group", 0
    yield "XNACK", "stream", "group", "FAIL", "IDS", 1, "1-1", "FORCE"
    yield "RPUSH", "list", "a", b"x" * 16378, "b"


def later_writes() -> Iterator[Words]:
    """Yield changes of each type, for the commands of an AOF or an archive."""
    yield from _documents(range(12, 16))
    yield "DEL", "product:2"
    yield "JSON.NUMINCRBY", "user:1", "$.age", 50
    yield "JSON.ARRAPPEND", "json:scalars", "$", '{"new":1.5}'
    yield "JSON.DEL", "json:tree", "$['name 7']"
    yield "BF.ADD", "bloom:scaled", "later"
    yield "ARDEL", "array:sparse", 7
    yield "ARRING", "array:ring", 3, "f"
    yield "VREM", "vectors:q8", "element 3"
    yield "VSETATTR", "vectors:float", "element 0", '{"year":1999}'
    yield "VADD", "vectors:reduced", "REDUCE", 4, "VALUES", 8, *range(8), "later"
    yield "FT.SUGDEL", "suggestions", "rust"


def _documents(numbers: range) -> Iterator[Words]:
    for at in numbers:
        yield (
            *("HSET", f"product:{at}", "title", "desk lamp" if at % 3 else "chair", "price", at, "stock", at),
            *("tags", "odd" if at % 2 else "even", "place", f"{13 + at / 10},52"),
            *("vector", struct.pack("<2f", at, 1)),
        )
        yield "JSON.SET", f"user:{at}", "$", json.dumps({"city": "Oslo" if at % 2 else "Rome", "age": at})


def reading(masters: list[ServerProcess]) -> Contents:
    """Return all keys, the index definitions, and the replies to QUERIES once the indexes are built."""
    with closing(masters[0].connect()) as client:
        names = sorted(plain(client.ask("FT._LIST")))
        until(lambda: all(_info(client, name).get("indexing") in (0, "0") for name in names), "the indexes")
        indexes = {
            name: [_info(client, name)[field] for field in ("index_definition", "attributes")]
            for name in names
        }
        replies = [client.ask(*query) for query in QUERIES]
    assert not any(isinstance(reply, ErrorReply) for reply in replies), replies
    return {**dataset(masters), "indexes": indexes, "queries": plain(replies)}


def _info(client: Connection, name: str) -> dict[str, Any]:
    words = plain(client.ask("FT.INFO", name))
    return dict(zip(words[::2], words[1::2], strict=True)) if isinstance(words, list) else {}
