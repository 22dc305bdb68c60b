"""EndpointSlices name the pods behind a Service, as programs expect that wait for one."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from aiohttp import web
from aiohttp.test_utils import TestServer

from devcluster.kubelet.api import ApiClient, WatchCache, key_of
from devcluster.kubelet.endpoints import EndpointWriter, endpoint_slice
from tests.redoubt.authority import Authority
from tests.redoubt_operator.fake_api import FakeApi, run

SLICES = "/apis/discovery.k8s.io/v1/namespaces/ns/endpointslices"


def service(**spec: Any) -> dict[str, Any]:
    metadata = {"namespace": "ns", "name": "web", "uid": "0123456789"}
    return {"metadata": metadata, "spec": {"selector": {"app": "web"}, **spec}}


def pod(name: str, *, is_ready: bool = True, ip: str = "127.0.1.2", **metadata: Any) -> dict[str, Any]:
    conditions = [{"type": "Ready", "status": str(is_ready)}]
    return {
        "metadata": {"namespace": "ns", "name": name, "uid": name, "labels": {"app": "web"}} | metadata,
        "spec": {"nodeName": "node-1"},
        "status": {"conditions": conditions, "podIP": ip},
    }


def cache(client: Any, *objects: dict[str, Any]) -> WatchCache:
    """Return a cache that has seen these objects."""
    made = WatchCache(client, "")
    made.objects = {key_of(one): one for one in objects}
    made.synced.set()
    return made


def ready(service: dict[str, Any], *pods: dict[str, Any]) -> dict[str, bool]:
    endpoints = endpoint_slice(service, pods)["endpoints"]
    return {one["targetRef"]["uid"]: one["conditions"]["ready"] for one in endpoints}


def test_a_slice_says_which_of_the_selected_pods_are_ready() -> None:
    pods = (
        pod("ready"),
        pod("unready", is_ready=False),
        pod("without-address", ip=""),
        pod("leaving", deletionTimestamp="2026-01-01T00:00:00Z"),
        pod("other", labels={"app": "db"}),
        pod("elsewhere", namespace="default"),
    )
    assert ready(service(), *pods) == {"ready": True, "unready": False}
    assert ready(service(publishNotReadyAddresses=True), *pods) == dict.fromkeys(
        ("ready", "unready", "leaving"), True
    )
    assert ready(service(selector=None), *pods) == {}


def test_slices_are_written_when_they_differ_and_again_when_the_api_refused(tmp_path: Path) -> None:
    authority = Authority(tmp_path).path("ca.crt")

    async def scenario() -> None:
        api = FakeApi()
        application = web.Application()
        application.router.add_route("*", "/{tail:.*}", api.handle)
        server = TestServer(application)
        await server.start_server()
        client = ApiClient(str(server.make_url("")).rstrip("/"), "token", authority)
        pods = cache(client, pod("a", is_ready=False))
        writer = EndpointWriter(client, cache(client, service()), pods)
        running = asyncio.create_task(writer.run())

        async def written(is_ready: bool) -> None:
            while True:
                live = api.objects.get(f"{SLICES}/web-01234567", {})
                if [one["conditions"]["ready"] for one in live.get("endpoints", ())] == [is_ready]:
                    return
                await asyncio.sleep(0.01)

        try:
            api.answers = [(500, {})]
            writer.changed("ns")
            await written(False)
            asked = len(api.writes)
            writer.changed("ns")
            await asyncio.sleep(0.05)
            assert len(api.writes) == asked, "nothing differs"
            pods.objects["ns", "a"] = pod("a")
            writer.changed("ns")
            await written(True)
        finally:
            running.cancel()
            await client.close()
            await server.close()

    run(scenario())
