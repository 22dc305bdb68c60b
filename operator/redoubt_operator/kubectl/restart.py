"""`kubectl redoubt restart`: replace all Pods in a rolling update, and wait for its end.

Like `kubectl rollout restart`, the command sets an annotation in the Pod template, which changes the
revision. It needs `get` and `patch` on RedoubtClusters.
"""

import asyncio
import math
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CLUSTERS, Json
from redoubt_operator.kubectl.clusters import read_cluster
from redoubt_operator.kubectl.operations import Outcome
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import ANNOTATION_PAUSED

RESTARTED_AT: Final = "kubectl.kubernetes.io/restartedAt"
# The duration grows with the data and the members. The operator reports an update that has halted.
RESTART_TIMEOUT_S: Final = math.inf
POLL_INTERVAL_S: Final = 1.0


async def restart(
    kube: Kube, namespace: str, name: str, timeout_s: float | None, report: Callable[[str], None]
) -> Outcome:
    """Request a restart, and wait unless `timeout_s` is None. Raises ApiError and NoSuchCluster."""
    if obstacle := _obstacle(await read_cluster(kube, namespace, name)):
        return Outcome(f"cannot restart {name}: {obstacle}", False)
    annotations = {RESTARTED_AT: datetime.now(UTC).isoformat(timespec="milliseconds")}
    await kube.merge_patch(CLUSTERS, namespace, name, {"spec": {"podTemplate": {"annotations": annotations}}})
    if timeout_s is None:
        return Outcome(f"Requested a restart of {name}.", True)
    until_s, progress = time.monotonic() + timeout_s, "The operator has not responded."
    while time.monotonic() < until_s:
        manifest = await read_cluster(kube, namespace, name)
        status = manifest.get("status") or {}
        if status.get("observedGeneration") == manifest["metadata"]["generation"]:
            if outcome := _outcome(name, manifest):
                return outcome
            if (current := _progress(status)) != progress:
                report(progress := current)
        await asyncio.sleep(POLL_INTERVAL_S)
    return Outcome(
        f"the restart of {name} is unfinished after {timeout_s:g} s, and stays requested. {progress}", False
    )


def _obstacle(manifest: Json) -> str:
    status = manifest.get("status") or {}
    phase, reasons = status.get("phase"), [one["reason"] for one in status.get("blockers") or ()]
    if (manifest["metadata"].get("annotations") or {}).get(ANNOTATION_PAUSED) == "true":
        return "reconciliation is paused. Run `kubectl redoubt resume`"
    if phase == "Invalid" or BlockerReason.INVALID_SPEC in reasons:
        return "the spec is invalid. Run `kubectl redoubt why`"
    if phase in ("Hibernating", "Hibernated"):
        return "the cluster is hibernated, and gets new Pods when it resumes"
    return ""


def _outcome(name: str, manifest: Json) -> Outcome | None:
    """Return the result of the restart, or None while it is in progress."""
    status = manifest["status"]
    halts = (
        one["evidence"] for one in status.get("blockers") or () if one["reason"] == BlockerReason.ROLL_HALTED
    )
    if cause := _obstacle(manifest) or next(halts, ""):
        return Outcome(f"the restart of {name} has halted: {cause}", False)
    conditions = {one["type"]: one for one in status.get("conditions") or ()}
    reconciling = conditions.get("Reconciling", {})
    if reconciling.get("reason") == "MaintenancePending":
        return Outcome(reconciling["message"], True)
    return Outcome(f"Restarted all Pods of {name}.", True) if reconciling.get("reason") == "Settled" else None


def _progress(status: Json) -> str:
    is_skipped = (status.get("surge") or {}).get("skipped")
    return str(status.get("message", "")) + (
        " There is no room for additional members." if is_skipped else ""
    )
