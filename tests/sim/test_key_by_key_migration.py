"""A key-by-key migration, as `redis-cli --cluster reshard` makes it, meets crashes and failovers."""

from __future__ import annotations

import pytest

from redoubt.cluster.slots import SLOTS, key_slot
from tests.sim.shards import Shards

SOURCE, TARGET = 0, 1


@pytest.mark.parametrize("seed", range(6))
def test_a_restarted_target_keeps_the_keys_that_the_source_has_given_up(seed):
    stage = Shards(seed, 2, 0, await_role="no", appendonly="yes", appendfsync="always")
    (source,), (target,) = stage.members
    key, value = stage.key_of(0)
    slot = key_slot(key.encode())
    stage.must(target, "CLUSTER", "SAVECONFIG")
    stage.must(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", stage.node_id(source))
    stage.must(target, "RESTORE-ASKING", key, 0, dumped(stage, source, key, value))

    stage.fail_power([target])
    stage.world.start(target)
    stage.world.run(5_000)

    assert stage.client.ask(target, "CLUSTER", "GETKEYSINSLOT", slot, 1) == [key.encode()]


def dumped(stage, address, key, value):
    """Return the payload that MIGRATE sends, and delete the key as MIGRATE does."""
    stage.must(address, "SET", key, value)
    payload = stage.client.ask(address, "DUMP", key)
    stage.must(address, "DEL", key)
    return payload


@pytest.mark.parametrize("disturbance", ["none", "replica restarts", "replica syncs anew"])
@pytest.mark.parametrize("failover", ["crash", "switchover"])
@pytest.mark.parametrize("shard", [SOURCE, TARGET])
def test_a_migration_continues_after_a_failover(shard, failover, disturbance):
    stage = Shards(1, 3, 1, await_role="no", appendonly="yes", repl_backlog_size="16kb")
    master, replica = stage.members[shard]
    if disturbance == "replica syncs anew":
        stage.world.kill(replica)
    slot, moved, left = half_migrated(stage)
    if disturbance == "replica syncs anew":
        filler = next(key for key in "abcdefgh" if key_slot(key.encode()) * 3 // SLOTS == shard)
        for _ in range(8):  # The backlog no longer has the replica's offset.
            stage.must(master, "SET", filler, "x" * 50_000)
            stage.world.run(10)
        stage.must(master, "DEL", filler)
    elif disturbance == "replica restarts":
        stage.world.kill(replica)
    if disturbance != "none":
        stage.world.start(replica)
    stage.world.run(2_000)
    assert disturbance != "replica syncs anew" or b"sync_full:2" in stage.client.ask(master, "INFO")

    replace_master(stage, shard, failover)

    source, target = stage.master_of(SOURCE), stage.master_of(TARGET)
    assert stage.client.ask(source, "GET", moved).text == b"ASK %d %s:6379" % (slot, target.encode())
    assert stage.client.ask(source, "GET", left) == b"left"
    assert stage.client.ask(target, "CLUSTER", "GETKEYSINSLOT", slot, 9) == [moved.encode()]
    assert stage.client.ask(target, "GET", left).text == b"MOVED %d %s:6379" % (slot, source.encode())
    assert stage.cluster(target).topology.importing[slot].node_id == stage.node_id(source)


@pytest.mark.parametrize("ending", ["completed", "abandoned"])
@pytest.mark.parametrize("shard", [SOURCE, TARGET])
def test_a_failover_does_not_reopen_a_closed_slot(shard, ending):
    stage = Shards(1, 3, 1, await_role="no")
    slot, _, left = half_migrated(stage)
    source, target = stage.master_of(SOURCE), stage.master_of(TARGET)
    stage.must(source, "DEL", left)
    closing = ["NODE", stage.node_id(target)] if ending == "completed" else ["STABLE"]
    for address in (target, source):
        stage.must(address, "CLUSTER", "SETSLOT", slot, *closing)
    stage.world.run(100)

    replace_master(stage, shard, "crash")

    assert b"[" not in stage.client.ask(stage.master_of(shard), "CLUSTER", "NODES")


@pytest.mark.parametrize("command", ["RESET", "REPLICATE NO ONE"])
def test_a_replica_that_leaves_its_shard_inherits_no_slot(command):
    stage = Shards(1, 3, 1, await_role="no")
    half_migrated(stage)
    (replica,) = stage.replicas_of(TARGET)

    stage.must(replica, "CLUSTER", *command.split())

    assert b"[" not in stage.client.ask(replica, "CLUSTER", "NODES")


def half_migrated(stage):
    """Open a slot with two keys, and move one. Return the slot, the moved key and the other key."""
    source, target = stage.master_of(SOURCE), stage.master_of(TARGET)
    (moved, value), (left, _) = stage.key_of(SOURCE), stage.key_of(SOURCE)
    slot = key_slot(moved.encode())
    payload = dumped(stage, source, moved, value)
    stage.must(source, "SET", left, "left")
    stage.must(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", stage.node_id(source))
    stage.must(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", stage.node_id(target))
    stage.must(target, "RESTORE-ASKING", moved, 0, payload)
    stage.world.run(1_500)
    return slot, moved, left


def replace_master(stage, shard, how):
    master, replica = stage.members[shard]
    if how == "crash":
        stage.world.kill(master)
    else:
        stage.must(replica, "CLUSTER", "FAILOVER")
    stage.world.run_until(lambda: stage.master_of(shard) == replica, 20_000, "the replica is promoted")
    other = stage.cluster(stage.master_of(1 - shard)).topology
    for _ in range(100):
        stage.world.run(50)
        assert None not in other.owners, "an open slot has lost its owner"
