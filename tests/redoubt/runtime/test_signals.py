"""What signals do to a running server, and what it leaves behind when it ends."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

import pytest

from redoubt.resp.replies import OK, PONG
from testbed.ports import free_port
from testbed.processes import (
    PROCESS_TIMEOUT_S,
    Connection,
    environment,
    server_command,
    server_process,
    until,
)
from tests.redoubt.runtime.blocked_save import blocked_save

pytestmark = pytest.mark.process


def test_the_unix_socket_goes_with_the_process(tmp_path_factory: pytest.TempPathFactory) -> None:
    path = tmp_path_factory.mktemp("s") / "redoubt.sock"
    with server_process("--unixsocket", str(path)) as running:
        assert path.is_socket()
        assert running.terminate() == 0
        assert not path.exists()
        assert "Removing the unix socket file." in running.log()
        running.start()
        # Another server has put its own there meanwhile.
        path.unlink()
        path.write_text("of another server")
        assert running.terminate() == 0
        assert path.read_text() == "of another server"


def test_a_failed_save_calls_the_end_off_until_the_next_sigterm() -> None:
    with server_process("--save", "900", "1") as running:
        client = running.connect()
        client.ask("SET", "k", "v")
        obstacle = Path(running.directory, "dump.rdb")
        obstacle.mkdir()  # cannot be replaced by a file
        running.process.send_signal(signal.SIGTERM)
        until(lambda: "can't exit" in running.log())
        assert client.ask("GET", "k") == b"v"
        obstacle.rmdir()
        # The server drops a failed shutdown at its next tick, and ignores SIGTERM until then.
        client.ask("BLPOP", "nothing", 0.2)
        assert running.terminate() == 0
        assert obstacle.is_file()


def test_sighup_and_sigusr1_do_not_stop_the_server() -> None:
    with server_process() as running:
        for number in (signal.SIGHUP, signal.SIGUSR1):
            running.process.send_signal(number)
        until(lambda: "Ignoring SIGUSR1" in running.log())
        assert running.connect().ask("PING") == PONG


def test_a_daemon_lets_go_of_its_caller_and_is_found_by_its_pid_file(tmp_path: Path) -> None:
    port = free_port()
    command = [
        *server_command(),
        *("--bind", "127.0.0.1", "--port", str(port), "--save", "", "--dir", str(tmp_path)),
        *("--daemonize", "yes", "--pidfile", "redoubt.pid", "--logfile", "log"),
        *("--proc-title-template", "cache {listen-addr}"),
    ]
    started = subprocess.run(command, env=environment(), capture_output=True, timeout=PROCESS_TIMEOUT_S)
    assert (started.returncode, started.stdout, started.stderr) == (0, b"", b"")
    pid_file = tmp_path / "redoubt.pid"
    until(lambda: pid_file.exists() and pid_file.read_text().endswith("\n"))
    pid = int(pid_file.read_text())
    try:
        connection = Connection(port)
        until(lambda: connection.ask("PING") == PONG)  # The PID file is written before the data is loaded.
        assert os.getsid(pid) == pid
        title = Path(f"/proc/{pid}/cmdline").read_bytes().rstrip(b"\0")
        assert title == b"cache 127.0.0.1:%d" % port
    finally:
        os.kill(pid, signal.SIGTERM)
    until(lambda: not pid_file.exists())


def test_a_save_whose_child_is_ended_by_sigusr1_has_not_failed() -> None:
    with server_process("--snapshot-mode", "fork") as running, blocked_save(running) as child:
        client = running.connect()
        os.kill(child, signal.SIGUSR1)
        until(lambda: "Background saving cancelled by SIGUSR1" in running.log())
        assert b"rdb_last_bgsave_status:ok" in client.ask("INFO", "persistence")
        assert client.ask("SET", "k", "v") == OK
