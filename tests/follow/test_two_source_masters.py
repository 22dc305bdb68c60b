"""A cutover never succeeds while the source has a master whose writes the target may lack."""

from __future__ import annotations

import json
from contextlib import ExitStack

import pytest

from testbed.follow import following, published, refuses_writes, sentinel_of
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask
from testbed.processes import ServerProcess, until
from tests.follow.test_source_roles import chain

pytestmark = pytest.mark.process


def promote(replica: ServerProcess) -> None:
    ask(replica, "REPLICAOF", "NO", "ONE")
    ask(replica, "SET", "n", 2)


@pytest.mark.parametrize("known_as", ["listed", "attached", "before a restart", "before two restarts"])
def test_a_promoted_replica_fails_the_cutover_until_the_old_master_follows(known_as: str) -> None:
    with ExitStack() as stack:
        old, new = chain(stack, 2)
        target = stack.enter_context(server_process(*AT_ONCE))
        source = address(old)
        if known_as == "listed":
            source += f",{address(new)}"
            promote(new)
        follow = stack.enter_context(following(source, target))
        follow.wait_until_close()
        promote(new)
        if known_as == "before two restarts":
            target.kill()  # It has no snapshot, and so forgets the source's servers.
            target.start()
            follow.wait_for(lambda: published(target).get("step") == "Following", "the second copy")
        if known_as.startswith("before"):
            follow.process.kill()
            follow = stack.enter_context(following(source, target))
            follow.wait_until_close()
        done = follow.run("cutover")
        assert done.returncode == 75
        assert f"{address(new)} is also a master" in done.stdout + done.stderr
        assert ask(old, "CONFIG", "GET", "min-replicas-to-write")[1] == b"0"
        ask(old, "REPLICAOF", "127.0.0.1", new.port)
        follow.wait_for(lambda: ask(target, "GET", "n") == b"2", "the new master's write")
        follow.wait_until_close()
        follow.cut_over()
        assert refuses_writes(new)


def test_a_detached_replica_and_an_unreachable_address_do_not_block_the_cutover() -> None:
    with ExitStack() as stack:
        master, detached = chain(stack, 2)
        target, gone = stack.enter_context(server_process(*AT_ONCE)), f"127.0.0.1:{free_port()}"
        alias = f"localhost:{master.port}"
        with following(f"{address(master)},{gone},{alias}", target) as follow:
            follow.wait_until_close()
            promote(detached)
            outcome = follow.cut_over("--ignore-master", address(detached))["cutover"]
        assert outcome["unreachableSources"] == [gone]
        assert (ask(target, "GET", "n"), refuses_writes(master)) == (b"1", True)


def test_the_target_gets_the_writes_of_the_master_that_sentinel_names() -> None:
    with ExitStack() as stack:
        old, new = chain(stack, 2)
        target, sentinel = (
            stack.enter_context(server_process(*AT_ONCE)),
            stack.enter_context(sentinel_of(old)),
        )
        with following(address(sentinel), target, "--master-name", "mymaster") as follow:
            follow.wait_until_close()
            promote(new)
            # Unlike SENTINEL FAILOVER, these commands never demote the old master.
            ask(sentinel, "SENTINEL", "REMOVE", "mymaster")
            ask(sentinel, "SENTINEL", "MONITOR", "mymaster", "127.0.0.1", new.port, 1)
            assert follow.run("cutover", "--skip-verify").returncode == 75
            follow.wait_for(lambda: ask(target, "GET", "n") == b"2", "the new master's write")
            ask(old, "REPLICAOF", "127.0.0.1", new.port)
            until(lambda: b"connected" in ask(old, "ROLE"), "the former master to replicate")
            follow.wait_until_close()
            assert json.loads(follow.run("cutover").stdout)["verifiedKeys"] == 1
        assert refuses_writes(new)
