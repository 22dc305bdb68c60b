"""The last release loses no data beside a server that runs the newest commands, as in a rolling update."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final

import pytest

from devcluster import commits
from redoubt.resp.replies import OK
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, CLUSTER, HOST, ask, is_formed
from testbed.processes import ServerProcess, free_port, until
from tests.differential.newest_writes import Writer, contents

pytestmark = pytest.mark.process

RELEASE: Final = "e5de73c"


@contextmanager
def released_process(*directives: str) -> Iterator[ServerProcess]:
    program = commits.build(RELEASE) / commits.ENVIRONMENT / "bin" / "redoubt-server"
    # PYTHONPATH leads to today's sources.
    server = ServerProcess(["env", "-u", "PYTHONPATH", str(program)], directives, free_port())
    try:
        assert ask(server, "CONFIG", "GET", "rdb-format") == []
        yield server
    finally:
        server.clean()


def test_a_released_replica_has_the_data_of_all_new_commands() -> None:
    writer = Writer("redoubt")
    with server_process(*AT_ONCE) as master, released_process(*AT_ONCE) as replica:
        writer.write(master, rounds=2)
        ask(replica, "REPLICAOF", HOST, master.port)
        until(lambda: b"link_status:up" in ask(replica, "INFO", "replication"), "the full sync")
        assert contents(replica) == contents(master)
        for call in (
            "XADD orders IDMP p new * f v",
            "XCFGSET orders IDMP-MAXSIZE 5",
            "XNACK jobs g1 FAIL IDS 1 10-3",
        ):
            assert b"is refused because replica" in ask(master, *call.split()).text
        writer.leave_out_stream_state()
        writer.write(master, rounds=4)
        for key in ("wide", "jobs", "orders"):
            ask(master, "RESTORE", f"{key}:restored", 0, ask(master, "DUMP", key))
        ask(master, "SET", "last", 1)
        until(lambda: ask(replica, "GET", "last"), "the last write")
        assert contents(replica) == contents(master)
        assert b"sync_full:1\r\n" in ask(master, "INFO", "stats")


def test_a_released_replica_gets_a_stream_in_the_form_that_it_reads() -> None:
    with (
        server_process(*AT_ONCE, "--rdb-format", "redis-8.8") as master,
        released_process(*AT_ONCE) as replica,
    ):
        ask(master, "XADD", "events", "1-1", "data", b"x" * 16378, "type", "order")
        ask(master, "RPUSH", "jobs", "a", b"x" * 16378, "b")
        ask(replica, "REPLICAOF", HOST, master.port)
        until(lambda: b"link_status:up" in ask(replica, "INFO", "replication"), "the full sync")
        assert ask(master, "RESTORE", "copy", 0, ask(master, "DUMP", "events")) == OK
        until(lambda: ask(replica, "EXISTS", "copy"), "the restored stream")
        assert contents(replica) == contents(master)


def join(source: ServerProcess, *others: ServerProcess) -> None:
    """Form a cluster in which `source` has all slots."""
    ask(source, "CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    for other in others:
        ask(source, "CLUSTER", "MEET", HOST, other.port)
    until(lambda: all(is_formed(server, len(others) + 1) for server in (source, *others)), "the cluster")


def migrate_stream(source: ServerProcess, target: ServerProcess) -> dict[bytes, Any]:
    """Migrate a slot that has a string and a stream with all newer state. Return the finished job."""
    ask(source, "SET", "{s}plain", "v")
    entry_id = ask(source, "XADD", "s", "IDMP", "p", "i", "*", "f", "v")
    ask(source, "XGROUP", "CREATE", "s", "g", 0)
    assert ask(source, "XNACK", "s", "g", "FAIL", "IDS", 1, entry_id, "FORCE") == 1
    slot, target_id = ask(source, "CLUSTER", "KEYSLOT", "s"), ask(target, "CLUSTER", "MYID")
    assert ask(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target_id) == OK

    def job() -> dict[bytes, Any]:
        [row] = ask(source, "CLUSTER", "GETSLOTMIGRATIONS")
        return dict(zip(row[::2], row[1::2], strict=True))

    until(lambda: job()[b"state"] in (b"success", b"failed"), "the end of the migration")
    return job()


def test_a_migration_of_newer_stream_state_to_a_released_node_leaves_the_keys_at_the_source() -> None:
    with server_process(*CLUSTER) as source, released_process(*CLUSTER) as target:
        join(source, target)
        job = migrate_stream(source, target)
        assert job[b"state"] == b"failed" and b"type" in job[b"message"], job
        [[entry_id, _]] = ask(source, "XRANGE", "s", "-", "+")
        assert ask(source, "XADD", "s", "IDMP", "p", "i", "*", "f", "v") == entry_id
        assert (ask(source, "GET", "{s}plain"), ask(target, "DBSIZE")) == (b"v", 0)


def test_the_released_replica_of_a_migration_target_gets_a_stream_with_newer_state() -> None:
    with ExitStack() as stack:
        source, target = (stack.enter_context(server_process(*CLUSTER)) for _ in range(2))
        replica = stack.enter_context(released_process(*CLUSTER))
        join(source, target, replica)
        until(lambda: ask(replica, "CLUSTER", "REPLICATE", ask(target, "CLUSTER", "MYID")) == OK, "the role")
        until(lambda: b"state=online" in ask(target, "INFO", "replication"), "the full sync")
        job = migrate_stream(source, target)
        assert job[b"state"] == b"success", job
        until(lambda: ask(replica, "DBSIZE") == 2, "the keys at the replica")
