"""The roster binds every member of a synchronous shard, whatever the member's own directives say."""

from __future__ import annotations

import re

import pytest

from redoubt.resp.replies import ErrorReply
from tests.sim.synchronous_shards import DEGRADE, FSYNC, SynchronousShards
from tests.sim.test_synchronous_failover import error_of

OFF = ("CONFIG", "SET", "synchronous-replicas", 0)


def restart(shards: SynchronousShards, *addresses: str) -> None:
    """Restart members with a configuration file that lacks the directives."""
    for address in addresses:
        host = shards.host(address)
        host.config = {name: value for name, value in host.config.items() if "synchronous" not in name}
        shards.world.kill(address)
        shards.client.connections.pop(address, None)
    for address in addresses:
        shards.world.start(address)


def has_roster(shards: SynchronousShards, address: str) -> bool:
    return b"synchronous" in shards.host(address).disk["nodes.conf"]


@pytest.mark.parametrize("is_added_later", [False, True])
def test_a_lagging_replica_without_the_directive_is_not_promoted(is_added_later: bool) -> None:
    shards = SynchronousShards(0, 1, 2 - is_added_later, synchronous_replicas="0")
    master, current = shards.members[0][:2]
    for address in (master, current):
        shards.must(address, "CONFIG", "SET", "synchronous-replicas", 1)
    if is_added_later:
        shards.attach(shards.add_member(0), master)
    shards.wait_healthy()
    lagging = shards.members[0][2]
    shards.isolate(lagging)
    shards.write(0)
    shards.lose_host(0, master)
    assert error_of(shards.promote(lagging)).startswith("UNPROVEN")
    assert [shards.status(lagging, name) for name in ("inherited", "reason")] == [1, "unproven"]
    shards.must(lagging, "REDOUBT", "ACCEPT-DATA-LOSS")
    shards.must(lagging, "CLUSTER", "FAILOVER", "TAKEOVER")


@pytest.mark.parametrize("is_switched_off", [False, True])
def test_a_master_that_restarts_empty_without_the_directive_hands_over(is_switched_off: bool) -> None:
    shards = SynchronousShards(0, 1, 2, await_role="no")
    master = shards.master_of(0)
    shards.write(0)
    restart(shards, master)
    if is_switched_off:
        shards.must(master, *OFF)
    shards.wait_healthy()
    assert shards.master_of(0) != master
    assert (shards.status(shards.master_of(0), "state"), shards.lost()) == ("active", [])


def test_a_promoted_replica_inherits_the_latest_settings_through_a_restart() -> None:
    shards = SynchronousShards(0, 1, 2, await_role="no", **FSYNC, **DEGRADE)
    shards.must(shards.master_of(0), "CONFIG", "SET", "synchronous-replicas", 2)
    shards.write(0)
    shards.world.run(300)
    restart(shards, *shards.addresses())
    shards.wait_healthy()
    shards.must(shards.master_of(0), "REDOUBT", "HANDOVER")
    shards.wait_healthy()
    settings = shards.cluster(shards.master_of(0)).state.replication.synchronous.settings()
    assert (settings.replicas, settings.may_degrade, settings.is_fsynced) == (2, True, True)
    assert shards.lost() == []


def test_a_roster_of_an_older_version_binds_without_stored_settings() -> None:
    shards = SynchronousShards(0, 1, 2, await_role="no", synchronous_replicas="2")
    master = shards.master_of(0)
    disk = shards.host(master).disk
    disk["nodes.conf"], count = re.subn(rb" redoubt-synchronous-settings \d+", b"", disk["nodes.conf"])
    restart(shards, master)
    assert (count, shards.status(master, "replicas")) == (1, 2)


def test_only_a_successful_command_on_the_master_ends_the_mode() -> None:
    shards = SynchronousShards(0, 1, 2)
    for address in shards.replicas_of(0):
        shards.must(address, *OFF)
    shards.must(shards.master_of(0), "REDOUBT", "HANDOVER")
    shards.wait_healthy()
    master = shards.master_of(0)
    refused = shards.client.ask(
        master, "CONFIG", "SET", "synchronous-replicas", 1, "synchronous-fsync", "yes"
    )
    assert isinstance(refused, ErrorReply)
    assert [shards.status(master, name) for name in ("state", "inherited")] == ["active", 1]
    shards.must(master, *OFF)
    shards.world.run(1_500)
    assert not any(has_roster(shards, one) for one in shards.addresses())
    assert shards.cluster(master).state.statistics.sync_full == 0


def test_a_replica_without_the_directive_stays_read_only() -> None:
    shards = SynchronousShards(0, 1, 1, cluster_protocol="no")
    [replica] = shards.replicas_of(0)
    shards.must(replica, *OFF, "replica-read-only", "no")
    assert error_of(shards.client.ask(replica, "SET", "key", 1)).startswith("READONLY")
