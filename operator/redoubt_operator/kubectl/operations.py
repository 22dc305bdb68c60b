"""`kubectl redoubt switchover` and `rebalance`: request an operation by annotation and wait for it.

The annotation includes a unique token, so that the same operation can be requested again. The operator copies
the request to the status, together with the result. The commands need `get` and `patch` on RedoubtClusters.
"""

import asyncio
import time
from dataclasses import dataclass
from typing import Any, Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CLUSTERS
from redoubt_operator.model.names import ANNOTATION_REBALANCE, ANNOTATION_SWITCHOVER
from redoubt_operator.plan.failover.switchover import ACCEPTED

POLL_INTERVAL_S: Final = 0.2
# The operator responds within two reconciles, and abandons a switchover after a minute.
RESULT_TIMEOUT_S: Final = 90.0
BAD_RESULTS: Final = frozenset({"Refused", "Failed"})


class Refused(Exception):
    """A command could not be carried out. The message says why."""


@dataclass(frozen=True, slots=True)
class Operation:
    """The annotation to set, and the status field in which the result appears."""

    annotation: str
    request: str
    row: str


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of an operation, with a message for the user."""

    text: str
    is_success: bool
    details: tuple[str, ...] = ()  # Further lines after a success.


def switchover(where: str, token: str) -> Operation:
    """Return a switchover request for `<shard>` or `<shard>/<pod>`."""
    return Operation(ANNOTATION_SWITCHOVER, f"{where} {token}", "lastSwitchover")


def rebalance(token: str) -> Operation:
    """Return a request to rebalance slots by memory usage and load."""
    return Operation(ANNOTATION_REBALANCE, token, "lastRebalance")


async def submit(
    kube: Kube, namespace: str, name: str, operation: Operation, limit_s: float = RESULT_TIMEOUT_S
) -> Outcome:
    """Request an operation, and wait up to `limit_s` for its result. Raises ApiError."""
    patch = {"metadata": {"annotations": {operation.annotation: operation.request}}}
    await kube.merge_patch(CLUSTERS, namespace, name, patch)
    until_s = time.monotonic() + limit_s
    row: dict[str, Any] = {}
    while time.monotonic() < until_s:
        manifest = await kube.get(CLUSTERS, namespace, name) or {}
        row = (manifest.get("status") or {}).get(operation.row) or {}
        if row.get("request") == operation.request and row.get("result") != ACCEPTED:
            result = str(row.get("result"))
            return Outcome(f"{result}: {row.get('message', '')}", result not in BAD_RESULTS)
        await asyncio.sleep(POLL_INTERVAL_S)
    if row.get("request") == operation.request:
        text = f"{row.get('result')}: {row.get('message', '')} The operator continues in the background."
        return Outcome(text, True)
    return Outcome(
        "no response from the operator. Check that it is running and the cluster is not paused", False
    )
