"""Implement Services without kube-proxy: listen on each cluster IP, and forward round-robin to ready Pods.

Cluster IPs are loopback addresses. Pods are found through the Service's selector, because EndpointSlices
cannot hold loopback addresses. A connection is reset if no Pod is ready. Only TCP is supported, without
NodePorts or session affinity. The Service `kubernetes` works only if ports below 1024 can be bound.

The rules follow each change at once, or periodically like the kube-proxy of a busy cluster.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from typing import Final

from devcluster.ipv6 import make_bindable
from devcluster.kubelet.api import ApiClient, Key, Object, WatchCache, key_of
from devcluster.kubelet.endpoints import EndpointWriter, pods_behind
from devcluster.kubelet.forwarding import Backend, Front
from devcluster.state import Settings

LOG: Final = logging.getLogger("devcluster.services")
BIND_RETRY_S: Final = 0.2
BIND_TRIES: Final = 25  # The listener of an earlier Service with this address may still be closing.


class ServiceForwarder:
    """The listeners of all Services."""

    def __init__(self, client: ApiClient, settings: Settings, pods: WatchCache) -> None:
        self._settings = settings
        self._pods = pods
        self._services = WatchCache(client, "/api/v1/services", self._changed)
        self._endpoints = EndpointWriter(client, self._services, pods)
        self._listening: dict[Key, dict[Backend, asyncio.Task[None]]] = {}
        self._synced: tuple[dict[Key, Object], dict[Key, Object]] | None = None  # Services and Pods.
        self._next_sync: asyncio.TimerHandle | None = None

    def sync_every(self, period_s: float) -> None:
        """Update the rules now, and then only once in each period. 0 ends the lag."""
        if self._next_sync is not None:
            self._next_sync.cancel()
        self._synced = None
        if period_s > 0:
            self._synced = dict(self._services.objects), dict(self._pods.objects)
            self._next_sync = asyncio.get_running_loop().call_later(period_s, self.sync_every, period_s)

    async def run(self) -> None:
        """Watch Services until cancelled."""
        await asyncio.gather(self._services.run(), self._endpoints.run())

    def pod_changed(self, pod: Object) -> None:
        """Update the EndpointSlices in a changed Pod's namespace."""
        self._endpoints.changed(pod["metadata"]["namespace"])

    def _changed(self, service: Object, is_gone: bool) -> None:
        key = key_of(service)
        self._endpoints.changed(key[0])
        wanted = set() if is_gone else {(address, port) for address, port, _ in _ports(service)}
        listening = self._listening.setdefault(key, {})
        for place in [place for place in listening if place not in wanted]:
            listening.pop(place).cancel()
        for address, port in sorted(wanted - set(listening)):
            listening[address, port] = asyncio.create_task(self._listen(key, address, port))
        if not listening:
            del self._listening[key]

    async def _listen(self, key: Key, address: str, port: int) -> None:
        turn = itertools.count()
        loop = asyncio.get_running_loop()

        def connected() -> asyncio.Protocol:
            return Front(lambda: self._choose(key, port, turn))

        make_bindable(address)
        for tries in range(BIND_TRIES):
            try:
                server = await loop.create_server(connected, address, port)
                break
            except OSError as refused:
                if tries == 0:
                    LOG.info("service %s/%s cannot listen on %s:%d: %s", *key, address, port, refused)
                if isinstance(refused, PermissionError):
                    return
                await asyncio.sleep(BIND_RETRY_S)
        else:
            return
        try:
            await server.serve_forever()
        finally:
            server.close()

    def _choose(self, key: Key, port: int, turn: itertools.count[int]) -> Backend | None:
        """Return the backend for the next connection."""
        if key == ("default", "kubernetes"):
            return self._settings.control_plane_address, self._settings.api_port
        services, pods = self._synced or (self._services.objects, self._pods.objects)
        service = services.get(key)
        target = (
            next((target for _, each, target in _ports(service) if each == port), None) if service else None
        )
        if not service or target is None:
            return None
        backends = [
            (str(pod["status"]["podIP"]), number)
            for pod, is_ready in pods_behind(service, pods.values())
            if is_ready and (number := _pod_port(pod, target)) is not None
        ]
        return sorted(backends)[next(turn) % len(backends)] if backends else None


def _ports(service: Object | None) -> list[tuple[str, int, int | str]]:
    """Return (cluster address, port, target port) for each TCP port."""
    if not service:
        return []
    spec = service["spec"]
    addresses = [each for each in spec.get("clusterIPs") or [] if each and each != "None"]
    return [
        (address, port["port"], port.get("targetPort") or port["port"])
        for address in addresses
        for port in spec.get("ports") or []
        if port.get("protocol", "TCP") == "TCP"
    ]


def _pod_port(pod: Object, target: int | str) -> int | None:
    if isinstance(target, int) or target.isdigit():
        return int(target)
    for container in pod["spec"]["containers"]:
        for port in container.get("ports") or []:
            if port.get("name") == target:
                return int(port["containerPort"])
    return None
