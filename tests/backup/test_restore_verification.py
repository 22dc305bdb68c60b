"""A restore proves its result, and a failed restore leaves nothing of its own in the target."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from redoubt.backup.format.packing import new_key
from redoubt.backup.restore.restore import restore
from redoubt.backup.restore.target_verifier import full_sync_s_max
from redoubt.data.types.value import Value
from redoubt.persist.rdb import payload
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer import targets
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.targets import RESTORE_MARKER_KEY
from testbed.delay_relay import delay_relay
from testbed.preloaded import SERVERS, server_process
from testbed.process_cluster import (
    AT_ONCE,
    CLUSTER,
    address,
    ask,
    backup,
    cluster,
    contents,
    is_formed,
    is_master,
    outcome,
)
from testbed.processes import ServerProcess, redis_process, until
from tests.backup.points import Entry, MemoryPoint, restore_into, strings

pytestmark = pytest.mark.process
FIELD_TTL_MS = 1000
FAR_MS = 4_000_000_000_000


@pytest.fixture(scope="module")
def source() -> Iterator[ServerProcess]:
    with server_process(*AT_ONCE) as server:
        yield server


@pytest.fixture(scope="module", params=sorted(SERVERS))
def running(request: pytest.FixtureRequest) -> Iterator[ServerProcess]:
    with SERVERS[request.param](*AT_ONCE, "--enable-debug-command", "yes") as server:
        yield server


@pytest.fixture
def target(running: ServerProcess) -> ServerProcess:
    """An empty Redoubt or Redis server that deletes an expired key only when a command reads it."""
    ask(running, "CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "noeviction")
    ask(running, "CONFIG", "SET", "proto-max-bulk-len", "512mb")
    ask(running, "DEBUG", "SET-ACTIVE-EXPIRE", 0)
    ask(running, "FLUSHALL")
    ask(running, "FUNCTION", "FLUSH")
    return running


def info(server: ServerProcess, name: str) -> str:
    lines = ask(server, "INFO").decode().splitlines()
    return next(str(line).partition(":")[2] for line in lines if line.startswith(f"{name}:"))


def keys(server: ServerProcess) -> list[bytes]:
    return sorted(ask(server, "KEYS", "*"))


def is_empty(server: ServerProcess) -> bool:
    return b"keys=" not in ask(server, "INFO", "keyspace")


def failure(server: ServerProcess, point: MemoryPoint, reason: Reason) -> str:
    with pytest.raises(TransferError) as raised:
        restore_into(server, point)
    assert raised.value.reason is reason, raised.value
    return str(raised.value)


def value_of(source: ServerProcess, *commands: tuple[Any, ...]) -> Value:
    """Return the value that commands build under one key."""
    ask(source, "DEL", "value")
    for name, *arguments in commands:
        ask(source, name, "value", *arguments)
    return payload.restore(ask(source, "DUMP", "value"))


def expiring_hash(source: ServerProcess, *fields: str) -> Value:
    """Return a hash in which these fields expire soon. No field expires while the script runs."""
    script = f"""
        redis.call('DEL', 'value')
        redis.call('HSET', 'value', 'f', 1, 'g', 2)
        redis.call('HPEXPIRE', 'value', {FIELD_TTL_MS}, 'FIELDS', #ARGV, unpack(ARGV))
        return redis.call('DUMP', 'value')
    """
    return payload.restore(ask(source, "EVAL", script, 0, *fields))


def library(name: str, result: int) -> bytes:
    return f"#!lua name={name}\nredis.register_function('{name}', function() return {result} end)".encode()


def fail_temporarily() -> None:
    raise TransferError(Reason.STORE_UNREACHABLE, "the store is down")


def fail_permanently() -> None:
    raise TransferError(Reason.BACKUP_DAMAGED, "an object is damaged")


def wait_past(time_ms: int) -> None:
    until(lambda: time.time() * 1000 > time_ms + 1, "the expiry time")


def test_the_result_names_the_backup_the_time_and_the_verified_keys(
    source: ServerProcess, target: ServerProcess, tmp_path: Path
) -> None:
    ask(source, "FLUSHALL")
    ask(source, "MSET", "a", 1, RESTORE_MARKER_KEY, "a user's value")
    created = outcome("create", "--store", tmp_path, "--from", address(source), "--name", "one")["createdAt"]
    done = outcome("restore", "--store", tmp_path, "one", "--to", address(target))
    assert done.pop("restoredTo").startswith(created.removesuffix("Z"))
    counts = {"restored": 2, "expired": 0, "moved": 0, "empty": 0, "verifiedKeys": 2}
    assert done == {"name": "one", "source": "", "createdAt": created, **counts}
    assert contents([target]) == {b"a": b"1", RESTORE_MARKER_KEY: b"a user's value"}


def test_a_wrong_key_or_a_damaged_part_is_refused_before_the_first_write(
    source: ServerProcess, tmp_path: Path
) -> None:
    store, key, other = tmp_path / "store", tmp_path / "key", tmp_path / "other"
    store.mkdir()
    for path in (key, other):
        path.write_text(new_key())
    outcome("create", "--store", store, "--from", address(source), "--name", "one", "--key", key)
    with server_process("--save", "") as target:
        restore = ("restore", "--store", store, "one", "--to", address(target), "--key")
        assert backup(*restore, other).stderr.startswith("WrongKey: ")
        [part] = (store / "one").glob("shard-*")
        part.write_bytes(part.read_bytes()[:-1])
        assert backup(*restore, key).stderr.startswith("BackupDamaged: ")
        assert info(target, "rdb_changes_since_last_save") == "0"


def test_a_missing_database_or_a_too_large_value_is_refused_before_the_first_write(
    target: ServerProcess,
) -> None:
    ask(target, "CONFIG", "SET", "proto-max-bulk-len", "1mb")
    changes = info(target, "rdb_changes_since_last_save")
    point = MemoryPoint(strings(b"a"), strings(b"b", database=16))
    assert "needs `databases 17` or more" in failure(target, point, Reason.TARGET_REFUSES)
    point = MemoryPoint(strings(b"a"), [(0, b"big", os.urandom(1_100_000), 0)])
    assert "proto-max-bulk-len is 1048576" in failure(target, point, Reason.TARGET_REFUSES)
    assert info(target, "rdb_changes_since_last_save") == changes


def test_hash_field_ttls_are_refused_by_redis_7_0_before_the_first_write(source: ServerProcess) -> None:
    value = value_of(source, ("HSET", "f", 1), ("HPEXPIREAT", FAR_MS, "FIELDS", 1, "f"))
    with redis_process("--save", "") as target:
        said = failure(target, MemoryPoint(strings(b"a"), [(0, b"h", value, 0)]), Reason.TARGET_REFUSES)
        assert "cannot read the value of key 'h'" in said
        assert info(target, "rdb_changes_since_last_save") == "0"


@pytest.mark.parametrize(("policy", "cause"), [("allkeys-lru", "evicted"), ("noeviction", "does not fit")])
def test_a_target_that_is_too_small_fails_and_can_take_another_backup(
    target: ServerProcess, policy: str, cause: str
) -> None:
    limit = int(info(target, "used_memory")) + 2_000_000
    ask(target, "CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", policy)
    entries: list[Entry] = [(number % 3, b"%d" % number, os.urandom(10_000), 0) for number in range(600)]
    said = failure(target, MemoryPoint(entries), Reason.TARGET_REFUSES)
    assert cause in said and said.endswith("The restore removed everything that it wrote")
    assert is_empty(target)
    assert restore_into(target, MemoryPoint(strings(b"a"), name="other", id="other")).verified == 1


def test_a_rollback_removes_every_type_and_keeps_other_clients_keys(
    source: ServerProcess, target: ServerProcess
) -> None:
    many = [f"member {number}" for number in range(600)]
    values = [
        value_of(source, ("SET", 12345)),
        value_of(source, ("RPUSH", *many, 7)),
        value_of(source, ("SADD", *many)),
        value_of(source, ("SADD", 3, 1, 2)),
        value_of(source, ("ZADD", 1.5, "a", "inf", "b")),
        value_of(source, ("HSET", *many, *reversed(many))),
        value_of(source, ("XADD", "1-1", "f", "v")),
    ]
    first: list[Entry] = [(0, b"%d" % number, value, FAR_MS) for number, value in enumerate(values)]
    first += [*strings(b"overwritten"), (0, b"changed", values[3], 0), *strings(b"a", database=5)]

    def write() -> None:
        ask(target, "MSET", "overwritten", "theirs", "taken", "theirs", "new", "theirs")
        ask(target, "SADD", "changed", 4)

    point = MemoryPoint(first, strings(b"before", b"taken", b"after"), write)
    assert "already exists" in failure(target, point, Reason.TARGET_NOT_EMPTY)
    assert keys(target) == [b"changed", b"new", b"overwritten", b"taken"]
    assert b"db5" not in ask(target, "INFO", "keyspace")


def test_a_lost_key_fails_the_restore_and_the_functions_are_put_back(target: ServerProcess) -> None:
    ask(target, "FUNCTION", "LOAD", library("shared", 1))
    libraries = [library("shared", 2), library("added", 3)]
    point = MemoryPoint(strings(b"a", b"b"), midway=lambda: ask(target, "DEL", "a"), libraries=libraries)
    assert "has 1 keys without a TTL in database 0, expected 2" in failure(target, point, Reason.DATA_DIFFER)
    assert is_empty(target)
    assert (ask(target, "FCALL", "shared", 0), len(ask(target, "FUNCTION", "LIST"))) == (1, 1)


def test_keys_that_expire_during_a_restore_are_allowed_for_and_hide_no_loss(target: ServerProcess) -> None:
    def point(lost: str) -> MemoryPoint:
        soon_ms = int(time.time() * 1000) + 500
        first = strings(b"a", b"b", expires_ms=soon_ms) + strings(b"lasting", expires_ms=FAR_MS)
        second = strings(b"expired", expires_ms=1) + strings(b"permanent")

        def lose() -> None:
            wait_past(soon_ms)
            ask(target, "DEL", lost)

        return MemoryPoint(first, second, lose)

    assert "has 0 keys with a TTL in database 0" in failure(target, point("lasting"), Reason.DATA_DIFFER)
    assert restore_into(target, point("nothing")).verified == 2
    assert keys(target) == [b"lasting", b"permanent"]


def test_a_hash_whose_fields_expire_during_a_restore_is_allowed_for(source: ServerProcess) -> None:
    with server_process() as target:
        whole, half = (expiring_hash(source, *fields) for fields in (("f", "g"), ("f",)))
        soon_ms = int(time.time() * 1000) + FIELD_TTL_MS
        point = MemoryPoint(
            [(0, b"whole", whole, 0), (0, b"half", half, 0)], midway=lambda: wait_past(soon_ms)
        )
        assert restore_into(target, point).verified == 1
        assert ask(target, "HGETALL", "half") == [b"g", b"2"]
        ask(target, "FLUSHALL")
        failure(target, replace(point, midway=fail_permanently), Reason.BACKUP_DAMAGED)
        assert keys(target) == []


def test_a_shard_without_slots_restores_no_keys(target: ServerProcess) -> None:
    done = restore_into(target, MemoryPoint(strings(b"a"), slots=()))
    assert (done.moved, done.verified, keys(target)) == (1, 0, [])


def test_an_interrupted_restore_resumes_although_its_keys_have_expired(target: ServerProcess) -> None:
    soon_ms = int(time.time() * 1000) + 500
    point = MemoryPoint(strings(b"a") + strings(b"brief", expires_ms=soon_ms), strings(b"b"))
    failure(target, replace(point, midway=fail_temporarily), Reason.STORE_UNREACHABLE)
    assert ask(target, "EXISTS", "a", RESTORE_MARKER_KEY) == 2
    other = replace(point, name="other", id="other")
    assert "holds an unfinished restore of nightly" in failure(target, other, Reason.TARGET_NOT_EMPTY)
    wait_past(soon_ms)
    # The replay of an archive leaves out keys that have expired.
    assert restore_into(target, replace(point, first=strings(b"a"))).verified == 2
    assert keys(target) == [b"a", b"b"]


def test_a_restore_resumes_although_its_marker_was_evicted(target: ServerProcess) -> None:
    def evict_everything_and_fail() -> None:
        ask(target, "CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "allkeys-random")
        until(lambda: ask(target, "SET", "a", 1) and is_empty(target), "the eviction of all keys")
        ask(target, "CONFIG", "SET", "maxmemory", 0)
        ask(target, "SET", "a", "restored")  # As if this key had survived.
        fail_temporarily()

    point = MemoryPoint(strings(b"a"), strings(b"b"))
    failure(target, replace(point, midway=evict_everything_and_fail), Reason.STORE_UNREACHABLE)
    assert restore_into(target, point).verified == 2


def test_a_later_time_replaces_an_interrupted_restore_but_no_other_keys(target: ServerProcess) -> None:
    earlier = MemoryPoint(strings(b"a", b"deleted") + strings(b"b", database=2), midway=fail_temporarily)
    later = MemoryPoint([(0, b"a", b"later", 0)], id="later", time_ms=2000)
    failure(target, earlier, Reason.STORE_UNREACHABLE)
    ask(target, "SET", "theirs", 1)
    assert "key 'theirs' in database 0, which another client" in failure(
        target, later, Reason.TARGET_NOT_EMPTY
    )
    assert keys(target) == [b"a", b"deleted", RESTORE_MARKER_KEY, b"theirs"]
    ask(target, "DEL", "theirs")
    assert restore_into(target, later).verified == 1
    assert contents([target]) == {b"a": b"later"} and b"db2" not in ask(target, "INFO", "keyspace")


def test_a_restore_that_was_overtaken_leaves_the_other_restores_result(target: ServerProcess) -> None:
    point = MemoryPoint(strings(b"a"), strings(b"b"))
    slow = replace(point, midway=lambda: restore_into(target, point))
    assert failure(target, slow, Reason.TARGET_NOT_EMPTY).endswith("removed nothing")
    assert keys(target) == [b"a", b"b"]


def test_a_user_with_few_permissions_can_restore_and_resume(target: ServerProcess) -> None:
    rules = ("on", ">secret", "~*", "+info", "+get", "+set", "+del", "+restore")
    ask(target, "ACL", "SETUSER", "restorer", *rules)
    point = MemoryPoint(strings(b"a") + strings(b"expired", expires_ms=1), strings(b"b"))
    with pytest.raises(TransferError, match="the store is down"):
        restore_into(target, replace(point, midway=fail_temporarily), "restorer")
    assert restore_into(target, point, "restorer").verified == 2


def test_a_restore_ends_only_when_the_replica_has_the_data() -> None:
    with (
        server_process(*AT_ONCE) as master,
        server_process("--replicaof", "127.0.0.1", str(master.port)) as replica,
        ThreadPoolExecutor(1) as pool,
    ):
        until(lambda: info(replica, "master_link_status") == "up", "the replica's link")
        point = MemoryPoint([], strings(b"a"), lambda: replica.process.send_signal(signal.SIGSTOP))
        try:
            restoring = pool.submit(restore_into, master, point)
            until(lambda: ask(master, "EXISTS", "a"), "the last key")
            until(lambda: b"cmd=wait" in ask(master, "CLIENT", "LIST"), "the wait for the replica")
            assert not restoring.done() and keys(master) == [b"a", RESTORE_MARKER_KEY]
        finally:
            replica.process.send_signal(signal.SIGCONT)
        assert restoring.result().verified == 1
        assert keys(replica) == [b"a"]


def test_a_restart_of_the_target_is_a_temporary_failure() -> None:
    with ExitStack() as stack:
        target = stack.enter_context(server_process())

        def restart() -> None:
            stack.close()
            stack.enter_context(server_process(port=target.port))

        said = failure(target, MemoryPoint(strings(b"a"), midway=restart), Reason.TARGET_UNAVAILABLE)
        assert address(target) in said


def test_a_cluster_refuses_other_databases_and_a_restore_resumes_after_a_failover() -> None:
    with server_process(*CLUSTER) as master, server_process(*CLUSTER) as replica:
        servers, master_id = [master, replica], ask(master, "CLUSTER", "MYID")
        ask(master, "CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        ask(replica, "CLUSTER", "MEET", "127.0.0.1", master.port)
        until(lambda: master_id in ask(replica, "CLUSTER", "NODES"), "the handshake")
        ask(replica, "CLUSTER", "REPLICATE", master_id)
        until(lambda: all(is_formed(server, 2) for server in servers), "a formed cluster")
        until(lambda: b"slave" in ask(master, "CLUSTER", "NODES"), "the replica's role at the master")
        point = MemoryPoint(strings(b"a"), strings(b"b", database=1))
        assert "a cluster has only database 0" in failure(servers[0], point, Reason.TARGET_REFUSES)
        assert contents(servers) == {}

        def fail_over() -> None:
            ask(replica, "CLUSTER", "FAILOVER")
            until(lambda: is_master(replica) and not is_master(master), "the failover")

        names = [b"%d" % number for number in range(50)]
        point = MemoryPoint(strings(*names))
        said = failure(servers[0], replace(point, midway=fail_over), Reason.TARGET_UNAVAILABLE)
        assert "became a replica during the restore" in said
        assert restore_into(replica, point).verified == 50
        assert contents(servers) == dict.fromkeys(names, b"restored")
        assert ask(master, "DBSIZE") == 50


def test_a_restore_uses_a_service_only_to_find_the_masters() -> None:
    with cluster(3) as servers, ExitStack() as stack:
        with delay_relay(servers[0].port, 0) as port:
            found = targets.connect(ConnectionOptions(protocol=2), f"127.0.0.1:{port}")
        for master in found.masters:
            stack.callback(master.node.client.close)
        restore(MemoryPoint(strings(b"a", b"b", b"c")), found, Progress())
        assert sorted(contents(servers)) == [b"a", b"b", b"c"]


def test_a_restore_outlasts_the_full_sync_of_a_large_shard_on_a_slow_node() -> None:
    size_bytes = 64 << 30
    assert full_sync_s_max({"used_memory": str(size_bytes)}) > 3 * size_bytes / 50e6


@pytest.mark.parametrize(("points", "saves"), [("3600 1", 1), ("", 0)])
def test_a_restored_target_does_not_wait_for_its_next_save_point(points: str, saves: int) -> None:
    with server_process(*AT_ONCE, "--save", points) as target:
        restore_into(target, MemoryPoint(strings(b"key")))
        until(lambda: b"rdb_bgsave_in_progress:0" in ask(target, "INFO", "persistence"))
        target.kill()
        target.start()
        assert ask(target, "KEYS", "*") == [b"key"] * saves


@pytest.mark.parametrize(("kind", "has_aof"), [("redis", "no"), ("redoubt", "no"), ("redoubt", "yes")])
def test_a_restore_fails_if_the_target_cannot_save_and_works_after_the_repair(
    kind: str, has_aof: str
) -> None:
    with SERVERS[kind](*AT_ONCE, "--save", "3600 1", "--appendonly", has_aof) as target:
        (obstacle := Path(target.directory, "dump.rdb")).mkdir()
        with pytest.raises(TransferError, match="cannot save a snapshot") as raised:
            restore_into(target, MemoryPoint(strings(b"key")))
        assert raised.value.reason is Reason.TARGET_REFUSES
        obstacle.rmdir()
        ask(target, "SAVE")
        assert restore_into(target, MemoryPoint(strings(b"key"))).verified == 1
        assert ask(target, "KEYS", "*") == [b"key"]
        # The restore ends with a background save, whose child process would outlive a killed Redis.
        until(lambda: b"rdb_bgsave_in_progress:0" in ask(target, "INFO", "persistence"), "the last save")


@pytest.mark.parametrize(
    "command",
    [
        "CONFIG SET stop-writes-on-bgsave-error no",
        "ACL SETUSER default -bgsave",
        "ACL SETUSER default -config",
    ],
)
def test_a_restore_needs_no_snapshot_that_the_target_does_without_or_forbids(command: str) -> None:
    with server_process(*AT_ONCE, "--save", "3600 1") as target:
        Path(target.directory, "dump.rdb").mkdir()
        ask(target, *command.split())
        assert restore_into(target, MemoryPoint(strings(b"key"))).verified == 1
