"""A password file or ACL file without content never opens the server."""

from __future__ import annotations

import argparse
import codecs
import signal
import subprocess
from pathlib import Path
from random import Random

import pytest

from redoubt.access.users import UsersError
from redoubt.config.config import Config, ConfigError
from redoubt.config.file import FatalConfigError, load
from redoubt.node import Node
from redoubt.resp.replies import OK, ErrorReply
from redoubt.runtime.system.config_source import read_text
from redoubt.toolkit.transfer.login_options import add_login, login_of
from testbed.processes import PROCESS_TIMEOUT_S, environment, server_command, server_process, until
from tests.redoubt.harness import START_MS, Harness

BLANK = [b"", b"\r\n", b" \t\n", b"\0\0\0", codecs.BOM_UTF8, codecs.BOM_UTF16_LE, "\n".encode("utf-16")]
DIRECTIVES = ["requirepass-file", "masterauth-file"]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "secret"


def configured(*arguments: str) -> Config:
    config = Config(read_text)
    load(config, list(arguments))
    return config


@pytest.mark.parametrize("content", BLANK)
@pytest.mark.parametrize("directive", DIRECTIVES)
def test_a_blank_password_file_stops_the_start(path: Path, directive: str, content: bytes) -> None:
    path.write_bytes(content)
    with pytest.raises(FatalConfigError) as error:
        configured(f"--{directive}", str(path))
    assert f"the file '{path}' is empty" in error.value.text


@pytest.mark.parametrize("content", [*BLANK, codecs.BOM_UTF16_LE + b"x"])
@pytest.mark.parametrize("directive", DIRECTIVES)
def test_a_reload_of_a_bad_file_keeps_the_password(path: Path, directive: str, content: bytes) -> None:
    path.write_text(" old \n")
    config = configured(f"--{directive}", str(path))
    path.write_bytes(content)
    with pytest.raises(ConfigError):
        config.reload_secrets()
    assert config.show(directive.removesuffix("-file")) == " old "


def test_the_server_warns_about_an_emptied_file_and_does_not_restart_with_it(path: Path) -> None:
    path.write_text("old\n")
    with server_process("--requirepass-file", str(path)) as server:
        path.write_text("")
        server.process.send_signal(signal.SIGHUP)
        until(lambda: f"requirepass-file: the file '{path}' is empty" in server.log())
        client = server.connect()
        assert client.ask("GET", "key") == ErrorReply(b"NOAUTH Authentication required.")
        assert client.ask("AUTH", "old") == OK
    command = [*server_command(), "--port", "0", "--requirepass-file", str(path)]
    ended = subprocess.run(
        command, capture_output=True, text=True, timeout=PROCESS_TIMEOUT_S, env=environment(), check=False
    )
    assert ended.returncode == 1
    assert "is empty" in ended.stderr


@pytest.mark.parametrize("content", BLANK)
def test_a_blank_acl_file_stops_the_start(path: Path, content: bytes) -> None:
    path.write_bytes(content)
    with pytest.raises(UsersError) as error:
        Node(configured("--aclfile", str(path)), Random(1), START_MS)
    assert f"The ACL file '{path}' is empty" in error.value.text


@pytest.mark.parametrize("content", ["", "user alice on >secret +get\n"])
def test_requirepass_protects_a_default_user_that_the_acl_file_omits(path: Path, content: str) -> None:
    path.write_text(content)
    users = Node(configured("--aclfile", str(path), "--requirepass", "word"), Random(1), START_MS).state.users
    assert [users.default.accepts(word) for word in (b"word", b"other")] == [True, False]


def test_acl_load_of_a_blank_file_keeps_the_users() -> None:
    server = Harness()
    config = server.node.state.config
    config.aclfile, config.read_text = "users", lambda _: "\n"
    client = server.connect()
    client.pipeline("ACL SETUSER default >word", "ACL SETUSER alice on")
    reply = client.ask("ACL", "LOAD")
    assert isinstance(reply, ErrorReply)
    assert reply.text.startswith(b"ERR The ACL file 'users' is empty.")
    assert client.ask("ACL", "USERS") == [b"alice", b"default"]
    assert server.node.state.users.needs_login()


@pytest.mark.process
def test_the_server_warns_once_for_each_password_with_surrounding_whitespace(path: Path) -> None:
    path.write_text("hunter2 \n")
    with server_process("--requirepass-file", str(path)) as server:
        client = server.connect()
        assert client.ask("AUTH", "hunter2 ") == OK
        for content, warnings in (("hunter2 \n", 1), ("hunter 3\r\n", 1), ("\thunter4", 2)):
            path.write_text(content)
            assert client.ask("CONFIG", "SET", "requirepass-file", str(path)) == OK
            assert server.log().count(f"{path} begins or ends with whitespace") == warnings
        assert "hunter" not in server.log()


@pytest.mark.process
def test_the_server_warns_about_a_password_of_several_lines(path: Path) -> None:
    path.write_text("hunter2\nhunter1\n")
    with server_process("--requirepass-file", str(path)) as server:
        assert server.connect().ask("AUTH", "hunter2\nhunter1") == OK
        assert f"{path} has several lines" in server.log()
        assert "hunter" not in server.log()


def test_the_transfer_tools_warn_of_a_trailing_space(path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path.write_text("hunter2 \n")
    parser = argparse.ArgumentParser()
    add_login(parser)
    assert login_of(parser.parse_args(["--password-file", str(path)]), {}).password == "hunter2 "
    assert f"{path} begins or ends with whitespace" in capsys.readouterr().err
