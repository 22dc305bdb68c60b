"""Give the client programs the network and the DNS configuration of a Pod on the real node.

The programs use this machine's runtimes, so they need no image. Their packets still pass through the Pod
bridge, kube-proxy's rules and CoreDNS, as an application's packets do.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from devcluster.realnode import Realnode, with_resolver
from redoubt_operator.resource.spec import DEFAULT_IMAGE

NAME: Final = "matrix-clients"
RESTRICTED: Final = {
    "allowPrivilegeEscalation": False,
    "runAsNonRoot": True,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}


@contextmanager
def client_pod(node: Realnode, directory: Path) -> Iterator[list[str]]:
    """Run an idle Pod, and yield the command prefix that runs a program in the Pod's network."""
    container = {
        "name": "idle",
        "image": DEFAULT_IMAGE,
        "command": ["sleep", "infinity"],
        "securityContext": RESTRICTED,
    }
    spec = {
        "containers": [container],
        "terminationGracePeriodSeconds": 0,
        "automountServiceAccountToken": False,
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": NAME}, "spec": spec}
    node.kubectl("apply", "-f", "-", input=json.dumps(pod))
    try:
        node.kubectl("wait", "--for=condition=Ready", f"pod/{NAME}", "--timeout=100s")
        resolver = directory / "resolv.conf"
        resolver.write_text(node.kubectl("exec", NAME, "--", "cat", "/etc/resolv.conf"))
        network = ["nsenter", "--net", f"--target={node.faults.process_id(NAME)}"]
        yield [*network, *with_resolver(resolver)]
    finally:
        node.kubectl("delete", "pod", NAME)
