"""`kubectl redoubt switchover` and `rebalance`: request an operation by annotation and wait for it.

The annotation includes a unique token, so that the same operation can be requested again. The operator copies
the request to the status, together with the result. The commands need `get` and `patch` on RedoubtClusters.

The annotation and the status each hold one request. A command therefore waits until the previous request has
its result, and then writes its own by compare-and-set. The operator may replace that result before the
previous command has read it, so the same patch copies the result to a second annotation.
"""

import asyncio
import json
import time
from dataclasses import dataclass
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLUSTERS, Json
from redoubt_operator.model.names import ANNOTATION_REBALANCE, ANNOTATION_SWITCHOVER
from redoubt_operator.plan.core import origin
from redoubt_operator.plan.failover.switchover import ACCEPTED

POLL_INTERVAL_S: Final = 0.2
# The operator responds within two reconciles, and abandons a switchover after a minute.
RESULT_TIMEOUT_S: Final = 90.0
BAD_RESULTS: Final = frozenset({"Refused", "Failed"})
# A command finds its result unless this many later requests are submitted between two of its polls.
RESULTS_KEPT_MAX: Final = 8
RESULT_FIELDS: Final = ("request", "result", "message")


class Refused(Exception):
    """A command could not be carried out. The message says why."""


@dataclass(frozen=True, slots=True)
class Operation:
    """The annotation to set, and the status field in which the result appears."""

    annotation: str
    request: str
    row: str

    @property
    def results_annotation(self) -> str:
        """The annotation that holds the results of earlier requests, as a JSON list."""
        return f"{self.annotation}-results"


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
    """Request an operation and wait for its result. Raises ApiError.

    `limit_s` applies to the result, and separately to each request that goes first.
    """
    if failure := await _write_in_turn(kube, namespace, name, operation, limit_s):
        return Outcome(failure, False)
    until_s = time.monotonic() + limit_s
    row: Json = {}
    while time.monotonic() < until_s:
        manifest = await kube.request("GET", CLUSTERS, namespace, name)
        rows = (one for one in _results(manifest, operation) if _is_same(one["request"], operation.request))
        row = next(rows, {})
        if row and row["result"] != ACCEPTED:
            return Outcome(f"{row['result']}: {row['message']}", row["result"] not in BAD_RESULTS)
        if not row and not _is_same(_annotation(manifest, operation.annotation), operation.request):
            # The operator may have carried out the request, and a repeated switchover would undo the first.
            text = (
                f"another client changed the annotation {operation.annotation}, so the result is unknown. "
                "Run `kubectl redoubt status` before you repeat the request"
            )
            return Outcome(text, False)
        await asyncio.sleep(POLL_INTERVAL_S)
    if row:
        return Outcome(f"{row['result']}: {row['message']} The operator continues in the background.", True)
    return Outcome(
        "no response from the operator. Check that it is running and the cluster is not paused", False
    )


async def _write_in_turn(kube: Kube, namespace: str, name: str, operation: Operation, limit_s: float) -> str:
    """Write the request once no other request is pending. Return why that failed, or ""."""
    ahead, until_s = "", time.monotonic() + limit_s
    while True:
        manifest = await kube.request("GET", CLUSTERS, namespace, name)
        latest = _annotation(manifest, operation.annotation)
        known = (latest, *(one["request"] for one in _results(manifest, operation)))
        if any(_is_same(one, operation.request) for one in known):
            return ""  # The transport has repeated a patch whose response was lost.
        pending = _pending_request(manifest, operation)
        if not pending and await _compare_and_set(kube, manifest, operation):
            return ""
        if latest != ahead:
            ahead, until_s = latest, time.monotonic() + limit_s
        if time.monotonic() >= until_s:
            break
        await asyncio.sleep(POLL_INTERVAL_S)
    if not pending:
        return f"the request was not submitted, because RedoubtCluster {name} keeps changing. Try again"
    return (
        f"the request was not submitted, because the earlier request {pending!r} has not finished. "
        f"Run `kubectl redoubt why`, or remove the annotation {operation.annotation} to stop waiting for it"
    )


async def _compare_and_set(kube: Kube, manifest: Json, operation: Operation) -> bool:
    """Write the request. Return False if the resource has changed since it was read."""
    metadata = manifest["metadata"]
    annotations = {operation.annotation: operation.request}
    if finished := [one for one in _results(manifest, operation) if one["result"] != ACCEPTED]:
        annotations[operation.results_annotation] = json.dumps(finished[:RESULTS_KEPT_MAX])
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"], "annotations": annotations}}
    try:
        await kube.merge_patch(CLUSTERS, metadata["namespace"], metadata["name"], patch)
    except ApiError as error:
        if error.is_conflict:
            return False
        raise
    return True


def _pending_request(manifest: Json, operation: Operation) -> str:
    """Return the annotation if the operator has yet to start or finish that request, or ""."""
    request, status = _annotation(manifest, operation.annotation), manifest.get("status") or {}
    row = status.get(operation.row) or {}
    if _is_same(row.get("request", ""), request):
        return request if row.get("result") == ACCEPTED else ""
    # A restored copy never answers the request that it has inherited.
    inherited = (status.get(origin.FIELD) or {}).get(origin.INHERITED_FIELD) or {}
    return "" if _is_same(inherited.get(operation.annotation, ""), request) else request


def _results(manifest: Json, operation: Operation) -> list[Json]:
    """Return the row in the status and the results of earlier requests, newest first."""
    try:
        earlier = json.loads(_annotation(manifest, operation.results_annotation))
    except ValueError, RecursionError:
        earlier = []
    rows = [
        (manifest.get("status") or {}).get(operation.row),
        *(earlier if isinstance(earlier, list) else ()),
    ]
    return [
        {name: str(one.get(name, "")) for name in RESULT_FIELDS}
        for one in rows
        if isinstance(one, dict) and one.get("request")
    ]


def _annotation(manifest: Json, name: str) -> str:
    return str((manifest["metadata"].get("annotations") or {}).get(name, "")).strip()


def _is_same(request: str, other: str) -> bool:
    """Compare two requests as far as the status repeats them."""
    return request[: origin.REQUEST_LENGTH_MAX] == other[: origin.REQUEST_LENGTH_MAX]
