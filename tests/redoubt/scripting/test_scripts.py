"""Scripts as units of writing: what is propagated, what is refused where, what blocks no more."""

from __future__ import annotations

import gc
import hashlib
from contextlib import closing
from typing import Any

import pytest

from redoubt.command_table.gates import GATE_DISK, GATE_MIN_REPLICAS, GATE_REPLICA, GATE_STALE
from redoubt.resp.replies import ErrorReply, SimpleString, encode_command
from redoubt.scripting.results import NESTING_MAX
from redoubt.scripting.scripts import EVICTABLE_SCRIPTS_MAX
from testbed.processes import server_process
from tests.redoubt.cluster.test_routing import HALF, node
from tests.redoubt.commands.recorded import Recorded
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import Network, follow, replication_of
from tests.redoubt.replication.test_units import history

ONE = "return redis.call('SET', KEYS[1], ARGV[1])"


def propagated(recorded: Recorded, *words: Any) -> list[str]:
    recorded.propagation.lines.clear()
    recorded.client.ask(*words)
    return list(recorded.propagation.lines)


def test_effects_are_propagated_and_never_the_script() -> None:
    recorded = Recorded()
    assert propagated(recorded, "EVAL", ONE, 1, "k", "v") == ["SET k v"]
    assert propagated(recorded, "EVAL", "return redis.call('get', 'k')", 0) == []
    two = "redis.call('sadd', 's', 'm') redis.call('incr', 'n') redis.call('spop', 's')"
    assert propagated(recorded, "EVAL", two, 0) == ["sadd s m", "incr n", "SREM s m"]


def test_writes_before_a_script_error_stay_and_are_propagated() -> None:
    recorded = Recorded()
    lines = propagated(recorded, "EVAL", "redis.call('set', 'a', 1) redis.call('incr', 'a', 'b')", 0)
    assert lines == ["set a 1"]
    assert recorded.ask("GET a") == b"1"


def test_replication_can_be_switched_off_and_on() -> None:
    recorded = Recorded()
    script = (
        "redis.set_repl(redis.REPL_NONE) redis.call('set', 'a', 1) redis.set_repl(redis.REPL_ALL) "
        "redis.call('set', 'b', 1) redis.set_repl(redis.REPL_AOF) redis.call('set', 'c', 1)"
    )
    assert propagated(recorded, "EVAL", script, 0) == ["set b 1"]
    assert recorded.client.ask("MGET", "a", "b", "c") == [b"1", b"1", b"1"]
    assert recorded.propagates("SET a 2") == ["SET a 2"]


@pytest.mark.process
def test_writes_that_a_script_sends_only_to_the_aof_survive_a_restart() -> None:
    script = (
        "redis.set_repl(redis.REPL_AOF) redis.call('set', 'logged', 1) "
        "redis.set_repl(redis.REPL_NONE) redis.call('set', 'temporary', 1)"
    )
    with server_process("--appendonly", "yes") as server:
        with closing(server.connect()) as client:
            assert client.ask("EVAL", script, 0) is None
        server.terminate()
        server.start()
        with closing(server.connect()) as client:
            assert client.ask("KEYS", "*") == [b"logged"]


def test_script_writes_are_propagated_with_their_database() -> None:
    recorded = Recorded()
    script = (
        "redis.call('select', 3) redis.call('set', 'a', 1) redis.call('select', 0) redis.call('set', 'b', 1)"
    )
    assert propagated(recorded, "EVAL", script, 0) == ["3: set a 1", "set b 1"]
    assert recorded.client.ask("EXISTS", "a", "b") == 1


def test_a_script_inside_multi_belongs_to_the_transaction() -> None:
    recorded = Recorded()
    client = recorded.client
    client.ask("MULTI")
    assert client.ask("EVAL", ONE, 1, "k", "v") == SimpleString(b"QUEUED")
    client.ask("EVAL", "return redis.call('nope')", 0)
    reply = client.ask("EXEC")
    assert isinstance(reply, list) and reply[0] == SimpleString(b"OK") and isinstance(reply[1], ErrorReply)
    assert client.ask("GET", "k") == b"v"


def test_scripts_never_block_and_wake_blocked_clients() -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("XADD", "stream", "1-1", "f", "v")
    read = "return redis.call('xread', 'block', 0, 'streams', 'stream', '1-1')"
    assert client.ask("EVAL", read, 0) is None
    assert client.ask("EVAL", "return redis.call('blpop', 'none', 0)", 0) is None
    waiter = harness.connect()
    waiter.send(b"BLPOP list 0\r\n")
    assert (
        client.ask("EVAL", "redis.call('rpush', 'list', 'a', 'b') return redis.call('llen', 'list')", 0) == 2
    )
    assert waiter.replies() == [[b"list", b"a"]]


@pytest.mark.parametrize(
    ("gate", "text"),
    [
        (GATE_REPLICA, b"READONLY You can't write against a read only replica."),
        (GATE_MIN_REPLICAS, b"NOREPLICAS Not enough good replicas to write."),
        (GATE_DISK, b"MISCONF"),
    ],
)
def test_where_writes_are_refused_a_script_may_still_read(gate: int, text: bytes) -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("SET", "k", "v")
    harness.node.state.set_gate(gate, True)
    assert client.ask("EVAL", "return redis.call('get', 'k')", 0) == b"v"
    assert client.ask("EVAL", "#!lua flags=no-writes\nreturn redis.call('get', 'k')", 0) == b"v"
    for script in (ONE, "#!lua\nreturn 1"):
        reply = client.ask("EVAL", script, 1, "k", "w")
        assert isinstance(reply, ErrorReply) and reply.text.startswith(text), reply


def test_a_stale_replica_runs_only_allow_stale_scripts() -> None:
    harness = Harness()
    client = harness.connect()
    harness.node.state.set_gate(GATE_STALE, True)
    for script in ("return 1", "#!lua\nreturn 1"):
        reply = client.ask("EVAL", script, 0)
        assert isinstance(reply, ErrorReply) and reply.text.startswith(b"MASTERDOWN")
    assert client.ask("EVAL", "#!lua flags=allow-stale,no-writes\nreturn 1", 0) == 1
    reply = client.ask("EVAL", "#!lua flags=allow-stale,no-writes\nreturn redis.call('get', 'k')", 0)
    assert isinstance(reply, ErrorReply)
    assert reply.text.startswith(b"ERR Can not execute the command on a stale replica")


def test_memory_is_asked_for_before_the_first_write_only() -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("SET", "big", "x" * 100_000)
    client.ask("CONFIG", "SET", "maxmemory", "1000")
    assert client.ask("EVAL", "return redis.call('strlen', 'big')", 0) == 100_000
    reply = client.ask("EVAL", ONE, 1, "k", "v")
    assert isinstance(reply, ErrorReply) and reply.text.startswith(b"OOM command not allowed")
    # DEL needs no memory; once something is written, the script is not stopped in the middle.
    script = "redis.call('del', 'none') return redis.call('set', 'k', 'v')"
    assert client.ask("EVAL", script, 0) == SimpleString(b"OK")
    reply = client.ask("EVAL", "#!lua\nreturn 1", 0)
    assert isinstance(reply, ErrorReply) and reply.text.startswith(b"OOM")
    assert client.ask("EVAL", "#!lua flags=allow-oom\nreturn redis.call('set', 'k', 'w')", 0) == SimpleString(
        b"OK"
    )


@pytest.mark.parametrize("restriction", ["CONFIG SET maxmemory 1", "CLIENT PAUSE 60000 WRITE"])
def test_no_writes_scripts_and_functions_run_while_writes_are_restricted(restriction: str) -> None:
    harness = Harness()
    admin, client = harness.connect(), harness.connect()
    admin.ask("SET", "k", "v")
    reader = "function(keys) return redis.call('get', keys[1]) end"
    registration = (
        f"redis.register_function{{function_name='read', callback={reader}, flags={{'no-writes'}}}}"
    )
    assert admin.ask("FUNCTION", "LOAD", f"#!lua name=readers\n{registration}") == b"readers"
    assert admin.ask(*restriction.split()) == SimpleString(b"OK")
    assert client.ask("EVAL", "#!lua flags=no-writes\nreturn redis.call('get', KEYS[1])", 1, "k") == b"v"
    assert client.ask("FCALL", "read", 1, "k") == b"v"
    assert client.ask("FCALL_RO", "read", 1, "k") == b"v"


def test_the_user_of_the_caller_may_do_no_more_in_a_script() -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("SET", "other", "v")
    client.ask("ACL", "SETUSER", "eve", "on", "nopass", "~own*", "+eval", "+get", "+set", "+acl|whoami")
    client.ask("AUTH", "eve", "x")
    assert client.ask("EVAL", "return redis.call('set', 'own1', 'v')", 0) == SimpleString(b"OK")
    reply = client.ask("EVAL", "return redis.call('get', 'other')", 0)
    assert isinstance(reply, ErrorReply)
    assert reply.text.startswith(b"ERR ACL failure in script: No permissions to access a key script: ")
    reply = client.ask("EVAL", "return redis.call('del', 'own1')", 0)
    assert isinstance(reply, ErrorReply)
    assert b"User eve has no permissions to run the 'del' command" in reply.text
    script = "return {redis.acl_check_cmd('get', 'own1'), redis.acl_check_cmd('get', 'other')}"
    assert client.ask("EVAL", script, 0) == [1, None]


def test_a_restriction_applies_to_a_script_later_in_the_same_transaction() -> None:
    client = Harness().connect()
    client.ask("MULTI")
    client.ask("ACL", "SETUSER", "default", "-get")
    client.ask("EVAL", "return redis.call('get', 'k')", 0)
    assert client.ask("EXEC")[1].text.startswith(b"ERR ACL failure in script: ")


def test_more_arguments_than_the_stack_of_lua_holds() -> None:
    client = Harness().connect()
    words = [b"%d" % number for number in range(20_000)]
    reply = client.ask("EVAL", "return {#KEYS, #ARGV, KEYS[1], ARGV[10000]}", 10_000, *words)
    assert reply == [10_000, 10_000, b"0", b"19999"]
    client.ask("RPUSH", "list", *words)
    assert client.ask("EVAL", "return redis.call('lrange', 'list', 0, -1)", 0) == words
    assert client.ask("EVAL", "return #redis.call('lrange', 'list', 0, -1)", 0) == 20_000


def test_a_result_that_contains_itself_ends_somewhere() -> None:
    client = Harness().connect()
    data = client.send(encode_command([b"EVAL", b"local t = {} t[1] = t return t", b"0"]))
    assert data == b"*1\r\n" * NESTING_MAX + b"-ERR reached lua stack limit\r\n"


def test_script_show_returns_the_source_of_a_cached_script() -> None:
    client = Harness().connect()
    source = b"#!lua flags=no-writes\nreturn 1"
    sha = client.ask("SCRIPT", "LOAD", source)
    assert client.ask("SCRIPT", "SHOW", sha) == client.ask("SCRIPT", "SHOW", sha.upper()) == source
    client.ask("SCRIPT", "FLUSH")
    assert client.ask("SCRIPT", "SHOW", sha) == ErrorReply(b"NOSCRIPT No matching script.")


def test_the_script_keeps_its_moment() -> None:
    harness = Harness()
    client = harness.connect()
    client.ask("EVAL", "redis.call('set', 'k', 'v', 'px', 5)", 0)
    assert client.ask("PTTL", "k") == 5


def test_a_cluster_knows_only_its_own_keys() -> None:
    client = node(HALF)  # bar and hello are ours, foo is not
    assert client.ask("EVAL", ONE, 1, "bar", "v") == SimpleString(b"OK")
    reply = client.ask("EVAL", ONE, 1, "foo", "v")
    assert isinstance(reply, ErrorReply) and reply.text.startswith(b"MOVED 12182")
    assert client.ask("EVAL", ONE, 2, "bar", "hello") == ErrorReply(
        b"CROSSSLOT Keys in request don't hash to the same slot"
    )
    reply = client.ask("EVAL", "return redis.call('get', 'foo')", 0)
    assert isinstance(reply, ErrorReply)
    assert reply.text.startswith(b"ERR Script attempted to access a non local key in a cluster node")
    reply = client.ask("EVAL", "return redis.call('mget', 'bar', 'hello')", 0)
    assert isinstance(reply, ErrorReply)
    assert reply.text.startswith(b"ERR Script attempted to access keys that do not hash to the same slot")


def test_a_script_with_a_shebang_keeps_to_one_slot() -> None:
    client = node(HALF)
    several = "redis.call('get', 'bar') return redis.call('get', 'hello')"
    assert client.ask("EVAL", several, 0) is None
    reply = client.ask("EVAL", "#!lua\n" + several, 0)
    assert isinstance(reply, ErrorReply) and b"do not hash to the same slot" in reply.text
    reply = client.ask("EVAL", "#!lua\nreturn redis.call('get', 'hello')", 1, "bar")
    assert isinstance(reply, ErrorReply) and b"do not hash to the same slot" in reply.text
    assert client.ask("EVAL", "#!lua flags=allow-cross-slot-keys\n" + several, 0) is None
    reply = client.ask("EVAL", "#!lua flags=no-cluster\nreturn 1", 0)
    assert reply == ErrorReply(b"ERR Can not run script on cluster, 'no-cluster' flag is set.")


def test_script_writes_are_replicated_as_one_transaction() -> None:
    network = Network()
    master, replica = network.add(7001), network.add(7002)
    follow(network, replica, 7001)
    client = master.connect()
    client.ask("SET", "a", "1")
    start = replication_of(master).offset
    client.ask("EVAL", "redis.call('set', 'a', 2) return redis.call('get', 'a')", 0)
    client.ask("EVAL", "redis.call('set', 'a', 3) redis.call('set', 'b', 3) error('x')", 0)
    client.ask("EVAL", "return redis.call('get', 'a')", 0)
    assert history(master, start) == ["set a 2", "MULTI", "set a 3", "set b 3", "EXEC"]
    network.settle()
    reader = replica.connect()
    assert reader.ask("EVAL", "return redis.call('mget', 'a', 'b')", 0) == [b"3", b"3"]
    reply = reader.ask("EVAL", "return redis.call('set', 'a', 4)", 0)
    assert isinstance(reply, ErrorReply) and reply.text.startswith(b"READONLY")


def test_a_flush_frees_the_lua_state_without_the_collector():
    """What has lived for long is never collected: forty seconds of flushes left fifty states behind."""

    def states() -> int:
        return sum(type(one).__name__ in ("LuaRuntime", "Interpreter") for one in gc.get_objects())

    client = Harness().connect()
    gc.collect()
    gc.disable()
    try:
        before = states()
        for _ in range(5):
            client.ask("EVAL", "return redis.call('SET', 'k', cjson.encode({1})) ", 0)
            code = "#!lua name=a\nredis.register_function('f', function() return 1 end)"
            client.ask("FUNCTION", "LOAD", code)
            client.ask("FCALL", "f", 0)
            client.ask("EVAL", "pcall(bit.tobit, 'x'); return redis.call('NO-SUCH-COMMAND')", 0)
            client.ask("SCRIPT", "FLUSH")
            client.ask("FUNCTION", "FLUSH")
        assert states() == before
    finally:
        gc.enable()


@pytest.mark.parametrize(
    ("number", "text"),
    [
        ("0.1", b"0.1"),
        ("1700000000.123", b"1700000000.123"),
        ("1e-7", b"1e-7"),
        ("1e17", b"100000000000000000"),
        ("-2^62", b"-4611686018427387904"),
        ("2^63", b"9223372036854776000"),
        ("-tonumber('0')", b"0"),
    ],
)
def test_a_number_argument_has_the_text_of_redis_8(number: str, text: bytes) -> None:
    assert Harness().connect().ask("EVAL", f"return redis.call('ECHO', {number})", 0) == text


def test_the_cache_evicts_the_least_recently_used_scripts_of_eval() -> None:
    client = Harness().connect()
    loaded, used, unused = b"return 'loaded'", b"return 'used'", b"return 'unused'"
    shas = [hashlib.sha1(text).hexdigest() for text in (loaded, used, unused)]
    for text in (loaded, used, unused):
        client.ask("EVAL", text, 0)
    client.ask("SCRIPT", "LOAD", loaded)
    for number in range(EVICTABLE_SCRIPTS_MAX):
        assert client.ask("EVAL", f"return {number}", 0) == number
        assert client.ask("EVALSHA", shas[1], 0) == b"used"
    assert client.ask("SCRIPT", "EXISTS", *shas) == [1, 1, 0]
    lines = client.ask("INFO", "memory", "stats").decode().splitlines()
    assert f"number_of_cached_scripts:{EVICTABLE_SCRIPTS_MAX + 1}" in lines
    assert "evicted_scripts:2" in lines
    assert client.ask("EVAL", unused, 0) == b"unused"
