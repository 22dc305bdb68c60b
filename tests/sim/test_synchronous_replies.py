"""What the clients of a synchronous master see while a write is unconfirmed."""

from __future__ import annotations

import pytest

from redoubt.config.config import ConfigError
from redoubt.resp.replies import encode_command
from testbed.simulator.hosts import End
from testbed.simulator.world import World
from tests.sim.synchronous_shards import FSYNC

MASTER, REPLICA = "10.0.0.1", "10.0.0.2"
STANDALONE = {"cluster_enabled": "no", "protected_mode": "no", "repl_diskless_sync_delay": "0"}


def start(**config: str) -> World:
    """Start a synchronous master and its replica, without a cluster."""
    world = World(0)
    world.add(MASTER, synchronous_replicas="1", **STANDALONE, **config)
    world.add(REPLICA, replicaof=f"{MASTER} 6379", **STANDALONE)
    world.run(300)
    return world


def send(world: World, *commands: str, address: str = MASTER) -> End:
    """Send a pipeline on a new connection, and leave time for the replies."""
    client = world.connect(address)
    assert client is not None
    world.send(client, b"".join(encode_command(command.encode().split()) for command in commands))
    world.run(20)
    return client


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        (["SET other 1", "PING", "QUIT"], b"+OK\r\n+PONG\r\n+OK\r\n"),
        (["GET key"], b"$1\r\n1\r\n"),
        (["SETNX key 2"], b":0\r\n"),
        (["EXISTS other key"], b":1\r\n"),
        (["DBSIZE"], b":1\r\n"),
        (["KEYS *"], b"*1\r\n$3\r\nkey\r\n"),
        (["SCAN 0"], b"*2\r\n$1\r\n0\r\n*1\r\n$3\r\nkey\r\n"),
        (["MULTI", "INCR key", "EXEC"], b"+OK\r\n+QUEUED\r\n*1\r\n:2\r\n"),
        (["EVAL_RO return(redis.call('GET','key')) 1 other"], b"$1\r\n1\r\n"),
    ],
)
def test_replies_that_depend_on_a_write_wait_for_the_replica(commands: list[str], replies: bytes) -> None:
    world = start()
    world.freeze(REPLICA)
    writer, client = send(world, "SET key 1"), send(world, *commands)
    assert (writer.inbox, client.inbox, client.is_closed) == (b"", b"", False)
    world.thaw(REPLICA)
    world.run(20)
    assert (writer.inbox, client.inbox) == (b"+OK\r\n", replies)


@pytest.mark.parametrize("subcommand", ["LIST", "DUMP", "STATS"])
def test_a_library_stays_hidden_until_the_replica_has_it(subcommand: str) -> None:
    world = start()
    world.freeze(REPLICA)
    code = b"#!lua name=library\nredis.register_function('f', function() return 1 end)"
    world.send(send(world, "PING"), encode_command([b"FUNCTION", b"LOAD", code]))
    world.run(20)
    client = send(world, f"FUNCTION {subcommand}")
    assert client.inbox == b""
    world.thaw(REPLICA)
    world.run(20)
    assert b"librar" in client.inbox


def test_reads_of_other_keys_wait_only_for_a_write_without_keys() -> None:
    world = start()
    send(world, "SET other 1")
    world.freeze(REPLICA)
    send(world, "SET key 1")
    assert send(world, "GET other", "PING").inbox == b"$1\r\n1\r\n+PONG\r\n"
    send(world, "FLUSHALL")
    assert send(world, "GET other").inbox == b""


@pytest.mark.parametrize(
    ("commands", "ending"),
    [
        (["BLPOP jobs 0"], b"$3\r\njob\r\n"),
        (["SUBSCRIBE __keyspace@0__:jobs"], b"$5\r\nrpush\r\n"),
        (["HELLO 3", "CLIENT TRACKING ON", "LLEN jobs"], b"invalidate\r\n*1\r\n$4\r\njobs\r\n"),
        (["HELLO 3", "CLIENT TRACKING ON BCAST"], b"invalidate\r\n*1\r\n$4\r\njobs\r\n"),
    ],
)
def test_listeners_learn_of_a_write_only_after_the_replica(commands: list[str], ending: bytes) -> None:
    world = start(notify_keyspace_events="KA")
    listener = send(world, *commands)
    listener.inbox = b""
    world.freeze(REPLICA)
    send(world, "RPUSH jobs job")
    assert listener.inbox == b""
    world.thaw(REPLICA)
    world.run(20)
    assert listener.inbox.endswith(ending)


def test_an_unconfirmed_write_gets_no_reply_and_later_writes_are_refused() -> None:
    world = start()
    world.freeze(REPLICA)
    writer = send(world, "SET key 1")
    world.run(10_200)
    assert (writer.inbox, writer.is_closed) == (b"", True)
    refusal = b"-NOREPLICAS Synchronous replication is blocked: 0 of 1 required replicas are available\r\n"
    assert send(world, "SET other 1", "GET other").inbox == refusal + b"$-1\r\n"
    assert b"synchronous_state:blocked" in send(world, "INFO replication").inbox


def test_an_observer_confirms_nothing() -> None:
    world = start()
    world.freeze(REPLICA)
    writer, observer = send(world, "SET key 1"), send(world, "REPLCONF OBSERVER 1")
    for command in (b"PSYNC ? -1", b"REPLCONF ACK 1000000"):
        world.send(observer, encode_command(command.split()))
        world.run(200)
    assert b"state=online,offset=1000000" in send(world, "INFO replication").inbox
    assert writer.inbox == b""


@pytest.mark.parametrize(
    ("command", "outcome"),
    [("REPLICAOF 10.0.0.3 6379", (b"", True)), ("CONFIG SET synchronous-replicas 0", (b"+OK\r\n", False))],
)
def test_a_demotion_drops_held_replies_and_switching_off_sends_them(
    command: str, outcome: tuple[bytes, bool]
) -> None:
    world = start()
    world.freeze(REPLICA)
    writer = send(world, "SET key 1")
    assert send(world, command).inbox == b"+OK\r\n"
    assert (writer.inbox, writer.is_closed) == outcome


def test_a_full_buffer_delays_commands_and_disconnects_a_client_that_keeps_filling_it() -> None:
    world = start(synchronous_buffer_limit="1000")
    world.freeze(REPLICA)
    first, second = send(world, "SET first " + "x" * 1000), send(world, "SET second 1")
    assert b"db0:keys=1," in send(world, "INFO keyspace").inbox
    world.send(first, encode_command([b"ECHO", b"x" * 1000]))
    world.run(20)
    world.thaw(REPLICA)
    world.run(30)
    assert (first.inbox, first.is_closed, second.inbox) == (b"", True, b"+OK\r\n")


def test_with_fsync_a_replica_counts_only_once_it_has_an_aof() -> None:
    world = start(**FSYNC)
    writer = send(world, "SET key 1")
    assert writer.inbox == b""
    send(world, "CONFIG SET appendonly yes appendfsync always", address=REPLICA)
    world.run(1_100)
    assert writer.inbox == b"+OK\r\n"


@pytest.mark.parametrize(
    ("name", "value", "remedy"),
    [
        ("synchronous-fsync", "yes", "appendonly yes and appendfsync always"),
        ("synchronous-when-unavailable", "degrade", "cluster-enabled yes"),
        ("replica-read-only", "no", "replica-read-only yes"),
    ],
)
def test_unsafe_combinations_are_refused_by_name(name: str, value: str, remedy: str) -> None:
    assert send(start(), f"CONFIG SET {name} {value}").inbox.endswith(f"requires {remedy}\r\n".encode())
    with pytest.raises(ConfigError) as refused:
        start(**{name: value})
    assert refused.value.text.endswith(remedy)
