"""Writes the backups and archives of `tests/compatibility/<commit>/`.

    git worktree add ../old <commit> && make -C ../old install
    cp -r tests/compatibility ../old/tests/
    cd ../old && .venv/bin/python -m tests.compatibility.write_backups

Run it in a checkout of the commit whose files you want. Each directory gets a `store`, and `expected.json`
with the contents of the source: under the backup's name, or for an archive under each of several times.
`backup.key` exists only for these fixtures and protects nothing.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from testbed.process_cluster import AT_ONCE, HOST, address, ask, backup, cluster, outcome, owner
from testbed.processes import ServerProcess, as_bytes, environment, server_process, until
from tests.compatibility.contents import Contents, dataset
from tests.compatibility.write_files import (
    LATER_MS,
    Words,
    changes,
    everything,
    functions,
    give,
    hashes_with_times,
    place,
)

Servers = list[ServerProcess]
# No write is this close to a recorded time, so the expected contents do not depend on timestamp precision.
QUIET_S = 2.0
DAY_MS = 86_400_000


def lasting(servers: Servers) -> Contents:
    """Return the contents without the keys and fields that expire before any test reads the fixture."""
    soon_ms = time.time() * 1000 + DAY_MS
    found = dataset(servers)
    for name, key in list(found.items()):
        if name == "functions":
            continue
        if 0 < key["expires-at"] < soon_ms:
            del found[name]
        elif key["type"] == "hash":
            key["value"] = [field for field in key["value"] if not 0 < field[2] < soon_ms]
    return found


def record(folder: Path, expected: dict[str, Contents]) -> None:
    """Write expected.json with one line for each key."""
    blocks = []
    for label, found in expected.items():
        lines = ",\n".join(f"{json.dumps(name)}: {json.dumps(value)}" for name, value in found.items())
        blocks.append(f"{json.dumps(label)}: {{\n{lines}\n}}")
    (folder / "expected.json").write_text("{\n" + ",\n".join(blocks) + "\n}\n", encoding="ascii")


def new_store(name: str, is_encrypted: bool) -> tuple[Path, list[str]]:
    """Return an empty fixture directory, and the options that select its store and key."""
    folder = place(name)
    (folder / "store").mkdir()
    options = ["--store", str(folder / "store")]
    if is_encrypted:
        (folder / "backup.key").write_text(backup("key").stdout)
        options += ["--key", str(folder / "backup.key")]
    return folder, options


def write_backup(name: str, servers: Servers, is_encrypted: bool = False) -> None:
    """Back up the servers as `nightly`."""
    folder, options = new_store(name, is_encrypted)
    outcome("create", *options, "--from", address(servers[0]), "--name", "nightly")
    record(folder, {"nightly": lasting(servers)})


def write_archive(
    name: str, servers: Servers, steps: list[Callable[[], None]], is_encrypted: bool = False
) -> None:
    """Archive the servers while the steps run, and record the contents after each step."""
    folder, options = new_store(name, is_encrypted)
    command = [sys.executable, "-m", "redoubt.backup", "archive", *options, "--from", address(servers[0])]
    expected = {}
    with subprocess.Popen(command, env=environment()) as archiver:
        try:
            until(lambda: list(folder.glob("store/*/until.json")), "an archive")
            for step in steps:
                step()
                time.sleep(QUIET_S)
                expected[datetime.now(UTC).isoformat(timespec="milliseconds")] = lasting(servers)
                time.sleep(QUIET_S)
        finally:
            archiver.terminate()
    assert archiver.returncode == 0
    record(folder, expected)


def single_key_changes(round_number: int) -> Iterator[Words]:
    """Yield writes that also work in a cluster. Their short TTLs are extended or removed in time."""
    for number in range(6):
        key = f"{round_number}:{number}"
        yield "SET", f"extended:{key}", "v", "PX", 1500
        yield "PEXPIREAT", f"extended:{key}", LATER_MS + number
        yield "HSET", f"fields:{key}", "kept", 1, "extended", 2
        yield "HPEXPIRE", f"fields:{key}", 1500, "FIELDS", 2, "kept", "extended"
        yield "HPERSIST", f"fields:{key}", "FIELDS", 1, "kept"
        yield "HPEXPIREAT", f"fields:{key}", LATER_MS, "FIELDS", 1, "extended"
        yield "INCR", f"counter:{number}"
    yield "LPOP", "list:chunks"
    yield "DEL", f"extended:{round_number - 1}:0"


def give_to_owners(servers: Servers, commands: Iterator[Words]) -> None:
    """Send each command to the master of its key."""
    for words in commands:
        key = as_bytes(words[2 if words[0] == "XGROUP" else 1])
        give(owner(servers, key).connect(), iter([words]))


def write_standalone() -> list[Words]:
    """Write the fixtures of a standalone server. Return commands that recreate its database 0."""
    with server_process(*AT_ONCE) as server:
        client = server.connect()
        give(client, everything())
        give(client, hashes_with_times())
        write_backup("backup-standalone", [server])
        write_backup("backup-encrypted", [server], is_encrypted=True)
        copies: list[Words] = [
            ("RESTORE", key, max(0, client.ask("PEXPIRETIME", key)), client.ask("DUMP", key), "ABSTTL")
            for key in client.ask("KEYS", "*")
        ]
    for name, is_encrypted in (("archive-master", False), ("archive-encrypted", True)):
        with server_process(*AT_ONCE) as server:
            client = server.connect()
            give(client, everything())
            steps = [partial(give, client, changes()), partial(give, client, single_key_changes(1))]
            write_archive(name, [server], [*steps], is_encrypted)
    return copies


def write_cluster(copies: list[Words]) -> None:
    """Write the fixtures of a cluster with three shards."""
    with cluster(3) as servers:
        for server in servers:
            give(server.connect(), functions())
        give_to_owners(servers, iter(copies))
        write_backup("backup-cluster", servers)
        steps = [partial(give_to_owners, servers, single_key_changes(number)) for number in (1, 2)]
        write_archive("archive-cluster", servers, [*steps])


def write_from_replica() -> None:
    """Archive a replica whose replication stream has already selected database 3."""
    with (
        server_process(*AT_ONCE) as master,
        server_process(*AT_ONCE, "--replicaof", HOST, str(master.port)) as replica,
    ):
        until(lambda: b"master_link_status:up" in ask(replica, "INFO", "replication"), "a synced replica")
        client = master.connect()
        give(client, iter([("SET", "where", "database 0"), ("SELECT", 3), ("SET", "before", "database 3")]))
        assert client.ask("WAIT", 1, 30_000) == 1
        first: list[Words] = [("SET", "where", "database 3"), ("RPUSH", "list", "a"), ("DEL", "before")]
        second: list[Words] = [("RPUSH", "list", "b"), ("SELECT", 0), ("RPUSH", "list", "c")]
        steps = [partial(give, client, iter(commands)) for commands in (first, second)]
        write_archive("archive-replica", [master], [*steps])


if __name__ == "__main__":
    write_cluster(write_standalone())
    write_from_replica()
