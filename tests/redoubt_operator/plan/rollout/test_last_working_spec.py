"""A halted rolling update does not leave a shard without its replica, and an explicit image counts."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import CreatePod, DeletePod
from redoubt_operator.model.observation import ApiRefusal, Container, ContainerState
from redoubt_operator.plan.rollout.last_working_spec import HALTED_S, PAUSE_S_MAX
from redoubt_operator.resource.spec import DEFAULT_IMAGE
from testbed.data_plane.model import Refusal
from testbed.data_plane.pods import crash
from tests.redoubt_operator.judge import Judge, keys_of
from tests.redoubt_operator.world import SMALL, running


class Registry(Judge):
    """A world in which the images in `missing` cannot be pulled, and the image `crashing` exits."""

    def __init__(self, **spec):
        super().__init__({**SMALL, "shards": 1, "storage": {"size": "1Gi"}, "image": "good", **spec})
        self.missing = {"typo", "another-typo"}
        self.rejected = {"rejected"}
        self.converge()
        self.write(100)
        self.converge()

    def _start(self, host):
        if host.pod.image in self.missing:
            host.pod = replace(host.pod, container=Container(ContainerState.WAITING, "ImagePullBackOff"))
        elif host.pod.image == "crashing":
            crash(host, self.now_s)
        else:
            super()._start(host)

    def _create_pod(self, manifest):
        if manifest["spec"]["containers"][0]["image"] in self.rejected:
            subject = f"Pod {manifest['metadata']['name']}"
            self.api_refusals.append(ApiRefusal(subject, "denied by a policy", 0))
            raise Refusal("403")
        super()._create_pod(manifest)

    def _create_claim(self, manifest):
        super()._create_claim(manifest)
        claim, disk = self.volumes[manifest["metadata"]["name"]]
        if claim.class_name == "missing":
            self.volumes[claim.name] = replace(claim, phase="Pending"), disk

    def _scheduled(self, pod):
        is_pending = self.volumes[pod.claim][0].phase == "Pending"
        return replace(pod, unschedulable="unbound claim") if is_pending else super()._scheduled(pod)

    def run(self, steps=int(HALTED_S) + 15):
        for _ in range(steps):
            self.reconcile()
            self.step()

    def replicas_in_sync(self):
        return [one for one in self.shard(0) if one.server and one.server.link_up]

    def images(self):
        return sorted(host.pod.image for host in self.hosts.values())


def halted(image="typo", **spec):
    world = Registry(**spec)
    world.edit(image=image)
    world.run()
    return world


@pytest.mark.parametrize("image", ["typo", "crashing"])
def test_a_member_with_the_last_working_template_stands_in(image):
    world = halted(image)
    assert world.images() == sorted(["good", "good", image])
    assert (world.condition("Ready"), world.condition("Stalled")) == ("True", "True")
    assert "RollHalted" in [one["reason"] for one in world.status["blockers"]]
    assert world.evictable(world.objects["PodDisruptionBudget", "demo-0"]) == 1
    done = len(world.log)
    world.run()
    assert not [one for one in world.log[done:] if isinstance(one, CreatePod | DeletePod)]


@pytest.mark.parametrize("image", ["good", "better", "typo"])
def test_a_revert_a_correction_and_a_late_image_each_end_with_two_members(image):
    world = halted()
    world.missing.clear() if image == "typo" else world.edit(image=image)
    world.converge(rounds=120)
    assert world.images() == [image, image] and len(world.volumes) == 2 and keys_of(world) == 100
    assert "lastWorkingSpec" not in world.status


def test_a_second_mistake_does_not_become_the_last_working_template():
    world = halted()
    world.edit(image="another-typo")
    world.run(90)
    assert world.images() == ["another-typo", "good", "good"] and world.condition("Ready") == "True"


def test_a_pod_that_another_shard_loses_meanwhile_gets_the_working_template():
    world = halted(shards=3)
    world.delete("demo-2-1")
    world.run(10)
    assert world.images() == [*["good"] * 6, "typo"] and world.condition("Ready") == "True"


def test_a_stand_in_that_cannot_start_is_not_recreated_in_a_loop():
    world = Registry()
    world.missing.add("good")
    world.edit(image="typo")
    world.run(90)
    assert len([one for one in world.log if isinstance(one, CreatePod)]) == 4


def test_a_shard_without_replicas_needs_no_stand_in():
    assert halted(replicasPerShard=0).images() == ["good", "typo"]


MISTAKES = {
    "image": {"image": "typo"},
    "crash": {"image": "crashing"},
    "policy": {"image": "rejected"},
    "class": {"storage": {"size": "1Gi", "className": "missing"}},
}


@pytest.mark.parametrize("mistake", MISTAKES)
@pytest.mark.parametrize("delay", [3, 60])
def test_no_mistake_keeps_a_shard_from_getting_its_master_back(mistake, delay):
    world = Registry(storage={"size": "1Gi", "className": "standard"})
    good = dict(world.raw)
    world.edit(**MISTAKES[mistake])
    world.run(delay)
    world.delete(world.master(0).pod.name)
    world.run(50)
    assert keys_of(world) == 100 and world.condition("DataLost") == "False"
    world.run(120)
    assert world.condition("Stalled") == "True" and world.replicas_in_sync()
    world.edit(**good)
    world.converge(rounds=120)
    # In two cases, a member was down during the change of master, and never showed its data again.
    kept = {one["claim"] for one in world.status.get("keptCopies", ())}
    assert len(kept) == int(delay == 60 and mistake in ("image", "crash"))
    assert world.images() == ["good", "good"] and len(world.volumes.keys() - kept) == 2
    assert keys_of(world) == 100
    assert not {"lastWorkingSpec", "pausedUpdate"} & world.status.keys()


def test_a_rejected_template_is_tried_ever_more_rarely_until_it_is_accepted():
    world = Registry()
    world.edit(image="rejected")
    world.run(300)
    assert 3 <= len([one for one in world.log if isinstance(one, DeletePod)]) <= 5
    assert "denied by a policy" in world.status["blockers"][0]["evidence"]
    world.rejected.clear()
    world.now_s += PAUSE_S_MAX
    world.converge(rounds=120)
    assert world.images() == ["rejected", "rejected"]


def test_a_broken_earlier_template_does_not_displace_a_correction_that_starts_late():
    world = Registry()
    world.missing |= {"good", "better"}
    for name in list(world.hosts):
        world.delete(name)
    world.run(10)
    world.edit(image="better")
    world.run(45)
    assert world.images() == ["good", "good"]
    world.missing.remove("better")
    world.converge(rounds=120)
    assert world.images() == ["better", "better"] and keys_of(world) == 100


def with_running_image(image, *, is_recorded=True, **spec):
    world = running({"shards": 1, **spec})
    for host in world.hosts.values():
        host.pod = replace(host.pod, image=image, is_image_recorded=is_recorded)
    return world, {host.pod.uid for host in world.hosts.values()}


@pytest.mark.parametrize("is_recorded", [True, False])
def test_naming_the_built_in_image_replaces_pods_that_run_another_image(is_recorded):
    world, _ = with_running_image("mirror.example/redoubt-server:0.2.0", is_recorded=is_recorded)
    world.meta = replace(world.meta, server_image="mirror.example/redoubt-server:0.3.0")
    assert world.reconcile().actions == ()
    world.edit(image=DEFAULT_IMAGE)
    world.converge()
    assert [host.pod.image for host in world.hosts.values()] == [DEFAULT_IMAGE] * 2


@pytest.mark.parametrize("image", [DEFAULT_IMAGE, f"mirror.example/{DEFAULT_IMAGE}@sha256:0123"])
def test_naming_the_built_in_image_keeps_the_pods_of_a_released_operator_that_run_it(image):
    world, uids = with_running_image(image, is_recorded=False)
    world.edit(image=DEFAULT_IMAGE)
    world.converge()
    assert {host.pod.uid for host in world.hosts.values()} == uids
