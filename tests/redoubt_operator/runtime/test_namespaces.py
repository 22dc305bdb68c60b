"""A watched namespace that refuses the operator is left out, told, and taken up again; others go on."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from aiohttp import web

from redoubt_operator.console.server import ConsoleServer
from redoubt_operator.console.state import ConsoleState
from redoubt_operator.kube.client import Kube
from redoubt_operator.main import Leadership
from redoubt_operator.runtime.leader_election import Election
from redoubt_operator.runtime.namespaces import Namespaces
from redoubt_operator.runtime.settings import Settings
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.fake_api import run, serve

KINDS = {
    "/api/v1": [("pods", "Pod"), ("persistentvolumeclaims", "PersistentVolumeClaim")],
    "/apis/redoubt.dev/v1alpha1": [("redoubtclusters", "RedoubtCluster")],
}


class Api:
    """Lists nothing and keeps watches open; `refused` namespaces answer 403 and end theirs."""

    def __init__(self) -> None:
        self.refused: set[str] = set()
        self.status = 403
        self.watched: list[str] = []  # the namespace of each open watch

    async def handle(self, request: web.Request) -> web.StreamResponse:
        path = request.path
        if path == "/api":
            return web.json_response({"versions": ["v1"]})
        if path == "/apis":
            version = {"groupVersion": "redoubt.dev/v1alpha1", "version": "v1alpha1"}
            group = {"name": "redoubt.dev", "versions": [version], "preferredVersion": version}
            return web.json_response({"groups": [group]})
        if path in KINDS:
            verbs = ["list", "watch", "patch"]
            listed = [
                {"name": name, "kind": kind, "singularName": "", "namespaced": True, "verbs": verbs}
                for name, kind in KINDS[path]
            ]
            return web.json_response({"resources": listed})
        namespace = path.partition("/namespaces/")[2].partition("/")[0]
        if namespace in self.refused:
            return web.json_response({"message": "no rights", "reason": "Forbidden"}, status=self.status)
        if "watch" not in request.query:
            return web.json_response({"metadata": {"resourceVersion": "7"}, "items": []})
        stream = web.StreamResponse()
        await stream.prepare(request)
        self.watched.append(namespace)
        try:
            while namespace not in self.refused:
                await asyncio.sleep(0.01)
        finally:
            self.watched.remove(namespace)
        return stream


async def until(holds: Callable[[], bool]) -> None:
    while not holds():
        await asyncio.sleep(0.01)


def with_api(scenario: Callable[[Api, Kube], Any]) -> None:
    async def whole() -> None:
        api = Api()
        async with serve(api) as kube:
            await scenario(api, kube)

    run(whole())


def test_a_forbidden_namespace_is_skipped_and_reported_until_it_returns() -> None:
    async def scenario(api: Api, kube: Kube) -> None:
        told: dict[str, bool] = {}
        served: list[frozenset[str]] = []

        async def serve(names: frozenset[str]) -> None:
            served.append(names)

        namespaces = Namespaces(kube, ("cart", "shop"), told.__setitem__, serve)
        api.refused = {"shop"}
        await namespaces.check()
        assert (namespaces.served, told) == (("cart",), {"cart": True, "shop": False})
        assert not namespaces.serves("shop")
        api.status = 503  # says nothing about the rights
        api.refused = {"cart", "shop"}
        await namespaces.check()
        assert namespaces.served == ("cart",)
        api.refused = set()
        await namespaces.check()
        assert (namespaces.served, told) == (("cart", "shop"), {"cart": True, "shop": True})
        assert served == [frozenset({"cart"}), frozenset({"cart"}), frozenset({"cart", "shop"})]

    with_api(scenario)


def test_operator_of_the_whole_cluster_asks_for_no_namespace() -> None:
    async def scenario(api: Api, kube: Kube) -> None:
        async def serve(_: frozenset[str]) -> None:
            raise AssertionError

        namespaces = Namespaces(kube, (), lambda *_: None, serve)
        await namespaces.check()
        await namespaces.run()
        assert namespaces.served == ("",)
        assert namespaces.serves("shop")

    with_api(scenario)


def test_watches_stop_and_restart_for_each_namespace_independently() -> None:
    async def scenario(api: Api, kube: Kube) -> None:
        api.refused = {"shop"}  # gone before the start already
        settings = Settings(watch_namespaces=("cart", "shop"), watch_nodes=False)
        site = ConsoleServer(ConsoleState(), kube, lambda: "")
        leadership = Leadership(settings, kube, Election(kube, "ns", "me"), Metrics(), site)
        stop = asyncio.Event()
        leading = asyncio.create_task(leadership.run(stop))
        await until(lambda: api.watched == ["cart"] * 3)
        api.refused = set()
        await leadership.namespaces.check()
        await until(lambda: sorted(api.watched) == ["cart"] * 3 + ["shop"] * 3)
        api.refused = {"cart"}
        await leadership.namespaces.check()
        assert leadership.namespaces.serves("cart"), "it may be a moment's refusal"
        await leadership.namespaces.check()
        await until(lambda: api.watched == ["shop"] * 3)
        assert not leading.done()
        stop.set()
        await leading

    with_api(scenario)
