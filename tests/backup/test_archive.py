"""Point-in-time recovery with real processes: restores stay exact through restarts and resharding."""

import contextlib
import os
import resource
import signal
import subprocess
import sys
from unittest.mock import Mock, call

import pytest

from redoubt.backup.archive import archiver as supervision
from redoubt.backup.archive.cut_points import ALL_SLOTS
from redoubt.backup.archive.discovery import Master
from redoubt.backup.archive.shard_reader import ShardReader
from redoubt.backup.restore.marker import Marker
from redoubt.data.key_slot import key_slot
from redoubt.resp.replies import OK
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.targets import RESTORE_MARKER_KEY
from testbed.preloaded import server_process
from testbed.process_cluster import (
    CLUSTER,
    HOST,
    address,
    ask,
    backup,
    cluster,
    contents,
    is_formed,
    outcome,
    owner,
)
from testbed.processes import WAIT_S_MAX, environment, redis_process, until
from tests.backup.archives import Archiver, Writer, archiving, checkpoints, now, ranges, reached, restored

pytestmark = pytest.mark.process

OFTEN = ("--upload-interval", "0.3")


@pytest.fixture
def store(tmp_path):
    return tmp_path / "store"


def is_synced(replica):
    return b"master_link_status:up" in ask(replica, "INFO", "replication")


def replica_of(master):
    return server_process("--bind", HOST, "--replicaof", HOST, str(master.port))


def sync_at_once():
    return server_process("--bind", HOST, "--repl-diskless-sync-delay", "0")


def test_a_server_is_restored_to_the_moment_before_a_mistake(store):
    with server_process("--bind", HOST) as source:
        large = os.urandom(3_000_000)
        ask(source, "SET", "before", large)
        with archiving(store, address(source)) as archiver:
            with Writer(source) as writer:
                moment_ms = writer.pass_time(1100)
            ask(source, "FLUSHALL")
            assert ask(source, "WAIT", 1, 300) == 0
            ask(source, "SET", "after", "the mistake")
            assert archiver.stop() == 0
    writer.check(store, moment_ms)
    with restored(store, moment_ms) as target:
        assert ask(target, "GET", "before") == large
    with restored(store, "latest") as target:
        assert contents([target]) == {b"after": b"the mistake"}
        late = backup("restore", "--store", store, "--until", "2050-01-01", "--to", address(target))
    assert late.returncode == 1
    assert "has no archive that covers 2050-01-01T00:00:00Z. The nearest recoverable times are" in late.stderr


def test_the_last_sample_covers_a_write_in_the_millisecond_of_the_stop():
    with sync_at_once() as source:
        for _ in range(10):  # Some attempts stop within the millisecond of the write.
            master = Master(address(source), "", frozenset(), ALL_SLOTS)
            reader = ShardReader(ConnectionOptions(), master, is_cluster=False)
            try:
                reader.begin()
                until(lambda: reader.confirmed, "the first sample")  # noqa: B023
                ask(source, "INCR", "writes")
                reader.finish()
                reader.wait()
                assert reader.confirmed[-1].until_ms >= reader.confirmed[-1].last_write_ms
            finally:
                reader.stop()


def test_a_restore_by_name_says_which_writes_it_leaves_out(store):
    with server_process("--bind", HOST) as source, server_process("--bind", HOST) as target:
        ask(source, "SET", "early", 1)
        with archiving(store, address(source)):
            ask(source, "SET", "late", 1)
        [listed] = outcome("list", "--store", store)["backups"]
        done = backup("restore", "--store", store, listed["name"], "--to", address(target))
        assert done.returncode == 0 and contents([target]) == {b"early": b"1"}
        assert listed["ranges"][0]["until"] in done.stdout and "--until latest" in done.stdout


def test_a_ttl_that_was_extended_after_the_base_backup_survives(store):
    with server_process("--bind", HOST) as source:
        with archiving(store, address(source)):
            # No key expires while a script runs.
            script = "for i=1,5000 do redis.call('set', 'k'..i, 'v', 'px', 100) end"
            extend = "for i=1,5000 do redis.call('expire', 'k'..i, 3600) end"
            ask(source, "EVAL", f"{script} {extend}", 0)
            end_ms = now() + 100
            until(lambda: now() > end_ms, "the first TTL to pass")
        with restored(store, "latest") as target:
            assert ask(target, "DBSIZE") == ask(source, "DBSIZE") == 5000


def test_an_archive_of_a_replica_keeps_the_database_and_outlives_the_replicas_link(store):
    with sync_at_once() as master, replica_of(master) as replica:
        until(lambda: is_synced(replica), "a replica")
        ask(master, "SET", "key", "zero")
        three = master.connect()
        assert (three.ask("SELECT", 3), three.ask("SET", "key", "old")) == (OK, OK)
        with archiving(store, address(master), *OFTEN):
            assert b"connected_slaves:1" in ask(replica, "INFO", "replication")
            three.ask("SET", "key", "new")
            reached(store)
            ask(replica, "CONFIG", "SET", "masteruser", "nobody", "masterauth", "outdated")
            ask(master, "CLIENT", "KILL", "TYPE", "replica")
            with Writer(master) as writer:
                moment_ms = writer.pass_time(1200)
            reached(store)
    assert len(ranges(store)) == 1
    writer.check(store, moment_ms)
    with restored(store, "latest") as target:
        connection = target.connect()
        found = [connection.ask(*words) for words in (("GET", "key"), ("SELECT", 3), ("GET", "key"))]
        assert found == [b"zero", OK, b"new"]


def test_a_stalled_or_killed_archiver_leaves_no_gap_and_needs_no_new_base_backup(store):
    with server_process("--bind", HOST) as source, Writer(source) as writer:
        with archiving(store, address(source), *OFTEN) as first:
            first.process.send_signal(signal.SIGSTOP)
            writer.pass_time(200)
            stalled_ms = writer.pass_time(1500)
            first.process.send_signal(signal.SIGCONT)
            reached(store)
            first.kill()
        writer.pass_time(200)
        killed_ms = writer.pass_time(1500)
        with archiving(store, address(source), *OFTEN) as second:
            until(lambda: "is resumed" in second.log(), "the log line")
    assert len(list(store.iterdir())) == len(ranges(store)) == 1
    writer.check(store, stalled_ms)
    writer.check(store, killed_ms)


@pytest.mark.differential
def test_without_timestamps_the_time_of_a_stall_is_a_listed_gap(store):
    with redis_process("--bind", HOST, "--repl-diskless-sync-delay", "0") as source, Writer(source) as writer:
        with archiving(store, address(source), *OFTEN) as archiver:
            connection = source.connect()
            assert (connection.ask("SET", "key", 1), connection.ask("WAIT", 1, 500)) == (OK, 0)
            archiver.process.send_signal(signal.SIGSTOP)
            writer.pass_time(300)
            stalled_ms = writer.pass_time(1500)
            archiver.process.send_signal(signal.SIGCONT)
            reached(store)
        [archive] = outcome("list", "--store", store)["archives"]
        assert archive["gaps"] and not any(first <= stalled_ms <= last for first, last in ranges(store))
        refused = backup(
            "restore", "--store", store, "--until", f"@{stalled_ms / 1000}", "--to", address(source)
        )
        assert refused.returncode == 1 and refused.stderr.startswith("BackupMissing: ")
    writer.check(store, ranges(store)[-1][1])


def test_timelines_follow_each_other_without_a_gap_and_expire_by_time(store):
    with server_process("--bind", HOST) as source, Writer(source) as writer:
        options = (*OFTEN, "--base-backup-interval", "1", "--retention", "2")
        with archiving(store, address(source), *options) as archiver:
            first = min(store.iterdir())
            (store / "notes.txt").write_text("mine")
            until(lambda: not list(first.glob("*")), "the first timeline to expire")
            until(lambda: f"Deleted {first}/manifest.json" in archiver.log(), "the log line")
            moment_ms = reached(store)
        stopped_ms = now()  # The retention window moves until the archiver has stopped.
    [(first_ms, last_ms)] = ranges(store)
    assert first_ms <= stopped_ms - 2000 and moment_ms <= last_ms and (store / "notes.txt").exists()
    writer.check(store, max(first_ms, moment_ms))


def test_latest_replaces_an_interrupted_restore_of_an_earlier_timeline(store):
    with server_process("--bind", HOST) as source, server_process("--bind", HOST) as target:
        ask(source, "SET", "key", "value")
        with archiving(store, address(source), *OFTEN, "--base-backup-interval", "1"):
            until(lambda: len(list(store.glob("*/checkpoint-0000000001.json"))) > 1, "a second timeline")
        command = ("restore", "--store", store, "--until", "latest", "--to", address(target))
        for name, code in (("another", 1), (min(store.iterdir()).name, 0)):
            ask(target, "SET", RESTORE_MARKER_KEY, Marker("id", name, key_filter=b"\xff").encoded())
            ask(target, "SET", "deleted since", "value")
            assert backup(*command).returncode == code
        assert contents([target]) == {b"key": b"value"}


def test_a_stop_interrupts_the_next_base_backup_before_it_ends_the_current_timeline():
    writers = Mock()
    for writer in (writers.current, writers.successor):
        writer.configure_mock(name="timeline", ranges=[(1, 2)], error=None)
    stopping = supervision.Archiver(Mock(), Mock(), print)
    stopping._current, stopping._successor = writers.current, writers.successor
    stopping.stopped.set()
    stopping.run()
    assert writers.mock_calls == [call.successor.request_end(), call.current.end(), call.successor.end()]


def test_restarts_of_the_source_do_not_use_up_the_retention(store):
    with server_process("--bind", HOST) as source:
        ask(source, "SET", "precious", 1)
        with archiving(store, address(source), *OFTEN, "--keep", "1"):
            moment_ms = reached(store)
            for _ in range(2):
                source.kill()
                source.start()
                reached(store)
    assert len(list(store.iterdir())) == 3
    with restored(store, moment_ms) as target:
        assert contents([target]) == {b"precious": b"1"}


def test_a_failed_base_backup_does_not_end_the_timeline(store):
    with server_process("--bind", HOST) as source:
        ask(source, "ACL", "SETUSER", "keeper", "on", ">secret", "~*", "&*", "+@all")
        (store.parent / "password").write_text("secret")
        login = ("--user", "keeper", "--password-file", store.parent / "password")
        with archiving(store, address(source), *OFTEN, "--base-backup-interval", "1", *login) as archiver:
            ask(source, "ACL", "SETUSER", "keeper", "-psync")
            until(lambda: "the new base backup failed" in archiver.log(), "a failed base backup")
            ask(source, "SET", "after", "the failure")
            moment_ms = reached(store)
    assert len(ranges(store)) == 1
    with restored(store, moment_ms) as target:
        assert contents([target]) == {b"after": b"the failure"}


def test_two_sources_share_a_store_and_neither_is_restored_by_accident(store):
    with server_process("--bind", HOST) as prod, server_process("--bind", HOST) as staging:
        ask(prod, "SET", "who", "prod")
        ask(staging, "SET", "who", "staging")
        with archiving(store, address(prod), "--source", "shop/prod"):
            pass
        hasty = ("--source", "shop/staging", "--base-backup-interval", "0.5", "--retention", "0.5", *OFTEN)
        with archiving(store, address(staging), *hasty) as archiver:
            until(lambda: "Deleted" in archiver.log(), "retention")
        refused = backup("restore", "--store", store, "--until", "latest", "--to", address(prod))
    assert refused.returncode == 1 and "several sources: shop/prod, shop/staging" in refused.stderr
    with restored(store, "latest", "--source", "shop/prod") as target:
        assert contents([target]) == {b"who": b"prod"}


def test_a_second_archiver_of_one_source_cannot_damage_the_timeline(store):
    with server_process("--bind", HOST) as source, Writer(source) as writer:
        words = (store, address(source), *OFTEN)
        with archiving(*words) as first:
            second = Archiver(*words)
            try:
                until(lambda: len(list(store.glob("*/checkpoint-0000000000.json"))) >= 2, "a second timeline")
                moment_ms = reached(store)
                assert first.process.poll() is None and second.process.poll() is None
            finally:
                second.stop()
    for timeline in store.glob("*/checkpoint-0000000000.json"):
        assert outcome("verify", "--store", store, timeline.parent.name)["verifiedUntil"]
    writer.check(store, moment_ms)


def migrate(source, target, tag):
    slot = key_slot(tag.encode())
    words = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", ask(target, "CLUSTER", "MYID"))
    until(lambda: ask(source, *words) == OK, "the migration to begin")
    until(lambda: owner([source, target], tag.encode()) is target, "the slot to move")


def migrate_key_by_key(source, target, tag):
    slot, ids = key_slot(tag.encode()), [ask(one, "CLUSTER", "MYID") for one in (source, target)]
    assert ask(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", ids[0]) == OK
    assert ask(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", ids[1]) == OK
    keys = ask(source, "CLUSTER", "GETKEYSINSLOT", slot, 10)
    assert ask(source, "MIGRATE", HOST, target.port, "", 0, 60_000, "KEYS", *keys) == OK
    assert ask(target, "CLUSTER", "SETSLOT", slot, "NODE", ids[1]) == OK
    ask(source, "CLUSTER", "SETSLOT", slot, "NODE", ids[1])  # Refused if the source is already a replica.


def handovers(store):
    """Return the times of the marks at which a shard's slots change."""
    slots, found = {}, []
    for shard in (shard for checkpoint in checkpoints(store) for shard in checkpoint["shards"]):
        for numbers, has_slots, text in (mark.partition("/") for mark in shard["marks"]):
            if has_slots and slots.setdefault(shard["index"], text) != text:
                slots[shard["index"]] = text
                found.append(int(numbers.split()[1]))
    return found


def test_resharding_with_default_settings_keeps_one_timeline_without_a_gap(store):
    with cluster(3) as source, server_process(*CLUSTER) as added:
        first, second = owner(source, b"a"), owner(source, b"b")
        with Writer(first, ("a", "b", "c")) as writer, archiving(store, address(source[0])) as archiver:
            ask(added, "CLUSTER", "MEET", HOST, first.port)
            until(lambda: all(is_formed(one, 4) for one in (*source, added)), "a fourth master")
            until(lambda: b"state=online" in ask(added, "INFO", "replication"), "the archiver to find it")
            migrate(first, added, "a")
            writer.pass_time(300)
            reached(store)
            archiver.kill()
            migrate(second, first, "b")
            writer.pass_time(1200)
            with archiving(store, address(source[0])):
                migrate(added, first, "a")
                last_ms = writer.pass_time(0)
    assert len(list(store.iterdir())) == len(ranges(store)) == 1
    times = handovers(store)
    assert len(times) >= 5  # An emptied shard can leave the timeline before its next mark.
    for time_ms in (min(times) - 1, min(times) + 50, sorted(times)[3], last_ms):
        writer.check(store, time_ms)
    assert outcome("verify", "--store", store, next(store.iterdir()).name)["verifiedKeysUntil"] == 6


def test_a_shard_that_is_emptied_key_by_key_leaves_the_timeline(store):
    with cluster(3) as source, server_process(*CLUSTER) as added:
        first = owner(source, b"a")
        with Writer(first) as writer, archiving(store, address(source[0]), *OFTEN):
            ask(added, "CLUSTER", "MEET", HOST, first.port)
            until(lambda: all(is_formed(one, 4) for one in (*source, added)), "a fourth master")
            until(lambda: b"state=online" in ask(added, "INFO", "replication"), "the archiver to find it")
            migrate_key_by_key(first, added, "a")
            between_ms = writer.pass_time(300)
            migrate_key_by_key(added, first, "a")
            until(
                lambda: any(one["has_left"] for c in checkpoints(store) for one in c["shards"]), "it leaves"
            )
            last_ms = writer.pass_time(0)
    assert len(list(store.iterdir())) == 1
    writer.check(store, between_ms)
    writer.check(store, last_ms)


@pytest.mark.differential
def test_slots_that_move_without_a_record_start_a_new_timeline(store):
    with cluster(3, start=redis_process) as source:
        first = owner(source, b"a")
        ask(first, "SET", "{a}key", "here")
        with archiving(store, address(source[0]), *OFTEN) as archiver:
            other = next(one for one in source if one is not first)
            migrate_key_by_key(first, other, "a")
            ask(other, "SET", "{a}key", "there")
            until(lambda: "ended: slots have moved without a record" in archiver.log(), "the timeline's end")
            reached(store)
    assert len(list(store.glob("*/manifest.json"))) == 2
    for time_ms, value in ((ranges(store)[0][0], b"here"), ("latest", b"there")):
        with restored(store, time_ms) as target:
            assert contents([target]) == {b"{a}key": value}


def test_an_encrypted_archive_outlives_the_masters_and_the_password_that_it_began_with(store, tmp_path):
    secret, key = tmp_path / "password", tmp_path / "key"
    secret.write_text("first\n")
    key.write_text(backup("key").stdout)
    with cluster(3, 1) as source:
        for server in source:
            ask(server, "ACL", "SETUSER", "keeper", "on", ">first", "~*", "&*", "+@all")
        names = [b"key:%d" % number for number in range(50)]
        options = ("--user", "keeper", "--password-file", secret, "--key", key, *OFTEN)
        with archiving(store, address(source[0]), *options) as archiver:
            for name in names:
                ask(owner(source, name), "SET", name, "old")
            before_ms = reached(store)
            secret.write_text("second\n")
            masters, others = source[:3], source[3:]
            for server in others:
                ask(server, "ACL", "SETUSER", "keeper", "resetpass", ">second")
            for server in masters:
                server.kill()
            for server in others:
                ask(server, "CLUSTER", "FAILOVER", "TAKEOVER")
            until(lambda: all(is_formed(server, 6) for server in others), "new masters")
            until(lambda: ask(owner(others, b"after"), "SET", "after", "it") == OK, "a write")
            reached(store)
            assert archiver.process.poll() is None
    assert len(list(store.iterdir())) == len(ranges(store)) == 1
    with restored(store, "latest", "--key", key) as target:
        assert contents([target]) == dict.fromkeys(names, b"old") | {b"after": b"it"}
        ask(target, "FLUSHALL")
        words = ("--store", store, "--until", f"@{before_ms / 1000}", "--to", address(target))
        assert backup("restore", *words).stderr.startswith("WrongKey: ")


def test_a_full_spool_disk_is_not_blamed_on_the_source(store):
    store.mkdir()
    with server_process("--bind", HOST) as source:
        ask(source, "SET", "large", os.urandom(1_000_000))
        limited = 'trap "" XFSZ; ulimit -f 100; exec "$@"'
        command = [
            sys.executable,
            "-m",
            "redoubt.backup",
            "archive",
            "--store",
            store,
            "--from",
            address(source),
        ]
        done = subprocess.run(
            ["bash", "-c", limited, "bash", *command],
            env=environment(),
            capture_output=True,
            text=True,
            timeout=WAIT_S_MAX,
        )
    assert done.returncode == 1 and "SpoolFull: " in done.stderr and "TMPDIR" in done.stderr


@pytest.mark.parametrize("is_freed", [False, True])
def test_a_stop_fails_while_a_full_spool_keeps_writes_from_the_archive(store, is_freed):
    with server_process("--bind", HOST) as source, archiving(store, address(source), *OFTEN) as archiver:
        limits = resource.prlimit(archiver.process.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(archiver.process.pid, resource.RLIMIT_FSIZE, (100_000, limits[1]))
        ask(source, "SET", "large", os.urandom(200_000))
        until(lambda: b"sync_partial_ok:0" not in ask(source, "INFO", "stats"), "a second attempt")
        if is_freed:
            resource.prlimit(archiver.process.pid, resource.RLIMIT_FSIZE, limits)
            reached(store)
        assert (archiver.stop(), "SpoolFull: " in archiver.log()) == (int(not is_freed), not is_freed)


def test_verify_counts_hashes_whose_last_field_has_expired(store):
    with server_process("--bind", HOST) as source:
        ask(source, "CONFIG", "SET", "import-mode", "yes")
        expiring = "redis.call('hset', i, 'f', 1) redis.call('hpexpire', i, 50, 'fields', 1, 'f')"
        ask(source, "EVAL", f"for i=1,200 do {expiring} end for i=201,9000 do redis.call('set', i, i) end", 0)
        with archiving(store, address(source)):
            pass
    verified = outcome("verify", "--store", store, next(store.iterdir()).name)
    assert (verified["verifiedKeys"], verified["verifiedKeysUntil"]) == (9000, 9000)


def test_a_deleted_timeline_is_replaced_by_a_new_base_backup(store):
    with server_process("--bind", HOST) as source, archiving(store, address(source), *OFTEN) as archiver:
        ask(source, "SET", "key", "value")
        [first] = store.iterdir()
        (first / "manifest.json").unlink()
        until(lambda: "has disappeared from the store" in archiver.log(), "the archiver to notice")
        moment_ms = reached(store)
    with restored(store, moment_ms) as target:
        assert contents([target]) == {b"key": b"value"}


def test_a_shutdown_loses_no_write_and_the_timeline_resumes_after_a_restart(store):
    with server_process("--bind", HOST, "--save", "3600 1") as source:
        with archiving(store, address(source)):
            connection, acknowledged = source.connect(), 0
            with contextlib.suppress(OSError):
                while True:
                    acknowledged = connection.ask("INCR", "counter")
                    if acknowledged == 50:
                        source.process.terminate()
            assert source.process.wait() == 0
        with restored(store, "latest") as target:
            assert ask(target, "GET", "counter") == b"%d" % acknowledged
        source.start()
        assert ask(source, "GET", "counter") == b"%d" % acknowledged
        with archiving(store, address(source)):
            assert len(list(store.iterdir())) == 1


def test_a_later_timeline_finds_the_cluster_without_the_node_that_was_named(store):
    with cluster(3) as source, server_process(*CLUSTER) as named:
        ask(named, "CLUSTER", "MEET", HOST, source[0].port)
        until(lambda: all(is_formed(one, 4) for one in (*source, named)), "a fourth node")
        with archiving(store, address(named), *OFTEN, "--base-backup-interval", "1"):
            named.kill()
            before = len(list(store.glob("*/manifest.json")))
            until(lambda: len(list(store.glob("*/manifest.json"))) >= before + 2, "two more base backups")


def test_a_restarted_archiver_does_not_return_to_a_stale_master(store):
    with sync_at_once() as old, replica_of(old) as new:
        until(lambda: is_synced(new), "a replica")
        both = f"{address(old)},{address(new)}"
        with archiving(store, both, *OFTEN):
            old.kill()
            ask(new, "REPLICAOF", "NO", "ONE")
            ask(new, "SET", "after", "the failover")
            reached(store)
        old.start()
        with archiving(store, both, *OFTEN, "--base-backup-interval", "0.5"):
            until(lambda: len(list(store.glob("*/checkpoint-0000000000.json"))) > 1, "a new timeline")
    with restored(store, "latest") as target:
        assert contents([target]) == {b"after": b"the failover"}


@pytest.mark.differential
def test_an_archive_of_redis_with_several_databases_verifies(store):
    with redis_process("--bind", HOST, "--repl-diskless-sync-delay", "0") as source:
        connection = source.connect()
        for words in (("MSET", "a", 1, "b", 2), ("SELECT", 1), ("SET", "c", 3)):
            connection.ask(*words)
        with archiving(store, address(source)):
            pass
    assert outcome("verify", "--store", store, next(store.iterdir()).name)["verifiedKeys"] == 3
