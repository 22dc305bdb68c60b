"""Moving in while applications write: nothing that was answered is missing after the cutover."""

from __future__ import annotations

import json

import pytest

from testbed.follow import ClusterWriter, Writer, everything, following, refuses_writes, sentinel_of
from testbed.preloaded import CLI, run, server_process
from testbed.process_cluster import AT_ONCE, address, ask, cluster, fill, is_master, owner
from testbed.processes import redis_process, until
from testbed.reference_servers import reference_program

pytestmark = [
    pytest.mark.process,
]


def test_from_one_redis_server_into_a_cluster() -> None:
    with redis_process(*AT_ONCE) as source, cluster(3) as target:
        ask(source, "MSET", *[word for number in range(2000) for word in (f"old:{number}", number)])
        writers = [Writer(source, seed) for seed in range(3)]
        with following(address(source), target[0]) as follow:
            assert follow.wait_until_close()["way"] == "history"
            done = follow.cut_over()
        for writer in writers:
            writer.stop()
        assert done["step"] == "Done" and done["keepsExpired"]
        assert refuses_writes(source)
        wanted, found = everything([source]), everything(target)
        assert found.keys() == wanted.keys()
        assert found == wanted
        for seed, writer in enumerate(writers):
            assert writer.counted > 0 and found[b"w%d:count" % seed] == b"%d" % writer.counted


def test_from_a_redis_cluster_into_another_number_of_shards() -> None:
    with cluster(3, start=redis_process) as source, cluster(4) as target:
        writers = [ClusterWriter(source, seed) for seed in range(2)]
        with following(address(source[0]), target[0]) as follow:
            follow.wait_until_close()
            follow.cut_over()
        found = everything(target)
        for writer in writers:
            writer.stop()
            assert writer.counted
            for name, count in writer.counted.items():
                # An answer that was on its way when connections were ended does not count.
                assert int(found[name.encode()]) in (count, count + 1)
        assert found == everything(source)
        assert all(refuses_writes(server) for server in source)


def test_a_redoubt_cluster_is_resharded_while_it_is_followed() -> None:
    with cluster(3) as source, redis_process(*AT_ONCE) as target:
        values = {b"k%d" % number: b"v" for number in range(300)}
        fill(source, values)
        with following(address(source[0]), target) as follow:
            follow.wait_until_following()
            giver, taker = (ask(server, "CLUSTER", "MYID").decode() for server in source[:2])
            words = ["--cluster-from", giver, "--cluster-to", taker, "--cluster-slots", 2000, "--cluster-yes"]
            run(CLI, "--cluster", "reshard", address(source[0]), *words).check_returncode()
            # A cutover during the second copy fails with the exit code for "try again".
            while (done := follow.run("cutover")).returncode == 75:
                follow.wait_until_close()
            assert done.returncode == 0, done.stderr
            assert "TargetRefuses" not in follow.end()[1]
            assert json.loads(done.stdout)["verifiedKeys"] == 300
        assert everything([target]) == values


def test_from_valkey_through_its_sentinel_with_several_databases() -> None:
    program = reference_program("valkey-8.1")
    with (
        redis_process(*AT_ONCE, program=program) as source,
        sentinel_of(source) as sentinel,
        server_process(*AT_ONCE) as target,
    ):
        connection = source.connect()
        for database in range(3):
            connection.ask("SELECT", database)
            connection.ask("SET", "where", database)
        with following(address(sentinel), target, "--master-name", "mymaster") as follow:
            follow.wait_until_close()
            for database in range(3):
                connection.ask("SELECT", database)
                connection.ask("INCRBY", "where", 10)
            connection.ask("SWAPDB", 0, 2)
            follow.cut_over()
        assert [everything([target], database)[b"where"] for database in range(3)] == [b"12", b"11", b"10"]


def test_the_control_key_survives_a_flush_or_swap_on_the_source() -> None:
    with redis_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        connection = source.connect()
        with following(address(source), target) as follow:
            follow.wait_until_close()
            looking = target.connect()
            for number, call in enumerate([["FLUSHALL"], ["SWAPDB", 0, 2], ["FLUSHDB"]] * 5):
                connection.ask(*call)
                connection.ask("SET", "round", number)
                while looking.ask("GET", "round") != b"%d" % number:
                    assert looking.ask("EXISTS", "redoubt:follow") == 1, call
            follow.cut_over()
        for database in (0, 2):
            assert everything([target], database) == everything([source], database)


@pytest.mark.parametrize("is_copied", [True, False], ids=["by its history", "by passes"])
def test_databases_are_left_out(is_copied: bool) -> None:
    with redis_process(*AT_ONCE) as source, cluster(3) as target:
        if not is_copied:
            ask(source, "ACL", "SETUSER", "default", "-psync", "-sync")
        connection = source.connect()

        def write(value: str) -> None:
            for database in range(3):
                connection.ask("SELECT", database)
                connection.ask("SET", "where", f"{value} {database}")
                connection.ask("SET", f"only {database}", value)

        write("before")
        with following(address(source), target[0], "--databases", "0") as follow:
            follow.wait_until_close()
            write("after")
            connection.ask("FLUSHDB")
            connection.ask("SWAPDB", 1, 2)
            connection.ask("SELECT", 1)
            connection.ask("SET", "moved", "1")
            connection.ask("MOVE", "moved", 0)
            follow.cut_over()
        assert everything(target) == {b"where": b"after 0", b"only 0": b"after", b"moved": b"1"}


def test_a_source_that_denies_psync_is_migrated_in_scan_passes() -> None:
    with redis_process(*AT_ONCE) as source, cluster(3) as target:
        assert ask(source, "ACL", "SETUSER", "default", "-psync", "-sync").text == b"OK"
        writer = Writer(source, 1)
        with following(address(source), target[0]) as follow:
            assert follow.wait_until_close()["way"] == "passes"
            ask(source, "SET", "emptied", "1")
            ask(source, "SET", "kept", "1")
            follow.cut_over()
        writer.stop()
        assert everything(target) == everything([source])
        assert ask(source, "CONFIG", "GET", "notify-keyspace-events")[1] == b""


def test_writers_that_are_not_held_long_enough_lose_nothing() -> None:
    with redis_process(*AT_ONCE, "--min-replicas-max-lag", "0") as source, cluster(3) as target:
        writers = [Writer(source, seed) for seed in range(2)]
        with following(address(source), target[0]) as follow:
            follow.wait_until_close()
            # The shortest pause that succeeds depends on the machine. The earlier attempts must lose nothing.
            holds = ("0.001", "0.01", "0.03", "0.15", "0.6", "2.4", "60")
            assert any(follow.run("cutover", "--pause-timeout", hold).returncode == 0 for hold in holds)
            follow.end()
        for writer in writers:
            writer.stop()
        assert refuses_writes(source)
        assert everything(target) == everything([source])


def test_a_killed_follower_resumes_from_its_offset() -> None:
    with redis_process(*AT_ONCE) as source, cluster(3) as target:
        writer = Writer(source, 1)
        with following(address(source), target[0]) as first:
            first.wait_until_close()
            first.process.kill()
        with following(address(source), target[0]) as second:
            second.wait_until_close()
            second.cut_over()
            assert "resuming from the replication offset" in second.stderr
        writer.stop()
        assert everything(target) == everything([source])


def test_a_changed_replication_id_causes_a_new_full_sync() -> None:
    with redis_process(*AT_ONCE, "--enable-debug-command", "yes") as source, cluster(3) as target:
        writer = Writer(source, 1)
        with following(address(source), target[0]) as follow:
            follow.wait_until_close()
            ask(source, "SET", "before", "1")
            ask(source, "DEBUG", "CHANGE-REPL-ID")
            ask(source, "CLIENT", "KILL", "TYPE", "replica")
            until(lambda: b"sync_partial_err:0" not in ask(source, "INFO", "stats"), "a refused PSYNC")
            ask(source, "SET", "after", "1")
            until(lambda: ask(owner(target, b"after"), "GET", "after") == b"1", "a new copy")
            follow.wait_until_close()
            follow.cut_over()
            assert "no longer covers the target's offset: copying all keys again" in follow.stderr
        writer.stop()
        assert everything(target) == everything([source])


def test_the_target_can_take_over_after_the_source_is_lost() -> None:
    with redis_process(*AT_ONCE) as source, cluster(3) as target:
        writer = Writer(source, 1)
        with following(address(source), target[0]) as follow:
            follow.wait_until_close()
            passed = writer.counted
            counter = owner(target, b"w1:count")
            until(lambda: int(ask(counter, "GET", "w1:count") or -1) >= passed, "the counted writes")
            source.kill()
            writer.stop()
            asked = follow.run("cutover")
            assert asked.returncode == 75 and "SourceUnavailable: the cutover failed" in asked.stderr
            assert follow.cut_over("--source-lost")["step"] == "Done"
        found = everything(target)
        # What was answered in the last moment may have been on its way. The source can also have replicated
        # the one INCR that it did not live to answer.
        assert passed <= int(found[b"w1:count"]) <= writer.counted + 1
        assert ask(target[0], "CONFIG", "GET", "import-mode")[1] == b"no"


def test_a_master_of_the_target_that_fails_over_costs_nothing() -> None:
    with redis_process(*AT_ONCE) as source, cluster(3, 1) as target:
        writer = Writer(source, 1)
        with following(address(source), target[-1]) as follow:
            follow.wait_until_close()
            target[0].kill()
            until(lambda: sum(map(is_master, target[1:])) == 3, "a successor")
            follow.wait_until_close()
            follow.cut_over()
        writer.stop()
        assert everything(target[1:]) == everything([source])
