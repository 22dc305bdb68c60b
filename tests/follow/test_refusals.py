"""What `redoubt-follow` does not do: it says why, quickly, and the cutover failed."""

from __future__ import annotations

import pytest

from testbed.follow import Follow, following
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, cluster
from testbed.processes import redis_process, until

pytestmark = pytest.mark.process


def refusal(follow: Follow) -> tuple[int, str]:
    """Wait for its end; return the exit code and what it says."""
    said = follow.end()[1]
    return follow.process.returncode, said


def test_a_target_with_data_keeps_them() -> None:
    with server_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        ask(target, "SET", "mine", "1")
        with following(address(source), target) as follow:
            code, said = refusal(follow)
        assert code == 1
        assert f"TargetNotEmpty: {address(target)} has 1 keys. Choose an empty target" in said
        assert ask(target, "GET", "mine") == b"1"
        ask(source, "SET", "theirs", "1")
        with following(address(source), target, "--replace") as follow:
            follow.wait_until_close()
            follow.cut_over()
        assert (ask(target, "GET", "mine"), ask(target, "GET", "theirs")) == (None, b"1")


def test_an_unavailable_source_or_follower_is_named_in_the_error() -> None:
    nobody = f"127.0.0.1:{free_port()}"
    with server_process(*AT_ONCE, "--requirepass", "secret") as locked, server_process(*AT_ONCE) as target:
        with following(nobody, target) as follow:
            code, said = refusal(follow)
        assert code == 75
        assert f"SourceUnavailable: Could not connect to Redis at {nobody}: Connection refused" in said
        with following(address(locked), target) as follow:
            code, said = refusal(follow)
        assert code == 75 and "NOAUTH" in said
        nothing = follow.run("cutover")
        assert nothing.returncode == 1
        assert "NotRunning: `redoubt-follow start` is not running for this target" in nothing.stderr


def test_a_replica_as_the_target_is_a_temporary_failure() -> None:
    with server_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        ask(target, "REPLICAOF", "127.0.0.1", free_port())
        with following(address(source), target) as follow:
            code, said = refusal(follow)
        assert code == 75
        assert f"TargetUnavailable: {address(target)} is a replica. Use its master" in said


def test_other_databases_do_not_go_into_a_cluster() -> None:
    with server_process(*AT_ONCE) as source, cluster(3) as target:
        connection = source.connect()
        connection.ask("SELECT", 7)
        connection.ask("SET", "key", "value")
        with following(address(source), target[0]) as follow:
            code, said = refusal(follow)
        assert code == 1
        assert "TargetRefuses: there are keys in database 7, and a cluster has only database 0" in said


def test_a_cutover_that_finds_a_difference_leaves_the_source_open() -> None:
    with redis_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        ask(source, "SET", "key", "value")
        with following(address(source), target) as follow:
            follow.wait_until_close()
            ask(target, "SET", "key", "changed by somebody")
            failed = follow.run("cutover")
            assert failed.returncode == 1
            assert (
                "DataDiffer: the cutover failed: key 'key' of database 0 has a different value"
                in failed.stderr
            )
            assert ask(source, "SET", "key", "again").text == b"OK"
            until(lambda: ask(target, "GET", "key") == b"again", "the copy to go on")
            follow.cut_over()
