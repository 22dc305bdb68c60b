"""CONFIG SET dir: who may, what is refused, and where files are written then."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from redoubt.resp.replies import OK, ErrorReply
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.processes import Connection, ServerProcess, redis_process, until

pytestmark = pytest.mark.process

RUNS = [server_process, redis_process]


def refused(client: Connection, path: Path | str) -> str:
    """Return the reason for which a directory is refused."""
    reply = client.ask("CONFIG", "SET", "dir", str(path))
    assert isinstance(reply, ErrorReply), reply
    return reply.text.decode().partition("argument 'dir') - ")[2]


@pytest.mark.parametrize("run", RUNS)
def test_the_directory_is_protected_by_default(run: object, tmp_path: Path) -> None:
    with run() as server:
        client = server.connect()
        assert refused(client, tmp_path) == "can't set protected config"
        assert client.ask("CONFIG", "GET", "dir") == [b"dir", server.directory.encode()]


@pytest.mark.parametrize("run", RUNS)
def test_files_are_written_in_the_new_directory(run: object, tmp_path: Path) -> None:
    (tmp_path / "inner").mkdir()
    with run("--enable-protected-configs", "local") as server:
        client = server.connect()
        assert client.ask("CONFIG", "SET", "dir", str(tmp_path)) == OK
        for missing in (tmp_path / "nowhere", ""):
            assert refused(client, missing) == "No such file or directory"
        assert client.ask("CONFIG", "SET", "dir", "inner") == OK
        assert client.ask("CONFIG", "GET", "dir") == [b"dir", str(tmp_path / "inner").encode()]
        client.ask("SET", "k", "v")
        assert client.ask("SAVE") == OK
    assert [path.name for path in (tmp_path / "inner").iterdir()] == ["dump.rdb"]


def test_the_directory_stays_while_the_append_only_file_is_written(tmp_path: Path) -> None:
    with server_process("--enable-protected-configs", "yes", "--appendonly", "yes") as server:
        client = server.connect()
        assert refused(client, tmp_path).startswith("cannot change dir while the AOF is enabled")
        assert client.ask("CONFIG", "SET", "dir", server.directory + "/") == OK
        assert client.ask("CONFIG", "SET", "appendonly", "no", "dir", str(tmp_path)) == OK
        client.ask("SET", "k", "v")
        assert client.ask("CONFIG", "SET", "appendonly", "yes") == OK
        until(lambda: b"aof_last_rewrite_time_sec:-1" not in client.ask("INFO", "persistence"))
        server.terminate()
        server.command += ["--dir", str(tmp_path)]
        server.start()
        assert server.connect().ask("GET", "k") == b"v"


def test_info_resolves_a_relative_executable_before_changing_to_the_directory() -> None:
    program = Path(sys.executable).with_name("redoubt-server")
    server = ServerProcess([os.path.join(".", os.path.relpath(program))], (), free_port())
    try:
        assert f"executable:{program}\r\n".encode() in server.connect().ask("INFO", "server")
    finally:
        server.clean()
