"""A master and a replica with `cluster-hidden yes` against a standalone Redis 8.8 master and its replica.

The calls are those from which a client could tell that a server belongs to a cluster.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import ExitStack, closing
from typing import Any

import pytest

from testbed.processes import ServerProcess, redis_process, until
from testbed.reference_servers import reference_program
from tests.redoubt.cluster.processes import Nodes

pytestmark = [pytest.mark.differential, pytest.mark.process]

Servers = tuple[ServerProcess, ServerProcess]

LINES = r"""
CLUSTER
CLUSTER NOTHING
CLUSTER SLOTS 1
READONLY
READWRITE
ASKING
INFO cluster
CONFIG GET cluster-enabled
CONFIG GET CLUSTER-ENABLE?
CONFIG GET databases
SENTINEL MASTERS
TRIMSLOTS RANGES 1 0 1
HOTKEYS START METRICS 1 CPU SLOTS 1 1
SELECT 9
MGET a b
DEL a b
SWAPDB 1 2
SPUBLISH a b
PUBSUB SHARDNUMSUB a b
EVAL "return redis.pcall('CLUSTER', 'INFO')" 0
EVAL "redis.pcall('REDOUBT', 'STATUS') return redis.pcall('CLUSTER', 'SLOTS')" 0
EVAL "#!lua flags=no-cluster,no-writes\nreturn redis.call('MGET', 'a', 'b')" 0
MULTI
CLUSTER SLOTS
READONLY
MGET a b
EXEC
""".strip().splitlines()


def ask(server: ServerProcess, *words: str) -> Any:
    with closing(server.connect()) as connection:
        return connection.ask(*words)


@pytest.fixture(scope="module")
def roles() -> Iterator[dict[str, Servers]]:
    with ExitStack() as stack:
        nodes = Nodes(stack, "--cluster-protocol", "no")
        nodes.start("ours", "ours")
        nodes.meet(1)
        nodes.follow(1, 0)
        for server in nodes.all:
            ask(server, "CONFIG", "SET", "cluster-hidden", "yes")
        program = reference_program("redis-8.8")
        master = stack.enter_context(redis_process("--repl-diskless-sync-delay", "0", program=program))
        replica = stack.enter_context(
            redis_process("--replicaof", "127.0.0.1", str(master.port), program=program)
        )
        until(lambda: b"master_link_status:up" in ask(replica, "INFO"), "the replica is in sync")
        yield {"master": (master, nodes.all[0]), "replica": (replica, nodes.all[1])}


@pytest.fixture(params=["master", "replica"])
def servers(roles: dict[str, Servers], request: pytest.FixtureRequest) -> Servers:
    return roles[request.param]


def subcommand_calls(server: ServerProcess) -> list[list[str]]:
    """Return a call with the right number of arguments for each CLUSTER subcommand."""
    [container] = ask(server, "COMMAND", "INFO", "CLUSTER")
    return [[*one[0].decode().split("|"), *["1"] * (abs(one[1]) - 2)] for one in container[-1]]


@pytest.mark.parametrize("resp", [2, 3])
def test_probes_get_the_replies_of_a_standalone_redis(servers: Servers, resp: int) -> None:
    calls = [[word.replace(r"\n", "\n") for word in shlex.split(line)] for line in LINES]
    with closing(servers[0].connect()) as redis, closing(servers[1].connect()) as ours:
        redis.ask("HELLO", resp)
        ours.ask("HELLO", resp)
        replies = [(one, redis.ask(*one), ours.ask(*one)) for one in (*subcommand_calls(servers[0]), *calls)]
    assert [one for one in replies if one[1] != one[2]] == []


def test_subcommands_that_redis_lacks_are_refused_too(roles: dict[str, Servers]) -> None:
    servers = roles["master"]
    refusal = ask(servers[0], "CLUSTER", "SLOTS")
    calls = [*subcommand_calls(servers[1]), ["CLUSTERSCAN", "0"]]
    assert [one for one in calls if ask(servers[1], *one) != refusal] == []


def test_hello_role_and_info_describe_the_same_deployment(servers: Servers) -> None:
    def description(server: ServerProcess) -> list[Any]:
        hello, role = ask(server, "HELLO"), ask(server, "ROLE")
        names = (
            b"redis_mode:",
            b"role:",
            b"connected_slaves:",
            b"master_link_status:",
            b"slave_read_only:",
            b"cluster_enabled:",
        )
        lines = sorted(one for one in ask(server, "INFO").splitlines() if one.startswith(names))
        has_master = bool(ask(server, "CONFIG", "GET", "replicaof")[1])
        return [hello[hello.index(b"mode") :][:4], role[0], len(role), lines, has_master]

    assert description(servers[1]) == description(servers[0])


def test_info_has_no_cluster_field_that_redis_lacks(servers: Servers) -> None:
    redis, ours = ({line.partition(b":")[0] for line in ask(one, "INFO").splitlines()} for one in servers)
    assert [name for name in ours - redis if b"cluster" in name.lower()] == []
