"""The private network: a hub namespace with one link to each node, and no link to the machine's network.

The control plane and the clients run in the hub. All packets between nodes pass through the hub, so its
packet filter injects the network faults.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from devcluster.commands import run
from devcluster.node_faults import drop_rules
from devcluster.nodes.layout import CONTROL_PLANE, LOAD_BALANCER_PREFIX, scoped

HUB: Final = "hub"
NAMESPACES: Final = Path("/run/netns")


def inside(name: str) -> list[str]:
    """Return the command prefix that enters the network of the hub or of a node."""
    return ["nsenter", f"--net={NAMESPACES / _namespace(name)}"]


def exists(name: str) -> bool:
    """Return whether the hub or a node has its namespace."""
    return (NAMESPACES / _namespace(name)).exists()


def create_hub() -> None:
    """Create the hub. Its default route leads nowhere, but lets packets reach the rules of kube-proxy."""
    _create(HUB)
    _configure(
        HUB,
        "link add sink type bridge",
        f"address add {CONTROL_PLANE}/32 dev sink",
        "link set sink up",
        "route add default dev sink",
        f"route add local {LOAD_BALANCER_PREFIX}.0.0/16 dev lo",
    )


def connect(node: str, address: str, pod_range: str) -> None:
    """Give a node a new network stack, as a boot does."""
    if exists(node):
        # If the last boot came from a mount namespace that has ended, the link went at the power cut.
        with suppress(RuntimeError):
            run(*inside(HUB), "ip", "link", "delete", node)
        remove(node)
    _create(node)
    gateway = f"{address.rpartition('.')[0]}.1"
    _configure(
        HUB,
        f"link add {node} type veth peer eth0 netns {_namespace(node)}",
        f"address add {gateway}/24 dev {node}",
        f"link set {node} up",
        f"route add {pod_range} via {address} src {CONTROL_PLANE}",
    )
    _configure(
        node,
        f"address add {address}/24 dev eth0",
        "link set eth0 up",
        f"route add default via {gateway}",
        # An automatic MAC address changes as Pods come and go, which stalls their connections.
        "link add cni0 address 02:00:0a:f4:00:01 type bridge",
    )


def remove(name: str) -> None:
    """Delete the namespace of the hub or of a node, with its links and rules."""
    if exists(name):
        run("ip", "netns", "delete", _namespace(name))


def drop(node: str, matches: list[str]) -> None:
    """Drop the matching packets. Without matches, remove the node's rules."""
    script = "".join(drop_rules("faults", node, hook, matches) for hook in ("input", "postrouting"))
    run(*inside(HUB), "nft", "-f", "-", input=script)


def _create(name: str) -> None:
    run("ip", "netns", "add", _namespace(name))
    run(*inside(name), "sysctl", "-qw", "net.ipv4.ip_forward=1")
    _configure(name, "link set lo up")


def _configure(name: str, *commands: str) -> None:
    run(*inside(name), "ip", "-batch", "-", input="\n".join(commands))


def _namespace(name: str) -> str:
    return scoped(f"redoubt-{name}")
