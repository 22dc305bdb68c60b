"""A migration overwrites only the data that came from its own source, and only if that source has data."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from testbed.follow import everything, following, set_keys
from testbed.preloaded import BACKUP, run, server_process
from testbed.process_cluster import AT_ONCE, address, ask, cluster, fill, is_formed, save
from testbed.processes import ServerProcess, redis_process, until

pytestmark = pytest.mark.process

PROGRESS_KEY = "redoubt:follow:{0}"
DEBUGGABLE = (*AT_ONCE, "--enable-debug-command", "yes")


@contextmanager
def standby(*words: str) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    """Yield a source with keys in databases 0 and 1, and its copy. No follower runs."""
    with redis_process(*DEBUGGABLE) as source, server_process(*AT_ONCE) as target:
        set_keys(source, 20)
        ask(source, "COPY", "k1", "other", "DB", 1)
        follow_briefly(address(source), target, *words)
        yield source, target


def follow_briefly(source: str, target: ServerProcess, *words: str) -> str:
    """Follow until the target is current, and return the log."""
    with following(source, target, *words) as follow:
        follow.wait_until_following()
    return follow.stderr


def refusal(source: ServerProcess, target: ServerProcess, *words: str) -> str:
    """Check that `start` is refused and changes no data. Return the message."""
    before = everything([target]), everything([target], 1)
    with following(address(source), target, *words) as follow:
        until(lambda: follow.process.poll() is not None, "the refusal")
    assert (follow.process.returncode, everything([target]), everything([target], 1)) == (1, *before)
    assert "TargetNotEmpty" in follow.stderr
    return follow.stderr


def test_another_source_needs_replace_and_another_address_does_not() -> None:
    with standby() as (source, target), redis_process(*AT_ONCE) as other:
        set_keys(other, 30, size=2)
        assert f"the data of another source, {address(source)}" in refusal(other, target)
        assert "resuming" in follow_briefly(f"localhost:{source.port}", target)
        follow_briefly(address(other), target, "--replace")
        assert everything([target]) == everything([other])


def test_only_the_same_migration_finds_its_cutover() -> None:
    same = ("--migration-id", "first")
    with standby(*same) as (source, target):
        with following(address(source), target, *same) as follow:
            follow.wait_until_following()
            result = follow.cut_over()["cutover"]
        ask(target, "SET", "k1", "newer")
        ask(target, "PERSIST", "redoubt:follow")  # As after a kill between the result and its TTL.
        refusal(source, target)
        refusal(source, target, "--migration-id", "second")

        with following(address(source), target, *same) as follow:
            status = json.loads(follow.end()[0])

        assert (follow.process.returncode, status["step"], status["cutover"]) == (0, "Done", result)
        assert ask(target, "GET", "k1") == b"newer" and ask(target, "TTL", "redoubt:follow") > 0


def test_progress_keys_of_an_older_release_work_with_their_source() -> None:
    with standby() as (source, target), redis_process(*AT_ONCE) as other:

        def downgrade() -> None:
            assert ask(target, "HDEL", PROGRESS_KEY, "origin", "keys-max", "current-at", "confirmed all") == 4

        downgrade()
        ask(other, "MSET", *[f"unrelated{number}" for number in range(60)])
        assert "another source" in refusal(other, target)
        assert "resuming" in follow_briefly(address(source), target)
        downgrade()
        ask(source, "DEBUG", "CHANGE-REPL-ID")
        assert "copied 21 keys" in follow_briefly(address(source), target)


def test_a_target_that_applications_have_used_is_refused() -> None:
    with standby() as (source, target):
        ask(target, "SET", "mine", 1)
        ask(target, "CONFIG", "SET", "import-mode", "no")  # as on a server that has loaded the RDB file
        assert "added at least 1 keys" in refusal(source, target)
        assert ask(target, "CONFIG", "GET", "import-mode")[1] == b"no"
        ask(target, "CONFIG", "SET", "import-mode", "yes")
        ask(source, "DEBUG", "CHANGE-REPL-ID")
        assert "added at least 1 keys" in refusal(source, target)
        source.kill()
        with following(address(source), target) as follow:
            assert follow.cut_over("--source-lost")["cutover"]["copyAgeSeconds"] >= 0
        assert ask(target, "GET", "mine") == b"1"


def test_a_restored_standby_has_no_progress_keys(tmp_path: Path) -> None:
    store = ("--store", str(tmp_path))
    with standby() as (source, target), server_process(*AT_ONCE) as restored:
        run(BACKUP, "create", *store, "--from", address(target), "--name", "b").check_returncode()
        assert "Verified 21 keys" in run(BACKUP, "restore", "b", *store, "--to", address(restored)).stdout
        assert ask(restored, "KEYS", "redoubt:*") == []
        refused = run(BACKUP, "create", *store, "--from", address(source))
        assert refused.returncode == 1 and "is not a Redoubt server" in refused.stderr


def test_an_added_database_is_copied_and_a_dropped_database_is_refused() -> None:
    with standby("--databases", "0") as (source, target):
        follow_briefly(address(source), target)
        assert everything([target], 1) == {b"other": b"x"}
        assert "no longer selected" in refusal(source, target, "--databases", "0")


def test_one_source_shard_that_restarts_empty_keeps_its_copy() -> None:
    with cluster(3, start=redis_process) as source, server_process(*AT_ONCE) as target:
        values = {b"k%d" % number: b"v" for number in range(90)}
        fill(source, values)
        with following(address(source[0]), target) as follow:
            follow.wait_until_following()
            source[1].kill()
            source[1].start()
            follow.wait_for(lambda: "master of slots" in follow.status().get("trouble", ""), "the refusal")
            follow.cut_over("--source-lost")
        assert everything([target]) == values


@pytest.mark.parametrize("is_saved", [False, True])
def test_a_second_shard_that_restarts_during_a_refusal_is_checked_too(is_saved: bool) -> None:
    def restart(server: ServerProcess) -> None:
        server.kill()
        server.start()
        until(lambda: is_formed(server, 3))

    with cluster(3, start=redis_process) as source, server_process(*AT_ONCE) as target:
        old = {b"k%d" % number: b"old" for number in range(90)}
        new = {b"k%d" % number: b"new" for number in range(0, 90, 9)}
        fill(source, old)
        with following(address(source[0]), target) as follow:
            follow.wait_until_following()
            restart(source[1])
            follow.wait_for(lambda: "master of slots" in follow.status().get("trouble", ""), "the refusal")
            if is_saved:
                save(source[2])
            restart(source[2])
            failures = follow.status()["failures"]
            follow.wait_for(lambda: follow.status()["failures"] > failures + 2, "three more attempts")
        fill(source, old | new)
        save(source[1])  # The file stands for a backup of the first shard.
        restart(source[1])
        assert ("without its data" in wait_for_verdict(source[0], target)) is not is_saved
        assert everything([target]) == (old | new if is_saved else old)


def test_a_renamed_flush_causes_a_full_sync_and_replace_starts_over() -> None:
    with (
        redis_process(*AT_ONCE, "--rename-command", "FLUSHDB", "WIPE") as source,
        server_process(*AT_ONCE) as target,
    ):
        ask(source, "SET", "old", 1)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            ask(source, "WIPE")
            ask(source, "SET", "new", 1)
            follow.wait_for(lambda: everything([target]) == {b"new": b"1"}, "the full sync")
            follow.wait_until_close()
        ask(target, "SET", "new", "changed")
        follow_briefly(address(source), target, "--replace")
        assert everything([target]) == {b"new": b"1"}


def test_replace_keeps_a_target_that_cannot_hold_a_value() -> None:
    with server_process(*AT_ONCE) as source, redis_process(*AT_ONCE) as target:
        ask(target, "SET", "mine", 1)
        for lines, expected in (
            (["HSET key f 1", "HEXPIRE key 9999 FIELDS 1 f"], "key 'key', which has hash field TTLs"),
            (["DEL key", "JSON.SET key $ 1"], "key 'key', which has the type ReJSON-RL"),
        ):
            with closing(source.connect()) as connection:
                for line in lines:
                    connection.ask(*line.split())
            with following(address(source), target, "--replace") as follow:
                assert expected in follow.end()[1]
            assert ask(target, "KEYS", "*") == [b"mine"]


def wait_for_verdict(source: ServerProcess, target: ServerProcess) -> str:
    """Run `start` until it follows the source or reports a problem. Return the problem."""
    with following(address(source), target) as follow:
        follow.wait_for(
            lambda: follow.status().get("trouble") or follow.status().get("step") == "Following", "a verdict"
        )
        return str(follow.status()["trouble"])


def test_a_lost_source_stays_refused_until_it_restarts_with_its_data() -> None:
    with standby() as (source, target):
        before = everything([target])
        source.kill()
        source.start()
        assert "without its data" in wait_for_verdict(source, target)
        set_keys(source, 20, size=2)  # The applications write the same keys again.
        assert "without its data" in wait_for_verdict(source, target)
        assert everything([target]) == before
        save(source)
        source.kill()
        source.start()
        assert "without its data" in wait_for_verdict(source, target)
        set_keys(source, 20)
        ask(source, "SET", "k1", "another value")
        save(source)  # The file stands for a backup.
        source.kill()
        source.start()
        assert wait_for_verdict(source, target) == ""
        assert everything([target]) == everything([source])


@pytest.mark.parametrize("is_saved", [False, True])
def test_new_keys_do_not_hide_that_a_restarted_source_lost_the_old_keys(is_saved: bool) -> None:
    with redis_process(*DEBUGGABLE) as source, server_process(*AT_ONCE) as target:
        set_keys(source, 200)
        follow_briefly(address(source), target)
        if is_saved:
            save(source)
        source.kill()
        source.start()
        ask(source, "MSET", *[f"new{number}" for number in range(600)])
        ask(source, "DEBUG", "CHANGE-REPL-ID")
        assert ("without its data" in wait_for_verdict(source, target)) is not is_saved
        assert len(everything([target])) == (500 if is_saved else 200)


@pytest.mark.parametrize("start", [redis_process, server_process])
@pytest.mark.parametrize(("saved", "is_refused"), [(10, True), (190, False)])
def test_a_source_that_restarts_from_an_old_snapshot_is_no_promoted_replica(start, saved, is_refused) -> None:
    with start(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        set_keys(source, saved)
        with following(address(source), target) as follow:
            follow.wait_until_following()
            save(source)  # The file has the replication ID that the target follows.
            set_keys(source, 200)
            follow.wait_for(lambda: len(everything([target])) == 200, "the later keys")
        source.kill()
        source.start()
        assert ("without its data" in wait_for_verdict(source, target)) is is_refused
        assert len(everything([target])) == (200 if is_refused else saved)
