"""The clusters that share each fault, and the placement of their masters on the failing node.

The specs are those of `manifests/samples/`, with small resource requests. Every shard has one member on the
failing node, and the operator does not spread the masters, so that each round starts from the same placement.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import yaml

from devcluster.deployment import KIND, MANIFESTS, OPERATOR_NAMESPACE, TIMEOUT_S, Deployment
from redoubt_operator.model.names import ANNOTATION_SWITCHOVER

VICTIM: Final = "node-1"
ON_VICTIM: Final = {"key": "kubernetes.io/hostname", "operator": "In", "values": [VICTIM]}
PREFERS_VICTIM: Final = {
    "nodeAffinity": {
        "preferredDuringSchedulingIgnoredDuringExecution": [
            {"weight": 100, "preference": {"matchExpressions": [ON_VICTIM]}}
        ]
    }
}
PLACED: Final = {
    "placement": {"spread": {"nodes": "Required", "masters": "Off"}},
    "podTemplate": {"affinity": PREFERS_VICTIM},
}
RESOURCES: Final = {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}}
AOF: Final = {"persistence": {"mode": "aof"}}
# A new leader keeps a long Lease for its first ten renewals.
LEADER_SETTLES_S: Final = 12


@dataclass(frozen=True, slots=True)
class Layout:
    """A sample with changed fields. The failing node has the masters of the first `masters_hit` shards."""

    name: str
    sample: str
    changes: Mapping[str, Any] = field(default_factory=dict)
    masters_hit: int = 1
    keeps_quorum: bool = True

    @property
    def spec(self) -> dict[str, Any]:
        sample = yaml.safe_load((MANIFESTS / "samples" / f"{self.sample}.yaml").read_text())
        return {"shards": 1, **sample["spec"], **self.changes, **PLACED, "resources": RESOURCES}


LAYOUTS: Final = {
    one.name: one
    for one in (
        Layout("pair", "replicated", {"replicasPerShard": 1, **AOF}, keeps_quorum=False),
        Layout("trio", "replicated"),
        Layout("synchronous", "replicated", {"durability": {"mode": "Synchronous"}, **AOF}),
        Layout("two-shards", "cluster", {"shards": 2}, keeps_quorum=False),
        Layout("three-shards", "cluster", masters_hit=2, keeps_quorum=False),
        Layout("four-shards", "cluster", {"shards": 4}, masters_hit=2, keeps_quorum=False),
        Layout("production", "production"),
    )
}


def place_masters(deployment: Deployment, count: int) -> None:
    """Switch over until exactly the first `count` shards have their master on the failing node."""
    for shard in range(len(deployment.status("shards"))):
        pods = [one for one in deployment.pods_of(shard) if (node_of(one) == VICTIM) == (shard < count)]
        if not pods:
            raise RuntimeError(f"shard {shard} of {deployment.name} has no member on {VICTIM}")
        names = [one["metadata"]["name"] for one in pods]
        deployment.wait_until(
            partial(_has_master_among, deployment, shard, names), TIMEOUT_S, f"the switchover to {names[0]}"
        )


def place_leader(deployment: Deployment, *, is_hit: bool) -> None:
    """Replace the operator's leader until the failing node has the leader, or has only the standby."""
    kubectl = partial(deployment.platform.kubectl, "-n", OPERATOR_NAMESPACE)
    patch = {"spec": {"template": {"spec": {"affinity": PREFERS_VICTIM}}}}
    kubectl("patch", "deployment/redoubt-operator", "-p", json.dumps(patch))

    def is_placed() -> bool:
        deployment.scale_operator(None)
        leader = deployment.operator_leader()
        nodes = {one["metadata"]["name"]: node_of(one) for one in deployment.operator_pods()}
        if leader in nodes and (nodes[leader] == VICTIM) != is_hit:
            kubectl("delete", "pod", leader, "--ignore-not-found")
            time.sleep(LEADER_SETTLES_S)
            return False
        return leader in nodes and len(nodes) == 2

    deployment.wait_until(is_placed, TIMEOUT_S, "the placement of the operator's leader")


def node_of(pod: Mapping[str, Any]) -> str:
    """Return the node of a Pod, or "" until the Pod is scheduled."""
    return str(pod["spec"].get("nodeName", ""))


def _has_master_among(deployment: Deployment, shard: int, pods: list[str]) -> bool:
    """Return whether one of these Pods is the master. If not, request a switchover unless one is running."""
    resource = deployment.resource()
    if resource["status"]["shards"][shard].get("master") in pods:
        return True
    requested = resource["metadata"].get("annotations", {}).get(ANNOTATION_SWITCHOVER)
    last = resource["status"].get("lastSwitchover", {})
    if last.get("request") == requested and last.get("result") != "Accepted":
        request = f"{ANNOTATION_SWITCHOVER}={shard}/{pods[0]} {time.time_ns()}"
        deployment.platform.kubectl("annotate", KIND, deployment.name, "--overwrite", request)
    return False
