"""Process 1 of a real node: mount the node's file systems, and run containerd, kubelet and kube-proxy.

machine.py starts this program in new namespaces. When the program dies, the kernel kills the whole node.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

from devcluster.commands import run
from devcluster.nodes.components import kube_proxy
from devcluster.nodes.images import SANDBOX_IMAGE
from devcluster.nodes.layout import CNI_PLUGINS, CONTROL_PLANE
from devcluster.nodes.machine import Machine
from devcluster.nodes.network import NAMESPACES
from devcluster.state import State

ZONES: Final = 3
# The kubelet sets these for the whole kernel. The node gets copies, so that the machine keeps its values.
KERNEL_SETTINGS: Final = (
    "vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops",
    "kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes",
)  # fmt: skip


def main() -> None:
    """Run the node: `python -m devcluster.nodes.boot STATE INDEX`."""
    if os.getpid() != 1:
        sys.exit("This program must run in a node's namespaces. Use `python -m devcluster.nodes up`.")
    node = Machine(State(Path(sys.argv[1])), int(sys.argv[2]))
    socket.sethostname(node.name)
    _mount(node)
    node.socket.unlink(missing_ok=True)
    services = [subprocess.Popen(_containerd(node))]
    while not node.socket.exists() and services[0].poll() is None:
        time.sleep(0.1)
    services += map(subprocess.Popen, (_kubelet(node), kube_proxy(node.state, node.settings, node.name)))
    # Process 1 also inherits the shims of the containers.
    while os.wait()[0] not in {one.pid for one in services}:
        pass
    sys.exit("containerd, kubelet or kube-proxy has exited.")


def _mount(node: Machine) -> None:
    run("umount", "--lazy", "--recursive", NAMESPACES)
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    for name in ("lib", "log"):
        (node.directory / name).mkdir(exist_ok=True)
        run("mount", "--bind", node.directory / name, f"/var/{name}")
    for setting in filter(Path.exists, (Path("/proc/sys", name) for name in KERNEL_SETTINGS)):
        copy = Path("/run", setting.name)
        copy.write_text(setting.read_text())
        run("mount", "--bind", copy, setting)
    run("mount", "-o", "loop,noinit_itable", node.disk, node.volumes)
    run("mount", "--make-rshared", "/")


def _containerd(node: Machine) -> list[str]:
    addresses = {"type": "host-local", "subnet": node.pod_range, "routes": [{"dst": "0.0.0.0/0"}]}
    bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    host_ports = {"type": "portmap", "capabilities": {"portMappings": True}}
    networks = node.directory / "cni"
    networks.mkdir(exist_ok=True)
    (networks / "pods.conflist").write_text(
        json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge, host_ports]})
    )
    config = node.directory / "containerd.toml"
    config.write_text(f"""\
version = 2
grpc.address = "{node.socket}"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{SANDBOX_IMAGE}"
restrict_oom_score_adj = true
cni = {{bin_dir = "{CNI_PLUGINS}", conf_dir = "{networks}"}}
""")
    return ["containerd", f"--config={config}", "--log-level=warn"]


def _kubelet(node: Machine) -> list[str]:
    pki = node.state.pki
    settings = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"x509": {"clientCAFile": f"{pki}/ca.crt"}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},  # Only the API server has a client certificate.
        "tlsCertFile": f"{pki}/kubelet.crt",
        "tlsPrivateKeyFile": f"{pki}/kubelet.key",
        "containerRuntimeEndpoint": f"unix://{node.socket}",
        "cgroupRoot": f"/{node.cgroup}",
        "failSwapOn": False,
        "clusterDomain": "cluster.local",
        "clusterDNS": [CONTROL_PLANE],
        "resolvConf": "",
        "imageGCHighThresholdPercent": 100,  # A removed image could not be pulled again.
        "evictionHard": {"memory.available": "200Mi", "nodefs.available": "2Gi"},
    }
    config = node.directory / "kubelet.json"
    config.write_text(json.dumps(settings))
    return [
        node.settings.binaries["kubelet"],
        f"--config={config}",
        f"--kubeconfig={node.state.kubeconfig}",
        f"--node-ip={node.address}",
        f"--node-labels=topology.kubernetes.io/zone=z{node.index % ZONES + 1}",
        "--runtime-cgroups=/",
        "--kubelet-cgroups=/",
    ]


if __name__ == "__main__":
    main()
