"""After `start` is killed during a cutover, the next process leaves exactly one side open."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import ExitStack
from typing import Any

import pytest

from redoubt.follow import cutover
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.follow import Follow, following, published, refuses_writes
from testbed.preloaded import FOLLOW, Program, server_process
from testbed.process_cluster import AT_ONCE, address, ask
from testbed.processes import ServerProcess, until
from tests.follow.test_silent_writes import cut_over
from tests.follow.test_source_roles import chain

pytestmark = pytest.mark.process

DYING_START = """
import os, sys
from redoubt.follow import cutover, program, target_shards
{} = lambda *_: os.kill(os.getpid(), 9)
program.main()
"""
AFTER_SEALING = "cutover.check_target_slots"
BEFORE_OPENING = "cutover.open_target"
WHILE_OPENING = "target_shards.FollowTarget.release_members"


def kill_cutover(stack: ExitStack, source: ServerProcess, target: ServerProcess, step: str) -> Program:
    """Kill `start` when its cutover reaches a function. Return the waiting `cutover` command."""
    words = ["start", "--from", address(source), "--to", address(target)]
    start = stack.enter_context(subprocess.Popen([sys.executable, "-c", DYING_START.format(step), *words]))
    stack.callback(start.kill)
    until(lambda: published(target).get("step") == "Following", "the first copy")
    command = Program(FOLLOW, ["cutover", "--to", address(target)])
    stack.callback(lambda: command.poll() is None and command.kill())
    assert start.wait() == -9
    return command


def settings(servers: list[ServerProcess]) -> list[bytes]:
    return [ask(one, "CONFIG", "GET", "min-replicas-to-write")[1] for one in servers]


def test_the_next_process_reopens_the_source_if_the_target_was_never_opened() -> None:
    with ExitStack() as stack:
        servers, target = chain(stack, 3), stack.enter_context(server_process(*AT_ONCE))
        ask(servers[2], "CONFIG", "SET", "min-replicas-to-write", 1)
        command = kill_cutover(stack, servers[0], target, AFTER_SEALING)
        assert settings(servers) == [b"1000000"] * 3
        with following(address(servers[0]), target) as follow:
            follow.wait_until_close()
            assert settings(servers) == [b"0", b"0", b"1"]
            assert "ended during the cutover" in command.communicate()[1]
            ask(servers[0], "SET", "n", 2)
            follow.cut_over()
        assert (ask(target, "GET", "n"), refuses_writes(servers[0])) == (b"2", True)


def test_a_server_that_cannot_be_reopened_is_named_and_tried_again() -> None:
    with ExitStack() as stack:
        servers, target = chain(stack, 2), stack.enter_context(server_process(*AT_ONCE))
        command = kill_cutover(stack, servers[0], target, AFTER_SEALING)
        ask(servers[1], "ACL", "SETUSER", "default", "-config")
        with following(address(servers[0]), target) as follow:
            assert follow.wait_until_close()["closedSources"] == [address(servers[1])]
            assert f"The source may be closed for writes ({address(servers[1])})" in command.communicate()[1]
            ask(servers[1], "ACL", "SETUSER", "default", "+config")
            follow.wait_for(lambda: follow.status()["closedSources"] == [], "the next attempt")
        assert settings(servers) == [b"0", b"0"]


@pytest.mark.parametrize("step", [BEFORE_OPENING, WHILE_OPENING])
def test_the_next_process_completes_a_cutover_that_may_have_opened_the_target(step: str) -> None:
    with ExitStack() as stack:
        servers, target = chain(stack, 2), stack.enter_context(server_process(*AT_ONCE))
        command = kill_cutover(stack, servers[0], target, step)
        ask(target, "SET", "n", "new")
        follow = stack.enter_context(following(address(servers[0]), target))
        until(lambda: follow.process.poll() is not None, "the end of the migration")
        assert follow.process.returncode == 0
        assert "is complete" in command.communicate()[0]
        assert settings(servers) == [b"1000000"] * 2
        assert (ask(target, "GET", "n"), ask(target, "CONFIG", "GET", "import-mode")[1]) == (b"new", b"no")
        assert ask(target, "KEYS", "redoubt:follow:*") == []


@pytest.mark.parametrize(("step", "may_abandon"), [(AFTER_SEALING, True), (WHILE_OPENING, False)])
def test_the_hint_reopens_the_source_only_if_the_target_was_never_opened(
    step: str, may_abandon: bool
) -> None:
    with ExitStack() as stack:
        source, target = (stack.enter_context(server_process(*AT_ONCE)) for _ in range(2))
        error = kill_cutover(stack, source, target, step).communicate()[1]
        assert ("min-replicas-to-write 0" in error) == may_abandon
        assert ("Keep the source closed" in error) != may_abandon


def test_a_cutover_is_not_completed_after_someone_has_reopened_the_source() -> None:
    with ExitStack() as stack:
        servers, target = chain(stack, 2), stack.enter_context(server_process(*AT_ONCE))
        kill_cutover(stack, servers[0], target, BEFORE_OPENING)
        ask(servers[0], "CLIENT", "UNPAUSE")
        ask(servers[0], "CONFIG", "SET", "min-replicas-to-write", 0)
        ask(servers[0], "SET", "n", 2)
        with following(address(servers[0]), target) as follow:
            follow.wait_for(lambda: ask(target, "GET", "n") == b"2", "the write")
        assert settings(servers) == [b"0", b"0"]


def test_the_last_status_replaces_the_record_even_if_its_first_write_fails() -> None:
    with ExitStack() as stack:
        [source], target = chain(stack, 1), stack.enter_context(server_process(*AT_ONCE))
        ask(target, "ACL", "SETUSER", "default", "-expire")
        with following(address(source), target) as follow:
            follow.wait_until_close()
            assert follow.run("cutover").returncode == 0
            until(lambda: ask(target, "ACL", "LOG"), "the refusal")
            ask(target, "ACL", "SETUSER", "default", "+expire")
            follow.end()
        assert ask(target, "TTL", "redoubt:follow") > 0
        assert ask(target, "HGET", "redoubt:follow", "fence") is None


def test_a_cutover_fails_if_a_second_process_has_reopened_the_source(monkeypatch: pytest.MonkeyPatch) -> None:
    with ExitStack() as stack:
        [source], target = chain(stack, 1), stack.enter_context(server_process(*AT_ONCE))
        wait = cutover.wait_for_replicas

        def start_another(*arguments: Any) -> None:
            if settings([source]) == [b"1000000"]:
                follow = stack.enter_context(following(address(source), target))
                follow.wait_for(lambda: settings([source]) == [b"0"], "the source to reopen")
            wait(*arguments)

        monkeypatch.setattr(cutover, "wait_for_replicas", start_another)
        assert "another `redoubt-follow start`" in cut_over(source, target)["message"]


def test_a_failed_cutover_keeps_the_source_closed_if_a_second_process_has_opened_the_target(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with ExitStack() as stack:
        [source], target = chain(stack, 1), stack.enter_context(server_process(*AT_ONCE))

        def start_another_and_fail(_: object) -> None:
            assert json.loads(Follow(address(source), target).end()[0])["step"] == "Done"
            raise TransferError(Reason.NOT_RUNNING, "a test says so")

        monkeypatch.setattr(cutover, "open_target", start_another_and_fail)
        assert cut_over(source, target)["message"] == "a test says so"
        assert settings([source]) == [b"1000000"]
