"""No mistake in the spec stops repairs: the last valid spec stays in effect."""

import pytest

from redoubt_operator.resource.spec import InvalidSpec
from redoubt_operator.resource.spec_in_effect import spec_in_effect
from tests.redoubt_operator.world import SMALL, World, running

MISTAKES = {
    "spec.hibernationSchedule.timeZone": {
        "hibernationSchedule": {"sleep": "0 20 * * *", "wake": "0 7 * * *", "timeZone": "CEST"}
    },
    "spec.resources.limits.memory": {"resources": {"limits": {"memory": "1 GB"}}},
    "spec.podTemplate.labels": {"podTemplate": {"labels": {"redoubt.dev/role": "master"}}},
}


def reason_of(world, type_):
    return next(one["reason"] for one in world.status["conditions"] if one["type"] == type_)


@pytest.mark.parametrize("field", MISTAKES)
def test_a_deleted_master_is_replaced_and_the_status_follows_while_the_spec_is_invalid(field):
    world = running()
    valid, master, count = world.raw, world.master(0).pod, len(world.hosts)
    world.edit(**MISTAKES[field], replicasPerShard=0)
    world.delete(master.name, is_forced=True)
    assert world.reconcile().requeue_after_s <= 0.5
    assert world.condition("Ready") == "False" and world.status["phase"] == "FailingOver"
    world.converge()
    assert world.master(0).pod.role_label == "master" and world.master(0).pod.uid != master.uid
    assert len(world.hosts) == count, "no part of the invalid spec takes effect"
    assert world.status["phase"] == "Invalid" and field in world.status["message"]
    assert [reason_of(world, one) for one in ("Stalled", "Reconciling")] == ["InvalidSpec"] * 2
    assert world.status["observedGeneration"] == world.meta.generation
    world.raw = valid
    world.edit()
    world.converge()
    assert (world.status["phase"], world.condition("Stalled")) == ("Running", "False")


def test_a_second_mistake_keeps_the_same_last_valid_spec():
    world = running()
    stored = world.status["lastValidSpec"]
    for mistake in MISTAKES.values():
        world.edit(**mistake)
        world.converge()
        assert world.status["lastValidSpec"] == stored


def test_a_cluster_that_never_had_a_valid_spec_gets_no_objects():
    world = World({**SMALL, "shards": "three"})
    assert world.reconcile().actions == ()
    assert world.status["phase"] == "Invalid" and "lastValidSpec" not in world.status


@pytest.mark.parametrize("stored", ["", "{", "[]", '{"shards":"many"}'])
def test_an_unusable_stored_spec_is_not_run(stored):
    spec, _ = spec_in_effect({"spec": {"shards": "three"}, "status": {"lastValidSpec": stored}})
    assert isinstance(spec, InvalidSpec) and "'three'" in spec.messages[0]
