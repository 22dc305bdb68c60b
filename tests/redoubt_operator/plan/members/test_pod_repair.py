"""Containers that crash or cannot start: when the operator replaces the Pod, and what it reports."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import (
    DeletePod,
)
from redoubt_operator.model.observation import (
    Container,
    ContainerState,
    Termination,
)
from redoubt_operator.model.timestamps import rfc3339
from tests.redoubt_operator.views import kinds, look
from tests.redoubt_operator.world import SMALL, World, running

LONE = {"shards": 1, "replicasPerShard": 0}


def test_a_member_in_back_off_is_replaced_when_another_serves():
    world = running()
    world.now_s += 60
    world.kill("demo-0-1", down_for=5)
    [delete] = kinds(look(world), DeletePod)
    assert (delete.pod, delete.grace_period_s) == ("demo-0-1", 0)


def test_a_member_that_crashes_at_start_is_left_to_kubernetes_and_reported():
    world = running()
    host = world.hosts["demo-0-1"]
    world.kill("demo-0-1", down_for=5, reason="OOMKilled")
    last = host.pod.container.last_termination
    container = replace(
        host.pod.container, last_termination=replace(last, started_at_s=last.finished_at_s - 1)
    )
    host.pod = replace(host.pod, container=container)
    wanted = world.reconcile()
    assert kinds(wanted, DeletePod) == []
    [blocker] = world.status["blockers"]
    assert blocker["reason"] == "ContainerCrashes"
    assert "OOMKilled" in blocker["evidence"]
    assert world.condition("Stalled") == "True"


def blocker_of(world, reason):
    return next(one for one in world.status["blockers"] if one["reason"] == reason)


def test_a_crash_blocker_quotes_the_end_of_the_server_log():
    world = running()
    crash(world, "demo-0-1")
    host = world.hosts["demo-0-1"]
    last = replace(
        host.pod.container.last_termination, message="loading\nat line 3\n>>> 'databases many'\nno number\n"
    )
    host.pod = replace(host.pod, container=replace(host.pod.container, last_termination=last))
    world.reconcile()
    assert blocker_of(world, "ContainerCrashes")["evidence"].endswith(
        "(Error): at line 3; >>> 'databases many'; no number"
    )


def test_a_start_blocker_quotes_warnings_about_the_pod_or_its_claim():
    world = running({"shards": 1, "storage": {"size": "1Gi"}})
    host = world.hosts["demo-0-1"]
    host.server, host.down_for = None, 10**6
    creating = Container(ContainerState.WAITING, "ContainerCreating")
    host.pod = replace(host.pod, container=creating, created_at_s=world.now_s - 60)
    world.warnings = {host.pod.uid: 'MountVolume.SetUp failed: secret "certificates" not found'}
    for _ in range(2):
        world.reconcile()
        world.now_s += 6.0
    evidence = blocker_of(world, "PodCannotStart")["evidence"]
    assert evidence.endswith(
        'container to be created: MountVolume.SetUp failed: secret "certificates" not found'
    )
    claim, _ = world.volumes["data-demo-0-1"]
    world.warnings = {claim.uid: 'storageclass.storage.k8s.io "fast" not found'}
    host.pod = replace(host.pod, unschedulable="pod has unbound immediate PersistentVolumeClaims")
    world.reconcile()
    evidence = blocker_of(world, "PodCannotStart")["evidence"]
    assert evidence.endswith(
        'PersistentVolumeClaim data-demo-0-1: storageclass.storage.k8s.io "fast" not found.'
    )


def crash(world, name):
    """The server of a pod ends at each start, and the kubelet waits minutes for the next one."""
    host = world.hosts[name]
    host.server, host.down_for = None, 10**6
    last = Termination(1, "Error", world.now_s, world.now_s - 0.1)
    container = Container(ContainerState.WAITING, "CrashLoopBackOff", "", None, 5, last)
    host.pod = replace(host.pod, container=container)


def test_new_pods_whose_cause_of_crashing_was_corrected_are_replaced_at_once():
    world = World({**SMALL, "config": {"logfile": "/missing/log"}})
    world.reconcile()
    for name in list(world.hosts):
        crash(world, name)
    assert kinds(world.reconcile(), DeletePod) == []
    assert "ContainerCrashes" in {one["reason"] for one in world.status["blockers"]}
    world.edit(config={"logfile": ""})
    assert len(kinds(world.reconcile(), DeletePod)) == 6
    world.converge()


@pytest.mark.parametrize(
    ("change", "stalls"),
    [
        ({"topology": "Replicated"}, False),
        ({"persistence": {"mode": "aof"}}, False),
        ({"resources": {"limits": {"memory": "1Gi"}}}, False),
        ({"monitor": {"intervalSeconds": 20}}, True),
    ],
)
def test_a_crash_does_not_fail_a_commit_that_changes_how_the_server_starts(change, stalls):
    world = World({**SMALL, "shards": 1, "storage": {"size": "1Gi"}})
    world.reconcile()
    for name in list(world.hosts):
        crash(world, name)
    world.reconcile()
    assert world.condition("Stalled") == "True"
    world.edit(**change)
    world.reconcile()
    assert world.condition("Stalled") == str(stalls)


@pytest.mark.parametrize(("storage", "replaced"), [({"size": "1Gi"}, ["demo-0-0"]), (None, [])])
def test_a_lone_master_whose_redis_conf_was_corrected_is_replaced_only_if_its_data_stay(storage, replaced):
    world = running({**LONE, "storage": storage} if storage else LONE)
    crash(world, "demo-0-0")
    assert kinds(look(world), DeletePod) == []
    conf = world.objects["ConfigMap", "demo-config"]
    fields = [{"manager": "redoubt-operator", "time": rfc3339(world.now_s + 2)}]
    world.objects["ConfigMap", "demo-config"] = {
        **conf,
        "metadata": {**conf["metadata"], "managedFields": fields},
    }
    assert [one.pod for one in kinds(look(world), DeletePod)] == replaced


def test_a_master_in_back_off_without_a_successor_is_not_deleted():
    world = running({**LONE, "storage": {"size": "1Gi"}})
    world.now_s += 60
    world.kill("demo-0-0", down_for=5)
    assert kinds(look(world), DeletePod) == []


@pytest.mark.parametrize(
    ("message", "is_suggested"),
    [
        ("1 Insufficient cpu", False),
        ("1 node(s) didn't satisfy existing pods anti-affinity rules", False),
        ("1 node(s) didn't match pod topology spread constraints", False),
        ("1 Insufficient cpu, 2 node(s) didn't match PersistentVolume's node affinity", True),
        ("1 node(s) had untolerated taint(s)", True),
    ],
)
def test_retiring_a_volume_is_suggested_only_if_the_volume_can_be_the_cause(message, is_suggested):
    world = World({**LONE, "storage": {"size": "1Gi"}})
    world._scheduled = lambda pod: replace(pod, unschedulable=message)
    for _ in range(10):
        world.reconcile()
        world.step()
    assert ("retired=true" in blocker_of(world, "PodCannotStart")["hint"]) == is_suggested
