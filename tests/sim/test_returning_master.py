"""Replicas leave a failed master alone once it serves again, because an election stops synchronous writes."""

from __future__ import annotations

from typing import Any

import pytest

from tests.effort import effort
from tests.marks import SLOW_MODULE
from tests.sim.durable import Durable
from tests.sim.test_durability import FSYNC, assert_recovers_everything

pytestmark = SLOW_MODULE
each_seed = pytest.mark.parametrize("seed", range(effort(test=1, proof=5)))
# Longer than the two node timeouts after which FAIL ends anyway.
OBSERVED_MS = 7_000


def elections(stage: Durable) -> int:
    nodes = [stage.world.hosts[address].node for address in stage.addresses()]
    return sum(node.state.cluster.election.elections_held for node in nodes)


@each_seed
@pytest.mark.parametrize(
    ("shards", "spec"), [(3, {}), (1, {"topology": "Replicated"}), (3, {"durability": {}})]
)
def test_no_election_follows_the_restart_of_a_shard(seed: int, shards: int, spec: dict[str, Any]) -> None:
    stage = Durable(seed, shards, 2, **FSYNC | spec)
    for name in stage.names():
        stage.kubernetes.delete(name, grace_ms=0)
    assert_recovers_everything(stage)
    stage.world.run(OBSERVED_MS)
    assert elections(stage) == 0


@each_seed
def test_elections_end_when_a_master_thaws_before_the_vote(seed: int) -> None:
    stage = Durable(seed, 3, 2)
    master, replica, _ = (stage.kubernetes.pods[name].address for name in stage.names())
    view = stage.world.hosts[replica].node.state.cluster.topology
    stage.world.freeze(master)
    while not view.myself.master.is_failed:
        stage.world.run(5)
    stage.world.thaw(master)
    stage.world.run(2_000)
    held = elections(stage)
    stage.world.run(OBSERVED_MS)
    assert (stage.master_of(0), elections(stage)) == (master, held)
    assert_recovers_everything(stage)


@each_seed
def test_a_master_that_only_its_replicas_reach_is_replaced(seed: int) -> None:
    stage = Durable(seed, 3, 2)
    master = stage.master_of(0)
    for shard in (1, 2):
        stage.world.cut(master, stage.master_of(shard))
    stage.wait(lambda: stage.master_of(0) not in ("", master))
    stage.world.heal()
    assert_recovers_everything(stage)
