"""The fuzz targets for stored data: RESTORE payloads, RDB files and listpacks.

The inputs have no checksums. The targets add them, so that a mutation reaches the parser.
"""

from __future__ import annotations

import json
from functools import cache
from typing import Final

from redoubt.data.encodings import intset, listpack
from redoubt.data.native.listpacks import listpack_ops
from redoubt.persist.codec import constants
from redoubt.persist.rdb.payload import FOOTER_BYTES, dump, sealed
from redoubt.persist.value_types.registry import TYPES
from tests.fuzz import values
from tests.fuzz.target import TESTS, Server, Target
from tests.redoubt.persist.old_encodings import string, ziplist, zipmap
from tests.redoubt.twins import twin_of
from tests.redoubt.value_types.samples import LATER_MS, SAMPLES, on_key

KEY: Final = b"key"
GUIDES: Final = ("persist.codec", "persist.value_types", "persist.rdb", "data.encodings", "data.types")
# Small limits let short inputs reach the encodings of large values.
SMALL_LIMITS: Final = (
    "--hash-max-listpack-entries", "4", "--set-max-listpack-entries", "4", "--set-max-intset-entries", "4",
    "--zset-max-listpack-entries", "4", "--list-max-listpack-size", "4", "--stream-node-max-entries", "3",
)  # fmt: skip
TEXTS: Final = [b"a", b"1", b"b" * 70, b"300", b"c", b"70000", b"d", b"5000000000", b"-7", b"6000000000"]
MORE_SAMPLES: Final = [
    [("RPUSH", *TEXTS)],
    [("SADD", *TEXTS)],
    [("HSET", *TEXTS)],
    [("HSET", *TEXTS), ("HPEXPIREAT", LATER_MS, "FIELDS", 2, "a", "c")],
    [("ZADD", *TEXTS[::-1])],
    [("PFADD", *TEXTS)],
    [*[("XADD", "1-*", text, 1) for text in TEXTS[:5]], ("XDEL", "1-1"), ("XGROUP CREATE", "group", "1-2")],
]
# A file can have many keys, and using one takes much longer than loading it.
USED_KEYS_MAX: Final = 2


class Restore(Target):
    """The input is the RDB version in one byte, followed by the body of a payload."""

    guides = (*GUIDES, "data.vector_sets")

    def __init__(self) -> None:
        self.server = Server(*SMALL_LIMITS)

    def seeds(self) -> list[bytes]:
        return list(payload_seeds())

    def run(self, data: bytes) -> None:
        if data and self.server.accepts("RESTORE", KEY, 0, sealed(data[1:], data[0])):
            values.use(self.server, KEY)
        values.delete(self.server, KEY)


class Rdb(Target):
    """The input is an RDB file without its checksum, which a server loads with deep validation."""

    guides = (*GUIDES, "search.service.catalog", "search.schema")
    input_bytes_max = 12_000

    def __init__(self) -> None:
        self.server = Server(*SMALL_LIMITS, "--sanitize-dump-payload", "yes", "--databases", "16")
        self.server.require("SAVE")
        (self.path,) = self.server.harness.files

    def seeds(self) -> list[bytes]:
        stored = [path.read_bytes()[:-8] for path in sorted(TESTS.glob("compatibility/*/*/*.rdb"))]
        # The opcodes of an auxiliary field, a database, its sizes, a TTL, an idle time and a frequency.
        head = b"\xfa\x05ctime\xc0\x01\xfe\x00\xfb\x01\x01\xfc%b\xf8\x05\xf9\x03" % LATER_MS.to_bytes(
            8, "little"
        )
        files = [
            b"%b%b%b%b%b\xff" % (magic(seed[0]), head, seed[1:2], string(KEY), seed[2:])
            for seed in payload_seeds()
        ]
        server = Server()
        server.require("FUNCTION", "LOAD", "#!lua name=a\nredis.register_function('f', function() end)")
        server.require(*["FT.CREATE", "i", "SCHEMA", "t", "TEXT", "g", "TAG", "n", "NUMERIC"])
        server.require("HSET", KEY, "t", "red fox", "g", "a,b", "n", 1)
        server.require("SAVE")
        return [*files, server.harness.files[self.path][:-8], *stored]

    def run(self, data: bytes) -> None:
        server = self.server
        server.harness.files[self.path] = data + bytes(8)  # A checksum of 0 is not verified.
        if server.accepts("DEBUG", "RELOAD", "NOSAVE"):
            for key in sorted(server.require("KEYS", "*"))[:USED_KEYS_MAX]:
                values.use(server, key)
            server.require("DEBUG", "RELOAD")
            digest = server.require("DEBUG", "DIGEST")
            server.require("DEBUG", "RELOAD")
            assert server.require("DEBUG", "DIGEST") == digest
        server.require("FLUSHALL")
        server.require("FUNCTION", "FLUSH")


class Listpack(Target):
    """The input is the index of a container, an entry count and the entries of a listpack.

    A listpack that fails deep validation is loaded without it, as a file is by default. Commands may then
    raise exceptions, but no kernel may leave the listpack.
    """

    guides = ("persist.value_types", "data.encodings", "data.types")
    input_bytes_max = 400

    def __init__(self) -> None:
        self.validating = Server()
        self.trusting = Server("--sanitize-dump-payload", "no")

    def seeds(self) -> list[bytes]:
        later = b"%d" % LATER_MS
        stream = b"2 0 1 a 0 2 0 0 x 4 0 0 1 1 b y 6".split()
        contents = [TEXTS, TEXTS, TEXTS, TEXTS, [b"a", b"1", later, b"b", b"x", b"0"], stream]
        return [
            bytes([index, len(texts)]) + listpack.build(texts)[6:-1] for index, texts in enumerate(contents)
        ]

    def run(self, data: bytes) -> None:
        if len(data) < 2:
            return
        pack = listpack.assemble(data[2:], 0xFFFF if data[1] == 0xFF else data[1])
        if listpack.is_valid(pack):
            assert listpack_ops.texts(pack) == twin_of(listpack_ops).texts(pack)
        payload = sealed(in_container(data[0], string(pack)), constants.REDIS_VERSION_MAX)
        if self.validating.accepts("RESTORE", KEY, 0, payload):
            values.use(self.validating, KEY)
            values.delete(self.validating, KEY)
        elif self.trusting.accepts("RESTORE", KEY, 0, payload):
            values.use_unvalidated(self.trusting, KEY)
            self.trusting.require("FLUSHALL")


def in_container(index: int, pack: bytes) -> bytes:
    """Return the body of a payload of one of the types that store listpacks."""
    # The stream has the node ID 1-0, two entries, the last ID 1-1 and no groups.
    node_id = string((1 << 64).to_bytes(16, "big"))
    bodies = [
        bytes([constants.TYPE_LIST_QUICKLIST_2, 1, 2]) + pack,
        bytes([constants.TYPE_SET_LISTPACK]) + pack,
        bytes([constants.TYPE_HASH_LISTPACK]) + pack,
        bytes([constants.TYPE_SORTED_SET_LISTPACK]) + pack,
        bytes([constants.TYPE_HASH_LISTPACK_TIMES]) + LATER_MS.to_bytes(8, "little") + pack,
        bytes([constants.TYPE_STREAM, 1]) + node_id + pack + bytes([2, 1, 1, 0]),
    ]
    return bodies[index % len(bodies)]


def magic(version: int) -> bytes:
    return b"VALKEY%03d" % version if version >= constants.VALKEY_VERSION_MIN else b"REDIS%04d" % version


@cache
def payload_seeds() -> tuple[bytes, ...]:
    """Return the small samples of every type, the recorded payloads of other servers, and old encodings."""
    server = Server(*SMALL_LIMITS)
    recipes = [one.create for one in SAMPLES if one.type in TYPES and not one.is_large]
    payloads = []
    for commands in [*recipes, *MORE_SAMPLES]:
        if len(repr(commands)) < Restore.input_bytes_max:
            for words in commands:
                server.require(*on_key(KEY, words))
            value = server.harness.node.state.keyspaces[0].get(KEY)
            assert value is not None
            payloads += [dump(value, is_compressed=False), dump(value)]
            server.require("DEL", KEY)
    recorded = [
        json.loads(line)
        for path in sorted(TESTS.glob("redoubt/**/*_values.jsonl"))
        for line in path.read_text(encoding="utf-8").splitlines()
    ]
    payloads += [bytes.fromhex(row["dump"]) for row in recorded if "dump" in row]
    seeds = [payload[-FOOTER_BYTES:][:1] + payload[:-FOOTER_BYTES] for payload in payloads]
    seeds += [b"\x0e" + binary_json(bytes.fromhex(row["binary"])) for row in recorded if "binary" in row]
    seeds += [b"\x09" + body for body in old_encodings()]
    return tuple(seed for seed in dict.fromkeys(seeds) if len(seed) <= Restore.input_bytes_max)


def binary_json(document: bytes) -> bytes:
    """Return the body of a payload in the binary encoding of Redis 8.8, which is version 4 of the type."""
    return bytes.fromhex("078145e25238df912c0405") + string(document) + b"\x00"


def old_encodings() -> list[bytes]:
    packed = string(ziplist(TEXTS))
    return [
        bytes([constants.TYPE_LIST, 2]) + string(b"a") + string(b"1"),
        bytes([constants.TYPE_SORTED_SET, 2]) + string(b"a") + string(b"1.5") + string(b"b") + b"\xfe",
        bytes([constants.TYPE_HASH_ZIPMAP]) + string(zipmap([(b"a", b"1"), (b"b", b"")], unused=1)),
        bytes([constants.TYPE_SET_INTSET]) + string(intset.build([-5, 1, 1 << 40])),
        bytes([constants.TYPE_LIST_ZIPLIST]) + packed,
        bytes([constants.TYPE_SORTED_SET_ZIPLIST]) + packed,
        bytes([constants.TYPE_HASH_ZIPLIST]) + packed,
        bytes([constants.TYPE_LIST_QUICKLIST, 2]) + packed + packed,
    ]
