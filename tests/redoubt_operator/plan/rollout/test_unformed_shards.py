"""A corrected spec reaches a shard that cannot form because its old Pods keep the new Pods off the nodes."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import DeletePod
from tests.redoubt_operator.judge import Judge

VOLUMES = {"storage": {"size": "1Gi"}}
PREFERRED = {"spread": {"nodes": "Preferred"}}


class OneNode(Judge):
    """A world whose scheduler applies required anti-affinity in both directions, and never retries a Pod."""

    def __init__(self, **fields):
        spec = {"shards": 3, "replicasPerShard": 2, "placement": {"spread": {"nodes": "Required"}}}
        super().__init__(spec | fields, nodes=1)
        self.is_exclusive = {}
        self.run()

    def _create_pod(self, manifest):
        rules = manifest["spec"]["affinity"]["podAntiAffinity"]
        name = manifest["metadata"]["name"]
        self.is_exclusive[name] = "requiredDuringSchedulingIgnoredDuringExecution" in rules
        super()._create_pod(manifest)

    def _scheduled(self, pod):
        placed = [one.pod for one in self.shard(pod.shard) if one.pod.node]
        if pod.unschedulable or (placed and any(self.is_exclusive[one.name] for one in (pod, *placed))):
            return replace(pod, unschedulable="1 node(s) didn't satisfy existing pods anti-affinity rules")
        return super()._scheduled(pod)

    def run(self):
        """Run for 40 s, and return the names of the deleted Pods."""
        self.log.clear()
        for _ in range(40):
            self.reconcile()
            self.step()
        return [one.pod for one in self.log if isinstance(one, DeletePod)]


@pytest.mark.parametrize("layout", [{}, {"shards": 1, "topology": "Replicated"}])
def test_a_new_cluster_forms_after_its_anti_affinity_is_relaxed(layout):
    world = OneNode(**VOLUMES, **layout)
    assert world.status["phase"] == "Creating"
    assert not any(isinstance(one, DeletePod) for one in world.log)
    world.edit(placement=PREFERRED)
    world.converge()


def test_a_change_that_does_not_help_causes_no_endless_replacements():
    world = OneNode(**VOLUMES)
    world.edit(image="redoubt:other")
    world.run()
    assert world.run() == []


@pytest.mark.parametrize("is_unreachable", [False, True])
def test_a_pod_that_may_have_data_stays(is_unreachable):
    world = OneNode(**VOLUMES)
    host = world.hosts["demo-0-0"]
    host.is_silent, host.server.data_epoch = is_unreachable, int(not is_unreachable)
    world.edit(placement=PREFERRED)
    assert "demo-0-0" not in world.run()


def test_an_empty_master_stays_because_a_client_can_write_at_any_time():
    world = OneNode()
    master = world.master(0).pod.name
    world.edit(placement=PREFERRED)
    assert master not in world.run()
