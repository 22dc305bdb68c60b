"""Kill processes at every step of a slot migration, and check that no acknowledged write is lost.

Steps are counted, not named. A scenario runs once for each packet delivery during the migration
(`kill_at_delivery`), and once for each send by the source or the target (`kill_at_send`). The second kind
kills a process within an event-loop iteration, for example after its file is durable but before its message
is sent. The cluster must then heal by itself, pass verification, and migrate the slots without faults.

All steps take minutes, so each seed runs only one or two steps per scenario. `SIM_SEEDS=32 pytest
tests/sim/test_move_steps.py` runs them all. Cases that once failed are kept.
"""

from __future__ import annotations

import os
from typing import Final

import pytest

from redoubt.cluster.slots import mask_of_ranges
from tests.sim.moving import RANGE, Moving

pytestmark = pytest.mark.slow

COUNT: Final = int(os.environ.get("SIM_SEEDS", "1"))
SEEDS: Final = range(COUNT)
# The number of deliveries, and of one process's sends, from the command to the end of the sweep.
DELIVERIES: Final = 64
SENDS: Final = 32
# A seed runs every STRIDE-th step, and each seed starts at a different step.
STRIDE: Final = 32
HEAL_MS: Final = 1_200
BACK_MS: Final = (0, 5, 150, 1_000)


def steps(seed: int, count: int, who: str) -> range:
    """Return the steps of a seed. STRIDE seeds together cover all steps."""
    return range(1 + (seed + 7 * EVERYBODY.index(who)) % STRIDE, count + 1, STRIDE)


def begin(seed: int, shape: tuple[int, int], await_role: str = "yes") -> Moving:
    """Start the workload and a migration."""
    stage = Moving(seed, *shape, await_role=await_role)
    stage.back_after_ms = stage.world.random.choice(BACK_MS)
    stage.begin_work()
    stage.world.run(50 + stage.world.random.randrange(100))
    stage.move()
    return stage


def end(stage: Moving) -> None:
    """Let the cluster heal and verify it. Then migrate the slots if they have not moved."""
    stage.world.run(300)
    stage.slow_down()
    stage.world.run(HEAL_MS)
    stage.verify()
    if not stage.is_moved(1, mask_of_ranges([RANGE])):
        stage.move()
        stage.wait_moved()
        stage.verify()


def victims(stage: Moving, who: str) -> list[str]:
    source, target = stage.head_of(0), stage.head_of(1)
    places = {
        "source": [source],
        "target": [target],
        "both": [source, target],
        "source's replica": stage.replicas_of(0)[:1],
        "target's replica": stage.replicas_of(1)[:1],
        "both replicas": stage.replicas_of(0)[:1] + stage.replicas_of(1)[:1],
        "source and target's replica": [source, *stage.replicas_of(1)[:1]],
        "target and source's replica": [target, *stage.replicas_of(0)[:1]],
    }
    return places[who]


EVERYBODY: Final = (
    "source",
    "target",
    "both",
    "source's replica",
    "target's replica",
    "both replicas",
    "source and target's replica",
    "target and source's replica",
)


@pytest.mark.parametrize("who", EVERYBODY)
@pytest.mark.parametrize("shards", [2, 3])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_kill_at_any_packet_loses_nothing(seed: int, shards: int, who: str) -> None:
    # With two shards, votes cannot replace both masters. That needs an operator, which this test lacks.
    shape = (3 if who == "both" else shards, 1)
    for number in steps(seed, DELIVERIES, who):
        stage = begin(seed, shape)
        stage.kill_at_delivery(number, *victims(stage, who))
        end(stage)


@pytest.mark.parametrize("who", ["source", "target"])
@pytest.mark.parametrize("shape", [(2, 1), (3, 1)], ids=str)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_kill_before_any_write_of_a_turn_loses_nothing(seed: int, shape: tuple[int, int], who: str) -> None:
    for number in steps(seed, SENDS, who):
        stage = begin(seed, shape)
        stage.kill_at_send(number, *victims(stage, who))
        end(stage)


@pytest.mark.parametrize("who", ["source", "target", "both"])
@pytest.mark.parametrize("seed", SEEDS)
def test_without_replicas_a_kill_loses_only_the_keys_of_the_killed_node(seed: int, who: str) -> None:
    for number in steps(seed, DELIVERIES, who):
        stage = begin(seed, (3, 0))
        stage.kill_at_delivery(number, *victims(stage, who))
        end(stage)


@pytest.mark.parametrize("who", ["source", "target", "both"])
@pytest.mark.parametrize("seed", SEEDS)
def test_with_two_replicas_a_kill_at_any_packet_loses_nothing(seed: int, who: str) -> None:
    for number in steps(seed, DELIVERIES + 32, who):
        stage = begin(seed, (3, 2))
        stage.kill_at_delivery(number, *victims(stage, who))
        end(stage)


@pytest.mark.parametrize("who", ["source", "target"])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_plain_cluster_fails_over_in_the_middle_of_a_move(seed: int, who: str) -> None:
    """Outside managed mode, the killed master restarts only after the failover, as with Redis."""
    for number in steps(seed, DELIVERIES, who):
        stage = begin(seed, (3, 1), await_role="no")
        stage.back_after_ms = 4_000
        stage.kill_at_delivery(number, *victims(stage, who))
        stage.world.run(4_000)
        end(stage)


@pytest.mark.parametrize("restarts", [1, 2], ids=["the target's epoch", "a higher epoch"])
def test_a_restarted_source_does_not_hold_granted_slots_under_its_new_epoch(restarts: int) -> None:
    stage = Moving(0, 2, 1, appendonly="yes", appendfsync="always")
    stage.back_after_ms = 5
    stage.begin_work()
    stage.world.run(100)
    stage.move()
    source, target = stage.head_of(0), stage.head_of(1)
    stage.wait_moved()
    assert stage.cluster(source).topology.grants
    for address in stage.members[1]:
        stage.world.freeze(address)
    for _ in range(restarts):
        for address in stage.members[0]:
            stage.world.kill(address)
        stage.world.run(500)
        seen = stage.cluster(source).topology.myself.config_epoch
        stage.must(source, "REDOUBT", "ROLE", "MASTER", seen, stage.lease, "FORCE-NEWEST")
        stage.world.run(100)
    epochs = [stage.cluster(one).topology.myself.config_epoch for one in (source, target)]
    assert epochs[0] >= epochs[1]
    for address in stage.members[1]:
        stage.world.thaw(address)
    stage.slow_down()
    stage.verify()
    assert stage.is_moved(1, mask_of_ranges([RANGE]))


@pytest.mark.parametrize(
    ("seed", "shape", "kind", "number", "who"),
    [
        # The successor swept granted slots and then reclaimed them.
        (0, (2, 1), "packet", 17, "source"),
        # A grant from nodes.conf stayed open in a replica's migration log.
        (0, (2, 1), "packet", 22, "source"),
        # The target died before its claim spread, and its replica was refused the target's own vote.
        (6218, (2, 1), "send", 11, "target"),
        (5380, (2, 1), "send", 16, "target"),
        # The old and the new master of one shard both voted, and another shard had two winners.
        (28, (3, 2), "packet", 75, "both"),
    ],
)
def test_stories_that_once_failed(
    seed: int, shape: tuple[int, int], kind: str, number: int, who: str
) -> None:
    stage = begin(seed, shape)
    if kind == "send":
        stage.kill_at_send(number, *victims(stage, who))
    else:
        stage.kill_at_delivery(number, *victims(stage, who))
    end(stage)
