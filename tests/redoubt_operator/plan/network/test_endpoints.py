"""Ready and the Services agree: who connects as soon as the cluster is Ready finds a pod."""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.kube import transport
from redoubt_operator.model.observation import Unknown
from redoubt_operator.observe.observer import Observer
from redoubt_operator.observe.projection import endpoints
from redoubt_operator.observe.scrapes import Monitor
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource.spec import read_spec
from redoubt_operator.servers.connections import ConnectionPool
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.world import SMALL, World, running

SLICES = "/apis/discovery.k8s.io/v1/namespaces/ns/endpointslices"
PODS = "/api/v1/namespaces/ns/pods"
SERVICES = "/api/v1/namespaces/ns/services"
NAMES_NONE = "The EndpointSlices of Service demo list no ready Pod yet."


def serving(**given: bool) -> World:
    """Return a world in which everything is well but what Kubernetes has to say of the Services."""
    world = World(SMALL)
    world.writes_endpoints = False
    for name, value in given.items():
        setattr(world, name, value)
    for _ in range(20):
        world.reconcile()
        world.step()
    return world


def ready(world: World) -> tuple[str, str]:
    [found] = [one for one in world.status["conditions"] if one["type"] == "Ready"]
    return found["reason"], found["message"]


def test_a_cluster_is_ready_when_each_service_leads_to_a_pod() -> None:
    world = serving()
    assert ready(world) == ("EndpointsNotReady", NAMES_NONE)
    first = next(iter(world.hosts.values())).pod
    world.endpoints = {"demo": frozenset({first.uid})}
    world.reconcile()
    assert ready(world) == ("EndpointsNotReady", NAMES_NONE.replace("demo", "demo-members"))
    world.endpoints["demo-members"] = frozenset({first.uid})
    world.reconcile()
    assert ready(world)[0] == "Serving"


def test_the_service_of_the_master_has_to_lead_to_it() -> None:
    world = World({"topology": "Replicated", "replicasPerShard": 1})
    world.writes_endpoints = False
    for _ in range(20):
        world.reconcile()
        world.step()
    pods = {host.pod.name: host.pod.uid for host in world.hosts.values()}
    everybody = frozenset(pods.values())
    names = [name for kind, name in world.objects if kind == "Service"]
    world.endpoints = dict.fromkeys(names, everybody) | {"demo": frozenset({pods["demo-0-1"]})}
    world.reconcile()
    assert ready(world)[1] == "The EndpointSlices of Service demo do not list master demo-0-0 yet."
    world.endpoints["demo"] = frozenset({pods["demo-0-0"]})
    world.reconcile()
    assert ready(world)[0] == "Serving"


def test_hostname_endpoints_delay_ready_until_all_members_are_listed() -> None:
    world = serving()
    world.edit(config={"cluster-preferred-endpoint-type": "hostname"})
    first, *others = [host.pod for host in world.hosts.values()]
    world.endpoints = {"demo": frozenset({first.uid}), "demo-members": frozenset({first.uid})}
    world.reconcile()
    names = named("Pod", [pod.name for pod in others])
    assert ready(world)[1] == f"The EndpointSlices of Service demo-members do not list {names} yet."
    world.endpoints["demo-members"] = frozenset(host.pod.uid for host in world.hosts.values())
    world.reconcile()
    assert ready(world)[0] == "Serving"


def test_endpoints_are_polled_faster_just_after_a_pod_becomes_ready() -> None:
    world = serving()
    assert plan(world.spec, world.observe(), world.now_s).requeue_after_s == 0.5
    host = next(iter(world.hosts.values()))
    host.pod = replace(host.pod, ready_since_s=world.now_s - 1)
    assert plan(world.spec, world.observe(), world.now_s).requeue_after_s == 0.1


def test_ready_does_not_flap_with_the_endpoint_slices() -> None:
    world = running()
    world.endpoints = {}
    wanted = world.reconcile()
    assert (wanted.actions, wanted.status, world.condition("Ready")) == ((), None, "True")


def test_a_cluster_becomes_ready_without_access_to_endpoint_slices() -> None:
    assert serving(may_read_endpoints=False).condition("Ready") == "True"


def test_a_refused_service_does_not_delay_ready() -> None:
    world = World(SMALL)
    world.api_refuses["Service"] = "exceeded quota"
    for _ in range(20):
        world.reconcile()
        world.step()
    assert world.condition("Ready") == "True"


def test_ready_waits_for_a_recreated_service() -> None:
    world = serving()
    del world.objects["Service", "demo"]
    world.reconcile()
    assert ready(world) == ("EndpointsNotReady", "Service demo is being created.")


def test_an_endpoint_counts_unless_ready_is_false() -> None:
    def endpoint(uid: str, **conditions: bool) -> dict[str, Any]:
        return {"targetRef": {"kind": "Pod", "uid": uid}, "conditions": conditions}

    slices = [
        {"endpoints": [endpoint("a", ready=True), endpoint("b", ready=False, serving=True)]},
        {"endpoints": [endpoint("c"), {"addresses": ["10.0.0.1"]}]},
        {"endpoints": None},
    ]
    assert endpoints(slices) == {"a", "c", ""}


def test_slices_are_read_only_while_a_cluster_with_ready_pods_is_not_ready(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(transport, "PAUSE_FIRST_S", 0.001)

    async def scenario() -> None:
        api = FakeApi()
        metadata = {"namespace": "ns", "name": "cache", "uid": "uid-of-cache"}
        async with serve(api) as kube:
            links = ConnectionPool(lambda _: None)
            observer = Observer(kube, links, Monitor(Metrics(), lambda _: None), watch_nodes=False)

            async def seen(is_ready: bool = False) -> Any:
                api.requests.clear()
                status = {"conditions": [{"type": "Ready", "status": str(is_ready)}]}
                look = await observer.observe({"metadata": metadata, "status": status}, read_spec({}), 1)
                return look.seen.endpoints

            def asked() -> list[str]:
                return [query["labelSelector"] for _, path, query in api.requests if path == SLICES]

            assert (await seen(), asked()) == (None, []), "no pod is ready"
            labels = {"redoubt.dev/cluster": "cache"}
            conditions = [{"type": "Ready", "status": "True"}]
            pod = {"metadata": {"labels": labels}, "status": {"conditions": conditions}}
            api.put(f"{PODS}/cache-0-0", pod)
            of_clients = {"metadata": {"labels": {"kubernetes.io/service-name": "cache"}}}
            api.put(f"{SLICES}/cache-x", {**of_clients, "endpoints": [{"targetRef": {"uid": "a"}}]})
            assert await seen() == {"cache": {"a"}, "cache-members": frozenset()}
            assert sorted(asked()) == [
                f"kubernetes.io/service-name={name}" for name in ("cache", "cache-members")
            ]
            owner = {"ownerReferences": [{"uid": metadata["uid"]}]}
            api.put(f"{SERVICES}/cache-primary", {"metadata": {"labels": labels, **owner}})
            kept = {"cache": {"a"}, "cache-members": frozenset(), "cache-primary": frozenset()}
            assert await seen() == kept, "a Service from when there was one shard is the cluster's too"
            assert (await seen(is_ready=True), asked()) == (None, []), "a Ready cluster costs nothing"
            api.answers_to, api.answers = "endpointslices", [(403, {})] * 3
            assert await seen() is None, "a Role of an earlier version"
            api.answers = [(503, {})] * 3 * transport.ATTEMPTS
            missed = await seen()
            assert isinstance(missed, Unknown) and missed.since_s <= time.time()

    run(scenario())
