"""Servers that are all at maxclients still reach each other."""

from __future__ import annotations

from redoubt.resp.replies import ErrorReply
from tests.sim.searching import Searching
from tests.sim.shards import Client, Stage
from tests.sim.sites import Group


def fill(stage: Stage) -> None:
    """Leave each server with the test's connection as its only ordinary client."""
    for address in stage.addresses():
        stage.must(address, "CONFIG", "SET", "maxclients", 1)
        refusal = Client(stage.world).ask(address, "PING")
        assert refusal == ErrorReply(b"ERR max number of clients reached")


def test_search_slot_migration_and_switchover_work() -> None:
    stage = Searching(shards=2, replicas=1)
    for address in stage.addresses():
        stage.must(address, "CONFIG", "SET", "requirepass", "secret", "masterauth", "secret")
    fill(stage)
    keys = stage.fill(20)
    stage.move()
    stage.wait_moved()
    master, replica = stage.members[0]
    stage.must(master, "REDOUBT", "HANDOVER", stage.node_id(replica))
    stage.wait_healthy()
    assert stage.master_of(0) == replica
    assert stage.found(1) == keys


def test_a_standby_site_connects() -> None:
    group = Group(1, shards=1, replicas=0)
    group.eu.write(0)
    fill(group.eu)
    group.join().wait_equal()
