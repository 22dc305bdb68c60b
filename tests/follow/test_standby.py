"""A standby keeps its last complete copy, and its progress report never looks healthier than the link is."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any
from urllib.request import ProxyHandler, build_opener

import pytest

from redoubt.data.key_slot import key_slot
from redoubt.follow.follower import Follower
from redoubt.follow.settings import Settings
from redoubt.follow.target_shards import FollowTarget, connect
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.source import SourceTopology
from testbed.follow import everything, following, set_keys
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, cluster, fill, owner
from testbed.processes import ServerProcess, redis_process, until

pytestmark = pytest.mark.process

DEBUGGABLE = (*AT_ONCE, "--enable-debug-command", "yes")
KEYS = 1_500


@contextmanager
def copied(*target_directives: str, size: int = 1) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    """Yield a source and its complete copy. No follower runs, and the next one needs a full sync."""
    with redis_process(*DEBUGGABLE) as source, server_process(*AT_ONCE, *target_directives) as target:
        set_keys(source, KEYS, size)
        with following(address(source), target) as follow:
            follow.wait_until_following()
        ask(source, "DEBUG", "CHANGE-REPL-ID")
        yield source, target


def library(name: str) -> str:
    return f"#!lua name={name}\nredis.register_function('f', function() return 1 end)"


def progress(port: int) -> dict[str, Any]:
    with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}/") as answer:
        found: dict[str, Any] = json.load(answer)
    return found


def test_a_second_full_sync_flushes_nothing_and_ends_with_an_exact_copy() -> None:
    with redis_process(*DEBUGGABLE) as source, cluster(3) as target:
        ask(source, "DEBUG", "SET-ACTIVE-EXPIRE", 0)
        ask(source, "MSET", "kept", 1, "also", 1, "too", 1, "changed", 1, "deleted", 1)
        ask(source, "SET", "expired", 7, "PX", 1)
        ask(source, "FUNCTION", "LOAD", library("old"))
        with following(address(source), target[0]) as follow:
            follow.wait_until_following()
        for call in (
            ["DEL", "changed", "deleted", "expired"],
            ["RPUSH", "changed", 2],
            ["FUNCTION", "FLUSH"],
        ):
            ask(source, *call)
        ask(source, "FUNCTION", "LOAD", library("new"))
        ask(source, "DEBUG", "CHANGE-REPL-ID")
        for server in target:
            ask(server, "CONFIG", "RESETSTAT")
        with following(address(source), target[0]) as follow:
            follow.wait_until_following()
            ask(source, "INCR", "expired")
            follow.cut_over()
        assert everything(target) == everything([source]) | {b"changed": [b"2"], b"expired": b"1"}
        assert not any(b"cmdstat_flush" in ask(server, "INFO", "commandstats") for server in target)


class Killed(BaseException):
    """Ends a follower at once, as SIGKILL would."""


def test_a_follower_that_dies_in_a_second_full_sync_leaves_every_key() -> None:
    with copied() as (source, target):
        set_keys(source, KEYS, size=2)
        options = ConnectionOptions()
        follower = Follower(
            Settings(SourceTopology(options, [address(source)]), [address(target)], options), print
        )

        def die_halfway(size: int = 0, keys: int = 0) -> None:
            counted.append(keys)
            if sum(counted) >= KEYS * 2 // 3:
                raise Killed

        counted: list[int] = []
        follower.progress.add = die_halfway  # type: ignore[method-assign]
        with pytest.raises(Killed):
            follower.run()
        source.kill()
        source.start()  # The source returns empty.
        with following(address(source), target) as follow:
            follow.wait_for(lambda: "without its data" in follow.status().get("trouble", ""), "the refusal")
            assert follow.cut_over("--source-lost")["cutover"]["mixedCopy"]
        found = everything([target])
        assert (len(found), set(found.values())) == (KEYS, {b"x", b"xx"})


def test_a_resharded_target_stays_a_complete_copy() -> None:
    with redis_process(*AT_ONCE) as source, cluster(3) as target:

        def inspect(step: Callable[[FollowTarget], object]) -> object:
            with closing(connect(ConnectionOptions(), [address(target[0])])) as connected:
                return step(connected)

        def move_slot_of(key: bytes) -> None:
            giver, slot = owner(target, key), key_slot(key)
            taker = next(one for one in target if one is not giver)
            node_id = ask(taker, "CLUSTER", "MYID")
            ask(giver, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", node_id)
            until(lambda: all(owner([one, *target], key) is taker for one in target), "the slot migration")

        set_keys(source, 20)
        with following(address(source), target[0]) as follow:
            follow.wait_until_following()
        move_slot_of(b"redoubt:follow:{0}")
        source.kill()
        source.start()  # The source returns empty.
        with following(address(source), target[0]) as follow:
            follow.wait_for(lambda: "without its data" in follow.status().get("trouble", ""), "the refusal")
        assert inspect(FollowTarget.has_all_keys) and not inspect(FollowTarget.has_copy)

        inspect(FollowTarget.begin_refresh)  # The follower dies at the start of a full sync.
        move_slot_of(b"redoubt:follow:{0}")
        with following(address(source), target[0]) as follow:
            follow.wait_for(lambda: "without its data" in follow.status().get("trouble", ""), "the refusal")
            holder = owner(target, b"redoubt:follow:{1}")
            progress_key = ask(holder, "DUMP", "redoubt:follow:{1}")
            follow.cut_over("--source-lost")
        assert len(everything(target)) == 20
        assert [key for one in target for key in ask(one, "KEYS", "redoubt:follow:*")] == []
        ask(holder, "RESTORE", "redoubt:follow:{1}", 0, progress_key)
        assert not inspect(FollowTarget.has_all_keys)  # The other shards have no mark of a copy.


def test_the_old_keys_make_room_if_both_copies_do_not_fit() -> None:
    with copied(size=1_000) as (source, target):
        used = int(ask(target, "INFO", "memory").partition(b"used_memory:")[2].split()[0])
        ask(target, "CONFIG", "SET", "maxmemory", used + KEYS * 500)
        ask(source, "EVAL", "for i = 1, ARGV[1] do redis.call('RENAME', 'k' .. i, 'n' .. i) end", 0, KEYS)
        with following(address(source), target) as follow:
            follow.wait_until_following()
        assert b"errorstat_OOM" in ask(target, "INFO", "errorstats")
        assert everything([target]) == everything([source])


def test_a_slot_that_is_half_migrated_on_the_source_stays_whole() -> None:
    with cluster(3, start=redis_process) as source, server_process(*AT_ONCE) as target:
        values = {b"{a}%d" % number: b"v" for number in range(10)}
        fill(source, values)
        giver = owner(source, b"a")
        taker = next(one for one in source if one is not giver)
        slot = ask(giver, "CLUSTER", "KEYSLOT", "a")
        with following(address(source[0]), target) as follow:
            follow.wait_until_following()
            ask(taker, "CLUSTER", "SETSLOT", slot, "IMPORTING", ask(giver, "CLUSTER", "MYID"))
            ask(giver, "CLUSTER", "SETSLOT", slot, "MIGRATING", ask(taker, "CLUSTER", "MYID"))
            for key in values:
                ask(giver, "MIGRATE", "127.0.0.1", taker.port, key, 0, 60_000)
                follow.wait_for(lambda: "is being migrated" in follow.status().get("trouble", ""), "the wait")
            for server in source:
                server.kill()
            follow.cut_over("--source-lost")
        assert everything([target]) == values


def test_a_frozen_source_is_reported_and_does_not_delay_the_takeover() -> None:
    port = free_port()
    with redis_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        set_keys(source, 10)
        monitoring = ("--progress-host", "127.0.0.1", "--progress-port", str(port))
        with following(address(source), target, *monitoring) as follow:
            follow.wait_until_following()
            source.pause()
            follow.wait_for(lambda: progress(port)["trouble"] and follow.status()["trouble"], "the report")
            assert progress(port)["step"] == "Waiting"
            follow.cut_over("--source-lost", "--pause-timeout", "1")
            source.resume()
        assert len(everything([target])) == 10


def test_a_lost_target_is_reported_and_its_promoted_replica_is_found() -> None:
    port = free_port()
    with (
        redis_process(*AT_ONCE) as source,
        redis_process(*AT_ONCE) as first,
        redis_process(*AT_ONCE) as second,
    ):
        ask(second, "REPLICAOF", "127.0.0.1", first.port)
        until(lambda: b"state=online" in ask(first, "INFO", "replication"))
        monitoring = ("--progress-host", "127.0.0.1", "--progress-port", str(port))
        with following(address(source), first, *monitoring) as follow, closing(second.connect()) as reader:
            follow.wait_until_following()
            ask(first, "REPLICAOF", "127.0.0.1", second.port)
            follow.wait_for(lambda: "is a replica" in progress(port)["trouble"], "the report")
            assert (progress(port)["step"], progress(port)["reason"]) == ("Waiting", "TargetUnavailable")
            ask(second, "REPLICAOF", "NO", "ONE")
            ask(source, "SET", "later", 1)
            follow.wait_for(lambda: reader.ask("GET", "later"), "the write")
