"""Everything that a server holds, as plain values that stand in a JSON file: bytes as Latin-1 text.

What depends on the moment of asking is left out (idle times), and so is how a radix tree is built.
"""

from __future__ import annotations

from typing import Any

from redoubt.resp.replies import SimpleString
from testbed.processes import Connection, ServerProcess
from tests.differential.streams import NEWER_FIELDS

Contents = dict[str, Any]
# Of streams: how the tree is built, times that commands in a log set to the moment of loading, and fields
# that the released commits lack.
LEFT_OUT = (
    "radix-tree-keys",
    "radix-tree-nodes",
    "seen-time",
    "active-time",
    *map(bytes.decode, NEWER_FIELDS),
)


def contents(client: Connection, databases: int = 16) -> Contents:
    """Return what each key holds, by `<database> <key>`, and the function libraries with their code."""
    found: Contents = {}
    for database in range(databases):
        assert client.ask("SELECT", database).text == b"OK"
        for key in sorted(client.ask("KEYS", "*")):
            found[f"{database} {plain(key)}"] = key_contents(client, key)
    libraries = [plain(row) for row in client.ask("FUNCTION", "LIST", "WITHCODE")]
    found["functions"] = sorted(libraries, key=lambda row: str(row[1]))
    return found


def dataset(masters: list[ServerProcess]) -> Contents:
    """Return the contents of all masters together, without encodings, which depend on each configuration."""
    found: Contents = {}
    for server in masters:
        client = server.connect()
        is_cluster = b"cluster_enabled:1" in client.ask("INFO", "cluster")
        held = contents(client, databases=1 if is_cluster else 16)
        client.close()
        libraries = held.pop("functions")
        assert found.setdefault("functions", libraries) == libraries
        for name, key in held.items():
            assert name not in found, f"two masters have the key {name}"
            found[name] = {field: value for field, value in key.items() if field != "encoding"}
    return found


def key_contents(client: Connection, key: bytes) -> Contents:
    """Return type, encoding, time of expiry and the whole value of a key."""
    kind = client.ask("TYPE", key).text
    return {
        "type": plain(kind),
        "encoding": plain(client.ask("OBJECT", "ENCODING", key)),
        "expires-at": client.ask("PEXPIRETIME", key),
        "value": VALUES[kind](client, key),
    }


def hash_value(client: Connection, key: bytes) -> Any:
    """Return [field, value, time of expiry] by field."""
    words = client.ask("HGETALL", key)
    times = client.ask("HPEXPIRETIME", key, "FIELDS", len(words) // 2, *words[::2])
    return sorted(
        [plain(field), plain(value), time]
        for field, value, time in zip(words[::2], words[1::2], times, strict=True)
    )


def stream_value(client: Connection, key: bytes) -> Any:
    """Return entries, counters, and groups with their consumers and pending entries."""
    return lasting(plain(client.ask("XINFO", "STREAM", key, "FULL", "COUNT", 0)))


def bloom_value(client: Connection, key: bytes) -> Any:
    """Return the parameters, and the header and bits that BF.SCANDUMP yields."""
    chunks = [client.ask("BF.SCANDUMP", key, 0)]
    while chunks[-1][0]:
        chunks.append(client.ask("BF.SCANDUMP", key, chunks[-1][0]))
    return [client.ask("BF.CARD", key), [(chunk or b"").hex() for _, chunk in chunks]]


def vector_set_value(client: Connection, key: bytes) -> Any:
    """Return each element with its vector and attributes."""
    names = sorted(client.ask("VRANDMEMBER", key, client.ask("VCARD", key)))
    elements = [[name, client.ask("VEMB", key, name), client.ask("VGETATTR", key, name)] for name in names]
    return plain([client.ask("VDIM", key), elements])


VALUES = {
    b"ReJSON-RL": lambda client, key: plain(client.ask("JSON.GET", key)),
    b"MBbloom--": bloom_value,
    b"array": lambda client, key: plain([client.ask("ARNEXT", key), client.ask("ARSCAN", key, 0, 1 << 62)]),
    b"vectorset": vector_set_value,
    b"trietype0": lambda client, key: plain(
        [client.ask("FT.SUGLEN", key), client.ask("FT.SUGGET", key, "r", "WITHSCORES", "WITHPAYLOADS")]
    ),
    b"string": lambda client, key: plain(client.ask("GET", key)),
    b"list": lambda client, key: plain(client.ask("LRANGE", key, 0, -1)),
    b"set": lambda client, key: plain(sorted(client.ask("SMEMBERS", key))),
    b"zset": lambda client, key: plain(client.ask("ZRANGE", key, 0, -1, "WITHSCORES")),
    b"hash": hash_value,
    b"stream": stream_value,
}


def lasting(words: Any) -> Any:
    """Drop names of LEFT_OUT with their values from an answer of XINFO."""
    if not isinstance(words, list):
        return words
    dropped = {at + step for at, word in enumerate(words) if word in LEFT_OUT for step in (0, 1)}
    return [lasting(word) for at, word in enumerate(words) if at not in dropped]


def plain(reply: Any) -> Any:
    """Turn a reply into what JSON knows."""
    if isinstance(reply, list):
        return [plain(each) for each in reply]
    if isinstance(reply, SimpleString):
        return plain(reply.text)
    if isinstance(reply, bytes):
        return reply.decode("latin-1")
    return reply
