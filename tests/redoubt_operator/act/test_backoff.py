"""What the API refuses reaches people in its own words, and is not asked for again every second."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.act import backoff
from redoubt_operator.act.backoff import PAUSE_MAX_S, RefusalBackoff
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.model.actions import CreatePod
from redoubt_operator.model.observation import ApiRefusal, ClusterMeta
from redoubt_operator.plan.core.messages import abridged
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.runtime.test_reconciler import CLUSTER, KEY, PODS, SECRET, world
from tests.redoubt_operator.world import SMALL, World, running

META = ClusterMeta("ns", "cache", "uid-of-cache", 1)
QUOTA = (
    'pods "demo-0-0" is forbidden: exceeded quota: small, requested: pods=1, used: pods=2, limited: pods=2'
)
SECRETS = SECRET.rpartition("/")[0]
CANNOT_GROW = (
    'persistentvolumeclaims "x" is forbidden: only dynamically provisioned pvc can be resized and the '
    "storageclass that provisions the pvc must support resize"
)
TWO_BUDGETS = (
    "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support."
)

# As Kubernetes 1.36 words them.
REFUSALS = {
    QUOTA: "Raise the ResourceQuota",
    'pods "x" is forbidden: violates PodSecurity "restricted:latest": seccomp': "Correct spec.podTemplate",
    'admission webhook "images.corp" denied the request: no such registry': "webhook's policy",
    'failed calling webhook "images.corp": context deadline exceeded': "Repair the unreachable admission",
    'pods "x" is forbidden: maximum memory usage per Container is 1Gi, but limit is 2Gi': "LimitRange",
    TWO_BUDGETS: "Delete your own PodDisruptionBudget",
    CANNOT_GROW: "allowVolumeExpansion",
    'pods is forbidden: User "system:serviceaccount:a:b" cannot create resource "pods"': "ServiceAccount",
    'Pod "x" is invalid: spec.containers[0].resources.requests: must be less than or equal': (
        "Correct the reported field"
    ),
}


@pytest.mark.parametrize("text", REFUSALS)
def test_a_refusal_is_a_blocker_with_the_words_of_the_api_and_where_to_mend_it(text: str) -> None:
    world = World(SMALL)
    world.api_refuses["Pod"] = text
    world.reconcile()
    world.reconcile()
    blockers = [one for one in world.status["blockers"] if one["reason"] == "RequestRefused"]
    assert [one["shard"] for one in blockers] == [0, 1, 2], "one for each shard, not for each pod"
    assert blockers[0]["evidence"] == f"The Kubernetes API rejected Pod demo-0-0: {text}"
    assert REFUSALS[text] in blockers[0]["hint"]
    assert world.condition("Stalled") == "True"
    told = [one.because for one in world.events if one.reason == "RequestRefused"]
    assert told[0].startswith("The Kubernetes API rejected Pod demo-0-0")
    world.api_refuses.clear()
    world.converge()
    assert world.condition("Stalled") == "False"


def test_a_refused_volume_expansion_stalls_a_ready_cluster() -> None:
    world = running({"storage": {"size": "1Gi"}})
    world.api_refuses["PersistentVolumeClaim"] = CANNOT_GROW
    world.edit(storage={"size": "2Gi"})
    world.reconcile()
    world.reconcile()
    assert (world.condition("Ready"), world.condition("Stalled")) == ("True", "True")
    [blocker] = world.status["blockers"]
    assert blocker["evidence"].endswith(f"data-demo-0-0: {CANNOT_GROW}")
    assert world.status["message"] == abridged(f"RequestRefused: {blocker['evidence']}")


def pod(image: str = "a") -> CreatePod:
    return CreatePod({"kind": "Pod", "metadata": {"name": "x"}, "image": image}, f"because {image}", 0)


def test_a_refused_request_is_held_back_ever_longer_and_a_changed_one_is_made_at_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now_s = 100.0
    monkeypatch.setattr(backoff.time, "monotonic", lambda: now_s)
    held, refused = RefusalBackoff(), ApiError(403, "Forbidden", "", api_message=QUOTA)
    pauses = []
    for _ in range(8):
        assert held.note(META, pod(), "Pod x", refused) == ApiRefusal("Pod x", QUOTA, 0)
        began_s = now_s
        while held.held(META, pod(), "Pod x") is not None:
            now_s += 0.5
        pauses.append(now_s - began_s)
    assert pauses == [1, 2, 4, 8, 16, PAUSE_MAX_S, PAUSE_MAX_S, PAUSE_MAX_S]
    held.note(META, pod(), "Pod x", refused)
    assert held.held(META, pod("b"), "Pod x") is None, "the spec was corrected"
    held.note(META, pod("b"), "Pod x", refused)
    now_s += 1
    assert held.held(META, pod("b"), "Pod x") is None, "its pauses begin anew"
    held.note(META, pod("b"), "Pod x", refused)
    edited = replace(META, generation=META.generation + 1)
    assert held.held(edited, pod("b"), "Pod x") is None, "an old answer must not fail a new generation"
    held.granted(META, "Pod x")
    assert held.held(META, pod(), "Pod x") is None


@pytest.mark.parametrize(
    ("status", "said", "is_refusal"),
    [
        (403, QUOTA, True),
        (422, "invalid", True),
        (500, 'failed calling webhook "x"', True),
        (409, 'admission webhook "x" denied the request', True),
        (500, TWO_BUDGETS, True),
        (409, "already exists", False),
        (429, "too many requests", False),
        (401, "Unauthorized", False),
        (500, "etcdserver: request timed out", False),
        (0, "", False),
    ],
)
def test_overload_and_conflict_errors_cause_no_refusal_backoff(
    status: int, said: str, is_refusal: bool
) -> None:
    noted = RefusalBackoff().note(META, pod(), "Pod x", ApiError(status, "", "", api_message=said))
    assert (noted is not None) == is_refusal


@pytest.fixture
def no_haste(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hold back what was refused for longer than a busy machine takes for a test."""
    monkeypatch.setattr(backoff, "PAUSE_FIRST_S", 60.0)


@pytest.mark.usefixtures("no_haste")
def test_the_api_is_asked_once_and_its_answer_stands_in_the_status() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w:
            w.refuse("POST", PODS)
            for _ in range(4):
                await w.reconciler.reconcile(KEY)
            assert w.api.writes.count(("POST", PODS)) == 1
            [blocker] = w.api.objects[CLUSTER]["status"]["blockers"]
            assert blocker["evidence"] == "The Kubernetes API rejected Pod cache-0-0: Injected by the test"
            told: list[Any] = [one for one in w.api.bodies if one and one.get("kind") == "Event"]
            assert "RequestRefused" in {one["reason"] for one in told}

    run(scenario())


@pytest.mark.usefixtures("no_haste")
@pytest.mark.parametrize(
    ("method", "name"), [("POST", "cache-ca"), ("POST", "cache-tls"), ("PATCH", "cache-auth-in-use")]
)
def test_a_refused_secret_of_the_operators_own_is_a_blocker_with_the_words_of_the_api(
    method: str, name: str
) -> None:
    quota = f'secrets "{name}" is forbidden: exceeded quota: small, requested: secrets=1, limited: secrets=2'
    users = [{"name": "app", "passwordSecretName": "app-password", "acl": ["~*", "+get"]}]
    spec = {"shards": 1, "replicasPerShard": 0, "tls": {"mode": "Allowed"}, "users": users}

    async def scenario() -> None:
        async with world(spec) as w:
            w.api.put(f"{SECRETS}/app-password", {"data": {"password": "b25l"}})
            w.api.words = quota
            asked = 0

            async def refuse() -> None:
                nonlocal asked
                body = w.api.bodies[-1] or {}
                is_it = w.api.requests[-1][0] == method and body.get("metadata", {}).get("name") == name
                w.api.answers = [(403, {})] if is_it else []
                asked += is_it

            w.api.gate = refuse
            for _ in range(5):
                await w.reconciler.reconcile(KEY)
            assert asked == 1, "what was refused is not asked for again at once"
            [blocker] = w.api.objects[CLUSTER]["status"]["blockers"]
            assert blocker["reason"] == "RequestRefused"
            assert blocker["evidence"] == f"The Kubernetes API rejected Secret {name}: {quota}"
            assert "Raise the ResourceQuota" in blocker["hint"]

    run(scenario())
