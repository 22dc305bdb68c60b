"""kstatus reads Current only when a change is in force, and Failed only when the change cannot finish."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import CreatePod, RaiseLease, RecordEvent
from tests.redoubt_operator.plan.rollout.test_wrong_commits import NO_CLASS, VOLUMES, filled, limit

CURRENT, IN_PROGRESS, FAILED = "Current", "InProgress", "Failed"
LRU = {"memory": {"evictionPolicy": "allkeys-lru"}}
UPDATES = {
    "template": {"podTemplate": {"labels": {"team": "shop"}}},
    "tls": {"tls": {"mode": "Required"}},
    "restart directive": {"config": {"tcp-backlog": "1024"}},
}
CHANGES = UPDATES | {
    "size": {"storage": {"size": "2Gi"}},
    "reclaim": {"storage": VOLUMES | {"reclaim": "Delete"}},
    "live directive": LRU,
    "memory": limit("512Mi"),
    "replicas": {"replicasPerShard": 2},
    "shards": {"shards": 2},
    "topology": {"topology": "Replicated"},
    "no password": {"auth": {"enabled": False}},
}


def verdict(world):
    """Apply the rule of kstatus: the first true condition of Stalled and Reconciling decides."""
    assert world.status["observedGeneration"] == world.meta.generation
    verdicts = {"Stalled": FAILED, "Reconciling": IN_PROGRESS}
    held = (one["type"] for one in world.status["conditions"] if one["status"] == "True")
    return next((verdicts[one] for one in held if one in verdicts), CURRENT)


def wait(world, seconds=120):
    """Return the first final verdict, as `helm --wait` does."""
    for _ in range(seconds):
        for _ in range(2):
            world.reconcile()
            if verdict(world) != IN_PROGRESS:
                return verdict(world)
        world.step()
    return IN_PROGRESS


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_nothing_is_left_to_do_once_a_change_or_its_revert_is_current(change):
    world = filled(storage=VOLUMES)
    original = dict.fromkeys(change) | world.raw
    for spec in (change, original):
        world.edit(**spec)
        assert wait(world) == CURRENT
        assert world.condition("TLSApplied") != "False"
        world.log.clear()
        world.run(10)
        assert [one for one in world.log if not isinstance(one, RecordEvent | RaiseLease)] == []


@pytest.mark.parametrize(
    ("mistake", "refused"),
    [
        ({"storage": {"size": "10Gi"}}, "PersistentVolumeClaim"),
        ({"replicasPerShard": 2}, "Pod"),
        ({"storage": NO_CLASS}, ""),
        ({"config": {"no-such-thing": "1"}}, ""),
        ({"auth": {"secretName": "missing"}}, ""),
        ({"tls": {"mode": "Required", "certificateSecretName": "missing"}}, ""),
        (limit("128Mi"), ""),
    ],
)
@pytest.mark.parametrize("seconds", [0, 45])
def test_a_mistake_fails_and_its_rollback_succeeds(mistake, refused, seconds):
    world = filled(storage=VOLUMES)
    world.unknown_directives.add("no-such-thing")
    world.over_quota = {refused}
    original = dict.fromkeys(mistake) | world.raw
    world.edit(**mistake)
    assert wait(world) == FAILED
    world.run(seconds)
    world.edit(**original)
    assert wait(world) == CURRENT


@pytest.mark.parametrize("storage", [VOLUMES, None], ids=["volumes", "surge"])
@pytest.mark.parametrize("change", UPDATES.values(), ids=UPDATES)
def test_an_update_succeeds_under_a_full_quota_that_counts_removed_pods_late(change, storage):
    world = filled(storage=storage, shards=2)
    members = world.uids()
    world.pods_max, world.quota_delay_s = 4, 30
    world.edit(**change)
    assert wait(world, 400) == CURRENT
    assert not members & world.uids()


def test_a_deleted_pod_under_a_full_quota_does_not_stall():
    world = filled()
    world.pods_max, world.quota_delay_s = 2, 5
    world.delete("demo-0-1")
    world.step()
    assert wait(world) == CURRENT
    assert sum(isinstance(one, CreatePod) for one in world.log) > 3, "the quota refused the first attempts"


def test_a_change_is_in_progress_while_the_operator_is_paused():
    world = filled()
    world.annotate(paused="true")
    assert wait(world) == CURRENT
    world.edit(**LRU)
    assert wait(world, 5) == IN_PROGRESS
    world.annotate()
    assert wait(world) == CURRENT
    assert world.master(0).server.config["maxmemory-policy"] == "allkeys-lru"


@pytest.mark.parametrize(("is_edited", "expected"), [(False, CURRENT), (True, IN_PROGRESS)])
def test_only_a_new_spec_waits_for_a_certificate_to_load(is_edited, expected):
    world = filled(tls={"mode": "Required"})
    secrets = world.certificates.secrets
    secrets["demo-tls"], world.loaded_certificate = replace(secrets["demo-tls"], fingerprint="new"), "old"
    if is_edited:
        world.edit(**LRU)
    assert wait(world, 5) == expected
    world.loaded_certificate = "new"
    assert wait(world) == CURRENT
