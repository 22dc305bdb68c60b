"""Gives the LoadBalancer Services of one namespace an address, as a cloud's controller does.

Each address is a local relay that adds the delay between two regions. The servers redirect links to
these addresses, so all traffic between the sites is delayed, and closing the relays cuts a site off.
"""

from __future__ import annotations

import threading
from contextlib import ExitStack, suppress
from typing import Any, Final, Self

from devcluster.api_client import ApiRefusal
from devcluster.cluster import DevCluster
from devcluster.deployment import CLIENT_PORT
from devcluster.nodes.cluster import NodeCluster
from devcluster.nodes.layout import LOAD_BALANCER_PREFIX
from testbed.delay_relay import delay_relay

ENTRY: Final = "demo-external"
POLL_S: Final = 0.5
FIRST_BLOCK: Final = 170  # Above the address blocks of all devclusters.


class LoadBalancers:
    """The load balancers of one site. Use the object as a context manager, and do not recreate Services."""

    def __init__(
        self, cluster: DevCluster | NodeCluster, namespace: str, number: int, delay_s: float
    ) -> None:
        """`number` tells apart the sites that share a devcluster."""
        self._cluster = cluster
        self._path = f"/api/v1/namespaces/{namespace}/services"
        if isinstance(cluster, DevCluster):
            self._network = f"127.{FIRST_BLOCK + cluster.settings.block}.{number}"
        else:
            self._network = f"{LOAD_BALANCER_PREFIX}.{number}"
        self._delay_s = delay_s
        self._addresses: dict[str, str] = {}
        self._relayed: set[str] = set()
        self._relays = ExitStack()
        self._lock = threading.Lock()
        self._is_cut = False
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    @property
    def entry(self) -> str:
        """The address of the Service `ENTRY`, which is known before the Service exists."""
        return f"{self._network}.1:{CLIENT_PORT}"

    def cut(self, is_cut: bool = True) -> None:
        """Close all connections into the site and refuse new ones, or undo that."""
        with self._lock:
            self._is_cut = is_cut
            if is_cut:
                self._relays.close()
                self._relayed.clear()

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()
        self.cut()

    def _run(self) -> None:
        while not self._stopping.wait(POLL_S):
            # A conflict with the operator's write is resolved in the next round.
            with self._lock, suppress(ApiRefusal, ConnectionError):
                for service in self._cluster.read(self._path)["items"]:
                    if service["spec"]["type"] == "LoadBalancer":
                        self._serve(service)

    def _serve(self, service: dict[str, Any]) -> None:
        name = service["metadata"]["name"]
        number = 1 if name == ENTRY else len(self._addresses) + 2
        address = self._addresses.setdefault(name, f"{self._network}.{number}")
        if name not in self._relayed and not self._is_cut:
            inside = service["spec"]["clusterIP"]
            self._relays.enter_context(
                delay_relay(CLIENT_PORT, self._delay_s, inside, (address, CLIENT_PORT))
            )
            self._relayed.add(name)
        if not service["status"].get("loadBalancer"):
            # In the default mode, a real kube-proxy would bypass the relay.
            service["status"] = {"loadBalancer": {"ingress": [{"ip": address, "ipMode": "Proxy"}]}}
            self._cluster.api.request("PUT", f"{self._path}/{name}/status", service)
