"""`kubectl redoubt pause` and `resume`: stop and restart the reconciliation of one cluster.

Flux removes the fields of every field manager whose name starts with `kubectl`. The annotation therefore has
its own manager. The commands need `get` and `patch` on RedoubtClusters.
"""

import asyncio
import time
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CLUSTERS
from redoubt_operator.kubectl.clusters import read_cluster
from redoubt_operator.kubectl.operations import POLL_INTERVAL_S, Outcome
from redoubt_operator.model.conditions import Paused
from redoubt_operator.model.names import ANNOTATION_PAUSED
from redoubt_operator.observe.projection import is_condition_true

PAUSE_MANAGER: Final = "redoubt-pause"


async def set_paused(
    kube: Kube, namespace: str, name: str, timeout_s: float | None, *, is_paused: bool
) -> Outcome:
    """Pause or resume, and wait for the operator unless `timeout_s` is None."""
    uid = (await read_cluster(kube, namespace, name))["metadata"]["uid"]
    if is_paused:
        # Unlike a merge patch, an apply also claims an annotation that kubectl has already set.
        metadata = {"name": name, "uid": uid, "annotations": {ANNOTATION_PAUSED: "true"}}
        await kube.request(
            "PATCH",
            CLUSTERS,
            namespace,
            name,
            query=[("fieldManager", PAUSE_MANAGER), ("force", "true")],
            body={"apiVersion": CLUSTERS.api_version, "kind": CLUSTERS.kind, "metadata": metadata},
            content_type="application/apply-patch+yaml",
        )
    else:
        await kube.merge_patch(
            CLUSTERS, namespace, name, {"metadata": {"annotations": {ANNOTATION_PAUSED: None}}}
        )
    request = f"request to {'pause' if is_paused else 'resume'} {name}"
    if timeout_s is None:
        return Outcome(f"Submitted the {request}.", True)
    until_s = time.monotonic() + timeout_s
    while is_condition_true(await read_cluster(kube, namespace, name), Paused.name) != is_paused:
        if time.monotonic() >= until_s:
            return Outcome(f"the operator has not confirmed the {request}. Check that it is running", False)
        await asyncio.sleep(POLL_INTERVAL_S)
    if is_paused:
        return Outcome(
            f"Paused {name}. The operator repairs nothing until you run `kubectl redoubt resume`.", True
        )
    return Outcome(f"Resumed {name}.", True)
