"""Without PSYNC too, the target keeps its data if the source restarts empty, and only then."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from redoubt.follow.ownership import SAMPLE_KEYS_MIN
from testbed.follow import Follow, everything, following, set_keys
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, cluster, save
from testbed.processes import ServerProcess, redis_process, until

pytestmark = pytest.mark.process

CAPPED = (*AT_ONCE, "--maxmemory", "64mb")
NO_PSYNC = (
    *(*CAPPED, "--enable-debug-command", "yes", "--masteruser", "replica", "--masterauth", "any"),
    *("--user", "default", "on", "nopass", "~*", "&*", "+@all", "-psync", "-sync"),
    *("--user", "replica", "on", "nopass", "+@all"),
)
SLOW_LOAD = ("--key-load-delay", "100000", "--loading-process-events-interval-bytes", "1024")
KEYS = 30


@contextmanager
def frozen(follow: Follow) -> Iterator[None]:
    """Hide an outage, so that the first reconnection succeeds."""
    follow.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        follow.process.send_signal(signal.SIGCONT)


def create_backlog(source: ServerProcess) -> None:
    """Redis writes its replication ID to a snapshot only after a replica has connected."""
    with redis_process(*NO_PSYNC, "--replicaof", "127.0.0.1", str(source.port)) as replica:
        until(lambda: b"connected" in ask(replica, "ROLE"))


def reports_loss(follow: Follow) -> bool:
    return "without its data" in follow.status().get("trouble", "")


def expect_refusal(follow: Follow) -> None:
    follow.wait_for(lambda: reports_loss(follow) or not ask(follow.target, "EXISTS", "k1"), "a verdict")
    assert len(everything([follow.target])) == KEYS


def expect_unchanged(follow: Follow, before: dict) -> None:
    follow.wait_for(lambda: reports_loss(follow) or everything([follow.target]) != before, "a verdict")
    assert everything([follow.target]) == before


def expect_copy(follow: Follow, source: ServerProcess) -> None:
    ask(source, "INCR", "round")
    wanted = everything([source])
    follow.wait_for(lambda: reports_loss(follow) or everything([follow.target]) == wanted, "a verdict")
    assert not reports_loss(follow)
    assert follow.wait_until_close()["way"] == "passes"


@pytest.mark.parametrize("tool", ["running", "stopped", "older release"])
def test_a_source_that_restarts_empty_leaves_the_copy(tool: str) -> None:
    with redis_process(*NO_PSYNC) as source, server_process(*CAPPED) as target:
        set_keys(source, KEYS)
        before = everything([source])
        with following(address(source), target) as follow:
            follow.wait_until_following()
            if tool == "running":
                with frozen(follow):
                    source.kill()
                    source.start()
                expect_refusal(follow)
                set_keys(source, KEYS, size=2)  # The applications write the same keys again.
        if tool != "running":
            source.kill()
            source.start()
        if tool == "older release":
            assert ask(target, "HDEL", "redoubt:follow:{0}", "origin", "keys-max", "current-at") == 3
        with following(address(source), target) as follow:
            expect_refusal(follow)
            follow.cut_over("--source-lost")
        assert everything([target]) == before


def test_a_slow_restart_with_data_and_an_unseen_flush_are_copied() -> None:
    with (
        redis_process(*NO_PSYNC, *SLOW_LOAD, "--rdbcompression", "no") as source,
        server_process(*CAPPED) as target,
    ):
        set_keys(source, KEYS, size=1_024)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            save(source)
            source.kill()
            source.start()
            expect_copy(follow, source)
        ask(source, "DEBUG", "CHANGE-REPL-ID")  # as when the first replica connects
        ask(source, "FLUSHALL")
        with following(address(source), target) as follow:
            expect_copy(follow, source)


@pytest.mark.parametrize("is_late", [False, True], ids=["at once", "after an empty restart"])
def test_a_failover_is_followed(is_late: bool) -> None:
    with (
        redis_process(*NO_PSYNC) as source,
        redis_process(*NO_PSYNC, "--replicaof", "127.0.0.1", str(source.port)) as replica,
        server_process(*CAPPED) as target,
    ):
        set_keys(source, KEYS)
        until(lambda: ask(replica, "DBSIZE") == KEYS)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            ask(replica, "REPLICAOF", "NO", "ONE")
            if is_late:
                source.kill()
                source.start()
                expect_refusal(follow)
            ask(source, "REPLICAOF", "127.0.0.1", replica.port)
            follow.wait_until_following()
            expect_copy(follow, replica)


def test_a_source_that_is_restored_after_an_empty_restart_is_followed() -> None:
    with redis_process(*NO_PSYNC) as source, server_process(*CAPPED) as target:
        set_keys(source, KEYS)
        create_backlog(source)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            save(source)
            source.kill()
            backup = Path(source.directory, "dump.rdb").rename(Path(source.directory, "backup"))
            source.start()
            expect_refusal(follow)
            source.kill()
            backup.rename(Path(source.directory, "dump.rdb"))
            source.start()
            follow.wait_until_following()
            expect_copy(follow, source)


def test_a_source_that_restarts_from_an_old_snapshot_stays_refused_after_a_refill() -> None:
    with redis_process(*NO_PSYNC) as source, server_process(*CAPPED) as target:
        create_backlog(source)
        save(source)
        set_keys(source, KEYS)
        before = everything([source])
        with following(address(source), target) as follow:
            follow.wait_until_following()
            source.kill()
            source.start()
            expect_refusal(follow)
            set_keys(source, KEYS, size=2)
            failures = follow.status()["failures"]
            follow.wait_for(lambda: follow.status().get("failures", 0) > failures + 1, "two more attempts")
            assert reports_loss(follow)
            assert everything([target]) == before


@pytest.mark.parametrize("options", [NO_PSYNC, CAPPED], ids=["SCAN", "PSYNC"])
def test_a_backup_without_a_replication_id_ends_the_refusal_and_a_saved_refill_does_not(options) -> None:
    with redis_process(*options) as source, server_process(*CAPPED) as target:
        set_keys(source, KEYS)
        save(source)  # Like an AOF, the snapshot of a server without replicas has no replication ID.
        snapshot = Path(source.directory, "dump.rdb")
        backup = snapshot.rename(Path(source.directory, "backup"))
        ask(source, "SET", "k1", "newer than the backup")
        before = everything([source])
        with following(address(source), target) as follow:
            follow.wait_until_following()
            source.kill()
            snapshot.unlink(missing_ok=True)  # A full sync may have written the file.
            source.start()
            expect_refusal(follow)

            set_keys(source, KEYS, size=2)
            save(source)
            source.kill()
            source.start()
            failures = follow.status()["failures"]
            follow.wait_for(lambda: follow.status().get("failures", 0) > failures + 2, "three more attempts")
            assert reports_loss(follow) and everything([target]) == before

            source.kill()
            backup.rename(snapshot)
            source.start()
            follow.wait_until_following()
            assert everything([target]) == everything([source]) != before


@pytest.mark.parametrize("options", [NO_PSYNC, CAPPED], ids=["SCAN", "PSYNC"])
def test_a_refusal_outlasts_restarts_of_the_refilled_source_and_of_the_tool(options) -> None:
    with redis_process(*options) as source, server_process(*CAPPED) as target:
        set_keys(source, KEYS)
        before = everything([source])
        with following(address(source), target) as follow:
            follow.wait_until_following()
            source.kill()
            Path(source.directory, "dump.rdb").unlink(missing_ok=True)
            source.start()
            expect_refusal(follow)
        set_keys(source, KEYS, size=2)
        save(source)
        source.kill()
        source.start()
        ask(target, "DEL", "redoubt:follow")  # the verdict of the previous process
        with following(address(source), target) as follow:
            expect_unchanged(follow, before)


@pytest.mark.parametrize("options", [NO_PSYNC, CAPPED], ids=["SCAN", "PSYNC"])
@pytest.mark.parametrize("size", [1, 2], ids=["same values", "other values"])
def test_a_source_that_restarts_empty_and_is_filled_while_the_tool_is_down(options, size: int) -> None:
    with redis_process(*options) as source, server_process(*CAPPED) as target:
        set_keys(source, SAMPLE_KEYS_MIN)
        before = everything([source])
        with following(address(source), target) as follow:
            follow.wait_until_following()
        source.kill()
        Path(source.directory, "dump.rdb").unlink(missing_ok=True)
        source.start()
        set_keys(source, SAMPLE_KEYS_MIN, size)
        ask(source, "SET", "new", "1")
        with following(address(source), target) as follow:
            if size == 1:
                follow.wait_for(lambda: ask(target, "EXISTS", "new"), "the copy")
            else:
                expect_unchanged(follow, before)


@pytest.mark.parametrize("options", [NO_PSYNC, CAPPED], ids=["SCAN", "PSYNC"])
@pytest.mark.parametrize("source_state", ["empty", "down"])
def test_the_other_shards_survive_if_the_target_loses_a_shard_too(options, source_state: str) -> None:
    with redis_process(*options) as source, cluster(3) as target:
        set_keys(source, KEYS)
        with following(address(source), target[0]) as follow:
            follow.wait_until_following()
        source.kill()
        ask(target[1], "FLUSHALL")
        surviving = everything(target)
        assert 0 < len(surviving) < KEYS
        if source_state == "empty":
            Path(source.directory, "dump.rdb").unlink(missing_ok=True)
            source.start()
        with following(address(source), target[0]) as follow:
            follow.wait_for(lambda: follow.status().get("failures") or not everything(target), "a verdict")
            assert len(follow.cut_over("--source-lost")["cutover"]["incompleteSlots"]) == 1
        assert everything(target) == surviving
