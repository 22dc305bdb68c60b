"""After a reconnect or a redirection, no command runs without the connection state that it depends on."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from redoubt.cli.options import parse
from redoubt.cli.program import run_lines
from redoubt.cli.prompt.repl import Repl
from redoubt.toolkit.connection import Client
from testbed.process_cluster import ask, cluster, owner
from testbed.processes import ServerProcess, server_process, until
from tests.redoubt.cli.programs import OURS, run

pytestmark = pytest.mark.process

Step = str | Callable[[], object]
Runner = Callable[..., None]


@pytest.fixture(scope="module")
def shared_server() -> Iterator[ServerProcess]:
    with server_process("--maxmemory", "64mb") as process:
        yield process


@pytest.fixture
def server(shared_server: ServerProcess) -> ServerProcess:
    ask(shared_server, "FLUSHALL")
    ask(shared_server, "ACL", "SETUSER", "alice", "reset", "on", ">secret", "~*", "+@all")
    return shared_server


@pytest.fixture(scope="module")
def shards() -> Iterator[list[ServerProcess]]:
    with cluster(3, start=lambda *words: server_process(*words, "--maxmemory", "64mb")) as servers:
        yield servers


@pytest.fixture(params=["piped", "interactive"])
def play(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Runner:
    """Return a function that runs lines in one mode, and calls the functions between the lines."""

    def run_steps(server: ServerProcess, *steps: Step, flags: tuple[str, ...] = (), code: int = 0) -> None:
        options = parse(["-p", str(server.port), *flags])
        if request.param == "piped":
            monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=map(str.encode, lines_of(steps))))
            assert run_lines(options) == code
        else:
            repl = Repl(options)
            for line in lines_of(steps):
                repl.run_line(line)
            repl.session.client.close()

    return run_steps


def lines_of(steps: tuple[Step, ...]) -> Iterator[str]:
    for step in steps:
        if isinstance(step, str):
            yield from step.split("; ")
        else:
            step()


def kill(server: ServerProcess) -> Step:
    """Return a step that closes the connections of all clients."""

    def close_clients() -> None:
        ask(server, "CLIENT", "KILL", "TYPE", "normal")
        until(lambda: ask(server, "CLIENT", "LIST").count(b"\n") == 1, "closed connections")

    return close_clients


def keys(server: ServerProcess, database: int = 0) -> list[bytes]:
    return sorted(run(OURS, ["-p", str(server.port), "-n", str(database), "KEYS", "*"])[0].split())


def fail_once(monkeypatch: pytest.MonkeyPatch, name: bytes) -> None:
    """Lose the connection while the first command with this name is being sent."""
    send, pending = Client.send, [name]

    def send_or_fail(client: Client, words: list[bytes]) -> Any:
        if words[0] in pending:
            pending.clear()
            raise client.disconnect("Connection reset by peer")
        return send(client, words)

    monkeypatch.setattr(Client, "send", send_or_fail)


@pytest.mark.parametrize("end", ["EXEC", "DISCARD", "RESET"])
@pytest.mark.parametrize("start", ["MULTI", "CLIENT REPLY SKIP; MULTI"])
def test_the_rest_of_a_lost_transaction_does_not_run(
    server: ServerProcess, play: Runner, start: str, end: str
) -> None:
    play(server, start, "SET a 1", kill(server), "SET b 1; SET c 1", end, "SET after 1", code=1)
    assert keys(server) == [b"after"]


@pytest.mark.parametrize("name", [b"WATCH", b"MULTI", b"INCR", b"EXEC"])
def test_a_loss_at_any_command_cancels_the_whole_transaction(
    server: ServerProcess, play: Runner, monkeypatch: pytest.MonkeyPatch, name: bytes
) -> None:
    fail_once(monkeypatch, name)
    play(server, "WATCH a; MULTI; INCR a; SET b 1; EXEC; MULTI; SET after 1; EXEC", code=1)
    assert keys(server) == [b"after"]


def test_a_lost_watch_cancels_the_next_transaction(server: ServerProcess, play: Runner) -> None:
    play(server, "WATCH a", kill(server), "SET plain 1; WATCH b; MULTI; SET a 1; EXEC", code=1)
    assert keys(server) == [b"plain"]


def test_a_finished_watch_does_not_affect_a_reconnect(server: ServerProcess, play: Runner) -> None:
    lose = kill(server)
    play(server, "WATCH a", lose, "UNWATCH; WATCH a; MULTI; SET a 1; EXEC", lose, "MULTI; SET b 1; EXEC")
    assert keys(server) == [b"a", b"b"]


def test_a_select_without_a_reply_applies_to_the_next_connection(
    server: ServerProcess, play: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail_once(monkeypatch, b"SELECT")
    play(server, "SELECT 2; SET a 1", code=1)
    assert (keys(server), keys(server, 2)) == ([], [b"a"])


@pytest.mark.parametrize(("end", "database"), [("EXEC", 2), ("DISCARD", 0)])
@pytest.mark.parametrize("is_lost", [False, True])
def test_a_queued_select_applies_only_with_exec(
    server: ServerProcess, play: Runner, end: str, database: int, is_lost: bool
) -> None:
    steps = [kill(server), end] if is_lost else [end, kill(server)]
    play(server, "MULTI; SELECT 2", *steps, "SET a 1", code=int(is_lost))
    assert keys(server, database) == [b"a"]


@pytest.mark.parametrize("rules", [("resetpass", ">new"), (">new", "-select")])
def test_a_refused_login_or_database_stops_commands_until_corrected(
    server: ServerProcess, play: Runner, rules: tuple[str, ...]
) -> None:
    play(
        server,
        "AUTH alice secret; SELECT 2",
        lambda: ask(server, "ACL", "SETUSER", "alice", *rules),
        kill(server),
        "SET a 1; SET b 1",
        lambda: ask(server, "ACL", "SETUSER", "alice", "+select"),
        "AUTH alice new; SET after 1",
        code=1,
    )
    assert (keys(server), keys(server, 2)) == ([], [b"after"])


def test_settings_are_restored_until_reset(
    server: ServerProcess, play: Runner, capfd: pytest.CaptureFixture[str]
) -> None:
    lose = kill(server)
    setup = "HELLO 3 AUTH alice secret SETNAME mine; CLIENT NO-TOUCH on"
    play(server, setup, lose, "CLIENT INFO; RESET", lose, "CLIENT INFO", flags=("--raw",))
    restored, reset = (line for line in capfd.readouterr().out.splitlines() if " laddr=" in line)
    assert {"name=mine", "user=alice", "resp=3", "flags=T"} <= {*restored.split()}
    assert {"name=", "user=default", "resp=2", "flags=N"} <= {*reset.split()}


def test_redirections_never_split_a_transaction(shards: list[ServerProcess], play: Runner) -> None:
    here, there = owner(shards, b"a"), owner(shards, b"b")
    assert here is not there
    for shard in shards:
        ask(shard, "FLUSHALL")
    play(here, "MULTI; SET a 1; SET b 1; SET {b}2 1; EXEC", flags=("-c",))
    play(here, "MULTI; SET b 1; DISCARD", flags=("-c",))
    play(here, "WATCH a; MULTI; SET b 1; EXEC", flags=("-c",))
    play(here, "WATCH a; GET b; MULTI; SET b 1; EXEC", flags=("-c",), code=1)
    assert keys(here) + keys(there) == []
    play(here, "MULTI; SET b 1; SET {b}2 1; EXEC; WATCH a; MULTI; SET a 1; EXEC", flags=("-c",))
    assert keys(here) + keys(there) == [b"a", b"b", b"{b}2"]


def test_a_redirected_command_does_not_run_as_another_user(shards: list[ServerProcess], play: Runner) -> None:
    here, there = owner(shards, b"a"), owner(shards, b"b")
    ask(there, "FLUSHALL")
    ask(here, "ACL", "SETUSER", "local", "on", ">secret", "~*", "+@all")
    play(here, "AUTH local secret; SET b 1; SET b 2", flags=("-c",), code=1)
    assert keys(there) == []


def test_a_transaction_follows_ask_as_a_whole(shards: list[ServerProcess], play: Runner) -> None:
    source, target = owner(shards, b"a"), owner(shards, b"b")
    for shard in shards:
        ask(shard, "FLUSHALL")
    slot = ask(source, "CLUSTER", "KEYSLOT", "a")
    ask(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", ask(source, "CLUSTER", "MYID"))
    ask(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", ask(target, "CLUSTER", "MYID"))
    try:
        play(source, "MULTI; SET {a}discarded 1; DISCARD", flags=("-c",))
        play(source, "MULTI; INCR a; INCR a; EXEC", flags=("-c",))
        assert (keys(source), keys(target)) == ([], [b"a"])
    finally:
        ask(target, "FLUSHALL")
        for shard in (source, target):
            ask(shard, "CLUSTER", "SETSLOT", slot, "STABLE")
