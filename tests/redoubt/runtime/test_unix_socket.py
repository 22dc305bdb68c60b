"""The Unix socket: its group, and a socket file that a killed server left behind."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest
import redis

from redoubt.runtime.net.sockets import ListenError, unix_socket
from testbed.processes import server_process


def test_a_group_that_does_not_exist_is_named(tmp_path: Path) -> None:
    with pytest.raises(ListenError, match="group 'nobody-has-this' does not exist"):
        unix_socket(str(tmp_path / "a.sock"), 0, "nobody-has-this", 1)


@pytest.mark.process
def test_a_server_replaces_the_socket_file_of_a_killed_server(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    path = tmp_path_factory.mktemp("s") / "redoubt.sock"
    with server_process("--unixsocket", str(path), "--unixsocketperm", "770") as server:
        server.kill()
        assert path.is_socket()
        server.start()
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(path))
            client.sendall(b"PING\r\n")
            assert client.recv(100) == b"+PONG\r\n"
        assert path.stat().st_mode & 0o777 == 0o770


@pytest.mark.process
@pytest.mark.parametrize("is_relative", [False, True])
def test_a_client_is_local_and_has_the_path_as_its_address(
    tmp_path_factory: pytest.TempPathFactory, is_relative: bool
) -> None:
    path = tmp_path_factory.mktemp("s") / "€.sock"
    directives = ["--dir", str(path.parent), "--unixsocket", path.name if is_relative else str(path)]
    with (
        server_process(*directives, "--protected-mode", "yes"),
        redis.Redis(unix_socket_path=str(path)) as client,
        client.monitor() as monitor,
    ):
        info = client.client_info()
        assert (info["addr"], info["flags"]) == (f"{path}:0", "U")
        line = monitor.next_command()
        assert (line["client_type"], line["client_port"]) == ("unix", str(path))
