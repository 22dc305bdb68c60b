"""The fuzz targets for text that clients write: JSON, JSONPath, search queries and the Lua libraries."""

from __future__ import annotations

import json
import re
import shlex
import struct
from contextlib import suppress
from typing import Any, Final

import msgpack

from redoubt.data.json.tree import TEXT_BYTES_MAX
from tests.fuzz import values
from tests.fuzz.target import Server, Target, literals

KEY: Final = b"key"
JSON_TESTS: Final = (
    "redoubt/data/test_json_paths.py",
    "redoubt/data/test_json_nodes.py",
    "redoubt/data/native/text/test_json_scan.py",
    "redoubt/commands/json/test_json.py",
)
LUA_TESTS: Final = ("differential/lua_sources.py", "differential/lua_programs.py")
SHOP: Final = (
    b'{"items":[{"n":1,"name":"Alloy","on":true,"tags":{"a":1,"b":[2,[]]}},'
    b'{"n":2.5,"name":"it\'s","on":null}],"n":2,"a":{"a":[1,"\\u00e9\\n",-3e30]},"text":"%b"}'
)
# A document with this much padding is stored as a tree instead of one text.
PADDING: Final = b"x" * TEXT_BYTES_MAX


def documents() -> list[bytes]:
    """Return the tests' literals that look like JSON."""
    return [SHOP % b"", *(text for text in literals(*JSON_TESTS) if text[:1] in b'[{"-0123456789')]


class Json(Target):
    """The input is a document. An accepted document must mean the same to Python's parser."""

    guides = ("data.json", "data.encodings.json_text", "commands.json")

    def __init__(self) -> None:
        self.server = Server()

    def seeds(self) -> list[bytes]:
        return documents()

    def run(self, data: bytes) -> None:
        for text in (data, b'[%b,"%b"]' % (data, PADDING)):
            if not self.server.accepts("JSON.SET", KEY, "$", text):
                return
            stored = self.server.require("JSON.GET", KEY)
            assert json.loads(stored, parse_int=float) == json.loads(text, parse_int=float)
            values.use(self.server, KEY)
            values.delete(self.server, KEY)


class JsonPath(Target):
    """The input is a path, which reads and changes a document in its text form or its tree form."""

    guides = ("data.json", "commands.json")
    input_bytes_max = 200
    changes = ("NUMINCRBY 1", "ARRAPPEND {}", 'MERGE {"a":null}', "TOGGLE", "ARRTRIM 1 2", "SET [1]", "DEL")

    def __init__(self) -> None:
        self.server = Server()

    def seeds(self) -> list[bytes]:
        return [text for text in literals(*JSON_TESTS) if text[:1] in b"$.@"]

    def run(self, data: bytes) -> None:
        server = self.server
        server.require("JSON.SET", KEY, "$", SHOP % (PADDING if len(data) % 2 else b""))
        if server.accepts("JSON.TYPE", KEY, data):
            server.ask("JSON.GET", KEY, data, "$.n")
            for name, *arguments in map(str.split, self.changes):
                server.ask(f"JSON.{name}", KEY, data, *arguments)
            json.loads(values.check(server, KEY, values.USAGES[b"ReJSON-RL"]) or b"0")
        values.delete(server, KEY)


VECTOR: Final = struct.pack("<f", 1)
SCHEMA: Final = (
    "t TEXT WITHSUFFIXTRIE u TEXT name TEXT SORTABLE s TEXT g TAG kind TAG SORTABLE n NUMERIC price NUMERIC "
    "p GEO shape GEOSHAPE FLAT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
)
ROWS: Final = (
    "a t 'red fox' u den name 'red shoes' s Hello g a-b kind Shoes n 1 price 30 p 1,2 shape 'POINT(1 1)'",
    "b t 'red hen' name 'blue hat' g 'New York' kind Hats n -1 price 5.5",
    "c t 1709212455 g 1.5 n inf",
)
PARAMETERS: Final = (b"PARAMS", b"8", b"v", VECTOR, b"q", VECTOR, b"one", b"1", b"word", b"FOX")
# Q is the input. In the last three commands, each line of the input is an argument.
QUERY_COMMANDS: Final = (
    "FT.SEARCH shop Q DIALECT 1",
    "FT.SEARCH shop Q WITHSCORES HIGHLIGHT SUMMARIZE DIALECT 2 P",
    "FT.EXPLAIN shop Q DIALECT 2 P",
    "FT.AGGREGATE shop * LOAD 4 @t @s @n @p APPLY Q AS x",
    "VSIM vectors ELE a FILTER Q",
    "FT.SEARCH shop L P",
    "FT.AGGREGATE shop L P",
    "FT.HYBRID shop L P",
)


class Search(Target):
    """The input is the index of a command, followed by a query, an expression or a list of arguments."""

    guides = (
        "search.query",
        "search.pipeline",
        "data.vector_sets.filters",
        "data.vector_sets.filter_operators",
    )
    input_bytes_max = 300

    def __init__(self) -> None:
        self.server = Server("--search-default-dialect", "2")
        self.server.require("FT.CREATE", "shop", "SCHEMA", *SCHEMA.split())
        for row in ROWS:
            self.server.require("HSET", *shlex.split(row), "v", VECTOR)
        self.server.require(
            *["VADD", "vectors", "VALUES", "1", "1", "a", "SETATTR"], '{"n":1,"a":"x","l":[1,"b"]}'
        )

    def seeds(self) -> list[bytes]:
        queries = literals("redoubt/search/query/test_language.py")
        seeds = [bytes([index % 3]) + text for index, text in enumerate(queries)]
        seeds += [b"\x03" + text for text in literals("redoubt/search/pipeline/test_expressions.py")]
        seeds += [b"\x04" + text for text in literals("differential/test_vector_sets.py") if b"." in text[:2]]
        for index, name in enumerate(("search", "aggregate", "hybrid"), start=5):
            for line in literals(f"redoubt/search/pipeline/test_{name}.py"):
                with suppress(ValueError):
                    words = shlex.split(line.decode().split(" shop ")[-1])
                    if len(words) > 2 and any(map(str.isupper, words)):
                        start = "SEARCH red VSIM @v $q" if name == "hybrid" else "*"
                        is_complete = words[0] == "SEARCH" or not words[0].isupper()
                        words = words if is_complete else start.split() + words
                        seeds.append(bytes([index]) + "\n".join(words).encode())
        return seeds

    def run(self, data: bytes) -> None:
        parts = {"Q": [data[1:]], "L": data[1:].split(b"\n"), "P": list(PARAMETERS)}
        command = QUERY_COMMANDS[sum(data[:1]) % len(QUERY_COMMANDS)]
        reply = self.server.ask(
            *[word for part in command.split() for word in parts.get(part, [part.encode()])]
        )
        if b"WITHCURSOR" in data.upper() and isinstance(reply, list) and isinstance(reply[-1], int):
            self.server.ask("FT.CURSOR", "READ", "shop", reply[-1])
            self.server.ask("FT.CURSOR", "DEL", "shop", reply[-1])


class LuaLibrary(Target):
    """Runs a script that catches the library's errors. Any error of the script itself is a finding."""

    guides = ("scripting",)
    script = ""

    def __init__(self) -> None:
        self.server = Server("--lua-memory-limit", "64mb")
        self.digest = self.server.require("SCRIPT", "LOAD", self.script)

    def run(self, data: bytes) -> None:
        self.server.require("EVALSHA", self.digest, 0, data)

    def texts_of_tests(self, library: bytes) -> list[bytes]:
        """Return the quoted strings in the differential tests' scripts that use a library."""
        lines = [line for text in literals(*LUA_TESTS) for line in text.splitlines() if library in line]
        return list(dict.fromkeys(text for line in lines for text in re.split(b"['\"]", line)[1::2]))


class Cjson(LuaLibrary):
    """The input is a document. What cjson encodes from it must decode again."""

    script = """
        local is_valid, value = pcall(cjson.decode, ARGV[1])
        if not is_valid then return cjson.decode(cjson.encode(ARGV[1])) == ARGV[1] or error('changed') end
        cmsgpack.unpack(cmsgpack.pack(value))
        local is_finite, text = pcall(cjson.encode, value)
        if is_finite then cjson.decode(text) end
    """

    def seeds(self) -> list[bytes]:
        return documents() + self.texts_of_tests(b"cjson")


class Cmsgpack(LuaLibrary):
    """The input is a sequence of values. What cmsgpack packs from the first must unpack again."""

    script = """
        pcall(cmsgpack.unpack, ARGV[1])
        pcall(cmsgpack.unpack_limit, ARGV[1], 2, #ARGV[1] % 5)
        local is_valid, _, value = pcall(cmsgpack.unpack_one, ARGV[1])
        if not is_valid then return end
        pcall(cjson.encode, value)
        -- A table at the nesting limit is packed as nil, which is not a valid key.
        local is_read, problem = pcall(cmsgpack.unpack, cmsgpack.pack(value))
        assert(is_read or problem:find('table index is nil'), problem)
    """

    def seeds(self) -> list[bytes]:
        samples: list[Any] = [json.loads(SHOP % b""), list(range(-40, 300, 17)), b"bytes", "x" * 300]
        samples += [{1: {2.5: None}}, *(sign << bits for sign in (1, -1) for bits in (7, 15, 31, 62))]
        return [*map(msgpack.packb, samples), msgpack.packb(0.5, use_single_float=True)]


class Struct(LuaLibrary):
    """The input is a format, a line feed and data. The unpacked values are packed again."""

    input_bytes_max = 200
    script = """
        local format, data = ARGV[1]:match('^([^\\n]*)\\n?(.*)$')
        local is_fixed, size = pcall(struct.size, format)
        pcall(struct.unpack, format, data, #format)
        pcall(struct.pack, format, data, -1.5, 2 ^ 63, 0 / 0, data)
        local results = {pcall(struct.unpack, format, data)}
        if not results[1] then return end
        local is_packed, packed = pcall(struct.pack, format, unpack(results, 2))
        assert(not is_fixed or size == results[#results] - 1)
        assert(not is_fixed or not is_packed or #packed == size)
    """

    def seeds(self) -> list[bytes]:
        return [text + b"\n\x03abc\x00" + bytes(range(224, 256)) for text in self.texts_of_tests(b"struct.")]
