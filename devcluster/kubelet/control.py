"""The control port, which serves status and fault injection over HTTP on loopback.

The port is separate from the Kubernetes API, because faults must work while the API server is down. It
requires the administrator's token. A fault request returns after the fault has taken effect.
"""

from __future__ import annotations

import asyncio
import hmac
import signal
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from aiohttp import web

from devcluster.kubelet.file_damage import damage_files
from devcluster.kubelet.sized_volumes import SIZED_CLASS
from devcluster.kubelet.slow_api import SlowApi
from devcluster.kubelet.slow_disks import SlowDisks

if TYPE_CHECKING:
    from devcluster.kubelet.kubelet import Kubelet
    from devcluster.kubelet.pod import PodWorker


async def serve_control(kubelet: Kubelet) -> None:
    """Start listening on the control port."""
    settings = kubelet.context.settings
    expected = f"Bearer {settings.admin_token}"

    @web.middleware
    async def authenticated(
        request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
    ) -> web.StreamResponse:
        if not hmac.compare_digest(request.headers.get("Authorization", ""), expected):
            raise web.HTTPUnauthorized
        return await handler(request)

    control = _Control(kubelet)
    application = web.Application(middlewares=[authenticated])
    application.add_routes(
        [
            web.get("/status", control.status),
            web.post("/faults/{fault}", control.fault),
            web.post("/node-faults/{fault}", control.node_fault),
        ]
    )
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, settings.control_plane_address, settings.control_port).start()


class _Control:
    def __init__(self, kubelet: Kubelet) -> None:
        self._kubelet = kubelet
        self._slow_api = SlowApi(kubelet.context)
        self._slow_disks = SlowDisks()

    async def status(self, _: web.Request) -> web.Response:
        nodes: list[dict[str, Any]] = [
            {
                "name": node.name,
                "address": node.address,
                "zone": node.zone,
                "pod_range": f"{self._kubelet.context.settings.pod_prefix}.{node.index + 1}.0/24",
                "state": "lost" if node.is_lost else "running",
                "pods": [
                    _described(each) for each in self._kubelet.workers.values() if each.node == node.name
                ],
            }
            for node in self._kubelet.nodes.values()
        ]
        return web.json_response({"nodes": nodes})

    async def fault(self, request: web.Request) -> web.Response:
        asked = await request.json()
        match request.match_info["fault"]:
            case "kill":
                container = self._kubelet.find_container(asked["namespace"], asked["pod"], asked["container"])
                if not container or not container.process or not container.process.is_running:
                    raise web.HTTPNotFound(text=f"{asked['pod']} has no such running container")
                container.kill()
                await asyncio.shield(container.process.exited)
            case "freeze" | "thaw" as verb:
                number = signal.SIGSTOP if verb == "freeze" else signal.SIGCONT
                if not self._kubelet.signal_pod(asked["namespace"], asked["pod"], number):
                    raise web.HTTPNotFound(text=f"Pod {asked['namespace']}/{asked['pod']} is not running")
            case "fill-disk":
                worker = self._kubelet.find(asked["namespace"], asked["pod"])
                volumes = self._kubelet.context.sized_volumes
                if not worker or not volumes.fill(worker.volumes.directories):
                    raise web.HTTPNotFound(text=f"{asked['pod']} has no volume of the class {SIZED_CLASS}")
            case "free-disks":
                self._kubelet.context.sized_volumes.free_all()
            case "damage-files":
                worker = self._kubelet.find(asked["namespace"], asked["pod"])
                if not worker or not await asyncio.to_thread(damage_files, worker.volumes.directories):
                    raise web.HTTPNotFound(text=f"{asked['pod']} has no RDB or AOF file to damage")
            case "slow-api":
                await self._slow_api.begin(float(asked["delay_s"]))
            case "lag-services":
                self._kubelet.forwarder.sync_every(float(asked["period_s"]))
            case "heal-api":
                await self._slow_api.end()
            case unknown:
                raise web.HTTPNotFound(text=f"unknown fault {unknown}")
        return web.json_response({})

    async def node_fault(self, request: web.Request) -> web.Response:
        asked = await request.json()
        node, kubelet = asked["node"], self._kubelet
        if node not in kubelet.nodes:
            raise web.HTTPNotFound(text=f"node {node} does not exist")
        match request.match_info["fault"]:
            case "lose":
                kubelet.lose_node(node)
                await self._slow_disks.end(node)
            case "restore":
                await kubelet.restore_node(node)
            case "cut-api":
                kubelet.nodes[node].api_link.clear()
            case "delay-disk":
                await self._slow_disks.begin(
                    node, kubelet.process_ids(node), asked["strace"], asked["delay_s"]
                )
            case "heal":
                await self._slow_disks.end(node)
                if not kubelet.nodes[node].is_lost and not kubelet.nodes[node].api_link.is_set():
                    await kubelet.restore_node(node)
            case unknown:
                raise web.HTTPNotFound(text=f"unknown fault {unknown}")
        return web.json_response({})


def _described(worker: PodWorker) -> dict[str, Any]:
    metadata = worker.pod["metadata"]
    return {
        "namespace": metadata["namespace"],
        "name": metadata["name"],
        "address": worker.pod_ip,
        "containers": [
            {
                "name": each.name,
                "state": next(iter(each.facts.state)),
                "pid": each.process.pid if each.process and each.process.is_running else None,
                "restarts": each.facts.restart_count,
            }
            for each in worker.containers
        ],
    }
