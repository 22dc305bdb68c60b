"""A write that the target refuses is made up for, or stops `redoubt-follow`. It is never skipped."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from redoubt.follow import target_shards
from redoubt.follow.full_sync import copy
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import node_at
from redoubt.toolkit.transfer.errors import Reason
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.replication_link import ReplicationLink
from redoubt.toolkit.transfer.source import SourceShard
from testbed.follow import everything, following, published, set_keys
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask
from testbed.processes import redis_process, until
from testbed.reference_servers import reference_program

pytestmark = pytest.mark.process


def test_only_the_keys_of_refused_commands_are_copied() -> None:
    """Redis 7.0 fails SET IFEQ during EXEC, and refuses to queue DELIFEQ."""
    with (
        redis_process(*AT_ONCE, program=reference_program("valkey-9")) as source,
        redis_process(*AT_ONCE) as target,
    ):
        connection = source.connect()
        connection.ask("MSET", "a", 0, "b", 0)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            ask(target, "SET", "witness", "no second full copy")
            for number in range(5):
                for call in (
                    ["MULTI"],
                    ["SET", "a", number + 1, "IFEQ", number],
                    ["COPY", "a", f"c{number}"],
                ):
                    connection.ask(*call)
                connection.ask("INCR", "count")
                connection.ask("EXEC")
                follow.wait_for(
                    lambda: ask(target, "GET", "a") == ask(source, "GET", "a"), "the refused write"
                )
            ask(target, "ACL", "SETUSER", "default", "-append")
            connection.ask("INCR", "count")
            connection.ask("APPEND", "b", "1")
            follow.wait_for(lambda: ask(target, "GET", "b") == b"01", "the write of a discarded transaction")
            assert ask(target, "DEL", "witness") == 1
            assert everything([target]) == everything([source])
            assert follow.cut_over()["refusedCommands"] == ["SET", "APPEND"]
        assert "the target refused SET (ERR syntax error): copying the affected keys" in follow.stderr


def test_a_duplicate_that_redis_replicates_adds_no_entry() -> None:
    """The target cannot recognize these duplicates, because its hash for IDMPAUTO differs."""
    with (
        redis_process(*AT_ONCE, program=reference_program("redis-8.8")) as source,
        server_process(*AT_ONCE) as target,
    ):
        options = ("", "NOMKSTREAM ACKED MAXLEN ~ 9 LIMIT 5", "minid 0")
        calls = [f"XADD s {one} IDMPAUTO p * f {number}".split() for number, one in enumerate(options)]
        for call in calls:
            ask(source, *call)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            for call in calls:
                ask(source, *call)
            ask(source, "XADD", "s", "MAXLEN", 9, "*", "*", "*")
            ask(source, "SET", "probe", 1)
            follow.wait_for(lambda: ask(target, "GET", "probe"), "a later write")
            assert ask(target, "XLEN", "s") == 4
            assert ask(target, "XRANGE", "s", "-", "+") == ask(source, "XRANGE", "s", "-", "+")
            assert not follow.cut_over().get("refusedCommands")


@pytest.mark.parametrize("target_process", [server_process, redis_process])
def test_a_trim_of_acknowledged_entries_keeps_the_highest_deleted_id(target_process) -> None:
    """The trim replicates as XDEL and as an XSETID that the target ignores from a client."""
    with server_process(*AT_ONCE) as source, target_process(*AT_ONCE) as target:
        for line in ("XADD s 1 f v", "XADD s 2 f v", "XGROUP CREATE s g 0"):
            ask(source, *line.split())
        with following(address(source), target) as follow:
            follow.wait_until_following()
            for line in ("XREADGROUP GROUP g c STREAMS s >", "XACK s g 2", "XTRIM s MAXLEN 0 ACKED"):
                ask(source, *line.split())
            follow.cut_over()
        info = ask(target, "XINFO", "STREAM", "s")
        assert [info[info.index(name) + 1] for name in (b"length", b"max-deleted-entry-id")] == [1, b"0-0"]


def test_a_restart_makes_up_for_a_write_that_failed_before_it() -> None:
    with redis_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        ask(source, "SET", "a", 0)
        with following(address(source), target) as first:
            first.wait_until_following()
            # INCR fails during EXEC, and the key cannot be copied either.
            ask(target, "SET", "a", "not a number")
            ask(target, "ACL", "SETUSER", "default", "-restore")
            for key in ("before", "a", "after"):
                ask(source, "INCR", key)
            assert "TargetRefuses" in first.end()[1]
        ask(target, "ACL", "SETUSER", "default", "+restore")
        with following(address(source), target) as second:
            ask(source, "SET", "probe", 1)
            second.wait_for(lambda: ask(target, "GET", "probe"), "a later write")
            assert everything([target]) == dict.fromkeys((b"before", b"a", b"after", b"probe"), b"1")
        assert "resuming from the replication offset" in second.stderr


def test_a_ttl_that_is_extended_after_the_target_expired_the_key_is_not_lost() -> None:
    with redis_process(*AT_ONCE) as source, redis_process(*AT_ONCE) as target:
        ask(source, "SET", "session", "data", "EX", 1000)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            ask(target, "PEXPIREAT", "session", 1)  # as a lagging target without import-mode does
            ask(source, "EXPIRE", "session", 5000)
            follow.wait_for(lambda: ask(target, "GET", "session") == b"data", "the key")
            assert ask(target, "PEXPIRETIME", "session") == ask(source, "PEXPIRETIME", "session")


def test_a_full_spool_disk_is_named(tmp_path: Path) -> None:
    spool = tmp_path / "not a directory"
    spool.touch()
    with redis_process(*AT_ONCE) as source, redis_process(*AT_ONCE) as target:
        ask(target, "SET", "mine", "1")
        with following(address(source), target, "--replace", "--spool", str(spool)) as follow:
            assert "SpoolFull" in follow.end()[1]
        assert ask(target, "KEYS", "*") == [b"mine"]


def test_expired_keys_and_fields_are_copied_for_the_stream_to_extend() -> None:
    program = reference_program("redis-8.0")
    with (
        redis_process(*AT_ONCE, "--enable-debug-command", "yes", program=program) as source,
        server_process(*AT_ONCE) as target,
    ):
        ask(source, "DEBUG", "SET-ACTIVE-EXPIRE", 0)
        ask(source, "SET", "key", "value", "PX", 1)
        ask(source, "HSET", "hash", "a", 1, "b", 2)
        ask(source, "HPEXPIRE", "hash", 1, "FIELDS", 1, "a")
        with following(address(source), target) as follow:
            follow.wait_until_following()
            importer = target.connect()
            importer.ask("CLIENT", "IMPORT-SOURCE", "ON")
            assert (importer.ask("GET", "key"), importer.ask("HGET", "hash", "a")) == (b"value", b"1")
            follow.cut_over()
        assert everything([target]) == {b"hash": [b"2", b"b"]}


def test_the_stream_of_a_replica_starts_in_the_database_that_its_snapshot_names() -> None:
    with (
        redis_process(*AT_ONCE) as master,
        redis_process(*AT_ONCE) as replica,
        redis_process(*AT_ONCE) as server,
    ):
        ask(replica, "REPLICAOF", "127.0.0.1", master.port)
        until(lambda: b"master_link_status:up" in ask(replica, "INFO", "replication"), "the replica")
        connection = master.connect()
        connection.ask("SELECT", 3)
        connection.ask("SET", "key", "value")
        until(lambda: b"db3" in ask(replica, "INFO", "keyspace"), "the write")
        source_shard = SourceShard(
            (), lambda: node_at(ConnectionOptions(), address(replica), Reason.SOURCE_UNAVAILABLE)
        )
        link, target = (
            ReplicationLink(source_shard.find),
            target_shards.connect(ConnectionOptions(), [address(server)]),
        )
        link.begin(None)
        try:
            assert copy(source_shard, link, target, Progress(), threading.Event(), print).database == 3
        finally:
            link.stop()
            target.close()


@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_a_target_that_is_too_small_is_an_error(policy: str) -> None:
    small = ("--maxmemory", "3mb", "--maxmemory-policy", policy)
    with redis_process(*AT_ONCE) as source, redis_process(*AT_ONCE, *small) as target:
        with following(address(source), target) as follow:
            follow.wait_until_following()
            set_keys(source, 3000, 2000)
            said = follow.end()[1].splitlines()[-1]
        assert follow.process.returncode == 1
        assert said.startswith("TargetRefuses") and "more memory" in said
        assert published(target).get("step") != "Done"


def test_a_source_that_restarts_empty_does_not_empty_the_target() -> None:
    with server_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        set_keys(source, 100)
        before = everything([source])
        with following(address(source), target) as follow:
            follow.wait_until_following()
            source.kill()
            source.start()
            follow.wait_for(
                lambda: "restarted without its data" in published(target).get("trouble", ""), "the refusal"
            )
            set_keys(source, 200, size=2)
            follow.cut_over("--source-lost")
        assert everything([target]) == before


def test_a_target_that_cannot_save_leaves_the_source_open_until_the_repair() -> None:
    with redis_process(*AT_ONCE) as source, server_process(*AT_ONCE, "--save", "3600 1") as target:
        (obstacle := Path(target.directory, "dump.rdb")).mkdir()
        ask(source, "SET", "a", 0)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            refused = follow.run("cutover")
            assert refused.returncode != 0
            assert "MISCONF" in refused.stdout + refused.stderr
            assert ask(source, "INCR", "a") == 1
            obstacle.rmdir()
            ask(target, "SAVE")
            follow.wait_until_close()
            assert follow.cut_over()["cutover"]["verifiedKeys"] == 1
        assert ask(target, "GET", "a") == b"1"
