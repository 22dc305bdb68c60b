"""The prompt on a terminal, with and without prompt_toolkit, and what its history keeps."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from redoubt.cli.prompt.history import append_history, is_secret
from testbed.ports import free_port
from testbed.processes import ServerProcess, server_process
from tests.redoubt.cli.programs import OURS, Terminal, run


@pytest.fixture(scope="module")
def server() -> Iterator[ServerProcess]:
    with server_process() as process:
        yield process


@pytest.fixture
def terminal(server: ServerProcess, tmp_path: Path) -> Iterator[Terminal]:
    extra = {"HOME": str(tmp_path), "PROMPT_TOOLKIT_NO_CPR": "1"}
    terminal = Terminal([*OURS, "-p", str(server.port)], extra)
    terminal.wait_for(rf":{server.port}> ?$")
    yield terminal
    terminal.close()


@pytest.mark.process
def test_the_prompt_shows_the_database_and_the_transaction_state(
    server: ServerProcess, terminal: Terminal
) -> None:
    for line, prompt in (
        ("select 2", r"OK\n.*\[2\]>"),
        ("multi", r"OK\n.*\[2\]\(TX\)>"),
        ("select 3", r"QUEUED\n.*\[3\]\(TX\)>"),
        ("discard", r"OK\n.*\[2\]>"),
        ("3 incr n", r"\(integer\) 1\n\(integer\) 2\n\(integer\) 3\n.*\[2\]>"),
    ):
        terminal.type(line + "\r")
        terminal.wait_for(prompt)


@pytest.mark.process
def test_typing_shows_hints_and_tab_completes(terminal: Terminal, tmp_path: Path) -> None:
    terminal.type("set k v ex ")
    terminal.wait_for(r"seconds \[NX \| XX \| IFEQ ifeq-value")
    terminal.type("\x15conf\t")
    terminal.wait_for("config")
    terminal.type(" resets\t")
    terminal.wait_for("resetstat")
    terminal.type("\r")
    terminal.wait_for("OK\n")
    terminal.type("auth secret\r")
    terminal.wait_for("ERR.*\n")
    assert (tmp_path / ".rediscli_history").read_text() == "config resetstat\n"


@pytest.mark.process
def test_ctrl_c_ends_listening_and_waiting_but_not_the_prompt(
    server: ServerProcess, terminal: Terminal
) -> None:
    for line, sign in (("subscribe a", r"\(integer\) 1\n"), ("monitor", "OK\n")):
        terminal.type(line + "\r")
        terminal.wait_for(sign)
        terminal.type("\x03")
        terminal.wait_for(rf":{server.port}> ?$")
    terminal.type("ping\r")
    terminal.wait_for("PONG")


@pytest.mark.process
def test_long_work_has_a_progress_bar_on_a_terminal(server: ServerProcess) -> None:
    server.connect().ask("SET", "a", "1")
    terminal = Terminal([*OURS, "-p", str(server.port), "--bigkeys"], {})
    assert "Sampling keys" in terminal.wait_for(r"1 strings with 1 bytes")
    terminal.close()


@pytest.mark.process
def test_a_lost_server_leaves_the_prompt_unconnected(terminal: Terminal) -> None:
    silent = free_port()
    terminal.type(f"connect 127.0.0.1 {silent}\r")
    terminal.wait_for(
        rf"Could not connect to Redis at 127.0.0.1:{silent}: Connection refused\n.*not connected>"
    )
    terminal.type("quit\r")


@pytest.mark.process
def test_without_the_library_there_is_a_plain_prompt(server: ServerProcess, tmp_path: Path) -> None:
    (tmp_path / "prompt_toolkit.py").write_text("raise ModuleNotFoundError('prompt_toolkit')")
    program = (
        OURS[0],
        "-c",
        "import sys; sys.path.insert(0, sys.argv.pop(1)); from redoubt.cli import main; main()",
    )
    terminal = Terminal([*program, str(tmp_path), "-p", str(server.port)], {"HOME": str(tmp_path)})
    terminal.wait_for(rf":{server.port}> $")
    terminal.type("echo hello\r")
    terminal.wait_for('"hello"\n')
    terminal.close()
    assert (tmp_path / ".rediscli_history").read_text() == "echo hello\n"


def test_passwords_stay_out_of_the_history(tmp_path: Path) -> None:
    lines = ("AUTH x", "hello 3 auth u p", "acl setuser a >p", "config set requirepass x", "5 AUTH x")
    assert all(is_secret(line.encode().upper().split()) for line in lines[:-1])
    for line in (*lines, "GET auth"):
        append_history(tmp_path / "history", line)
    assert (tmp_path / "history").read_text() == "GET auth\n"
    assert (tmp_path / "history").stat().st_mode & 0o777 == 0o600


@pytest.mark.process
def test_help_works_in_a_pipe_too(server: ServerProcess) -> None:
    assert b"  GET key\n  summary: " in run(OURS, ["-p", str(server.port)], b"help get\n")[0]
