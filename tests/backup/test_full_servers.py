"""The backup of a full server verifies, and restores into a server with the same maxmemory."""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from redoubt.backup import scratch_server
from redoubt.backup.restore import large_values
from redoubt.backup.restore.verify import verify
from redoubt.persist.rdb import payload
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, backup
from testbed.processes import ServerProcess
from tests.backup.points import Entry, MemoryPoint, restore_into, strings

pytestmark = pytest.mark.process
MAXMEMORY = 8 << 20
FAR_MS = 4_000_000_000_000
OVERCOMMIT = "maxmemory-overcommit-percent"
DIRECTIVES = (*AT_ONCE, "--enable-debug-command", "yes")


@pytest.fixture(scope="module")
def running() -> Iterator[list[ServerProcess]]:
    with server_process(*DIRECTIVES) as first, server_process(*DIRECTIVES) as second:
        yield [first, second]


@pytest.fixture
def servers(running: list[ServerProcess]) -> list[ServerProcess]:
    """An empty source and an empty target."""
    for server in running:
        ask(server, "FLUSHALL", "SYNC")
        ask(server, "CONFIG", "SET", "maxmemory", MAXMEMORY, "maxmemory-policy", "noeviction")
        ask(server, "CONFIG", "SET", "client-query-buffer-limit", "1gb")
    return running


@pytest.fixture
def small_pieces(servers: list[ServerProcess], monkeypatch: pytest.MonkeyPatch) -> None:
    """Make values above 512 KiB large, and make the target close a connection that sends 1 MiB at once."""
    monkeypatch.setattr(large_values, "LARGE_BYTES_MIN", 0)
    ask(servers[1], "CONFIG", "SET", "client-query-buffer-limit", "1mb")


def entry_of(source: ServerProcess, commands: list[tuple[Any, ...]]) -> Entry:
    client = source.connect()
    for name, *arguments in commands:
        assert not isinstance(client.ask(name, "large", *arguments), ErrorReply)
    value = payload.restore(client.ask("DUMP", "large"))
    client.close()
    return (0, b"large", value, FAR_MS)


def noise() -> bytes:
    return os.urandom(30_000)


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_a_full_server_restores_into_a_server_of_its_size(
    servers: list[ServerProcess], policy: str, tmp_path: Path
) -> None:
    source, target = servers
    # A script that has begun may pass maxmemory, as the last write of every full server does.
    fill = "for i = 1, ARGV[1] do redis.call('SET', ARGV[2] .. i, string.rep('x', 16000)) end"
    for server in servers:
        ask(server, "CONFIG", "SET", "maxmemory", 4 * MAXMEMORY, "maxmemory-policy", policy)
    client = source.connect()
    # The snapshot may start before the source evicts, and a cache restores only up to 102% of maxmemory.
    # A script of 25 keys adds 1.2%.
    count = 50 if policy == "noeviction" else 25
    for number in range(4 * MAXMEMORY // (16_000 * count) + 5):
        client.ask("EVAL", fill, 0, count, f"{number}:")
    client.close()

    store = ("--store", str(tmp_path))
    assert backup("create", *store, "--name", "full", "--from", address(source)).returncode == 0
    restored = backup("restore", *store, "full", "--to", address(target))

    assert restored.returncode == 0, restored.stderr
    assert ask(target, "CONFIG", "GET", OVERCOMMIT)[1] == b"0"
    if policy == "noeviction":
        assert ask(target, "DEBUG", "DIGEST") == ask(source, "DEBUG", "DIGEST")


@pytest.mark.usefixtures("small_pieces")
@pytest.mark.parametrize(
    "commands",
    [
        pytest.param([("APPEND", noise()) for _ in range(50)], id="string"),
        pytest.param([("HSET", number, noise()[:3000]) for number in range(500)], id="hash"),
        pytest.param([("XADD", f"{number}-1", "f", noise()) for number in range(1, 50)], id="stream"),
        pytest.param(
            [
                ("VADD", "FP32", struct.pack("<4000f", *noise()[:4000]), number, "NOQUANT")
                for number in range(90)
            ],
            id="vector-set",
        ),
    ],
)
def test_a_large_value_is_restored_in_pieces(
    servers: list[ServerProcess], commands: list[tuple[Any, ...]]
) -> None:
    source, target = servers
    point = MemoryPoint([entry_of(source, commands)])
    ask(source, "PEXPIREAT", "large", FAR_MS)

    assert restore_into(target, point).verified == 1

    assert ask(target, "DEBUG", "DIGEST") == ask(source, "DEBUG", "DIGEST")
    assert ask(target, "PEXPIRETIME", "large") == FAR_MS


@pytest.mark.usefixtures("small_pieces")
def test_a_large_stream_keeps_the_pending_ids_of_trimmed_entries(servers: list[ServerProcess]) -> None:
    source, target = servers
    for number in range(1, 60):
        ask(source, "XADD", "large", f"{number}-1", "f", noise())
    ask(source, "XGROUP", "CREATE", "large", "group", 0)
    ask(source, "XREADGROUP", "GROUP", "group", "reader", "COUNT", 20, "STREAMS", "large", ">")
    point = MemoryPoint([entry_of(source, [("XTRIM", "MAXLEN", 50), ("XDEL", "15-1")])])

    assert restore_into(target, point).verified == 1

    assert ask(target, "XPENDING", "large", "group")[0] == 20
    assert ask(target, "XINFO", "GROUPS", "large") == ask(source, "XINFO", "GROUPS", "large")


@pytest.mark.usefixtures("small_pieces")
def test_a_large_value_that_does_not_fit_is_removed_again(servers: list[ServerProcess]) -> None:
    target = servers[1]
    with pytest.raises(TransferError, match=r"does not fit.*removed everything"):
        restore_into(target, MemoryPoint([(0, b"large", bytes(2 * MAXMEMORY), 0)], strings(b"small")))
    assert ask(target, "DBSIZE") == 0
    assert ask(target, "CONFIG", "GET", OVERCOMMIT)[1] == b"0"


@pytest.mark.usefixtures("small_pieces")
def test_a_large_value_never_overwrites_the_key_of_another_client(servers: list[ServerProcess]) -> None:
    target = servers[1]
    point = MemoryPoint([], [(0, b"large", bytes(2 << 20), 0)], lambda: ask(target, "SET", "large", "theirs"))
    with pytest.raises(TransferError, match="already exists"):
        restore_into(target, point)
    assert ask(target, "GET", "large") == b"theirs"


def test_a_user_with_minimal_permissions_can_restore_a_large_value(servers: list[ServerProcess]) -> None:
    target = servers[1]
    ask(target, "ACL", "SETUSER", "few", "on", ">secret", "~*", "+info", "+get", "+set", "+del", "+restore")
    assert restore_into(target, MemoryPoint([(0, b"large", bytes(5 << 20), 0)]), "few").verified == 1
    assert ask(target, "STRLEN", "large") == 5 << 20


def test_a_temporary_server_without_memory_does_not_mean_a_damaged_backup(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(scratch_server, "_DIRECTIVES", (*scratch_server._DIRECTIVES, "--maxmemory", "1"))
    with pytest.raises(TransferError, match="reached its memory limit") as raised:
        verify(MemoryPoint(strings(b"a", b"b")), Progress())
    assert raised.value.reason is Reason.TARGET_UNAVAILABLE
