"""Streams against Redis 8.8: generated calls that meet on few keys and groups, and how far groups lag.

`tests/differential/test_commands.py` mixes all commands and asks 7.0, which does some things otherwise. Here
only the commands on streams meet, so that groups, pending entries and deleted ones come together often. Nodes
are small, so that there are several.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import ClassVar

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule

from redoubt.resp.replies import OK, encode_command
from testbed.preloaded import server_process
from testbed.processes import PROCESS_TIMEOUT_S, Connection, ServerProcess, redis_process, until
from testbed.reference_servers import reference_program
from tests.differential.contexts import compare_in_every_context
from tests.differential.pair import Pair, converse, fresh_pair
from tests.differential.stream_extensions import (
    EXTENSION_SCRIPTS,
    EXTENSIONS,
    FUTURE_MS,
    IDEMPOTENT_SCRIPT,
    ONLY_RELEASED_MS,
)
from tests.differential.streams import (
    CONSUMERS,
    GROUPS,
    LAG_SCRIPT,
    STREAM,
    autoclaims,
    claims,
    comparable,
)
from tests.differential.vocabulary import Call

pytestmark = [pytest.mark.differential, pytest.mark.process]

STREAM_KEYS = [b"s", b"t"]
NODE_LIMITS = ("--stream-node-max-entries", "3", "--stream-node-max-bytes", "120")


@pytest.fixture(scope="module")
def servers() -> Iterator[tuple[ServerProcess, ServerProcess]]:
    program = reference_program("redis-8.8")
    with redis_process(*NODE_LIMITS, program=program) as judge, server_process(*NODE_LIMITS) as ours:
        yield judge, ours


def on_few_keys(argv: Call, key: bytes) -> Call:
    """Let a call be about one of two streams."""
    place = 2 if argv[0] in (b"XGROUP", b"XINFO") else 1
    if argv[0] in (b"XREAD", b"XREADGROUP"):
        place = argv.index(b"STREAMS") + 1
    return [*argv[:place], key, *argv[place + 1 :]]


def compare_exactly(pair: Pair, line: bytes) -> None:
    """Ask both for the same information; all of it must be equal that can be."""
    expected, found = pair.both(line.split())
    assert comparable(found, True) == comparable(expected, True), line


class Conversation(RuleBasedStateMachine):
    """Calls to both servers, one after the other; at the end both must hold the same streams."""

    pair: ClassVar[Pair]

    def __init__(self) -> None:
        super().__init__()
        self.pair.reset()
        for key in STREAM_KEYS:
            self.pair.compare("XGROUP", "CREATE", key, "g", "0", "MKSTREAM")
            for number in range(1, 6):
                self.pair.compare("XADD", key, f"{number}-1", "f", number, "g", "x")

    @rule(argv=st.one_of(*STREAM.values()), key=st.sampled_from(STREAM_KEYS))
    def ask(self, argv: Call, key: bytes) -> None:
        self.pair.compare(*on_few_keys(argv, key))

    @rule(argv=st.one_of(claims(CONSUMERS), autoclaims(CONSUMERS)), key=st.sampled_from(STREAM_KEYS))
    def claim(self, argv: Call, key: bytes) -> None:
        self.pair.compare(*on_few_keys(argv, key))

    @rule(argv=st.one_of(*EXTENSIONS.values()), key=st.sampled_from(STREAM_KEYS))
    def ask_extension(self, argv: Call, key: bytes) -> None:
        self.pair.compare(*on_few_keys(argv, key))

    @rule(argv=STREAM["xadd"], key=st.sampled_from(STREAM_KEYS))
    def add(self, argv: Call, key: bytes) -> None:
        self.pair.compare(*on_few_keys(argv, key))

    @rule(group=GROUPS, consumer=CONSUMERS, key=st.sampled_from(STREAM_KEYS), count=st.integers(1, 3))
    def deliver(self, group: bytes, consumer: bytes, key: bytes, count: int) -> None:
        self.pair.compare("XREADGROUP", "GROUP", group, consumer, "COUNT", count, "STREAMS", key, ">")

    @rule(key=st.sampled_from(STREAM_KEYS))
    def look(self, key: bytes) -> None:
        compare_exactly(self.pair, b"XINFO STREAM %s FULL COUNT 0" % key)
        compare_exactly(self.pair, b"XINFO GROUPS %s" % key)

    def teardown(self) -> None:
        self.pair.compare_contents(1)


def test_groups_lag_alike(servers: tuple[ServerProcess, ServerProcess]) -> None:
    pair = Pair(*servers)
    pair.reset()
    for line in LAG_SCRIPT.strip().splitlines():
        compare_exactly(pair, line.strip().encode())
    pair.close()


@pytest.mark.parametrize("resp", [2, 3])
def test_generated_calls_on_streams_are_answered_alike(
    servers: tuple[ServerProcess, ServerProcess], resp: int
) -> None:
    pair = Pair(*servers, resp)
    Conversation.pair = pair
    converse(Conversation, 80, 60)
    pair.close()


@pytest.mark.parametrize("name", EXTENSION_SCRIPTS)
def test_the_commands_of_redis_8_are_answered_alike_in_every_context(
    servers: tuple[ServerProcess, ServerProcess], name: str
) -> None:
    compare_in_every_context(servers, EXTENSION_SCRIPTS[name])


@pytest.mark.parametrize(
    "name", ["xackdel", "xcfgset", "xdelex", "xidmprecord", "xnack", "xreadgroup", "xtrim"]
)
def test_the_commands_are_declared_alike(servers: tuple[ServerProcess, ServerProcess], name: str) -> None:
    with fresh_pair(servers, 2) as pair:
        pair.compare("COMMAND", "INFO", name)


def test_idempotent_producers_are_tracked_alike(servers: tuple[ServerProcess, ServerProcess]) -> None:
    with fresh_pair(servers, 2) as pair:
        for line in IDEMPOTENT_SCRIPT.strip().splitlines():
            compare_exactly(pair, line.strip().encode())
            compare_exactly(pair, b"XINFO STREAM s")


def write_all_state(server: Connection) -> None:
    """Create streams with producers, with released entries, with both and with neither."""
    lines = [*IDEMPOTENT_SCRIPT.strip().splitlines(), "COPY s both", "COPY s t", "XGROUP CREATE t g 0"]
    for key in ("both", "released", "plain"):
        lines += [f"XADD {key} {FUTURE_MS + number}-1 f v" for number in range(1, 7)]
        lines += [f"XGROUP CREATE {key} g {FUTURE_MS}-99", f"XREADGROUP GROUP g c COUNT 5 STREAMS {key} >"]
        if key != "plain":
            lines += [f"XNACK {key} g FAIL IDS 2 {FUTURE_MS + 3}-1 {FUTURE_MS + 1}-1"]
        lines += [f"XACKDEL {key} g IDS 1 {FUTURE_MS + 4}-1", f"XACK {key} g {FUTURE_MS + 2}-1"]
        lines += [f"XTRIM {key} MAXLEN 0 ACKED"]
    for line in lines:
        server.ask(*line.split())


def stream_state(server: Connection, key: bytes) -> object:
    return comparable(server.ask("XINFO", "STREAM", key, "FULL", "COUNT", 0), True)


@pytest.mark.parametrize("step", [1, -1], ids=["from Redis", "to Redis"])
def test_dump_payloads_carry_the_state_of_redis_8(
    servers: tuple[ServerProcess, ServerProcess], step: int
) -> None:
    with fresh_pair(servers, 2) as pair:
        source, target = [pair.judge, pair.ours][::step]
        write_all_state(source)
        for key in source.ask("KEYS", "*"):
            assert target.ask("RESTORE", key, 0, source.ask("DUMP", key)) == OK
            assert stream_state(target, key) == stream_state(source, key)
        pair.compare("XREADGROUP", "GROUP", "g", "d", "CLAIM", ONLY_RELEASED_MS, "STREAMS", "both", ">")
        pair.compare("XADD", "s", "IDMP", "p", "c", "*", "f", "v")


def test_a_redis_8_master_is_replicated_exactly(servers: tuple[ServerProcess, ServerProcess]) -> None:
    with fresh_pair(servers, 2) as pair, server_process(*NODE_LIMITS) as replica:
        master, follower = pair.judge, replica.connect()
        master.ask("CONFIG", "SET", "repl-diskless-sync-delay", 0)
        follower.ask("REPLICAOF", "127.0.0.1", servers[0].port)
        until(lambda: b"master_link_status:up" in follower.ask("INFO", "replication"), "the full sync")
        write_all_state(master)
        master.ask("SET", "done", 1)
        until(lambda: follower.ask("EXISTS", "done") == 1, "the last write")
        assert b"sync_full:1\r" in master.ask("INFO", "stats")
        for key in set(master.ask("KEYS", "*")) - {b"done"}:
            assert stream_state(follower, key) == stream_state(master, key)


def test_deliveries_to_blocked_consumers_are_replicated() -> None:
    with server_process() as ours, redis_process() as replica:
        client, follower = ours.connect(), replica.connect()
        client.ask("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
        consumers = [ours.connect() for _ in range(3)]
        for number, consumer in enumerate(consumers):
            name = b"consumer %d" % number
            consumer.send(
                encode_command(
                    [
                        b"XREADGROUP",
                        b"GROUP",
                        b"g",
                        name,
                        b"COUNT",
                        b"2",
                        b"BLOCK",
                        b"0",
                        b"STREAMS",
                        b"s",
                        b">",
                    ]
                )
            )
        follower.ask("REPLICAOF", "127.0.0.1", ours.port)
        deadline = time.monotonic() + PROCESS_TIMEOUT_S
        while b"master_link_status:up" not in follower.ask("INFO", "replication"):
            assert time.monotonic() < deadline
            time.sleep(0.05)
        client.ask("MULTI")
        for number in range(3):
            client.ask("XADD", "s", "*", "n", number)
        client.ask("EXEC")
        client.ask("XADD", "s", "*", "n", 3)
        given = [[entry[1] for entry in consumer.read()[0][1]] for consumer in consumers]
        assert given == [[[b"n", b"0"], [b"n", b"1"]], [[b"n", b"2"]], [[b"n", b"3"]]]
        assert client.ask("WAIT", 1, 0) == 1
        for line in (b"XINFO GROUPS s", b"XPENDING s g - + 10", b"XRANGE s - +"):
            words = line.split()
            assert comparable(client.ask(*words), True) == comparable(follower.ask(*words), True)
