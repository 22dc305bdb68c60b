"""Enforce NetworkPolicies on the real nodes, whose bridge plugin ignores them.

This is a stand-in for a network plugin. It translates the policies to nftables rules for forwarded packets,
so the rules see Pod addresses instead of Service addresses, and the kubelet's probes pass. A Pod has no
connectivity until its address is in its status. Named ports and port ranges are not supported.

Source: Kubernetes documentation, "Network Policies".
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

from devcluster.nodes.cluster import NodeCluster
from devcluster.nodes.layout import POD_RANGE

Json = dict[str, Any]

POLL_INTERVAL_S: Final = 0.3
EMPTY_TABLE: Final = "add table ip policies\ndelete table ip policies\n"
# For each direction: the key of its peers, and the address fields of the selected Pod and of a peer.
DIRECTIONS: Final = {"ingress": ("from", "daddr", "saddr"), "egress": ("to", "saddr", "daddr")}


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A Pod that has an address."""

    address: str
    labels: Mapping[str, str]
    namespace: str
    namespace_labels: Mapping[str, str]


@contextmanager
def enforced_policies(cluster: NodeCluster) -> Iterator[None]:
    """Keep the rules of all nodes current. The nodes must stay powered on."""
    ended = threading.Event()

    def follow() -> None:
        applied = ""
        while not ended.wait(POLL_INTERVAL_S):
            policies = cluster.read("/apis/networking.k8s.io/v1/networkpolicies")["items"]
            if (script := ruleset(policies, _endpoints(cluster))) != applied:
                for machine in cluster.machines:
                    machine.filter_packets(script)
                applied = script

    with ThreadPoolExecutor(1) as thread:
        following = thread.submit(follow)
        try:
            yield
        finally:
            ended.set()
            following.result()
            for machine in cluster.machines:
                machine.filter_packets(EMPTY_TABLE)


def ruleset(policies: list[Json], pods: list[Endpoint]) -> str:
    """Return the nftables script that replaces the rules. A connection must pass both directions."""
    lines = [
        "add table ip policies",
        "add chain ip policies pods { type filter hook forward priority 0; }",
        "add rule ip policies pods ct state established,related accept",
    ]
    for direction, (_, own, _) in DIRECTIONS.items():
        lines.append(f"add chain ip policies {direction}")
        for pod in pods:
            rule = f"add rule ip policies {direction} ip {own} {pod.address}"
            lines += [f"{rule} {match} return" for match in _allowed(pod, direction, policies, pods)]
        lines.append(f"add rule ip policies {direction} drop")
        lines.append(f"add rule ip policies pods ip {own} {POD_RANGE} jump {direction}")
    return EMPTY_TABLE + "\n".join(lines) + "\n"


def _allowed(pod: Endpoint, direction: str, policies: list[Json], pods: list[Endpoint]) -> Iterator[str]:
    """Yield a match for each kind of connection that a Pod may have. An empty match allows all."""
    key, _, field = DIRECTIONS[direction]
    specs = [
        one["spec"]
        for one in policies
        if one["metadata"]["namespace"] == pod.namespace and direction.title() in one["spec"]["policyTypes"]
        if _matches(one["spec"]["podSelector"], pod.labels)
    ]
    for rule in [rule for spec in specs for rule in spec.get(direction, ())] if specs else [{}]:
        addresses = [one for peer in rule.get(key, ()) for one in _addresses(peer, pod.namespace, pods)]
        peers = [f"ip {field} {one}" for one in dict.fromkeys(addresses)] if rule.get(key) else [""]
        ports = [f"{one['protocol'].lower()} dport {one['port']}" for one in rule.get("ports", ())] or [""]
        yield from (f"{peer} {port}" for peer in peers for port in ports)


def _addresses(peer: Json, namespace: str, pods: list[Endpoint]) -> Iterator[str]:
    if "ipBlock" in peer:
        yield peer["ipBlock"]["cidr"]
        return
    namespaces = peer.get("namespaceSelector")
    for pod in pods:
        is_near = (
            pod.namespace == namespace if namespaces is None else _matches(namespaces, pod.namespace_labels)
        )
        if is_near and _matches(peer.get("podSelector", {}), pod.labels):
            yield pod.address


def _matches(selector: Json, labels: Mapping[str, str]) -> bool:
    expressions = selector.get("matchExpressions", ())
    assert all(one["operator"] == "Exists" for one in expressions), "only the operator Exists is supported"
    has_keys = all(one["key"] in labels for one in expressions)
    return has_keys and all(
        labels.get(name) == value for name, value in selector.get("matchLabels", {}).items()
    )


def _endpoints(cluster: NodeCluster) -> list[Endpoint]:
    pods = cluster.read("/api/v1/pods?fieldSelector=status.phase!=Succeeded,status.phase!=Failed")["items"]
    namespaces = {
        one["metadata"]["name"]: one["metadata"] for one in cluster.read("/api/v1/namespaces")["items"]
    }
    return [
        Endpoint(
            address,
            metadata.get("labels", {}),
            metadata["namespace"],
            namespaces[metadata["namespace"]]["labels"],
        )
        for metadata, address in ((one["metadata"], one["status"].get("podIP")) for one in pods)
        if address
    ]
