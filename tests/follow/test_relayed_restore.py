"""A RESTORE payload reaches the target in the listpack form that the target reads. See `back_lengths`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import Any, Final

import pytest

from devcluster import commits
from redoubt.resp.replies import OK
from testbed.follow import following
from testbed.ports import free_port
from testbed.process_cluster import AT_ONCE, HOST, address, ask, cluster, owner
from testbed.processes import WAIT_MS_MAX, ServerProcess, redis_process
from testbed.reference_servers import REFERENCE_SERVERS, reference_program

pytestmark = pytest.mark.process

TEXT: Final = b"x" * 16378
LARGE_LISTPACKS: Final = tuple(
    word for kind in ("hash", "set", "zset") for word in (f"--{kind}-max-listpack-value", "20000")
)
# For each key: the command that writes it, the command that reads it, and the reply.
VALUES: Final[dict[str, tuple[list[Any], list[Any], list[Any]]]] = {
    "stream": (
        ["XADD", "1-1", "a", TEXT, "b", "c"],
        ["XRANGE", "-", "+"],
        [[b"1-1", [b"a", TEXT, b"b", b"c"]]],
    ),
    "list": (["RPUSH", "a", "b", "c"], ["LRANGE", 0, -1], [b"a", TEXT, b"c"]),
    "hash": (["HSET", "a", TEXT, "b", "c"], ["HMGET", "a", "b"], [TEXT, b"c"]),
    "set": (["SADD", TEXT, "b"], ["SMISMEMBER", TEXT, "b"], [1, 1]),
    "zset": (["ZADD", 1, TEXT, 2, "b"], ["ZRANGE", 0, -1], [TEXT, b"b"]),
}


@contextmanager
def running(name: str, *directives: str) -> Iterator[ServerProcess]:
    """Run a reference server, or the Redoubt release of a commit."""
    if name in REFERENCE_SERVERS:
        command = [reference_program(name)]
    else:  # PYTHONPATH leads to today's sources.
        program = commits.build(name) / commits.ENVIRONMENT / "bin" / "redoubt-server"
        command = ["env", "-u", "PYTHONPATH", str(program)]
    server = ServerProcess(command, (*AT_ONCE, *directives), free_port())
    try:
        yield server
    finally:
        server.clean()


def write_values(server: ServerProcess, prefix: str) -> None:
    ask(server, "CONFIG", "SET", "list-max-listpack-size", -5)
    for key, ((name, *words), _, _) in VALUES.items():
        ask(server, name, prefix + key, *words)
    assert ask(server, "LSET", prefix + "list", 1, TEXT) == OK


def assert_has_values(server: ServerProcess, prefix: str) -> None:
    for key, (_, (name, *words), reply) in VALUES.items():
        is_equal = ask(server, name, prefix + key, *words) == reply  # pytest would print 16 KiB strings.
        assert is_equal, prefix + key


@pytest.mark.parametrize(
    ("source_name", "target_name"),
    [
        ("valkey-9", "e5de73c"),
        ("redis-8.0", "redis-8.8"),
        pytest.param("redis-8.8", "9e8ae098", marks=pytest.mark.proof),
        pytest.param("redis-8.8", "redis-7.0", marks=pytest.mark.proof),
        pytest.param("valkey-8.1", "valkey-9", marks=pytest.mark.proof),
    ],
)
def test_restored_and_copied_keys_are_readable(source_name: str, target_name: str) -> None:
    with (
        running(source_name, *LARGE_LISTPACKS) as source,
        running(target_name) as target,
        following(address(source), target) as follow,
        closing(source.connect()) as connection,
    ):
        follow.wait_until_following()
        ask(target, "ACL", "SETUSER", "default", "-copy")  # The follower then copies the key with DUMP.
        write_values(source, "")
        for key in VALUES:
            assert connection.ask("RESTORE", f"restored:{key}", 0, connection.ask("DUMP", key)) == OK
        connection.ask("SET", "restored", 1)
        follow.wait_for(lambda: ask(target, "EXISTS", "restored"), "the restored keys")
        assert_has_values(target, "restored:")
        for key in VALUES:
            connection.ask("COPY", key, f"copied:{key}")
        follow.wait_for(lambda: ask(target, "EXISTS", "copied:zset"), "the copied keys")
        assert_has_values(target, "copied:")
        assert follow.cut_over()["refusedCommands"] == ["COPY"]


def test_keys_that_migrate_between_source_shards_are_readable() -> None:
    start = partial(redis_process, *LARGE_LISTPACKS, program=reference_program("valkey-9"))
    with cluster(3, start=start) as source, running("e5de73c") as target:
        giver = owner(source, b"a")
        taker = next(one for one in source if one is not giver)
        slot = ask(giver, "CLUSTER", "KEYSLOT", "a")
        write_values(giver, "{a}")
        with following(address(giver), target) as follow:
            follow.wait_until_following()
            ask(taker, "CLUSTER", "SETSLOT", slot, "IMPORTING", ask(giver, "CLUSTER", "MYID"))
            ask(giver, "CLUSTER", "SETSLOT", slot, "MIGRATING", ask(taker, "CLUSTER", "MYID"))
            ask(target, "CONFIG", "RESETSTAT")
            keys = ["{a}" + key for key in VALUES]
            assert ask(giver, "MIGRATE", HOST, taker.port, "", 0, WAIT_MS_MAX, "COPY", "KEYS", *keys) == OK
            follow.wait_for(lambda: "is being migrated" in follow.status().get("trouble", ""), "the wait")
            assert b"cmdstat_restore" in ask(target, "INFO", "commandstats")
            assert_has_values(target, "{a}")
