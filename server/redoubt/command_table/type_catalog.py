"""What clients see of each value type: its name, ACL category, notification class and --bigkeys command.

Each `ValueType` (`redoubt.persist.value_types.interface`) names its row. The rows are kept below the data
layer, because command declarations and redoubt-cli need them and must not import that layer. A test fails if
a type of the server has no row here.
"""

from __future__ import annotations

from typing import Final


class TypeInfo:
    """One row of the catalog."""

    def __init__(
        self,
        name: bytes,
        encodings: tuple[bytes, ...],
        size_command: bytes,
        size_unit: str,
        command_group: str,
        acl_category: str,
        event_flag: str,
    ) -> None:
        # The reply of TYPE.
        self.name = name
        # The replies of OBJECT ENCODING. The conformance test needs a sample of each.
        self.encodings = encodings
        # The command that `redoubt-cli --bigkeys` sends with a key, and the unit of its reply.
        self.size_command = size_command
        self.size_unit = size_unit
        # The group of the type's commands in COMMAND DOCS, and the ACL category that this group implies.
        self.command_group = command_group
        self.acl_category = acl_category
        # The letter of the type's events in notify-keyspace-events. Module types use "d".
        self.event_flag = event_flag


LIST_INFO: Final = TypeInfo(b"list", (b"listpack", b"quicklist"), b"LLEN", "items", "list", "list", "l")
HASH_INFO: Final = TypeInfo(
    b"hash", (b"listpack", b"listpackex", b"hashtable"), b"HLEN", "fields", "hash", "hash", "h"
)
STRING_INFO: Final = TypeInfo(
    b"string", (b"int", b"embstr", b"raw"), b"STRLEN", "bytes", "string", "string", "$"
)
STREAM_INFO: Final = TypeInfo(b"stream", (b"stream",), b"XLEN", "entries", "stream", "stream", "t")
SET_INFO: Final = TypeInfo(
    b"set", (b"intset", b"listpack", b"hashtable"), b"SCARD", "members", "set", "set", "s"
)
SORTED_SET_INFO: Final = TypeInfo(
    b"zset", (b"listpack", b"skiplist"), b"ZCARD", "members", "sorted-set", "sortedset", "z"
)
JSON_INFO: Final = TypeInfo(b"ReJSON-RL", (b"raw",), b"JSON.DEBUG MEMORY", "bytes", "json", "json", "d")
ARRAY_INFO: Final = TypeInfo(b"array", (b"sliced-array",), b"ARCOUNT", "elements", "array", "array", "a")
BLOOM_INFO: Final = TypeInfo(b"MBbloom--", (b"raw",), b"BF.CARD", "items", "bf", "bloom", "d")
SUGGESTIONS_INFO: Final = TypeInfo(b"trietype0", (b"raw",), b"FT.SUGLEN", "strings", "search", "search", "d")
VECTOR_SET_INFO: Final = TypeInfo(
    b"vectorset", (b"raw",), b"VCARD", "vectors", "vector_set", "vectorset", "d"
)

# In the order of the summary of `redis-cli --bigkeys`.
CATALOG: Final = [
    LIST_INFO,
    HASH_INFO,
    STRING_INFO,
    STREAM_INFO,
    SET_INFO,
    SORTED_SET_INFO,
    JSON_INFO,
    ARRAY_INFO,
    BLOOM_INFO,
    SUGGESTIONS_INFO,
    VECTOR_SET_INFO,
]

# In the order in which Redis lists the categories of a command.
_CORE_CATEGORIES: Final = (
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "array", "bitmap",
    "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection",
    "transaction", "scripting",
)  # fmt: skip


def acl_categories() -> list[str]:
    """Return all ACL categories: those of Redis's core, followed by those that types and search add."""
    return list(dict.fromkeys([*_CORE_CATEGORIES, *[info.acl_category for info in CATALOG], "search"]))


def acl_category_of(command_group: str) -> str:
    """Return the ACL category of a type's command group, or an empty string for any other group."""
    for info in CATALOG:
        if info.command_group == command_group:
            return info.acl_category
    return ""
