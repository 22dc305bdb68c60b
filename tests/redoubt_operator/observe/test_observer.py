"""What a look takes for absent: a cache that lags must not make a living pod or a full volume disappear."""

from __future__ import annotations

import time
from typing import Any

import pytest

from redoubt_operator.model.observation import Claim, HostNode, Pod
from redoubt_operator.observe import nodes as nodes_module
from redoubt_operator.observe import pod_warnings
from redoubt_operator.observe.observer import Observer
from redoubt_operator.observe.scrapes import Monitor
from redoubt_operator.resource.spec import read_spec
from redoubt_operator.servers.connections import ConnectionPool
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.fake_api import FakeApi, run, serve

NODE = "/api/v1/nodes/node-1"
PODS = "/api/v1/namespaces/ns/pods"
CLAIMS = "/api/v1/namespaces/ns/persistentvolumeclaims"


def cluster(is_covered: bool) -> dict[str, Any]:
    metadata = {"namespace": "ns", "name": "cache", "uid": "uid-of-cache"}
    condition = {"type": "SlotsCovered", "status": "True" if is_covered else "False"}
    return {"metadata": metadata, "status": {"conditions": [condition]}}


def test_a_node_is_gone_only_after_as_long_as_kubernetes_waits_and_then_by_the_storage(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario() -> None:
        api = FakeApi()
        labels = {"redoubt.dev/cluster": "cache"}
        api.put(f"{PODS}/cache-0-0", {"metadata": {"labels": labels}, "spec": {"nodeName": "node-1"}})
        async with serve(api) as kube:
            links = ConnectionPool(lambda _: None)
            observer = Observer(kube, links, Monitor(Metrics(), lambda _: None), watch_nodes=True)

            async def nodes() -> Any:
                return (await observer.observe(cluster(is_covered=True), read_spec({}), 1)).seen.nodes

            def asked() -> list[dict[str, str]]:
                return [query for _, path, query in api.requests if path == NODE]

            assert await nodes() == (HostNode("node-1", is_ready=False),), "missing, and taken for silent"
            assert asked() == [{"resourceVersion": "0"}]
            monkeypatch.setattr(nodes_module, "NODE_MISSING_S", 0.0)
            assert await nodes() == ()
            assert asked()[1:] == [{"resourceVersion": "0"}, {}]
            api.put(NODE, {"metadata": {}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
            assert await nodes() == (HostNode("node-1"),)
            monkeypatch.undo()
            del api.objects[NODE]
            assert await nodes() == (HostNode("node-1", is_ready=False),), "the time begins anew"

    run(scenario())


@pytest.mark.parametrize(("is_covered", "version"), [(True, {"resourceVersion": "0"}), (False, {})])
def test_while_slots_are_not_served_no_copy_is_missed_by_a_cache(
    is_covered: bool, version: dict[str, str]
) -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            observer = Observer(
                kube, ConnectionPool(lambda _: None), Monitor(Metrics(), lambda _: None), watch_nodes=False
            )
            await observer.observe(cluster(is_covered), read_spec({}), 1)
        listed = {path: query for _, path, query in api.requests if path in (PODS, CLAIMS)}
        query = {**version, "labelSelector": "redoubt.dev/cluster=cache"}
        assert listed == {PODS: query, CLAIMS: query}

    run(scenario())


def test_warning_events_are_fetched_only_for_overdue_pods_and_claims() -> None:
    async def scenario() -> None:
        api = FakeApi()
        for uid in ("late", "young", "running", "bound", "pending"):
            event = {"involvedObject": {"uid": uid}, "type": "Warning", "message": f"about {uid}"}
            api.put(f"/api/v1/namespaces/ns/events/{uid}", event)
        now_s = time.time()
        pods = (
            Pod("a", "late", "1", 0, 0, created_at_s=now_s - 10),
            Pod("b", "young", "1", 0, 1, created_at_s=now_s),
            Pod("c", "running", "1", 0, 2, created_at_s=now_s - 10, ip="10.0.0.1"),
        )
        claims = (
            Claim("d", "bound", "1", 0, 0),
            Claim("e", "pending", "1", 0, 1, phase="Pending", created_at_s=now_s - 10),
        )
        async with serve(api) as kube:
            found = await pod_warnings.warnings(kube, "ns", pods, claims)
            assert found == {"late": "about late", "pending": "about pending"}
            api.answers = [(403, {})] * 2
            assert await pod_warnings.warnings(kube, "ns", pods, claims) == {}, (
                "without the right to list Events"
            )

    run(scenario())
