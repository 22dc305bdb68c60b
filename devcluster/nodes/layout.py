"""The addresses of the real nodes, and the programs that they need.

Every cluster has the same addresses in its own network. REDOUBT_NODES selects a cluster by its name.
"""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path
from typing import Final

from devcluster import prebuilt, toolchain
from devcluster.state import Settings

NODE_RANGE: Final = "10.250.0.0/16"
POD_RANGE: Final = "10.244.0.0/16"
LOAD_BALANCER_PREFIX: Final = "10.251"  # A test in the hub can listen on any address with this prefix.
CONTROL_PLANE: Final = "10.250.0.1"
API_PORT: Final = 6443
CNI_PLUGINS: Final = Path("/usr/lib/cni")
COREDNS_PACKAGE: Final = "coredns==1.8.4"
SYSTEM_PROGRAMS: Final = (
    "containerd", "ctr", "runc", "ip", "nft", "iptables", "conntrack", "mkfs.ext4", "sysctl", "openssl",
    str(CNI_PLUGINS / "bridge"),
)  # fmt: skip
SYSTEM_PACKAGES: Final = (
    "containerd runc containernetworking-plugins iproute2 nftables iptables conntrack "
    "e2fsprogs procps openssl"
)


class NodeSettings(Settings):
    """The settings of a control plane in the private network of the real nodes."""

    @property
    def service_range(self) -> str:
        return "10.96.0.0/16"

    @property
    def control_plane_address(self) -> str:
        return CONTROL_PLANE

    def node_address(self, index: int) -> str:
        return f"10.250.{index + 1}.2"


def scoped(name: str) -> str:
    """Return the name of a directory, namespace or cgroup for the cluster in REDOUBT_NODES."""
    cluster = os.environ.get("REDOUBT_NODES", "")
    if not re.fullmatch("[a-z0-9]{0,16}", cluster):  # The path of a socket has a length limit.
        raise RuntimeError(f"REDOUBT_NODES must be up to 16 lower-case letters and digits, not {cluster!r}")
    return f"{name}-{cluster}" if cluster else name


def require_root() -> None:
    """Raise RuntimeError for any other user."""
    if os.geteuid() != 0:
        raise RuntimeError("real nodes need root. Without root, use `python -m devcluster up`.")


def programs() -> dict[str, str]:
    """Check the machine's programs, and return the paths of the downloaded ones."""
    if missing := [name for name in SYSTEM_PROGRAMS if not shutil.which(name)]:
        raise RuntimeError(f"{', '.join(missing)} not found. Run: apt-get install {SYSTEM_PACKAGES}")
    # A kubelet may be older than its control plane.
    default = toolchain.SOURCES[toolchain.DEFAULT_VERSION]
    version = toolchain.SOURCES.get(toolchain.kubernetes_version(), default).package or default.package
    directory = prebuilt.install(f"kubernetes-node=={version}", COREDNS_PACKAGE)
    return toolchain.binaries() | {
        name: str(directory / name) for name in ("kubelet", "kube-proxy", "coredns")
    }
