"""The maintenance operations and failures of the matrix.

Each event acts as an administrator would, and returns when the cluster has settled.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from campaigns.client_matrix.power_cut import cut_power, masters_on_one_node
from devcluster.deployment import KIND, TIMEOUT_S, Deployment


@dataclass(frozen=True, slots=True)
class Event:
    """Something that happens to a cluster. After an outage, a client only has to recover."""

    name: str
    happen: Callable[[Deployment], None]
    is_outage: bool = False
    needs_shards: bool = False
    needs_real_nodes: bool = False
    # Prepares all clusters before the clients connect, and repairs them after the clients' last write.
    setting: Callable[[Sequence[Deployment]], AbstractContextManager[object]] = nullcontext


def settle(deployment: Deployment) -> None:
    """Wait until the operator has nothing left to do and no Pod is terminating."""
    deployment.wait_until(
        lambda: len(deployment.running_pods()) == len(deployment.pods()) and deployment.is_settled(),
        TIMEOUT_S,
        f"{deployment.name} has settled",
    )
    deployment.wait_ready()


def _set_stable_addresses(deployment: Deployment, *, is_on: bool) -> None:
    _patch(deployment, network={"stableAddresses": is_on})
    settle(deployment)


def _update(deployment: Deployment, *, surge: bool) -> None:
    pods = deployment.pods()
    _patch(deployment, update={"surge": surge}, podTemplate={"annotations": {"updated": str(time.time())}})
    _wait_replaced(deployment, pods)


def _delete_master(deployment: Deployment) -> None:
    _delete(deployment, [deployment.master_of(0)])


def _delete_all(deployment: Deployment) -> None:
    _delete(deployment, deployment.pods())


def _reshard(deployment: Deployment, *, change: int) -> None:
    shards = deployment.resource()["spec"]["shards"] + change
    _patch(deployment, shards=shards)
    deployment.wait_shards(shards)
    settle(deployment)


def _kill_master(deployment: Deployment) -> None:
    def restarts() -> int:
        pods = deployment.pods()
        return sum(one["restartCount"] for pod in pods for one in pod["status"].get("containerStatuses", ()))

    before = restarts()
    deployment.kill_master(0, TIMEOUT_S)
    deployment.wait_until(lambda: restarts() != before, TIMEOUT_S, "the container restarts")
    settle(deployment)


def _hibernate(deployment: Deployment) -> None:
    _patch(deployment, hibernate=True)
    deployment.wait_until(lambda: deployment.condition("Hibernated") == "True", TIMEOUT_S, "hibernation")
    _patch(deployment, hibernate=False)
    settle(deployment)


def _delete(deployment: Deployment, pods: list[dict[str, Any]]) -> None:
    names = [pod["metadata"]["name"] for pod in pods]
    deployment.platform.kubectl("delete", "pod", "-n", deployment.namespace, "--wait=false", *names)
    _wait_replaced(deployment, pods)


def _wait_replaced(deployment: Deployment, pods: list[dict[str, Any]]) -> None:
    old = {pod["metadata"]["uid"] for pod in pods}
    deployment.wait_until(
        lambda: old.isdisjoint(pod["metadata"]["uid"] for pod in deployment.pods()),
        TIMEOUT_S,
        f"the Pods of {deployment.name} are replaced",
    )
    settle(deployment)


def _patch(deployment: Deployment, **spec: Any) -> None:
    resource = (KIND, deployment.name, "-n", deployment.namespace)
    deployment.platform.kubectl("patch", *resource, "--type=merge", "-p", json.dumps({"spec": spec}))


EVENTS: Final = {
    one.name: one
    for one in (
        # First, because later events move members off the node that loses power.
        Event("power-cut", cut_power, is_outage=True, needs_real_nodes=True, setting=masters_on_one_node),
        Event("rolling-update", partial(_update, surge=False)),
        Event("surge-update", partial(_update, surge=True)),
        Event("deleted-pod", _delete_master),
        Event("scale-out", partial(_reshard, change=1), needs_shards=True),
        Event("scale-in", partial(_reshard, change=-1), needs_shards=True),
        Event("killed-master", _kill_master, is_outage=True),
        Event("hibernation", _hibernate, is_outage=True),
        Event("all-pods-deleted", _delete_all, is_outage=True),
        Event("switch-off", partial(_set_stable_addresses, is_on=False), needs_shards=True),
        Event("switch-on", partial(_set_stable_addresses, is_on=True), needs_shards=True),
    )
}
