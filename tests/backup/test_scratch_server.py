"""The scratch server loads any valid data, reports invalid data as damage, and never outlives the tool."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from redoubt.backup.restore.verify import verify
from redoubt.backup.scratch_server import scratch_server
from redoubt.resp.replies import encode_command
from redoubt.toolkit.transfer.connections import info_fields
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress
from redoubt.toolkit.transfer.targets import Master
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, outcome
from testbed.processes import environment, until
from tests.backup.points import MemoryPoint, strings

pytestmark = pytest.mark.process


def test_a_file_that_cannot_be_loaded_is_damage(tmp_path: Path) -> None:
    (tmp_path / "MemoryError-dump.rdb").write_bytes(b"REDIS0011\xe0")  # No word in the log may matter.
    damage = pytest.raises(TransferError, match=r"cannot load the data: .*dump\.rdb")
    with damage as raised, scratch_server("--dir", str(tmp_path), "--dbfilename", "MemoryError-dump.rdb"):
        pass
    assert raised.value.reason is Reason.BACKUP_DAMAGED


def test_a_missing_library_is_no_damage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "numpy.py").write_text("raise ImportError('broken')")
    (tmp_path / "appendonly.aof").write_bytes(encode_command(b"VADD key VALUES 2 1 2 a".split()))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    failure = pytest.raises(TransferError, match="cannot load the Python package numpy")
    with failure as raised, scratch_server("--dir", str(tmp_path), "--appendonly", "yes"):
        pass
    assert raised.value.reason is Reason.TARGET_UNAVAILABLE


def test_a_server_that_dies_is_reported_with_its_log() -> None:
    death = pytest.raises(TransferError, match=r"killed by signal 9.*Redoubt is starting")
    with death as raised, scratch_server() as node:
        os.kill(int(info_fields(node, "server")["process_id"]), signal.SIGKILL)
        until(lambda: not node.execute_checked("PING"), "the end of the server")
    assert raised.value.reason is Reason.TARGET_UNAVAILABLE


def test_a_connection_that_the_server_closes_for_memory_names_that_cause() -> None:
    eviction = pytest.raises(TransferError, match=r"closed the connection at its memory limit\. It needs")
    with eviction, scratch_server("--maxmemory-clients", "1mb", "--loglevel", "nothing") as node:
        Master(node).query(0, [[b"SET", b"a", bytes(50_000_000)]])


def test_a_server_that_dies_while_it_receives_keys_is_reported_with_its_log() -> None:
    death = pytest.raises(TransferError, match=r"killed by signal 9.*Redoubt is starting")
    with death, scratch_server() as node:
        os.kill(int(info_fields(node, "server")["process_id"]), signal.SIGKILL)
        until(lambda: not Master(node).query(0, [[b"SET", b"a", b"1"]]), "the end of the server")


def test_verify_takes_the_highest_database_number() -> None:
    point = MemoryPoint(strings(b"a") + strings(b"a", database=9999), strings(b"b", expires_ms=1))
    assert verify(point, Progress()).keys == 3


def test_a_function_that_does_not_load_is_damage() -> None:
    with pytest.raises(TransferError, match="nightly, shard 0: the temporary server cannot load") as raised:
        verify(MemoryPoint([], libraries=[b"#!lua name=broken\n("]), Progress())
    assert raised.value.reason is Reason.BACKUP_DAMAGED


def test_a_backup_with_expired_keys_verifies(tmp_path: Path) -> None:
    with server_process(*AT_ONCE, "--enable-debug-command", "yes") as source:
        ask(source, "DEBUG", "SET-ACTIVE-EXPIRE", 0)
        ask(source, "SET", "lasting", 1)
        ask(source, "SET", "brief", 1, "PX", 1)
        ask(source, "HSET", "hash", "field", 1)
        ask(source, "HPEXPIRE", "hash", 1, "FIELDS", 1, "field")
        made = outcome("create", "--store", tmp_path, "--from", address(source), "--name", "one", "--verify")
        ask(source, "FLUSHALL")
        restored = outcome("restore", "--store", tmp_path, "one", "--to", address(source))
    assert (made["keys"], made["verifiedKeys"], restored["verifiedKeys"]) == (3, 3, 1)


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made = tmp_path_factory.mktemp("store")
    with server_process(*AT_ONCE) as source:
        outcome("create", "--store", made, "--from", address(source), "--name", "one")
    return made


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGKILL])
def test_a_signal_leaves_no_process_and_no_files(store: Path, tmp_path: Path, number: signal.Signals) -> None:
    # The test run itself may ignore signals, as under nohup.
    command = ["env", "--default-signal", sys.executable, "-m", "redoubt.backup"]
    command += ["verify", "--store", str(store), "one"]
    with subprocess.Popen(
        command,
        env=environment() | {"TMPDIR": str(tmp_path)},
        stderr=subprocess.PIPE,
    ) as tool:
        children = Path(f"/proc/{tool.pid}/task/{tool.pid}/children")
        until(children.read_text, "the scratch server's process")
        child = int(children.read_text())
        tool.send_signal(number)
        assert tool.communicate()[1] == b""
    assert tool.returncode == (-number if number is signal.SIGKILL else 128 + number)
    until(lambda: not is_running(child), "the end of the scratch server")
    assert list(tmp_path.iterdir()) == []


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False
