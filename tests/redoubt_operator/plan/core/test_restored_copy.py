"""A restored copy starts on its volumes without help, and leaves the original's requests alone."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import Handover
from tests.redoubt_operator.world import running
from tests.sim.durable import Durable

STORED = {"storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}}


class Restored(Durable):
    """A synchronous cluster that was recreated, by another installation, on snapshots of running members."""

    def __init__(self, shards, replicas, **spec):
        super().__init__(1, shards, replicas, **STORED, **spec)
        self.world.run(2_000)  # The AOF is synced every second.
        self.recreate(grace_ms=0)

    def edit(self, **fields):
        self.operator.meta = replace(self.operator.meta, installation="drill")
        self.kubernetes.passwords = replace(self.kubernetes.passwords, home="default/production")
        super().edit(**fields)


@pytest.mark.parametrize(
    ("shards", "replicas", "spec"), [(1, 1, {"topology": "Replicated"}), (1, 2, {}), (3, 1, {})]
)
def test_only_the_first_start_of_a_synchronous_copy_needs_no_proof(shards, replicas, spec):
    stage = Restored(shards, replicas, **spec)
    assert "copiedFrom" in stage.kubernetes.status["identity"]
    stage.wait(stage.is_settled)
    stage.write(0)
    assert (stage.lost(), stage.loss_is_told(0)) == ([], False)

    for name in stage.names():
        stage.kubernetes.delete(name, grace_ms=0)
    stage.wait(lambda: stage.evidence("PromotionUnproven"))
    stage.world.run(2_000)
    assert stage.master_of(0) == ""


@pytest.mark.parametrize(("home", "is_repeated"), [("prod/east", False), ("default/east", True)])
def test_a_copy_handles_only_the_requests_that_follow_the_restore(home, is_repeated):
    world = running({"shards": 1, "storage": {"size": "1Gi"}})
    world.annotate(switchover="0 first", rebalance="first")
    world.meta, world.status = replace(world.meta, installation="east"), {}
    world.passwords.kept = replace(world.passwords.kept, home=home)
    world.converge()
    assert any(isinstance(one, Handover) for one in world.log) == is_repeated
    assert ("lastRebalance" in world.status) == is_repeated

    world.annotate(switchover="0 first", original=world.meta.uid)
    world.passwords.kept = replace(world.passwords.kept, home="default/east")
    world.converge()
    assert ("lastSwitchover" in world.status) == is_repeated

    world.annotate(switchover="0 second")
    world.converge()
    assert (world.status["lastSwitchover"]["request"], world.status["lastSwitchover"]["result"]) == (
        "0 second",
        "Done",
    )
