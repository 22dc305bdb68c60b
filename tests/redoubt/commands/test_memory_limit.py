"""The hard memory limit refuses only a client's command that does not fit, and only before its change."""

from __future__ import annotations

import pytest

from redoubt.data.knn import codecs
from redoubt.hooks.memory import REFUSED
from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Client, Harness
from tests.redoubt.replication.limited import MIB, limit_memory
from tests.redoubt.replication.network import Network, follow, pair
from tests.redoubt.traced_memory import names_the_limit

ENTRY_COUNT = 3000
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
    client.pipeline(*[f"XADD s {number}-1 n {number:02000}" for number in range(ENTRY_COUNT)])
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
    assert reply == [[b"s", [[b"0-1", [b"n", b"0" * 2000]]]]]


@pytest.mark.parametrize(("entry_bytes", "fits"), [(10, True), (2000, False)])
@pytest.mark.parametrize(
    "request_text",
    [
        "XREADGROUP GROUP new c STREAMS s >",
        "XREADGROUP GROUP old c STREAMS s 0",
        "XREADGROUP GROUP old d CLAIM 0 STREAMS s >",
        "XAUTOCLAIM s old d 0 0 COUNT 5000",
        "XCLAIM s old d 0 " + " ".join(f"{number}-1" for number in range(ENTRY_COUNT)),
    ],
    ids=["new", "history", "claim", "xautoclaim", "xclaim"],
)
def test_only_the_real_size_of_a_delivery_refuses_it(request_text: str, entry_bytes: int, fits: bool) -> None:
    client = Harness().connect()
    client.pipeline(*[f"XADD s {number}-1 n {'x' * entry_bytes}" for number in range(ENTRY_COUNT)])
    client.pipeline("XGROUP CREATE s new 0", "XGROUP CREATE s old 0", "XREADGROUP GROUP old c STREAMS s >")
    client.ask("XADD", "s", "*", "n", b"x" * 100_000)
    limit_memory(client.harness, spare_bytes=MIB)
    reply = client.ask(*request_text.split())
    assert repr(reply).count("b'n'") >= ENTRY_COUNT if fits else names_the_limit(reply)


@pytest.mark.parametrize("name", ["GET", "GETDEL"])
def test_a_stored_value_is_returned_without_room_for_a_copy(name: str) -> None:
    harness, value = Harness(), b"x" * (9 * MIB)
    client = harness.connect()
    assert client.ask("MSET", "alone", value, "queued", value) == OK
    limit_memory(harness, spare_bytes=MIB)
    assert client.pipeline("MULTI", f"{name} queued", "SET after 1", "EXEC")[-1] == [value, OK]
    assert client.ask(name, "alone") == value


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


def test_a_deleted_library_returns_its_memory() -> None:
    client = Harness("--memory-limit", "256mb").connect()
    client.ask("FUNCTION", "LOAD", LIBRARY)
    client.harness.advance(200)
    client.ask("FUNCTION", "DELETE", "tables")
    client.harness.advance(200)
    assert int(client.info("memory")["used_memory_vm_functions"]) < MIB


@pytest.mark.parametrize("key_count", [0, 1])
def test_the_arguments_of_a_script_do_not_stay_in_memory(key_count: int) -> None:
    client = Harness("--memory-limit", "256mb").connect()
    script = "return #(KEYS[1] or ARGV[1])"
    assert client.ask("EVAL", script, key_count, bytes(4 * MIB)) == 4 * MIB
    client.harness.advance(200)
    assert int(client.info("memory")["used_memory_vm_eval"]) < MIB
    assert client.ask("EVAL", script, key_count, "word") == 4


def test_data_that_a_function_has_dropped_is_freed_when_memory_is_short() -> None:
    harness = Harness()
    client, memory = harness.connect(), limit_memory(harness, spare_bytes=30 * MIB)
    keep = "function(_, args) kept = string.rep('x', args[1]) end"
    client.ask("FUNCTION", "LOAD", f"#!lua name=cache\nlocal kept redis.register_function('keep', {keep})")
    for size_bytes in (2 * MIB, 0):
        assert client.ask("FCALL", "keep", 0, size_bytes) is None
        harness.advance(200)
    memory.base_bytes += 30 * MIB
    harness.advance(200)
    assert int(client.info("memory")["used_memory_vm_functions"]) < MIB


def test_a_write_with_many_arguments_needs_room_for_its_tables() -> None:
    harness = Harness("--notify-keyspace-events", "Kz")  # With notifications, ZADD cannot run in portions.
    client, words = harness.connect(), [word for number in range(50_000) for word in (1, b"%020d" % number)]
    limit_memory(harness, spare_bytes=2 * MIB)
    for name, fits in [("ZADD", False), ("RPUSH", True)]:
        client.ask("MULTI"), client.ask(name, "k", *words), client.ask("EXEC")
        assert client.ask("EXISTS", "k") == fits


@pytest.mark.parametrize("store", ["SUNIONSTORE {} k", "ZUNIONSTORE {} 1 k"])
def test_a_result_that_shares_its_members_must_fit_after_a_restart(store: str) -> None:
    client = Harness().connect()
    client.ask("SADD", "k", *[bytes([number]) * MIB for number in range(12)])
    limit_memory(client.harness, spare_bytes=0)
    assert names_the_limit(client.ask(*store.format("other").split()))
    assert client.ask(*store.format("k").split()) == 12


def test_a_replica_without_room_to_copy_a_shared_string_keeps_its_data() -> None:
    network, master, replica = pair()
    client = master.connect()
    client.ask("SET", "k", bytes(12 * MIB)), client.ask("COPY", "k", "shared")
    network.run(100)
    limit_memory(replica, spare_bytes=0)
    client.ask("APPEND", "k", "x")
    network.run(10)
    assert "OOM" in replica.node.state.replication.out_of_sync
    assert replica.node.state.keyspaces[0].get(b"k") == bytes(12 * MIB)


def test_an_allocation_that_numpy_reports_as_a_system_error_is_a_refusal(monkeypatch):
    def refuse(*_):
        harness.node.state.memory.guard_state = REFUSED
        raise SystemError("<built-in function where> returned NULL without setting an exception")

    harness = Harness("--memory-limit", "256mb")
    client = harness.connect()
    for number in range(20):
        assert client.ask("VADD", "v", "VALUES", 2, 1, number - 10, number, "BIN") == 1
    payload = client.ask("DUMP", "v")
    with monkeypatch.context() as patch:
        patch.setattr(codecs.np, "where", refuse)
        assert names_the_limit(client.ask("DUMP", "v"))
    assert client.ask("DUMP", "v") == payload
