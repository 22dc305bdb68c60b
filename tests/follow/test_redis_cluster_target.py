"""Rolling back a migration: the target is a real Redis Cluster or Valkey Cluster.

The tests compare both sides with ordinary read commands, and do not rely on the cutover's own comparison.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import Any, Final

import pytest

from redoubt.data.key_slot import key_slot
from redoubt.resp.replies import OK
from testbed.follow import ClusterWriter, Follow, Writer, everything, following, refuses_writes, set_keys
from testbed.process_cluster import AT_ONCE, HOST, address, ask, cluster, fill, owner
from testbed.processes import WAIT_MS_MAX, ServerProcess, redis_process, until
from testbed.reference_servers import REFERENCE_SERVERS, reference_program

pytestmark = pytest.mark.process

LIBRARY: Final = "#!lua name=%s\nredis.register_function('%s', function() return 1 end)"
FULL_SYNC: Final = "waiting for the source's snapshot"


def servers(*in_every_run: str) -> list[Any]:
    return [
        pytest.param(name, marks=() if name in in_every_run else pytest.mark.proof)
        for name in REFERENCE_SERVERS
    ]


@contextmanager
def reference_cluster(name: str, replicas: int = 0, *directives: str) -> Iterator[list[ServerProcess]]:
    start = partial(redis_process, "--maxmemory", "200mb", *directives, program=reference_program(name))
    with cluster(3, replicas, start) as found:
        yield found


def read(target: list[ServerProcess], command: str, key: str, *words: str | int) -> Any:
    return ask(owner(target, key.encode()), command, key, *words)


def catch_up(follow: Follow, source: ServerProcess, target: list[ServerProcess]) -> None:
    """Wait until every shard has the writes so far."""
    for key in ("mark:a", "mark:b", "mark:c", "mark:d"):
        mark = b"%d" % ask(source, "INCR", key)
        follow.wait_for(lambda key=key, mark=mark: read(target, "GET", key) == mark, "the last write")


def cut_over_when_settled(follow: Follow) -> None:
    """Repeat the cutover while it fails with the exit code for "try again"."""
    done: list[subprocess.CompletedProcess[str]] = []

    def is_final() -> bool:
        follow.wait_until_close()
        done.append(follow.run("cutover"))
        return done[-1].returncode != 75

    until(is_final, "the cutover")
    assert done[-1].returncode == 0, done[-1].stderr
    follow.end()


def assert_counted_once(writer: Writer, source: ServerProcess, target: list[ServerProcess]) -> None:
    writer.stop()
    found = everything(target)
    assert found == everything([source])
    assert writer.counted and found[b"w1:count"] == b"%d" % writer.counted


@pytest.mark.parametrize("name", servers("redis-7.0"))
def test_all_kinds_of_writes_arrive_once_across_a_restart_of_the_follower(name: str) -> None:
    with redis_process(*AT_ONCE, "--repl-backlog-size", "32mb") as source, reference_cluster(name) as target:
        set_keys(source, 300)
        ask(source, "FUNCTION", "LOAD", LIBRARY % ("early", "early"))
        with following(address(source), target[0]) as first:
            first.wait_until_following()
            ask(source, "FLUSHALL")
            ask(source, "FUNCTION", "LOAD", LIBRARY % ("late", "late"))
            ask(source, "SCRIPT", "LOAD", "return 1")
            set_keys(source, 9000)
            ask(source, "DEL", *[f"k{number}" for number in range(50, 9000)])
            ask(source, "RPUSH", "long", *range(9000))  # Lua passes at most 8,000 arguments.
            ask(source, "MSET", "{t}a", 1, "{t}b", b"\x00\xff\r\n")
            ask(source, "RENAME", "{t}a", "{t}c")
            ask(source, "PEXPIREAT", "{t}c", 4_000_000_000_000)
            writer = Writer(source, 1)
            until(lambda: writer.counted > 100, "writes")
            catch_up(first, source, target)
            first.process.kill()
        with following(address(source), target[1]) as second:
            second.wait_until_close()
            done = second.cut_over()
        assert_counted_once(writer, source, target)
        assert FULL_SYNC not in second.stderr and first.stderr.count(FULL_SYNC) == 1
        assert [line.split()[3] for line in first.stderr.splitlines() if "refused" in line] == ["RPUSH"]
        assert done["cutover"]["verifiedKeys"] >= len(everything(target)) and refuses_writes(source)
        assert read(target, "PEXPIRETIME", "{t}c") == 4_000_000_000_000
        for server in target:
            assert [ask(server, "FCALL", function, 0) for function in ("early", "late")] == [1, 1]
            assert ask(server, "KEYS", "redoubt:follow:*") == []


@pytest.mark.parametrize("name", servers("redis-8.8"))
def test_a_redoubt_cluster_replaces_the_data_of_the_old_cluster(name: str) -> None:
    with cluster(3) as source, reference_cluster(name) as target:
        fill(source, {b"k%d" % number: b"new" for number in range(100)})
        fill(target, {b"k%d" % number: b"old" for number in range(50, 150)})
        writer = ClusterWriter(source, 1)
        with following(address(source[0]), target[0], "--replace") as follow:
            follow.wait_until_close()
            ask(owner(target, b"k1"), "SET", "k1", "by another client")
            assert "DataDiffer" in follow.run("cutover").stderr
            assert follow.cut_over("--repair")["cutover"]["repairedKeys"] == 1
        writer.stop()
        assert writer.counted and everything(target) == everything(source)


@pytest.mark.parametrize("name", servers("redis-8.0"))
def test_failovers_of_the_target_need_no_full_sync(name: str) -> None:
    with redis_process(*AT_ONCE) as source, reference_cluster(name, 1) as target:
        demoted = owner(target, b"redoubt:follow")
        killed = next(one for one in target if one is not demoted)
        survivors = [one for one in target if one is not killed]

        def fail_over(master: ServerProcess, is_killed: bool) -> None:
            replica = next(one for one in target[3:] if ask(one, "ROLE")[2:3] == [master.port])
            counted, offset = writer.counted, ask(master, "ROLE")[1]
            # A replica that lacks the end of the first copy would need a full sync.
            until(lambda: writer.counted > counted + 30 and ask(replica, "ROLE")[4] >= offset, "writes")
            if is_killed:
                master.kill()
            assert ask(replica, "CLUSTER", "FAILOVER", "TAKEOVER") == OK
            until(lambda: all(has_replaced(one, master) for one in survivors), "the failover")

        with following(address(source), demoted) as follow:
            follow.wait_until_following()
            writer = Writer(source, 1)
            fail_over(demoted, is_killed=False)
            follow.wait_until_close()
            killed_id = ask(killed, "CLUSTER", "MYID")
            fail_over(killed, is_killed=True)
            for server in survivors:  # Otherwise the follower waits until the node timeout marks the node.
                ask(server, "CLUSTER", "FORGET", killed_id)
            cut_over_when_settled(follow)
        assert_counted_once(writer, source, survivors)
        assert follow.stderr.count(FULL_SYNC) == 1


def has_replaced(server: ServerProcess, former: ServerProcess) -> bool:
    """Return whether a server routes no slot to a former master."""
    slots = ask(server, "CLUSTER", "SLOTS")  # A demoted master may reply with LOADING.
    return isinstance(slots, list) and all(master[1] != former.port for _, _, master, *_ in slots)


@pytest.mark.parametrize("name", servers("valkey-8.1"))
def test_the_follower_waits_for_a_slot_migration_of_the_target(name: str) -> None:
    with redis_process(*AT_ONCE) as source, reference_cluster(name) as target:
        ask(source, "MSET", "{w1:count}moved", 0, "{w1:count}waiting", 0)
        giver, slot = owner(target, b"w1:count"), key_slot(b"w1:count")
        taker = next(one for one in target if one is not giver)
        taker_id = ask(taker, "CLUSTER", "MYID")
        with following(address(source), target[0]) as follow:
            follow.wait_until_following()
            writer = Writer(source, 1)
            ask(taker, "CLUSTER", "SETSLOT", slot, "IMPORTING", ask(giver, "CLUSTER", "MYID"))
            ask(giver, "CLUSTER", "SETSLOT", slot, "MIGRATING", taker_id)
            assert ask(giver, "MIGRATE", HOST, taker.port, "{w1:count}moved", 0, WAIT_MS_MAX) == OK
            for key in ("moved", "waiting", "new"):
                ask(source, "INCR", "{w1:count}" + key)
            waiting = f"slot {slot} of the target is being migrated"
            follow.wait_for(lambda: waiting in follow.status().get("trouble", ""), "the wait")
            refused = follow.run("cutover", "--skip-verify")
            assert refused.returncode == 75 and waiting in refused.stderr
            keys = ask(giver, "CLUSTER", "GETKEYSINSLOT", slot, 10)
            assert ask(giver, "MIGRATE", HOST, taker.port, "", 0, WAIT_MS_MAX, "KEYS", *keys) == OK
            for server in (taker, giver):
                assert ask(server, "CLUSTER", "SETSLOT", slot, "NODE", taker_id) == OK
            cut_over_when_settled(follow)
        assert_counted_once(writer, source, target)
        assert not any(ask(server, "KEYS", "redoubt:follow:*") for server in target)


def test_a_cluster_that_cannot_take_the_data_is_refused_before_it_is_emptied() -> None:
    with redis_process(*AT_ONCE) as source, reference_cluster("redis-7.0") as target:
        fill(target, {b"mine": b"1"})

        def refusal(*words: str) -> str:
            with following(address(source), target[0], "--replace", *words) as follow:
                said = follow.end()[1]
            assert follow.process.returncode == 1 and everything(target) == {b"mine": b"1"}
            return said

        with closing(source.connect()) as connection:
            connection.ask("SELECT", 2)
            connection.ask("SET", "key", 1)
        said = refusal()
        assert "there are keys in database 2" in said and "cluster-databases" not in said
        ask(target[2], "ACL", "SETUSER", "default", "-eval")
        assert f"TargetRefuses: {address(target[2])} refused EVAL: NOPERM" in refusal("--databases", "0")


def test_a_full_shard_stops_the_follower() -> None:
    with redis_process(*AT_ONCE) as source, reference_cluster("redis-7.0") as target:
        with following(address(source), target[0]) as follow:
            follow.wait_until_following()
            full = next(one for one in target if one is not owner(target, b"redoubt:follow"))
            ask(full, "CONFIG", "SET", "maxmemory", 1)
            set_keys(source, 100)
            said = follow.end()[1]
        assert follow.process.returncode == 1
        assert f"the data does not fit in the maxmemory of {address(full)}" in said


def test_valkey_gets_numbered_databases_from_a_source_without_psync_and_with_it() -> None:
    with (
        redis_process(*AT_ONCE) as source,
        reference_cluster("valkey-9", 0, "--cluster-databases", "4") as target,
    ):
        for rule in ("+psync", "-psync"):
            ask(source, "ACL", "SETUSER", "default", rule)
            ask(source, "CONFIG", "SET", "min-replicas-to-write", 0)
            with following(address(source), target[0], "--replace") as follow:
                follow.wait_until_following()
                with closing(source.connect()) as connection:
                    for database in range(4):
                        connection.ask("SELECT", database)
                        connection.ask("MSET", f"a{rule}", database, f"b{database}{rule}", 1)
                    connection.ask("MOVE", f"b3{rule}", 1)
                    connection.ask("SELECT", 2)
                    connection.ask("FLUSHDB")
                done = follow.run("cutover")
                assert json.loads(done.stdout)["verifiedKeys"] == (6 if rule == "+psync" else 12)
                follow.end()
            for database in range(4):
                assert everything(target, database) == everything([source], database)
