"""Zone-local reads: each member reports the zone of its Node, and the read Service can prefer that zone."""

from __future__ import annotations

from tests.redoubt_operator.plan.rollout.test_rollout_properties import Planned
from tests.redoubt_operator.world import SMALL

ZONE = "availability-zone"


def zoned(**spec) -> Planned:
    world = Planned({**SMALL, "topology": "Replicated", "shards": 1, "replicasPerShard": 2, **spec})
    world.converge()
    return world


def wrong_zones(world: Planned) -> list[str]:
    pairs = ((one.server.config[ZONE], world.nodes[one.pod.node].zone) for one in world.hosts.values())
    return [reported for reported, zone in pairs if reported != zone]


def test_members_report_their_zone_also_after_a_restart_or_a_replacement():
    world = zoned()
    assert wrong_zones(world) == []
    world.kill("demo-0-1")
    world.delete("demo-0-2")
    world.converge()
    assert wrong_zones(world) == []


def test_the_directive_in_the_spec_wins_until_it_is_removed():
    world = zoned()
    world.edit(config={ZONE: "own"})
    world.converge()
    assert wrong_zones(world) == ["own"] * 3
    world.edit(config={})
    world.converge()
    assert wrong_zones(world) == []


def test_only_the_read_service_prefers_the_zone_and_only_on_request():
    world = zoned()
    for is_on in (False, True, False):
        world.edit(network={"zoneLocalReads": is_on})
        world.converge()
        services = {name: one["spec"] for (kind, name), one in world.objects.items() if kind == "Service"}
        found = {
            name: one["trafficDistribution"] for name, one in services.items() if "trafficDistribution" in one
        }
        assert found == ({"demo-replicas": "PreferClose"} if is_on else {})
