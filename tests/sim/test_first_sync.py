"""A replica that waits for its first sync with a shard does not disturb or replace the shard's master."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK
from tests.sim.moving import Moving
from tests.sim.shards import MANAGED, Shards, tag_in

# These undo the operator's settings.
DEFAULTS = {
    "await_role": "no",
    "cluster_allow_replica_migration": "yes",
    "cluster_replica_validity_factor": "10",
    "repl_diskless_sync_delay": "5",
}
SECOND_SHARD_KEY = "{" + tag_in(4096, 8191) + "}"


def four_shards(replicas, seed=0, **config):
    return Moving(seed, 4, replicas, **(DEFAULTS | config))


def merge_first_shard_into_second(stage):
    stage.move(0, 1, [(0, 4095)])
    topologies = [stage.cluster(address).topology for address in stage.members[0]]
    target = stage.node_id(stage.members[1][0])
    stage.world.run_until(lambda: all(one.my_master().node_id == target for one in topologies), 2_000)


def roles(stage, addresses):
    return [stage.client.ask(address, "ROLE")[0] for address in addresses]


@pytest.mark.parametrize("seed", range(3))
def test_the_members_of_an_emptied_shard_wait_for_the_return_of_their_new_master(seed):
    stage = four_shards(1, seed, appendonly="yes")
    target = stage.members[1][0]
    stage.must(target, "SET", SECOND_SHARD_KEY, "kept")
    merge_first_shard_into_second(stage)
    for address in stage.members[1]:
        stage.kill(address)
    stage.world.run(10_000)
    assert roles(stage, stage.members[0]) == [b"slave", b"slave"]
    stage.world.start(target)
    stage.world.run(15_000)
    assert stage.client.ask(target, "GET", SECOND_SHARD_KEY) == b"kept"
    assert [stage.client.ask(address, "DBSIZE") for address in stage.members[0]] == [1, 1]


def test_a_synced_replica_wins_against_a_higher_offset_from_another_shard():
    stage = four_shards(1)
    master, synced = stage.members[1]
    moved = stage.members[0][1]
    stage.must(stage.members[0][0], "SET", "{" + tag_in(0, 4095) + "}", "x" * 10_000)
    stage.must(master, "SET", SECOND_SHARD_KEY, "kept")
    stage.world.run(100)
    stage.must(moved, "CLUSTER", "REPLICATE", stage.node_id(master))
    stage.world.run(1_000)
    stage.kill(master)
    stage.world.run(10_000)
    assert stage.client.ask(synced, "GET", SECOND_SHARD_KEY) == b"kept"
    assert stage.cluster(synced).election.rank == 0


@pytest.mark.parametrize(
    "override", ["CLUSTER FAILOVER FORCE", "CONFIG SET cluster-replica-validity-factor 0"]
)
def test_the_user_can_promote_a_replica_that_never_synced(override):
    stage = four_shards(0)
    merge_first_shard_into_second(stage)
    stage.kill(stage.members[1][0])
    stage.world.run(5_000)
    assert roles(stage, stage.members[0]) == [b"slave"]
    stage.invariants.newest.add(stage.members[0][0])  # This promotion is deliberate.
    assert stage.client.ask(stage.members[0][0], *override.split()) == OK
    stage.world.run(5_000)
    assert roles(stage, stage.members[0]) == [b"master"]


def test_wait_and_slot_migration_work_while_the_first_replica_waits_for_its_snapshot():
    stage = four_shards(0)
    merge_first_shard_into_second(stage)
    stage.world.run(500)
    master = stage.members[1][0]
    stage.must(master, "SET", SECOND_SHARD_KEY, "kept")
    assert stage.client.ask(master, "WAIT", 1, 50) == 0
    stage.move(2, 1, [(8192, 8192)])
    stage.wait_moved(1, 1 << 8192)
    assert stage.client.ask(master, "WAIT", 1, 0, limit_ms=10_000) == 1


def test_a_restarted_replica_saves_its_data_before_it_syncs_with_an_empty_master():
    stage = four_shards(1, save="3600 1")
    master, replica = stage.members[1]
    stage.must(master, "SET", SECOND_SHARD_KEY, "the last copy")
    stage.world.run(100)
    stage.world.terminate(replica)
    stage.world.run(1_000)
    stage.kill(master)
    for address in (replica, master):
        stage.world.start(address)
    stage.world.run_until(lambda: stage.cluster(replica).state.replication.link_is_up, 30_000)
    [saved] = [data for path, data in stage.host(replica).disk.items() if "diverged-" in path]
    assert b"the last copy" in saved


def test_a_replica_saves_its_data_although_the_empty_master_has_begun_a_stream():
    stage = four_shards(1)
    master, replica = stage.members[1]
    for value in ("one", "two", "the last copy"):
        stage.must(master, "SET", SECOND_SHARD_KEY, value)
    stage.world.run(100)
    stage.world.freeze(replica)
    stage.kill(master)
    stage.world.start(master)
    stage.world.run(10)
    stream = stage.cluster(master).state.replication.stream
    stream.ensure_backlog()  # As another replica or synchronous replication does.
    stream.feed(0, [b"PING"])
    stage.world.thaw(replica)
    stage.world.run_until(lambda: not len(stage.cluster(replica).state.keyspaces[0]), 30_000)
    [saved] = [data for path, data in stage.host(replica).disk.items() if "diverged-" in path]
    assert b"the last copy" in saved


def test_a_new_member_does_not_replace_a_master_that_dies_before_its_first_tick_as_a_replica():
    stage, new = Shards(0, 3, 0, repl_diskless_sync_delay="5"), "10.0.0.9"
    master = stage.members[0][0]
    stage.write(0)
    host = stage.world.add(new, **MANAGED)
    stage.must(new, "CLUSTER", "MEET", master, 6379)
    stage.world.run(3_000)
    stage.world.run_until(lambda: host.node.ticked_ms == stage.world.now_ms, 1_000)
    stage.must(new, "REDOUBT", "ROLE", "REPLICA", 0, stage.lease, stage.node_id(master))
    stage.world.kill(master)
    stage.world.run(1_000)
    assert not stage.is_serving_master(new)
