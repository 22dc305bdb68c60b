"""The hard memory limit refuses only a client's command that does not fit, and only before its change."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Client, Harness
from tests.redoubt.replication.limited import MIB, limit_memory
from tests.redoubt.replication.network import Network, follow
from tests.redoubt.traced_memory import budget_of, names_the_limit

ENTRY_COUNT = 6000
# Its table takes 4 MiB of Lua's memory.
LIBRARY = """#!lua name=tables
local squares = {}
for n = 1, 200000 do squares[n] = n * n end
redis.register_function{
    function_name='square', callback=function(keys, args) return squares[args[1] + 0] end, flags={'no-writes'}
}
"""


def long_stream() -> Client:
    """Return a client of a server that has no room to deliver its whole stream at once."""
    client = Harness().connect()
    client.pipeline(*[f"XADD s {number}-1 n {number}" for number in range(ENTRY_COUNT)])
    return client


def test_a_group_with_an_unknown_lag_reads_its_few_new_entries() -> None:
    client = long_stream()
    client.pipeline("XGROUP CREATE s late $", "XGROUP CREATE s early 1", "XADD s 9000-1 n new")
    limit_memory(client.harness, spare_bytes=MIB)
    assert names_the_limit(client.ask("XREADGROUP", "GROUP", "early", "c", "STREAMS", "s", ">"))
    reply = client.ask("XREADGROUP", "GROUP", "late", "c", "STREAMS", "s", ">")
    assert reply == [[b"s", [[b"9000-1", [b"n", b"new"]]]]]


def test_a_consumer_reads_its_history_however_much_is_pending_for_others() -> None:
    client = long_stream()
    client.pipeline(
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g idle COUNT 1 STREAMS s >",
        "XREADGROUP GROUP g busy STREAMS s >",
    )
    limit_memory(client.harness, spare_bytes=MIB)
    assert names_the_limit(client.ask("XREADGROUP", "GROUP", "g", "busy", "STREAMS", "s", "0"))
    assert client.ask("XREADGROUP", "GROUP", "g", "new", "STREAMS", "s", "0") == [[b"s", []]]
    reply = client.ask("XREADGROUP", "GROUP", "g", "idle", "STREAMS", "s", "0")
    assert reply == [[b"s", [[b"0-1", [b"n", b"0"]]]]]


@pytest.mark.parametrize("name", ["GET", "GETDEL"])
def test_a_transaction_never_reports_an_applied_write_as_refused(name: str) -> None:
    harness = Harness()
    client = harness.connect()
    assert client.ask("SET", "k", b"x" * (2 * MIB)) == OK
    with budget_of(harness.connect(), MIB):
        replies = client.pipeline("MULTI", f"{name} k", "SET after 1", "EXEC")
    assert harness.connect().ask("EXISTS", "k", "after") == (2 if name == "GET" else 1)
    if name == "GET":
        assert names_the_limit(replies[-1][0]) and replies[-1][1] == OK and not client.is_closed
    else:
        assert client.is_closed and not any(isinstance(reply, list) for reply in replies)


def test_a_write_whose_reply_does_not_fit_closes_a_connection_without_other_output() -> None:
    harness = Harness()
    client = harness.connect()
    assert client.ask("SET", "k", b"x" * (5 * MIB)) == OK
    with budget_of(harness.connect(), MIB, 10 * MIB):
        assert client.pipeline("GETDEL k") == []
    assert client.is_closed and harness.connect().ask("EXISTS", "k") == 0


@pytest.mark.parametrize("how", ["FUNCTION LOAD", "FUNCTION RESTORE", "full sync"])
def test_a_replica_with_little_free_memory_loads_the_libraries_of_its_master(how: str) -> None:
    network = Network()
    master, replica, other = network.add(1).connect(), network.add(2), Harness().connect()
    limit_memory(replica, spare_bytes=MIB)
    replica.advance(200)
    other.ask("FUNCTION", "LOAD", LIBRARY)
    payload = other.ask("FUNCTION", "DUMP")
    assert isinstance(replica.connect().ask("FUNCTION", "RESTORE", payload), ErrorReply)
    if how != "full sync":
        follow(network, replica, 1)
    master.ask("FUNCTION", *(["LOAD", LIBRARY] if how == "FUNCTION LOAD" else ["RESTORE", payload]))
    if how == "full sync":
        follow(network, replica, 1)
    network.run(100)
    assert replica.connect().ask("FCALL_RO", "square", 0, 12) == 144
