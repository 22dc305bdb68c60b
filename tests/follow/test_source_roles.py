"""A cutover closes the server that is the source's master at that moment, wherever `--from` points."""

from __future__ import annotations

from contextlib import ExitStack
from itertools import pairwise

import pytest

from redoubt.follow.cutover import open_target
from redoubt.follow.write_fence import WriteFence, failed_over
from testbed.follow import following, refuses_writes
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask
from testbed.processes import ServerProcess, redis_process, until
from tests.follow.test_silent_writes import cut_over

pytestmark = pytest.mark.process


def chain(stack: ExitStack, length: int) -> list[ServerProcess]:
    """Start a master and replicas, each of which replicates from the server before it."""
    servers = [stack.enter_context(redis_process(*AT_ONCE)) for _ in range(length)]
    ask(servers[0], "SET", "n", 1)
    for upstream, replica in pairwise(servers):
        ask(replica, "REPLICAOF", "127.0.0.1", upstream.port)
        until(lambda one=replica: ask(one, "GET", "n") == b"1", "the full sync")
    return servers


def swap_roles(master: ServerProcess, replica: ServerProcess) -> None:
    ask(replica, "REPLICAOF", "NO", "ONE")
    ask(master, "REPLICAOF", "127.0.0.1", replica.port)
    until(lambda: b"connected" in ask(master, "ROLE"), "the former master to replicate")


@pytest.mark.parametrize("fails_over", [False, True])
def test_a_cutover_closes_the_top_of_a_chain_and_every_replica(fails_over: bool) -> None:
    with ExitStack() as stack:
        first, second, named = servers = chain(stack, 3)
        target = stack.enter_context(server_process(*AT_ONCE))
        with following(address(named), target) as follow:
            follow.wait_until_close()
            master = second if fails_over else first
            if fails_over:
                ask(named, "REPLICAOF", "127.0.0.1", first.port)
                swap_roles(first, second)
                until(lambda: b"state=online" in ask(first, "INFO", "replication"), "the chain")
            ask(master, "SET", "n", 2)
            follow.wait_for(lambda: ask(target, "GET", "n") == b"2", "the write")
            assert "unclosedReplicas" not in follow.cut_over()["cutover"]
        assert refuses_writes(master)
        assert {ask(one, "CONFIG", "GET", "min-replicas-to-write")[1] for one in servers} == {b"1000000"}


def test_a_failover_during_the_write_pause_fails_the_cutover(monkeypatch: pytest.MonkeyPatch) -> None:
    with ExitStack() as stack:
        master, replica = chain(stack, 2)
        target = stack.enter_context(server_process(*AT_ONCE))
        seal = WriteFence.seal

        def seal_and_fail_over(fence: WriteFence) -> None:
            seal(fence)
            swap_roles(master, replica)

        monkeypatch.setattr(WriteFence, "seal", seal_and_fail_over)
        monkeypatch.setattr("redoubt.follow.key_scanner.check_same_master", lambda *_: None)
        assert cut_over(master, target)["message"].startswith("the source has failed over")
        assert ask(master, "CONFIG", "GET", "min-replicas-to-write")[1] == b"0"


def test_a_failover_after_the_last_check_promotes_a_closed_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    with ExitStack() as stack:
        master, replica = chain(stack, 2)
        target = stack.enter_context(server_process(*AT_ONCE))

        def fail_over_and_open(follow_target) -> None:
            swap_roles(master, replica)
            open_target(follow_target)

        monkeypatch.setattr("redoubt.follow.cutover.open_target", fail_over_and_open)
        assert cut_over(master, target)["reason"] == ""
        assert refuses_writes(replica)


def test_a_failed_cutover_reopens_every_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    with ExitStack() as stack:
        servers = chain(stack, 3)
        target = stack.enter_context(server_process(*AT_ONCE))
        ask(servers[2], "CONFIG", "SET", "min-replicas-to-write", 1)
        seen = []

        def settings() -> list[bytes]:
            return [ask(one, "CONFIG", "GET", "min-replicas-to-write")[1] for one in servers]

        def fail(follow_target) -> None:
            seen.extend(settings())
            raise failed_over("a test says so")

        monkeypatch.setattr("redoubt.follow.cutover.open_target", fail)
        assert cut_over(servers[0], target)["message"].startswith("the source has failed over")
        assert (seen, settings()) == ([b"1000000"] * 3, [b"0", b"0", b"1"])


def test_replicas_that_name_each_other_are_refused() -> None:
    with ExitStack() as stack:
        first, second = chain(stack, 2)
        ask(first, "REPLICAOF", "127.0.0.1", second.port)
        with following(address(first), stack.enter_context(server_process(*AT_ONCE))) as follow:
            assert "none of them leads to a master" in follow.end()[1]
