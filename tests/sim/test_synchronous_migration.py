"""Faults at the moment when a slot changes its owner between synchronous shards."""

from __future__ import annotations

import pytest

from redoubt.cluster.migration.target import GRANT_MS_MAX
from redoubt.cluster.slots import key_slot
from tests.sim.synchronous_shards import FSYNC, KEY, SynchronousShards

SLOT = key_slot(KEY)
LIMIT_MS = 15_000


class Migration(SynchronousShards):
    """Shard 0 has begun to migrate the slot of an acknowledged key to shard 1."""

    def __init__(self, replicas: int = 1, **config: str) -> None:
        super().__init__(0, 3, replicas, **config)
        self.source, self.target = self.master_of(0), self.master_of(1)
        self.must(self.source, "SET", KEY.decode(), "kept")
        self.must(
            self.source,
            "CLUSTER",
            "MIGRATESLOTS",
            "SLOTSRANGE",
            SLOT,
            SLOT,
            "NODE",
            self.node_id(self.target),
        )

    def run_until_taking(self, address: str) -> None:
        self.world.run_until(lambda: bool(self.cluster(address).topology.takings), LIMIT_MS)

    def assert_served_by(self, shard: int) -> None:
        end_ms = self.world.now_ms + LIMIT_MS
        while (reply := self.client.ask(self.master_of(shard), "GET", KEY)) != b"kept":
            assert self.world.now_ms < end_ms, reply
            self.world.run(200)
        self.wait_healthy()


def test_a_migration_completes_although_a_commit_takes_longer_than_the_write_pause() -> None:
    shards = Migration(**FSYNC)
    shards.world.delays_ms = {frozenset(members): 60 for members in shards.members}
    shards.assert_served_by(1)


def test_the_source_takes_the_slot_back_if_the_grant_goes_to_a_lost_host() -> None:
    shards = Migration(replicas=2)
    shards.world.run_until(lambda: bool(shards.cluster(shards.source).topology.grants), LIMIT_MS)
    shards.lose_host(1, shards.target)
    shards.assert_served_by(0)


def test_the_target_takes_the_slot_although_the_source_of_the_grant_is_forgotten() -> None:
    shards = Migration(replicas=2)
    shards.run_until_taking(shards.target)
    shards.world.freeze(shards.target)
    source_id = shards.lose_host(0, shards.source)
    topology = shards.cluster(shards.target).topology
    topology.remove(topology.find(source_id))  # as CLUSTER FORGET does
    topology.forget(source_id, shards.world.now_ms + LIMIT_MS)
    shards.world.run(GRANT_MS_MAX + 100)
    shards.world.thaw(shards.target)
    shards.world.run_until(lambda: bool(topology.myself.slots >> SLOT & 1), LIMIT_MS)
    assert shards.client.ask(shards.target, "GET", KEY) == b"kept"


def test_a_sweep_that_begins_between_the_grant_and_the_taking_leaves_the_keys_alone() -> None:
    """A promotion schedules that sweep when it commits, which can be long after the election."""
    shards = Migration()
    shards.world.delays_ms = {frozenset(shards.members[1]): 20}
    shards.run_until_taking(shards.target)
    shards.cluster(shards.target).migrations.sweeper.add_foreign()
    shards.assert_served_by(1)


def test_a_replica_that_missed_its_masters_claim_inherits_the_slot() -> None:
    shards = Migration()
    [replica] = shards.replicas_of(1)
    shards.world.run_until(
        lambda: bool(shards.cluster(shards.target).topology.myself.slots >> SLOT & 1), LIMIT_MS
    )
    shards.isolate(replica)
    shards.promote(replica)
    shards.world.heal()
    shards.assert_served_by(1)
    assert shards.master_of(1) == replica


@pytest.mark.parametrize("has_commit", [True, False])
def test_after_a_power_failure_the_targets_aof_decides_the_outcome(has_commit: bool) -> None:
    shards = Migration(**FSYNC, await_role="no")
    shards.run_until_taking(shards.target)
    shards.fail_power(shards.addresses())
    if not has_commit:  # nodes.conf is written before the AOF
        disk = shards.host(shards.target).disk
        [path] = [path for path in disk if b"COMMIT" in disk[path]]
        disk[path] = disk[path].partition(b"COMMIT")[0]
    for address in shards.addresses():
        shards.world.start(address)
    shards.assert_served_by(1 if has_commit else 0)


def test_a_restarted_target_installs_its_import_before_it_serves_a_full_sync_or_a_write() -> None:
    """Either would abort the import, whose keys the source has deleted."""
    shards = Migration(**FSYNC, await_role="no")
    topology = shards.cluster(shards.target).topology
    shards.world.run_until(lambda: bool(topology.myself.slots >> SLOT & 1), LIMIT_MS)
    shards.world.run(500)
    shards.fail_power(shards.addresses())
    for address in shards.members[1]:
        disk = shards.host(address).disk
        [path] = [path for path in disk if b"COMMIT" in disk[path]]
        disk[path] = disk[path].partition(b"COMMIT")[0]
    for address in shards.addresses():
        shards.world.start(address)
    target = shards.cluster(shards.target)
    shards.world.run_until(lambda: target.synchronous.term() > 0, LIMIT_MS)
    assert not target.is_importing()
    shards.assert_served_by(1)
