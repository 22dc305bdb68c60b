"""Reads all keys, values, absolute TTLs, function libraries and indexes of servers with ordinary commands.

All keys of a database are read in lockstep, so a whole server takes a few pipelines.
"""

from __future__ import annotations

from typing import Any

from redoubt.resp.replies import ErrorReply
from tests.recovery.data_types import DATA_TYPES, Reader, pairs
from tests.recovery.indexes import check_indexes, read_indexes
from tests.recovery.machine import Machine, Server
from tests.recovery.model import LIBRARIES, Dataset, Entry, Snapshot, Violation

ABSENT = -2


def read_servers(machine: Machine, servers: list[Server]) -> Snapshot:
    """Read one server of each shard. Shards must have distinct keys and the same libraries and indexes."""
    data: Dataset = {}
    libraries = [_libraries(server) | read_indexes(machine, server) for server in servers]
    if any(found != libraries[0] for found in libraries):
        raise Violation(f"The shards have different function libraries or indexes: {libraries}")
    for server in servers:
        server.call([("READONLY",)])  # Only a cluster accepts and needs it.
        for name in server.info("keyspace"):
            found = _database(server, int(name.removeprefix("db")))
            if twice := found.keys() & data.keys():
                raise Violation(f"Two shards have the keys {sorted(twice)}")
            data |= found
        server.call([("READWRITE",)])  # Otherwise a demoted master would run scripts instead of redirecting.
    snapshot = Snapshot(data | libraries[0], machine.now_ms())
    check_indexes(machine, servers[0], snapshot.data)
    return snapshot


def _libraries(server: Server) -> Dataset:
    listed = map(pairs, server.ask("FUNCTION", "LIST", "WITHCODE"))
    return {(LIBRARIES, one[b"library_name"]): Entry("library", one[b"library_code"]) for one in listed}


def _database(server: Server, database: int) -> Dataset:
    server.ask("SELECT", database)
    readers = {key: _entry(key) for key in server.ask("KEYS", "*")}
    asked = {key: next(reader) for key, reader in readers.items()}
    found: Dataset = {}
    while asked:
        replies = iter(server.call([command for commands in asked.values() for command in commands]))
        for key, commands in list(asked.items()):
            try:
                asked[key] = readers[key].send([next(replies) for _ in commands])
            except StopIteration as end:
                del asked[key]
                if end.value is not None:
                    found[database, key] = end.value
    return found


def _entry(key: bytes) -> Reader:
    """Read the TTLs last: they reveal a key or a field that expired during the read."""
    (reply,) = yield [("TYPE", key)]
    if isinstance(reply, ErrorReply):
        raise Violation(f"KEYS lists {key!r}, but TYPE answers {reply.text!r}")
    name = reply.text.decode()
    if name == "none":
        return None
    readers = {data_type.type: data_type.read for data_type in DATA_TYPES.values()}
    value = yield from readers[name](key)
    fields: list[Any] = sorted(value) if name == "hash" else []
    if not fields:
        (expires_ms,) = yield [("PEXPIRETIME", key)]
        is_gone = expires_ms == ABSENT or (name == "hash" and not value)
        return None if is_gone else Entry(name, value, max(expires_ms, 0))
    times, expires_ms = yield [("HPEXPIRETIME", key, "FIELDS", len(fields), *fields), ("PEXPIRETIME", key)]
    if expires_ms == ABSENT:
        return None
    ttls = dict(zip(fields, times, strict=True))
    entry = Entry(name, value, max(expires_ms, 0), tuple(pair for pair in ttls.items() if pair[1] > 0))
    return entry.without_fields(field for field in fields if ttls[field] == ABSENT)
