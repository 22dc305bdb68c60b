"""INFO has every field of redis-server, Redis 8 and Valkey that is true here, in the same section.

The judges are asked themselves: a master that logs and has a replica, and that replica. What they have and
this server does not is listed with the reason; a field that a newer judge brings makes the test fail.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import AbstractContextManager

import pytest

from testbed.preloaded import server_process
from testbed.processes import ServerProcess, redis_process, until
from testbed.reference_servers import reference_program

NOT_HERE = {
    r"valkey_.*|server_name|server_mode": "name another product",
    r"clients_hz|io_thread.*|used_active_time_.*": "threads and timers that are not here",
    r"tls_\w+_cert_.*": "certificates are told of in the log",
    r"acl_access_denied_(tls_cert|db)": "nobody is refused for a certificate or a database",
    r"engine.*|module": "of modules",
    r"db\d+_distrib_.*|key_distrib.*": "sizes that nobody counts",
    r"mem_cluster_slot_.*|total_net_cluster_slot_.*|slot_migration_fork_in_progress": "in INFO cluster",
    r"expired_keys_with_volatile_items_stale_perc": "fields that expire are found by their times",
    r"(cmdstat|latency_percentiles_usec|errorstat)_.*": "of what has been called",
}


def fields_of(server: ServerProcess) -> dict[str, tuple[str, str]]:
    """Return the section and the value of each field."""
    client = server.connect()
    reply = client.ask("INFO", "everything")
    client.close()
    text = reply if isinstance(reply, bytes) else reply.text
    found = {}
    section = ""
    for line in text.decode("latin-1").splitlines():
        if line.startswith("# "):
            section = line[2:].lower()
        elif line:
            name, _, value = line.partition(":")
            found[name] = (section, value)
    return found


def missing(expected: dict[str, tuple[str, str]], found: dict[str, tuple[str, str]]) -> list[str]:
    """List what a judge has and we do not, except what is known not to be here."""
    absent = re.compile("|".join(f"(?:{pattern})" for pattern in NOT_HERE))
    return [name for name in expected if name not in found and not absent.fullmatch(name)]


Starter = Callable[..., AbstractContextManager[ServerProcess]]


def master_and_replica(start: Starter, *words: str, **options: str) -> list[dict[str, tuple[str, str]]]:
    """Return the fields of a master that logs, and of its replica."""
    with (
        start("--appendonly", "yes", *words, **options) as master,
        start("--replicaof", f"127.0.0.1 {master.port}", **options) as replica,
    ):
        client = master.connect()
        client.ask("SET", "key", "value", "EX", 100)
        until(lambda: b"state=online" in client.ask("INFO", "replication"))
        client.close()
        return [fields_of(master), fields_of(replica)]


@pytest.fixture(scope="module")
def ours() -> list[dict[str, tuple[str, str]]]:
    return master_and_replica(server_process, "--repl-diskless-sync-delay", "0")


@pytest.mark.process
def test_info_has_every_field_of_redis(ours: list[dict[str, tuple[str, str]]]) -> None:
    theirs = master_and_replica(redis_process, "--repl-diskless-sync-delay", "0")
    for expected, found in zip(theirs, ours, strict=True):
        assert missing(expected, found) == []
        shared = [name for name in expected if name in found]
        assert {name: found[name][0] for name in shared} == {name: expected[name][0] for name in shared}


@pytest.mark.process
def test_info_counts_replication_traffic(ours: list[dict[str, tuple[str, str]]]) -> None:
    master, replica = ours
    assert int(master["total_net_repl_output_bytes"][1]) > 100
    assert int(replica["total_net_repl_input_bytes"][1]) > 100
    assert int(replica["total_net_input_bytes"][1]) >= int(replica["total_net_repl_input_bytes"][1])
    assert int(master["eventloop_cycles"][1]) > 0 < int(master["eventloop_duration_sum"][1])


@pytest.mark.process
@pytest.mark.parametrize("name", ["redis-8.0", "valkey-8.1", "valkey-9"])
def test_info_has_every_field_of_newer_servers(ours: list[dict[str, tuple[str, str]]], name: str) -> None:
    with redis_process(program=reference_program(name)) as judge:
        assert missing(fields_of(judge), ours[0]) == []
