"""Use a real Kubernetes node as the platform for tests and benchmarks.

REDOUBT_REALNODE names a directory with `bin/kubectl` and `k8s/admin.conf`. This module does not start or stop
the node. The node has no volume provisioner, so `offer_volumes` creates local volumes.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import time
from base64 import b64decode
from functools import cached_property
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from devcluster.api_client import ApiClient
from devcluster.faults import RealnodeFaults

RESTRICTED: Final = "pod-security.kubernetes.io/enforce=restricted"
VOLUME_LABEL: Final = "redoubt.dev/realnode=volume"


class Realnode:
    """A running real node, identified by its directory."""

    def __init__(self, directory: str | Path) -> None:
        self.directory: Final = Path(directory)

    @cached_property
    def faults(self) -> RealnodeFaults:
        return RealnodeFaults(self.directory)

    @property
    def kubeconfig(self) -> Path:
        """The administrator's kubeconfig."""
        return self.directory / "k8s" / "admin.conf"

    @property
    def address(self) -> str:
        """The machine's address for pods, at which the API server listens."""
        query = "jsonpath={.clusters[0].cluster.server}"
        return urlsplit(self.kubectl("config", "view", "-o", query)).hostname or ""

    @property
    def environment(self) -> dict[str, str]:
        """The caller's environment with KUBECONFIG, and the node's kubectl first on PATH."""
        programs = f"{self.directory / 'bin'}:{os.environ.get('PATH', '')}"
        return os.environ | {"KUBECONFIG": str(self.kubeconfig), "PATH": programs}

    def kubectl(
        self, *arguments: str, input: str | None = None, check: bool = True, timeout_s: float = 120
    ) -> str:
        """Run kubectl as the administrator; return its output, RuntimeError if it fails."""
        command = [str(self.directory / "bin" / "kubectl"), f"--kubeconfig={self.kubeconfig}", *arguments]
        done = subprocess.run(command, input=input, capture_output=True, text=True, timeout=timeout_s)
        if check and done.returncode:
            raise RuntimeError(f"kubectl {' '.join(arguments)} failed: {done.stderr.strip()}")
        return done.stdout

    def read(self, path: str) -> dict[str, Any]:
        """Read an object or a list from the API server by its path."""
        return self.api.request("GET", path)

    @cached_property
    def api(self) -> ApiClient:
        """Polling with kubectl would take CPU time from the Pods that are being measured."""
        config = json.loads(self.kubectl("config", "view", "--minify", "--flatten", "-o", "json"))
        cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        with tempfile.TemporaryDirectory() as directory:
            ca, identity = Path(directory, "ca"), Path(directory, "identity")
            ca.write_bytes(b64decode(cluster["certificate-authority-data"]))
            if "token" in user:
                return ApiClient(cluster["server"], user["token"], ca)
            identity.write_bytes(
                b64decode(user["client-certificate-data"]) + b64decode(user["client-key-data"])
            )
            return ApiClient(cluster["server"], "", ca, identity)

    def restrict(self, namespace: str = "default") -> None:
        """Enforce the restricted Pod Security level in a namespace."""
        self.kubectl("label", "namespace", namespace, RESTRICTED, "--overwrite")

    def offer_volumes(self, count: int, size: str = "1Gi") -> None:
        """Replace earlier volumes with empty local PersistentVolumes that have no StorageClass."""
        self.kubectl("delete", "pv", "-l", VOLUME_LABEL, "--wait=false")
        batch = time.strftime("%H%M%S")
        node = self.kubectl("get", "nodes", "-o", "jsonpath={.items[0].metadata.name}")
        paths = [self.directory / "volumes" / f"local-{batch}-{number}" for number in range(count)]
        for path in paths:
            path.mkdir(parents=True)
        volumes = [local_volume(path, size, node) for path in paths]
        self.kubectl(
            "apply", "-f", "-", input=json.dumps({"kind": "List", "apiVersion": "v1", "items": volumes})
        )


def with_resolver(resolver: Path) -> list[str]:
    """Return the command prefix that gives one program another resolv.conf."""
    return [
        "unshare",
        "--mount",
        "sh",
        "-c",
        'mount --bind "$0" /etc/resolv.conf && exec "$@"',
        str(resolver),
    ]


def local_volume(path: Path, size: str, node: str, storage_class: str = "") -> dict[str, Any]:
    """Return a PersistentVolume. Unlike a hostPath volume, a local volume gets the Pod's fsGroup."""
    label, _, value = VOLUME_LABEL.partition("=")
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": path.name, "labels": {label: value}},
        "spec": {
            "capacity": {"storage": size},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": storage_class,
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
        },
    }
