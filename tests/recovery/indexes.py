"""Search indexes in the checker: their definitions are in the model, and their content follows the keys.

An index covers all hashes of database 0 and has one field. The model stores the index like a function
library, because every shard must have the definition.
"""

from __future__ import annotations

from typing import Any

from redoubt.resp.replies import ErrorReply
from tests.recovery.data_types import Command, pairs
from tests.recovery.machine import Machine, Server
from tests.recovery.model import LIBRARIES, Dataset, Entry, Violation

NAMES = (b"index:first", b"index:second")
FIELDS = (b"0", b"1", b"2", b"m3")
TEMPORARY_ERRORS = (b"INDEXING", b"TRYAGAIN", b"CLUSTERDOWN")


def creation(name: bytes, field: bytes) -> Command:
    return "FT.CREATE", name, "SCHEMA", field, "AS", "f", "TAG", "INDEXMISSING"


def read_indexes(machine: Machine, server: Server) -> Dataset:
    """Read the definitions."""
    server.ask("SELECT", 0)
    found: Dataset = {}
    for name in server.ask("FT._LIST"):
        (attribute,) = pairs(_ask(machine, server, "FT.INFO", name))[b"attributes"]
        found[LIBRARIES, name] = Entry("index", attribute[1])
    return found


def check_indexes(machine: Machine, server: Server, data: Dataset) -> None:
    """Require queries to agree with the keys that were just read. Other shards' keys are ignored."""
    server.ask("SELECT", 0)
    keys = {name: entry for (database, name), entry in data.items() if database == 0}
    tags = {name.partition(b"}")[0] for name in keys}
    hashes = {name for name, entry in keys.items() if entry.type == "hash"}
    for index in NAMES:
        if (definition := data.get((LIBRARIES, index))) is None:
            continue
        lacking = {name for name in hashes if definition.value not in keys[name].value}
        for query, expected in (("*", hashes), ("ismissing(@f)", lacking)):
            options = ("NOCONTENT", "LIMIT", 0, 10_000, "DIALECT", 2)
            _, *found = _ask(machine, server, "FT.SEARCH", index, query, *options)
            expired = {name for name, entry in keys.items() if entry.at(machine.now_ms()) != entry}
            own = sorted(name for name in found if name.partition(b"}")[0] in tags and name not in expired)
            if own != sorted(expected - expired):
                wrong = sorted(set(own) ^ (expected - expired)) or "a key that it returns twice"
                raise Violation(f"On {server.address}, the query {query} of {index!r} is wrong about {wrong}")


def _ask(machine: Machine, server: Server, *command: Any) -> Any:
    reply = None

    def is_answered() -> bool:
        nonlocal reply
        (reply,) = server.call([command])
        if isinstance(reply, ErrorReply) and not reply.text.startswith(TEMPORARY_ERRORS):
            raise Violation(f"{server.address} answers {command} with {reply.text!r}")
        return not isinstance(reply, ErrorReply)

    machine.until(is_answered, f"{server.address} answers {command}")
    return reply
