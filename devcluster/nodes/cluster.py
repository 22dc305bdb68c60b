"""Start, use and stop a cluster of several real nodes.

`up`, `down`, kubectl and the faults work from any process. A program that connects to Pods, Services or the
API server must run inside the private network, which `run` arranges.
"""

from __future__ import annotations

import json
import secrets
import shlex
import shutil
import subprocess
import threading
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

from devcluster import commits
from devcluster.certificates import make_certificates, write_kubeconfig
from devcluster.deployment import Platform
from devcluster.kubelet.provisioner import LOCAL_CLASS
from devcluster.nodes import components, images, layout, network
from devcluster.nodes.daemons import Daemon
from devcluster.nodes.faults import NodeClusterFaults
from devcluster.nodes.machine import Machine, machines
from devcluster.progress import Progress
from devcluster.realnode import Realnode, local_volume, with_resolver
from devcluster.state import State, cache_directory

VOLUMES_PER_NODE: Final = 20
REFILL_INTERVAL_S: Final = 20
STORAGE_CLASS: Final = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": LOCAL_CLASS, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "kubernetes.io/no-provisioner",
    "volumeBindingMode": "WaitForFirstConsumer",
}


def real_platform(directory: str) -> Realnode:
    """Return the platform in REDOUBT_REALNODE: this package's nodes, or a single node of your own."""
    cluster = NodeCluster()
    return cluster if Path(directory) == cluster.directory else Realnode(directory)


def offer_commit(platform: Platform, commit: str) -> Path:
    """Provide the images of an older commit, and return its checkout. A node of your own must have them."""
    if isinstance(platform, NodeCluster):
        images.load_commit(platform.machines, commit)
    return commits.build(commit)


class NodeCluster(Realnode):
    """The cluster of real nodes that REDOUBT_NODES selects, running or not."""

    def __init__(self) -> None:
        super().__init__(cache_directory() / layout.scoped("nodes"))
        self._state = State(self.directory)

    @cached_property
    def faults(self) -> NodeClusterFaults:
        return NodeClusterFaults(self._state)

    @property
    def is_running(self) -> bool:
        return Daemon(self._state, "kube-apiserver").process_id is not None

    @property
    def machines(self) -> list[Machine]:
        return list(machines(self._state).values())

    def up(self, nodes: int) -> None:
        """Start a new cluster without images. A failed start leaves nothing behind."""
        programs = layout.programs()
        self.down()
        if network.exists(network.HUB):
            raise RuntimeError("real nodes with another REDOUBT_CACHE are running. Stop them with `down`.")
        step = Progress("starting the real nodes")
        try:
            self._start_control_plane(nodes, programs)
            step.update("booting")
            with ThreadPoolExecutor() as pool:
                list(pool.map(self._add_node, self.machines))
            self.offer_volumes(VOLUMES_PER_NODE)
        except BaseException:
            self.down()
            raise
        step.done(f"{nodes} nodes ready")

    def down(self) -> None:
        """Stop all processes, and delete the network and all data."""
        if self._state.settings.exists():
            for machine in self.machines:
                machine.remove()
            for record in self.directory.glob("*.pid"):
                Daemon(self._state, record.stem).kill()
            network.remove(network.HUB)
            shutil.rmtree(self.directory)

    def load_images(self, archives: Sequence[Path] = (), compiled: Path | None = None) -> None:
        """Load the archives. Unless they have the server and the operator, also load this checkout."""
        if off := [one.name for one in self.machines if not one.is_on]:
            raise RuntimeError(f"node {off[0]} is powered off. Run `restore-node {off[0]}` first.")
        release = images.release_among([name for one in archives for name in images.names_in(one)])
        step = Progress("loading the images")
        images.load_sandbox(self.machines)
        for archive in archives:
            images.load_archive(self.machines, archive)
        if release:
            images.add_names(self.machines, release)
        else:
            images.load_checkout(self.machines, compiled)
        (self.directory / "build").write_text("compiled" if compiled or release else "interpreted")
        step.done(f"Redoubt from {'the archives' if release else 'this checkout'}")

    def run(self, command: Sequence[str]) -> int:
        """Run a command with the cluster's network, DNS and kubectl. Return its exit status."""
        prefix = [*network.inside(network.HUB), *with_resolver(self.directory / "resolv.conf")]
        environment = self.environment | {"REDOUBT_REALNODE": str(self.directory)}
        ended = threading.Event()
        threading.Thread(target=self._refill_volumes, args=[ended], daemon=True).start()
        try:
            return subprocess.run([*prefix, *command], env=environment).returncode
        finally:
            ended.set()

    def offer_volumes(self, count: int, size: str = "10Gi") -> None:
        """Give each running node `count` unused volumes. `run` adds more than VOLUMES_PER_NODE on demand."""
        listed = json.loads(self.kubectl("get", "pv", "-o", "json"))["items"]
        unused = Counter(
            Path(one["spec"]["local"]["path"]).parent for one in listed if "claimRef" not in one["spec"]
        )
        items: list[dict[str, Any]] = [
            local_volume(machine.add_volume(), size, machine.name, LOCAL_CLASS)
            for machine in self.machines
            if machine.is_on
            for _ in range(min(count, VOLUMES_PER_NODE) - unused[machine.volumes])
        ]
        if items:
            manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": [STORAGE_CLASS, *items]})
            self.kubectl("apply", "--server-side", "-f", "-", input=manifest)

    def _refill_volumes(self, ended: threading.Event) -> None:
        """A released volume is not reused, so a long run needs new volumes."""
        while not ended.wait(REFILL_INTERVAL_S):
            with suppress(RuntimeError, OSError, subprocess.TimeoutExpired):  # A node is failing or booting.
                self.offer_volumes(VOLUMES_PER_NODE)

    def _start_control_plane(self, nodes: int, programs: dict[str, str]) -> None:
        state = self._state
        settings = layout.NodeSettings(
            block=0,
            nodes=nodes,
            api_port=layout.API_PORT,
            etcd_port=2379,
            etcd_peer_port=2380,
            kubelet_port=10250,
            control_port=0,
            admin_token=secrets.token_urlsafe(32),
            binaries=programs,
        )
        state.make()
        settings.save(state)
        make_certificates(state, settings)
        write_kubeconfig(state, settings)
        self._write_client_files(programs["kubectl"])
        network.create_hub()
        for stage in (components.api_server, components.api_clients):
            for name, command in stage(state, settings).items():
                Daemon(state, name).start([*network.inside(network.HUB), *command])
            Daemon(state, "kube-apiserver").wait_until(partial(self.kubectl, "get", "--raw=/readyz"))

    def _write_client_files(self, kubectl: str) -> None:
        wrapper = self.directory / "bin" / "kubectl"
        for file in (wrapper, self.kubeconfig):
            file.parent.mkdir()
        wrapper.write_text(f'#!/bin/sh\nexec {shlex.join([*network.inside(network.HUB), kubectl])} "$@"\n')
        wrapper.chmod(0o755)
        self.kubeconfig.symlink_to(self._state.kubeconfig)
        (self.directory / "resolv.conf").write_text(components.RESOLVER)

    def _add_node(self, machine: Machine) -> None:
        machine.create()
        machine.power_on()
        machine.init.wait_until(
            partial(self.kubectl, "wait", "--for=condition=Ready", f"node/{machine.name}")
        )
