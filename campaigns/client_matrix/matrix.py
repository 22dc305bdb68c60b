"""Create a cluster, connect every library at every pace, and run events under these clients.

A client gets only the Service's address, the password and the CA. A devcluster has no DNS, so its clients get
the Service's IP address and cannot use TLS.
"""

from __future__ import annotations

import tempfile
import threading
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any, Final

from campaigns.client_matrix.application import PAUSES_S, Application, Cell, Outcome
from campaigns.client_matrix.audit import audited, stored_tokens
from campaigns.client_matrix.client_pod import client_pod
from campaigns.client_matrix.drivers import VARIANTS, Driver
from campaigns.client_matrix.events import Event, settle
from devcluster.deployment import THREE_SHARDS, Deployment, Platform
from devcluster.nodes.cluster import NodeCluster
from devcluster.realnode import Realnode
from devcluster.workloads.subscriber import Subscriber

ADDRESSES: Final[dict[str, dict[str, Any]]] = {
    "services": {"network": {"stableAddresses": True}},
    "hostnames": {"config": {"cluster-preferred-endpoint-type": "hostname"}},
    "pod-ips": {},
}
VOLUMES: Final = {"storage": {"size": "1Gi", "reclaim": "Delete"}}
CONNECTS_AT_ONCE: Final = 4  # More would compete for the CPU, and exceed the libraries' connect timeouts.


def spec_of(topology: str, *, has_tls: bool = False, addresses: str = "services") -> dict[str, Any]:
    """Return the spec of a cluster with volumes and with the client settings of the samples."""
    spec = {**THREE_SHARDS, **VOLUMES, "topology": topology}
    if has_tls:
        spec["tls"] = {"mode": "Required"}
    return spec | (ADDRESSES[addresses] if topology == "Cluster" else {"shards": 1, "standalone": True})


class Matrix:
    """The clusters and their clients. `resources` ends them."""

    def __init__(self, platform: Platform, libraries: Iterable[str], resources: ExitStack) -> None:
        self._platform = platform
        self._resources = resources
        self._directory = Path(resources.enter_context(tempfile.TemporaryDirectory()))
        self._libraries = tuple(libraries)
        self.clusters: dict[Deployment, list[Application]] = {}
        prefix = []
        # With several nodes, this process already has Services and DNS, and is on no node that can fail.
        if isinstance(platform, Realnode) and not isinstance(platform, NodeCluster):
            prefix = resources.enter_context(client_pod(platform, self._directory))
        self._drivers = {
            language: resources.enter_context(closing(Driver(language, prefix, self._directory / language)))
            for language in {VARIANTS[one] for one in self._libraries}
        }

    def add_cluster(self, spec: Mapping[str, Any]) -> Deployment:
        """Create a cluster, with one client for each library and pace."""
        topology, has_tls = spec["topology"], "tls" in spec
        deployment = Deployment(self._platform, f"matrix-{topology.lower()}{'-tls' if has_tls else ''}")
        self._resources.callback(deployment.delete)
        deployment.apply(**spec)
        deployment.wait_ready()
        settings: tuple[str, ...] = (self._host_of(deployment), deployment.password)
        if has_tls:
            deployment.ca_file = self._directory / f"{deployment.name}.crt"
            deployment.ca_file.write_bytes(deployment.read_secret(f"{deployment.name}-tls")["ca.crt"])
            settings += (str(deployment.ca_file),)
        settle(deployment)
        if blockers := deployment.blockers("NoStableAddress"):
            raise RuntimeError(f"{deployment.name} has no stable addresses: {blockers}")
        self.clusters[deployment] = [
            Application(Cell(library, topology, has_tls, pace), self._drivers[VARIANTS[library]], settings)
            for pace in PAUSES_S
            for library in self._libraries
        ]
        return deployment

    def run(self, event: Event) -> list[Outcome]:
        """Let an event happen to all clusters at once, and return what each client noticed."""
        clusters = {
            deployment: clients
            for deployment, clients in self.clusters.items()
            if clients[0].cell.topology == "Cluster" or not event.needs_shards
        }
        with event.setting(list(clusters)):
            with ThreadPoolExecutor(CONNECTS_AT_ONCE) as pool:
                list(pool.map(Application.start, [one for clients in clusters.values() for one in clients]))
            with ThreadPoolExecutor(len(self.clusters)) as pool:
                runs = [
                    pool.submit(_run_on, deployment, clients, event)
                    for deployment, clients in clusters.items()
                ]
        return [outcome for one in runs for outcome in one.result()]

    def _host_of(self, deployment: Deployment) -> str:
        return deployment.name if isinstance(self._platform, Realnode) else deployment.service_ip()


def _run_on(deployment: Deployment, clients: list[Application], event: Event) -> list[Outcome]:
    if event.is_outage:  # Asynchronous replication and the libraries' retries promise nothing here.
        return live_through(clients, partial(event.happen, deployment))
    with Subscriber(deployment.service_ip(), deployment.password, **deployment.tls_options) as subscriber:
        outcomes = live_through(clients, partial(event.happen, deployment))
    stored = stored_tokens(deployment, clients[0].cell.topology)
    return [audited(one, stored, subscriber) for one in outcomes]


def live_through(clients: list[Application], happen: Callable[[], None]) -> list[Outcome]:
    """Let the clients write while something happens, and return what each client noticed."""
    ended = threading.Event()
    with ThreadPoolExecutor(len(clients)) as pool:
        outcomes = [pool.submit(one.live_through, ended) for one in clients]
        try:
            happen()
        finally:
            ended.set()
    return [one.result() for one in outcomes]
