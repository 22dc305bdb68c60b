"""A small index for the pipeline's tests, and functions that read replies."""

from __future__ import annotations

import shlex
import struct
from typing import Any

from redoubt.resp.replies import OK, Double, ErrorReply, MapReply, SimpleString
from tests.redoubt.search.server import SearchClient, SearchServer

SCHEMA = "name TEXT kind TAG SORTABLE price NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
# In the order of insertion, which is not the order of the keys.
ITEMS = {
    "e": ("name 'red shoes with laces' kind Shoes price 30", 4),
    "b": ("name 'blue shoes' kind Shoes price 10", 2),
    "d": ("name 'red hat' kind Hats price 30", 3),
    "a": ("name 'green hat' kind Hats price 5.5", 1),
    "c": ("name 'red red'", 5),
}


def vector(position: float) -> bytes:
    return struct.pack("<f", position)


def empty_shop(*directives: str) -> SearchClient:
    client = SearchServer("--search-default-dialect", "2", *directives).connect()
    assert client.run(f"FT.CREATE shop SCHEMA {SCHEMA}") == OK
    return client


def shop(*directives: str) -> SearchClient:
    client = empty_shop(*directives)
    for key, (fields, position) in ITEMS.items():
        client.ask("HSET", key, *shlex.split(fields), "v", vector(position))
    return client


def argv_of(line: str, position: float = 0) -> list[bytes]:
    """Split a command line, and define the parameter $q if the line uses it."""
    parameters = [b"PARAMS", b"2", b"q", vector(position)] if "$q" in line else []
    return [word.encode() for word in shlex.split(line)] + parameters


def ask(client: SearchClient, line: str, position: float = 0) -> Any:
    return plain(client.ask(*argv_of(line, position)))


def error_of(client: SearchClient, line: str) -> str:
    reply = client.ask(*argv_of(line))
    assert isinstance(reply, ErrorReply), reply
    return reply.text.decode()


def plain(reply: Any) -> Any:
    """Convert a reply to strings, numbers, lists and dictionaries."""
    match reply:
        case bytes():
            return reply.decode("latin-1")
        case SimpleString():
            return reply.text.decode()
        case Double():
            return reply.value
        case list():
            return [plain(item) for item in reply]
        case MapReply():
            return {plain(key): plain(value) for key, value in reply.pairs}
    return reply
