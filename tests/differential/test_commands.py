"""Every command against a real redis-server: equal values, equal errors, equal types, in RESP2 and RESP3.

Three ways of asking: directed scripts (`tests.differential.scripts`) for what is known to be delicate, a
state machine that lets generated calls meet on a few keys (`tests.differential.words`), and what holds for
every command of the table by itself (the number of its arguments, its declaration in COMMAND INFO). Seeds
are fixed, so that a failure is the same everywhere.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any, ClassVar

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule

import redoubt.node  # noqa: F401 - imports, and so declares, every command of a node
from redoubt.command_table.declare import MODULE, ROWS
from testbed.processes import ServerProcess, redis_process
from testbed.reference_servers import reference_program
from tests.differential.hash_fields import HASH_FIELDS
from tests.differential.pair import Pair, converse, fresh_pair
from tests.differential.scripts import SCRIPTS
from tests.differential.vocabulary import KEYS, PATTERNS, VALUES, Call
from tests.differential.words import COMMANDS

pytestmark = [
    pytest.mark.differential,
    pytest.mark.process,
]

# Commands of the table that are not compared here, and why.
# With several clients, in test_blocking.py.
BLOCKING_POPS = {"blmove", "blmpop", "blpop", "brpop", "brpoplpush", "bzmpop", "bzpopmax", "bzpopmin"}
SCAN_IS_COMPARED_AS_A_WHOLE = {"scan"}
# Redis 7.0 does not have it: tests/redoubt/persist/test_append_log.py.
UNKNOWN_TO_THE_JUDGE = {"waitaof"}
# In test_conditional_strings.py.
UNKNOWN_TO_THE_JUDGE |= {"delex", "delifeq", "digest", "increx", "msetex"}
# In test_streams.py.
UNKNOWN_TO_THE_JUDGE |= {"xackdel", "xcfgset", "xdelex", "xidmprecord", "xnack"}
GROUPS_COMPARED = {
    *("string", "generic", "hash", "set", "list", "sorted-set", "stream", "bitmap", "hyperloglog", "geo"),
}
# The reference servers have no modules except for vector sets.
OWN_COMMANDS = {"redoubt", "vload"} | {
    name.decode() for name, row in ROWS.items() if row.flags & MODULE and not name.startswith(b"v")
}
DATABASE_COMMANDS = {"dbsize", "flushall", "flushdb", "swapdb"}


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("name", SCRIPTS)
def test_script_is_answered_alike(servers: tuple[ServerProcess, ServerProcess], name: str, resp: int) -> None:
    with fresh_pair(servers, resp) as pair:
        for line in SCRIPTS[name].strip().splitlines():
            pair.compare(*shlex.split(line))
        pair.compare_contents()


class Conversation(RuleBasedStateMachine):
    """Generated calls to both servers, one after the other; at the end both must hold the same data."""

    pair: ClassVar[Pair]

    def __init__(self) -> None:
        super().__init__()
        self.pair.reset()

    @rule(argv=st.one_of(*COMMANDS.values()))
    def ask(self, argv: Call) -> None:
        self.pair.compare(*argv)

    @rule(keys=st.lists(KEYS, min_size=1, max_size=4), value=VALUES)
    def fill(self, keys: list[bytes], value: bytes) -> None:
        for key in keys:
            self.pair.compare("SET", key, value)

    @rule(database=st.sampled_from([0, 0, 1]))
    def select(self, database: int) -> None:
        self.pair.compare("SELECT", database)

    @rule(pattern=PATTERNS, count=st.sampled_from([1, 3, 10, 1000]))
    def scan_everything(self, pattern: bytes, count: int) -> None:
        options: list[Any] = ["MATCH", pattern, "COUNT", count]
        expected, found = (scan_all(connection, options) for connection in (self.pair.judge, self.pair.ours))
        assert expected == found, f"SCAN {options}: Redis finds {expected}, we find {found}"

    def teardown(self) -> None:
        self.pair.compare_contents()


@pytest.mark.parametrize("resp", [2, 3])
def test_generated_calls_are_answered_alike(servers: tuple[ServerProcess, ServerProcess], resp: int) -> None:
    with fresh_pair(servers, resp) as pair:
        Conversation.pair = pair
        converse(Conversation, 60)


@pytest.fixture(scope="module")
def references(servers: tuple[ServerProcess, ServerProcess]) -> Iterator[list[ServerProcess]]:
    """The reference servers, oldest first."""
    with (
        redis_process(program=reference_program("redis-8.0")) as redis,
        redis_process(program=reference_program("valkey-9")) as valkey,
        redis_process(program=reference_program("redis-8.8")) as newest,
    ):
        yield [servers[0], redis, valkey, newest]


def has_command(server: ServerProcess, name: str) -> bool:
    with closing(server.connect()) as connection:
        return bool(connection.ask("COMMAND", "INFO", name) != [None])


def test_only_redoubts_own_commands_lack_a_reference(references: list[ServerProcess]) -> None:
    names = {name.decode() for name in ROWS}
    lacking = {name for name in names if not any(has_command(one, name) for one in references)}
    assert lacking == OWN_COMMANDS


@pytest.mark.parametrize("name", sorted({name.decode() for name in ROWS} - OWN_COMMANDS))
def test_wrong_number_of_arguments_is_refused_alike(
    servers: tuple[ServerProcess, ServerProcess], references: list[ServerProcess], name: str
) -> None:
    row = ROWS[name.encode()]
    reference = next(one for one in references if has_command(one, name))
    with fresh_pair((reference, servers[1]), 2) as pair:
        if row.argc_min > 1:
            pair.compare(name)
        if row.argc_max < 64:
            pair.compare(name, *["x"] * row.argc_max)


def test_scan_returns_each_of_many_keys_on_both(servers: tuple[ServerProcess, ServerProcess]) -> None:
    with fresh_pair(servers, 2) as pair:
        keys = [b"key:%d" % number for number in range(5000)]
        for connection in (pair.judge, pair.ours):
            connection.ask("MSET", *[word for key in keys for word in (key, b"v")])
        pair.compare("DBSIZE")
        for options in ([], ["COUNT", 1000], ["MATCH", "*7*"], ["TYPE", "string"]):
            assert scan_all(pair.judge, options) == scan_all(pair.ours, options)


def test_keys_expire_alike(servers: tuple[ServerProcess, ServerProcess]) -> None:
    with fresh_pair(servers, 2) as pair:
        pair.compare("SET", "k", "v", "PX", 60)
        pair.compare("SET", "forever", "v")
        time.sleep(0.1)  # the one thing that no fake clock can do for a real server
        for words in (
            "GET k",
            "EXISTS k",
            "TTL k",
            "TYPE k",
            "INCR k",
            "TTL k",
            "KEYS *",
            "PEXPIRE k 60",
        ):
            pair.compare(*words.split())
        time.sleep(0.1)
        for words in (
            "SET k new XX",
            "SET k new NX GET",
            "GETEX k PERSIST",
            "APPEND k x",
            "PEXPIRE k 60",
        ):
            pair.compare(*words.split())
        time.sleep(0.1)
        for words in ("RENAME k x", "COPY k x", "PERSIST k", "DEL k", "DBSIZE", "RANDOMKEY"):
            pair.compare(*words.split())


def test_every_command_of_the_groups_is_compared() -> None:
    of_groups = {
        name.decode() for name, row in ROWS.items() if row.documentation.group in GROUPS_COMPARED
    } | DATABASE_COMMANDS
    compared = (
        set(COMMANDS) | SCAN_IS_COMPARED_AS_A_WHOLE | set(HASH_FIELDS) | BLOCKING_POPS | UNKNOWN_TO_THE_JUDGE
    )
    assert of_groups - compared == set()


def scan_all(connection: Any, options: list[Any]) -> set[bytes]:
    """Run a whole iteration; return the keys."""
    cursor = b"0"
    found: set[bytes] = set()
    for _ in range(100_000):
        cursor, keys = connection.ask("SCAN", cursor, *options)
        found.update(keys)
        if cursor == b"0":
            return found
    raise AssertionError("the iteration does not end")
