"""Pods return with their volumes at new addresses, as after hibernation: new masters and lost writes.

The real planner and real servers run in the simulation. See `managed.py`.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import pytest

from redoubt_operator.model.observation import Pod
from tests.sim.managed import Managed
from tests.sim.seeds import sampled, seeds

SHAPES: Final = sampled(["Replicated-1-1", "Replicated-1-2", "Cluster-2-2", "Cluster-3-1"], "Replicated-1-1")
READ_SLICE_BYTES: Final = 3  # loading lasts several ticks, as it does with a real dataset


def cluster(seed: int, shape: str, mode: str = "rdb") -> Managed:
    topology, shards, replicas = shape.split("-")
    spec: dict[str, Any] = {"topology": topology, "storage": {"size": "1Gi"}, "persistence": {"mode": mode}}
    stage = Managed(seed, int(shards), int(replicas), **spec)
    stage.world.read_slice_bytes = READ_SLICE_BYTES
    stage.world.run(1_000)  # the operator records the slots in the status
    return stage


def delete_all_pods(stage: Managed, grace_ms: int) -> None:
    before = set(stage.addresses())
    for name in list(stage.kubernetes.pods):
        stage.kubernetes.delete(name, grace_ms)
    stage.world.run_until(
        lambda: len(set(stage.addresses()) - before) == len(before), 60_000, "all Pods have new addresses"
    )


def recreate_all_pods(stage: Managed, grace_ms: int = 0) -> None:
    delete_all_pods(stage, grace_ms)
    stage.wait_healthy()
    stage.world.run(2_000)  # the operator updates the status


def make_a_replica_newest(stage: Managed, shard: int) -> str:
    """Leave one replica with the only snapshot that has the last write, and return its node ID."""
    stage.write(shard, wait=stage.replicas)
    for placed in stage.pods_of(shard):
        stage.must(placed.address, "SAVE")
    stage.write(shard, wait=stage.replicas)
    replica = stage.world.random.choice(stage.replicas_of(shard))
    stage.must(replica, "SAVE")
    return stage.node_id(replica)


def blockers(stage: Managed) -> list[tuple[str, str]]:
    return [(one["reason"], one["evidence"]) for one in stage.kubernetes.status["blockers"]]


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("seed", seeds(1))
def test_the_former_master_follows_a_replica_that_returns_with_newer_data(seed: int, shape: str) -> None:
    stage = cluster(seed, shape)
    newest = [make_a_replica_newest(stage, shard) for shard in range(stage.shards)]
    recreate_all_pods(stage)
    assert [stage.node_id(stage.master_of(shard)) for shard in range(stage.shards)] == newest
    assert stage.lost() == []
    assert blockers(stage) == []
    assert not any(stage.loss_is_told(shard) for shard in range(stage.shards))


@pytest.mark.parametrize("seed", seeds(1))
def test_the_former_master_follows_a_replica_with_a_longer_append_only_file(seed: int) -> None:
    stage = cluster(seed, "Replicated-1-1", "aof")
    stage.write(0, wait=1)
    master = stage.pod_of_master(0)
    assert master is not None
    synced = dict(master.disk)
    stage.write(0, wait=1)
    newest = stage.node_id(stage.replicas_of(0)[0])
    stage.world.run(200)
    delete_all_pods(stage, 0)
    master.disk.update(synced)  # its last write never reached the disk
    stage.wait_healthy()
    assert stage.node_id(stage.master_of(0)) == newest
    assert stage.lost() == []


@pytest.mark.parametrize("seed", seeds(2, test=2))
def test_a_replica_does_not_sync_from_another_shard_at_the_former_address_of_its_master(seed: int) -> None:
    stage = cluster(seed, "Cluster-2-1")
    for shard in (0, 1):
        stage.write(shard, wait=1)
    for address in stage.addresses():
        stage.must(address, "SAVE")
    kubernetes = stage.kubernetes
    kubernetes.reused_addresses = {"demo-0-0": stage.master_of(1)}
    for name in list(kubernetes.pods):
        kubernetes.delete(name, 0)
    stage.world.run_until(lambda: "demo-1-0" in kubernetes.pods, 10_000, "the Pods are created")
    kubernetes.hold("demo-1-0")
    stage.world.run(10_000)
    assert stage.master_of(0) and not stage.master_of(1)
    kubernetes.release("demo-1-0")
    stage.wait_healthy()
    assert stage.lost() == []


@pytest.mark.parametrize("seed", seeds(1))
def test_a_replica_whose_link_stays_down_is_a_blocker(seed: int) -> None:
    stage = cluster(seed, "Replicated-1-1")
    stage.world.cut(*stage.addresses())
    stage.kubernetes.kill("demo-0-1")
    stage.world.run(30_000)
    evidence = "Pod demo-0-1 has not joined shard 0: its replication link to master demo-0-0 is down."
    assert blockers(stage) == [("MemberNotJoined", evidence)]


@pytest.mark.parametrize("seed", seeds(1))
def test_a_member_that_cannot_join_is_a_blocker_until_it_joins(seed: int) -> None:
    stage = cluster(seed, "Replicated-1-1")
    make_a_replica_newest(stage, 0)
    delete_all_pods(stage, 0)
    stage.world.cut(*stage.addresses())
    stage.world.run_until(lambda: bool(stage.master_of(0)), 10_000, "the replica is promoted")
    stage.world.run(20_000)
    evidence = (
        "Pod demo-0-0 has not joined shard 0: it has no role (phase yielding), and it does not know master "
        f"demo-0-1 at {stage.master_of(0)}."
    )
    assert blockers(stage) == [("MemberNotJoined", evidence)]
    stage.world.heal()
    stage.wait_healthy()
    stage.world.run(2_000)
    assert blockers(stage) == []


@pytest.mark.parametrize(
    ("mode", "steps", "is_lost"),
    [
        ("aof", "write kill", False),
        ("aof", "write flush kill", False),
        ("rdb", "write stop", False),
        ("rdb", "write save write stop", False),
        ("rdb", "write save publish kill", False),
        ("rdb", "write bgsave settle kill", False),
        ("rdb", "write flush stop", False),
        ("rdb", "write kill", True),
        ("rdb", "write save write kill", True),
        ("rdb", "write bgsave write settle kill", True),
        ("rdb", "write stop write kill", True),
        ("rdb", "write flush stop write kill", True),
        ("rdb", "write save wipe kill", True),
        ("none", "write stop", True),
        ("none", "write save settle write kill", True),
        ("rdb", "write aof-on write aof-off write kill", True),
        ("rdb", "write aof-on write aof-off publish kill", False),
        ("aof", "write aof-off write kill", True),
        ("aof", "write aof-off kill", False),
        ("none", "aof-on write aof-off write kill", True),
    ],
)
@pytest.mark.parametrize("shape", sampled(["Replicated-1-0", "Cluster-3-0"], "Replicated-1-0"))
def test_data_lost_is_raised_only_if_the_only_pod_of_a_shard_lacks_writes(
    shape: str, mode: str, steps: str, is_lost: bool
) -> None:
    stage = cluster(0, shape, mode)
    commands = {
        "save": ["SAVE"],
        "bgsave": ["BGSAVE"],
        "flush": ["FLUSHALL"],
        "publish": ["PUBLISH", "a", "b"],
    }
    for step in steps.split():
        assert not stage.loss_is_told(0)
        if step == "write":
            stage.write(0)
        elif step == "settle":
            stage.world.run(500)
        elif step in ("aof-on", "aof-off"):
            stage.must(stage.master_of(0), "CONFIG", "SET", "appendonly", "yes" if step == "aof-on" else "no")
            stage.world.run(2_000)
        elif step == "wipe":
            stage.pods_of(0)[0].disk.clear()
        elif step in commands:
            stage.must(stage.master_of(0), *commands[step])
        else:
            stage.kubernetes.delete("demo-0-0", 30_000 if step == "stop" else 0)
            stage.world.run(100)
            stage.wait_healthy()
            stage.world.run(2_000)
    assert stage.loss_is_told(0) == is_lost


@pytest.mark.parametrize(
    ("command", "is_write"), [("PING", False), ("PUBLISH a b", False), ("DEL lasting", True)]
)
@pytest.mark.parametrize("mode", ["rdb", "aof"])
def test_a_master_its_replica_and_its_files_agree_on_the_last_write(
    mode: str, command: str, is_write: bool
) -> None:
    stage = cluster(0, "Replicated-1-1", mode)

    def last_writes() -> set[int]:
        return {stage.cluster(one).state.replication.last_write_offset() for one in stage.addresses()}

    master = stage.master_of(0)
    stage.must(master, "SET", "lasting", 1, "EX", 3_600)
    stage.must(master, "SET", "volatile", 1, "PX", 500)
    stage.world.run(100)
    before = last_writes()
    stage.world.run(1_000)  # The volatile key expires.
    stage.must(master, *command.split())
    stage.world.run(100)
    after = last_writes()
    assert (len(after), after != before) == (1, is_write)
    recreate_all_pods(stage, 30_000)
    assert last_writes() == after


@pytest.mark.parametrize("seed", seeds(1))
def test_data_lost_is_raised_if_every_snapshot_of_a_shard_lacks_the_last_write(seed: int) -> None:
    stage = cluster(seed, "Replicated-1-1")
    make_a_replica_newest(stage, 0)
    stage.write(0, wait=1)
    stage.world.run(200)
    recreate_all_pods(stage)
    assert stage.loss_is_told(0)


@pytest.mark.parametrize(
    ("steps", "is_lost"),
    [
        ("write restart-replica write", True),  # only the replica has a snapshot, and it lacks the last write
        ("write save write stop-replica write", True),  # the replica's snapshot is past the master's marker
        ("write restart-replica write stop-replica write", True),
        ("write stop-master write", True),  # the returning master has not seen the election
        ("write stop-master settle", False),
        ("write stop-replica settle", False),
        ("write restart-replica settle", False),
    ],
)
def test_data_lost_is_raised_if_the_newest_copy_lacks_a_write_of_another_member(
    steps: str, is_lost: bool
) -> None:
    stage = cluster(0, "Replicated-1-1")
    kubernetes = stage.kubernetes
    for step in steps.split():
        if step == "write":
            stage.write(0)
        elif step == "save":
            stage.must(stage.master_of(0), "SAVE")
        elif step == "settle":
            stage.world.run(25_000)  # the master's pings advance its offset
        else:
            stage.world.run(10)  # the reply to a write can overtake the replication stream
            is_master = step.endswith("master")
            old = next(one for one in stage.pods_of(0) if (one is stage.pod_of_master(0)) == is_master).pod
            kubernetes.delete(old.name)
            stage.world.run_until(partial(is_recreated, stage, old), 60_000, "a new Pod")
            if step.startswith("stop"):
                kubernetes.hold(old.name)
                stage.world.run(300)
            else:
                stage.wait_healthy()
    stage.world.run(200)
    for act in (kubernetes.hold, kubernetes.release):
        for name in list(kubernetes.pods):
            act(name)
    stage.world.run(100)
    stage.wait_healthy()
    stage.world.run(2_000)
    assert (bool(stage.lost()), stage.loss_is_told(0)) == (is_lost, is_lost)


def is_recreated(stage: Managed, old: Pod) -> bool:
    placed = stage.kubernetes.pods.get(old.name)
    return placed is not None and placed.pod.uid != old.uid
