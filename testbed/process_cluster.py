"""Run clusters of real server processes on loopback, and run `redoubt-backup`."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import Any

from redoubt.data.key_slot import key_slot
from redoubt.resp.replies import OK
from testbed.preloaded import BACKUP, CLI, run, server_process
from testbed.processes import ServerProcess, environment, until

HOST = "127.0.0.1"
AT_ONCE = ("--bind", HOST, "--repl-diskless-sync-delay", "0")
"""Directives that start a full sync without waiting for more replicas."""
CLUSTER = (*AT_ONCE, "--cluster-enabled", "yes", "--cluster-node-timeout", "30000")
"""Directives of a cluster node. A busy machine does not cause a failover."""


@contextmanager
def cluster(
    masters: int,
    replicas: int = 0,
    start: Callable[..., AbstractContextManager[ServerProcess]] = server_process,
) -> Iterator[list[ServerProcess]]:
    """Run a cluster, and yield its servers with the masters first. `start` selects the server program."""
    with ExitStack() as stack:
        servers = [stack.enter_context(start(*CLUSTER)) for _ in range(masters * (1 + replicas))]
        addresses = [address(server) for server in servers]
        words = ["--cluster", "create", *addresses, "--cluster-replicas", str(replicas), "--cluster-yes"]
        done = run(CLI, *words)
        assert done.returncode == 0, done.stdout + done.stderr
        until(lambda: all(is_formed(server, len(servers)) for server in servers), "a formed cluster")
        yield sorted(servers, key=lambda server: not is_master(server))


def address(server: ServerProcess) -> str:
    return f"{HOST}:{server.port}"


def ask(server: ServerProcess, *words: str | bytes | int) -> Any:
    """Run one command on a new connection."""
    connection = server.connect()
    try:
        return connection.ask(*words)
    finally:
        connection.close()


def save(server: ServerProcess) -> None:
    """Write the RDB file. Redis refuses until it has reaped the child of a full sync, at its next tick."""
    until(lambda: ask(server, "SAVE") == OK, "a successful SAVE")


def is_master(server: ServerProcess) -> bool:
    return bool(ask(server, "ROLE")[0] == b"master")


def is_formed(server: ServerProcess, nodes: int) -> bool:
    info = ask(server, "CLUSTER", "INFO")
    is_known = b"cluster_state:ok" in info and b"cluster_known_nodes:%d" % nodes in info
    return is_known and (is_master(server) or b"master_link_status:up" in ask(server, "INFO", "replication"))


def owner(servers: list[ServerProcess], key: bytes) -> ServerProcess:
    """Return the master that owns a key's slot."""
    for first, last, master, *_ in ask(servers[0], "CLUSTER", "SLOTS"):
        if first <= key_slot(key) <= last:
            return next(server for server in servers if server.port == master[1])
    raise AssertionError(key)


def fill(servers: list[ServerProcess], values: dict[bytes, bytes]) -> None:
    """Write keys, each to the master of its slot."""
    connections = {server.port: server.connect() for server in servers if is_master(server)}
    owners: dict[int, int] = {}
    for first, last, master, *_ in ask(servers[0], "CLUSTER", "SLOTS"):
        owners |= dict.fromkeys(range(first, last + 1), master[1])
    for key, value in values.items():
        connections[owners[key_slot(key)]].ask("SET", key, value)
    for connection in connections.values():
        connection.close()


def contents(servers: list[ServerProcess]) -> dict[bytes, bytes]:
    """Read all strings from all masters. Fail if two masters have the same key."""
    found: dict[bytes, bytes] = {}
    for server in servers:
        if is_master(server) and (keys := ask(server, "KEYS", "*")):
            connection = server.connect()
            for key in keys:
                assert key not in found
                found[key] = connection.ask("GET", key)
            connection.close()
    return found


def backup(*words: str | Path, store: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    """Run `redoubt-backup` with no AWS variables except for those in `store`."""
    given = {name: value for name, value in environment().items() if not name.startswith("AWS_")}
    return run(BACKUP, *words, env=given | (store or {}))


def outcome(*words: str | Path, store: dict[str, str] | None = None) -> dict[str, Any]:
    """Run `redoubt-backup --json`, require success, and return the parsed output."""
    done = backup(*words, "--json", store=store)
    assert done.returncode == 0, done.stderr
    found: dict[str, Any] = json.loads(done.stdout)
    return found


def files(directory: Path) -> list[str]:
    """List the files below a directory."""
    return sorted(os.path.relpath(path, directory) for path in directory.rglob("*") if path.is_file())
