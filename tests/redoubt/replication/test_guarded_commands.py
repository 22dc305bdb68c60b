"""No write in the command table sends a replica a command that the replica would discard."""

from __future__ import annotations

from typing import Final

import pytest

from redoubt.command_table.declare import MODULE, WRITE, Row, all_rows
from redoubt.resp.replies import ErrorReply
from tests.redoubt.replication.network import pair
from tests.redoubt.replication.test_older_replicas import REDIS, RELEASED, VALKEY, attach, position

# The core writes that Redis 7.0 lacks. Each handler propagates older commands, or calls the guard itself for
# some arguments. `tests/differential/test_migration_matrix.py` runs them beside real replicas.
GUARDED_BY_HANDLER: Final = {
    "cluster|flushslot", "delex", "delifeq", "hexpire", "hexpireat", "hgetdel", "hgetex", "hpersist",
    "hpexpire", "hpexpireat", "hsetex", "increx", "msetex", "trimslots", "xackdel", "xcfgset", "xdelex",
    "xidmprecord", "xnack",
}  # fmt: skip
# A valid call of each command that changes only the search catalog, in an order in which all succeed.
CATALOG_CALLS: Final = (
    "FT.CREATE a SCHEMA t TEXT", "FT._CREATEIFNX b SCHEMA t TEXT", "FT.ALTER a SCHEMA ADD u TEXT",
    "FT._ALTERIFNX a SCHEMA ADD v TEXT", "FT.ALIASADD x a", "FT._ALIASADDIFNX y a", "FT.ALIASUPDATE x b",
    "FT.ALIASDEL x", "FT._ALIASDELIFX y", "FT.SYNUPDATE a g one two", "FT.DICTADD d word",
    "FT.DICTDEL d word", "FT.DROPINDEX a", "FT._DROPINDEXIFX b", "FT.CREATE a SCHEMA t TEXT",
    "FT.DROP a KEEPDOCS", "FT.CREATE a SCHEMA t TEXT", "FT._DROPIFX a KEEPDOCS",
)  # fmt: skip


def is_newer_write(row: Row) -> bool:
    release = tuple(int(part) for part in row.documentation.since.split("."))
    return bool(row.flags & WRITE) and (release > (7, 0, 0) or bool(row.flags & MODULE))


@pytest.mark.parametrize("options", [REDIS, VALKEY, RELEASED])
def test_each_newer_write_is_refused_unless_it_has_a_form_for_older_replicas(options: str) -> None:
    _, master, _ = pair()
    client = master.connect()
    attach(master, options, position(master))
    accepted = set()
    for row in filter(is_newer_write, all_rows()):
        if row.name not in GUARDED_BY_HANDLER:
            reply = client.ask(row.name, *["1"] * (row.argc_min - 1))
            if f"{row.name.upper()} is refused because replica" not in repr(reply):
                accepted.add(row.name.upper())
    assert accepted == {call.split()[0] for call in CATALOG_CALLS} | {"FT._RESTORE"}
    assert client.ask("DBSIZE") == 0


def test_changes_of_the_search_catalog_reach_a_replica_as_pings() -> None:
    network, master, _ = pair()
    client = master.connect()
    replica = attach(master, REDIS, position(master))
    calls = [call.split() for call in CATALOG_CALLS]
    assert [call for call in calls if isinstance(client.ask(*call), ErrorReply)] == []
    client.ask(*calls[0])
    assert not isinstance(client.ask("FT._RESTORE", client.ask("FT._DUMP")), ErrorReply)
    network.run(20)
    assert b"PING" in replica.received and b"\r\nFT." not in replica.received


def test_the_rest_of_a_transaction_with_a_refused_write_reaches_the_replica() -> None:
    _, master, _ = pair()
    client = master.connect()
    replica = attach(master, VALKEY, position(master))
    for call in ("MULTI", "HSET product name lamp", "FT.SUGADD names lamp 1"):
        client.ask(*call.split())
    [added, refusal] = client.ask("EXEC")
    assert (added, client.ask("KEYS", "*")) == (1, [b"product"]) and b"replicas-have-modules" in refusal.text
    assert b"HSET" in replica.received and b"SUGADD" not in replica.received
