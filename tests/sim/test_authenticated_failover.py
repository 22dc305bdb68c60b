"""Member authentication does not delay a failover. All times are simulated."""

from statistics import median

import pytest

from redoubt.access.member_trust import MemberTrust
from redoubt.node import TICK_MS
from testbed.simulator.world import World
from tests.effort import effort
from tests.sim.shards import Shards


class KeyedWorld(World):
    def create_node(self, host, config, random):
        node = super().create_node(host, config, random)
        node.state.trust = MemberTrust(config.cluster_announce_ip)
        node.state.trust.add_key("id", "k" * 32, False)
        return node


def outage_ms(world: World, seed: int, shards: int, faults: tuple[str, ...]) -> int:
    stage = Shards(seed, shards, 1, world, await_role="yes")
    stage.write(0, wait=1)
    master = stage.master_of(0)
    for fault in faults:
        getattr(world, fault)(master)
    elapsed_ms = world.run_until(lambda: stage.master_of(0) not in ("", master), 20_000, "a failover")
    stage.write(0)
    assert stage.lost() == []
    return elapsed_ms


@pytest.mark.parametrize(("shards", "faults"), [(3, ("kill",)), (3, ("freeze",)), (1, ("kill", "start"))])
def test_a_failover_takes_no_further_tick(shards, faults):
    seeds = range(effort(test=3, proof=15))
    plain, keyed = (
        median(outage_ms(kind(seed), seed, shards, faults) for seed in seeds) for kind in (World, KeyedWorld)
    )
    print(f"{faults}: {plain} ms without authentication, {keyed} ms with it")
    assert keyed < plain + TICK_MS
