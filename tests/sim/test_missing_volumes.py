"""A resource is restored without its status, and some volumes are missing.

The shards have traded slots, as after resharding, so the initial split says nothing about their data.
"""

from __future__ import annotations

import pytest

from tests.sim.managed import Managed

VOLUMES = {"storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}}


def traded_cluster(replicas: int) -> Managed:
    """Return three shards with data. Each has given a slot to the next."""
    stage = Managed(1, 3, replicas, **VOLUMES)
    masters = [stage.master_of(shard) for shard in range(3)]
    for shard, slot in enumerate((1, 5462, 10923)):
        taker = masters[(shard + 1) % 3]
        stage.must(taker, "CLUSTER", "SETSLOT", slot, "IMPORTING", stage.node_id(masters[shard]))
        for address in (taker, masters[shard]):
            stage.must(address, "CLUSTER", "SETSLOT", slot, "NODE", stage.node_id(taker))
        stage.world.run(3_000)
    for shard in range(3):
        stage.write(shard, wait=replicas)
    stage.world.run(2_000)
    return stage


def slots(stage: Managed) -> list[str]:
    return [row.get("slots") for row in stage.kubernetes.status["shards"]]


def restore_without(stage: Managed, *pods: str) -> None:
    kubernetes = stage.kubernetes
    stage.operator.stop()
    stage.expose([kubernetes.pods[name].address for name in pods])
    for name in list(kubernetes.pods):
        kubernetes.delete(name, 0)
    for name in pods:
        kubernetes.delete_claim(f"data-{name}")
    kubernetes.status, kubernetes.objects = {}, {}
    stage.lead()


def losses(stage: Managed) -> list[int]:
    return [shard for shard in range(3) if stage.loss_is_told(shard)]


@pytest.mark.parametrize(
    ("replicas", "pods", "lost"),
    [
        (0, [], []),
        (0, ["demo-1-0"], [1]),
        (0, ["demo-0-0", "demo-2-0"], [0, 2]),
        (1, ["demo-1-0"], []),
        (1, ["demo-0-0", "demo-1-0", "demo-1-1"], [1]),
    ],
)
def test_every_shard_gets_its_slots_and_only_real_losses_are_reported(replicas, pods, lost) -> None:
    stage = traded_cluster(replicas)
    before = slots(stage)
    restore_without(stage, *pods)
    stage.wait_healthy()
    stage.world.run(2_000)
    assert (slots(stage), losses(stage), stage.lost()) == (before, lost, [])


def test_an_empty_shard_takes_no_slots_while_another_volume_is_unread() -> None:
    stage = traded_cluster(0)
    before = slots(stage)
    restore_without(stage, "demo-1-0")
    stage.world.run_until(lambda: "demo-2-0" in stage.kubernetes.pods, 10_000, "the Pods are created")
    stage.kubernetes.hold("demo-2-0")
    stage.world.run(20_000)
    assert not stage.master_of(1) and losses(stage) == []
    evidence = [one["evidence"] for one in stage.kubernetes.status["blockers"] if one.get("shard") == 1]
    assert any("data-demo-2-0" in one for one in evidence)
    stage.kubernetes.release("demo-2-0")
    stage.wait_healthy()
    stage.world.run(2_000)
    assert (slots(stage), losses(stage), stage.lost()) == (before, [1], [])
