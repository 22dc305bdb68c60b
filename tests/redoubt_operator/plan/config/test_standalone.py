"""`spec.standalone` in the planner: live changes, redis.conf, older images and changes of topology."""

from __future__ import annotations

from tests.redoubt_operator.judge import Judge
from tests.redoubt_operator.plan.rollout.test_topology_change import redis_conf
from tests.redoubt_operator.views import rounds
from tests.redoubt_operator.world import SMALL, running

STANDALONE = {"topology": "Replicated", "shards": 1, "standalone": True}
LINE = "cluster-hidden yes"


def hiding(world) -> set[bool]:
    servers = (one.server for one in world.hosts.values() if one.server)
    return {one.config.get("cluster-hidden") == "yes" for one in servers if one.is_serving or one.synced}


def test_the_field_changes_without_a_restart():
    world = running(STANDALONE | {"standalone": False})
    before = {one.pod.uid for one in world.hosts.values()}
    for is_on in (True, False):
        world.edit(standalone=is_on)
        world.converge()
        assert hiding(world) == {is_on} and (LINE in redis_conf(world)) is is_on
    assert {one.pod.uid for one in world.hosts.values()} == before


def test_no_member_serves_without_the_directive_while_the_image_changes():
    world = running(STANDALONE)
    world.edit(image="redoubt-server:next")
    for _ in range(25):
        rounds(world, 1)
        assert hiding(world) == {True}
    assert world.condition("Reconciling") == "False" and LINE in redis_conf(world)


def test_an_older_image_starts_and_is_reported():
    world = running(STANDALONE)
    world.unknown_directives.add("cluster-hidden")
    world.edit(image="redoubt-server:older")
    world.converge()
    assert hiding(world) == {False} and LINE not in redis_conf(world)
    assert [one["reason"] for one in world.status["blockers"]] == ["StandaloneUnsupported"]


def test_the_field_applies_only_in_the_replicated_topology():
    world = Judge({**SMALL, **STANDALONE})
    world.converge()
    for topology in ("Cluster", "Replicated"):
        world.edit(topology=topology)
        world.converge()
        assert world.status["topology"] == topology and hiding(world) == {topology == "Replicated"}
