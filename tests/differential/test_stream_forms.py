"""A stream that servers encode in two incompatible forms never reaches a server in the form that it misreads.

`test_boundaries.py` covers the plain transfers. These tests cover the replication stream, a replica whose
release is unknown, and the tools.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from redoubt.resp.replies import OK
from testbed.follow import following
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, HOST, address, ask, outcome
from testbed.processes import ServerProcess, redis_process, until
from testbed.reference_servers import reference_program

pytestmark = [pytest.mark.differential, pytest.mark.process]

TEXT: Final = b"x" * 16378
ENTRIES: Final = [[b"1-1", [b"data", TEXT, b"type", b"order"]]]


@contextmanager
def beside(name: str) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    with server_process(*AT_ONCE) as ours, redis_process(*AT_ONCE, program=reference_program(name)) as other:
        yield ours, other


def add_entry(server: ServerProcess) -> None:
    ask(server, "XADD", "events", "1-1", *ENTRIES[0][1])


def entries(server: ServerProcess, key: str = "events") -> Any:
    return ask(server, "XRANGE", key, "-", "+")


def replicate(master: ServerProcess, replica: ServerProcess) -> None:
    ask(replica, "REPLICAOF", HOST, master.port)
    until(lambda: b"state=online" in ask(master, "INFO", "replication"), "the full sync")


def wait_for(replica: ServerProcess, master: ServerProcess) -> None:
    ask(master, "SET", "last", 1)
    until(lambda: ask(replica, "EXISTS", "last"), "the last write")


@pytest.mark.parametrize(("name", "rdb_format"), [("redis-8.8", "redis-8.8"), ("redis-8.0", "redis-7.4")])
def test_a_redis_8_replica_gets_such_a_stream_only_when_its_release_is_known(
    name: str, rdb_format: str
) -> None:
    with beside(name) as (master, replica):
        add_entry(master)
        ask(replica, "REPLICAOF", HOST, master.port)
        until(lambda: "Set rdb-format on the master" in replica.log(), "the refusal")
        assert ask(replica, "DBSIZE") == 0
        ask(master, "CONFIG", "SET", "rdb-format", rdb_format)
        until(lambda: b"link_status:up" in ask(replica, "INFO", "replication"), "the full sync")
        assert entries(replica) == ENTRIES


def test_restore_reaches_a_replica_in_a_form_that_it_reads_or_is_refused() -> None:
    with beside("valkey-9") as (master, replica), redis_process(*AT_ONCE) as old_redis:
        ask(old_redis, "RPUSH", "jobs", "a", TEXT, "b")
        add_entry(old_redis)
        replicate(master, replica)
        assert ask(master, "RESTORE", "jobs", 0, ask(old_redis, "DUMP", "jobs")) == OK
        refusal = ask(master, "RESTORE", "events", 0, ask(old_redis, "DUMP", "events"))
        assert b"RESTORE of this stream is refused because replica" in refusal.text
        add_entry(master)
        wait_for(replica, master)
        assert (ask(replica, "LRANGE", "jobs", 0, -1), entries(replica)) == ([b"a", TEXT, b"b"], ENTRIES)


def test_a_restored_short_form_reaches_an_older_replica_in_the_long_form() -> None:
    with beside("redis-7.0") as (master, replica):
        add_entry(master)
        ask(master, "CONFIG", "SET", "rdb-format", "valkey-9.1")
        replicate(master, replica)
        assert ask(master, "RESTORE", "copy", 0, ask(master, "DUMP", "events")) == OK
        wait_for(replica, master)
        assert (entries(replica), entries(replica, "copy")) == (ENTRIES, ENTRIES)


def test_the_tools_write_the_form_of_their_target(tmp_path: Path) -> None:
    with beside("redis-8.8") as (ours, redis):
        add_entry(ours)
        outcome("create", "--from", address(ours), "--store", tmp_path, "--name", "first")
        outcome("restore", "--store", tmp_path, "first", "--to", address(redis))
        assert entries(redis) == ENTRIES
        ask(redis, "FLUSHALL")
        ask(ours, "ACL", "SETUSER", "default", "-psync", "-sync")  # redoubt-follow then copies with DUMP.
        with following(address(ours), redis) as follow:
            follow.wait_until_following()
            follow.cut_over()
        assert entries(redis) == ENTRIES


def test_redoubt_follow_converts_a_payload_that_a_client_restores() -> None:
    with beside("redis-8.8") as (ours, redis), following(address(ours), redis) as follow:
        follow.wait_until_following()
        add_entry(ours)
        assert ask(ours, "RESTORE", "copy", 0, ask(ours, "DUMP", "events")) == OK
        follow.wait_for(lambda: ask(redis, "EXISTS", "copy"), "the restored stream")
        assert entries(redis, "copy") == ENTRIES


def test_a_file_for_valkey_names_the_stream_that_valkey_9_1_misreads() -> None:
    with server_process(*AT_ONCE) as ours:
        add_entry(ours)
        for rdb_format in ("auto", "redis-7.0", "valkey-9.1", "valkey"):
            ask(ours, "CONFIG", "SET", "rdb-format", rdb_format)
            assert ask(ours, "SAVE") == OK
        assert ours.log().count("The exported key 'events' is a stream that Redis 8.8 and Valkey 9.1") == 1
