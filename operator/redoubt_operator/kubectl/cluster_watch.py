"""`kubectl redoubt status CLUSTER --watch`: the live status page with a slot map.

On a terminal, the page is redrawn in place, and its last state remains after exit. A pipe or a dumb terminal
gets a new timestamped page whenever the cluster, its users or its backups change. The command keeps retrying
an unreachable API server, because that outage may be what the user is investigating.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from typing import Any, Final

from rich.console import Console
from rich.text import Text

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kubectl.cluster_page import page
from redoubt_operator.kubectl.cluster_snapshot import ClusterSnapshot, read_snapshot, snapshot_of
from redoubt_operator.kubectl.clusters import read_cluster
from redoubt_operator.kubectl.live_screen import live_screen, measure, redraw
from redoubt_operator.kubectl.overview.related import read_related_as_user
from redoubt_operator.kubectl.slot_row import slot_lines
from redoubt_operator.kubectl.terminal import print_lines, width_of
from redoubt_operator.model.timestamps import rfc3339

POLL_INTERVAL_S: Final = 1.0
# Each scrape goes through the API server, and a cluster may have hundreds of Pods.
SCRAPE_INTERVAL_S: Final = 5.0
# A list can return thousands of backups, and the users of all namespaces.
LIST_INTERVAL_S: Final = 10.0


async def watch_cluster(
    kube: Kube, namespace: str, name: str, console: Console, every_s: float = POLL_INTERVAL_S
) -> None:
    """Show a cluster until interrupted. Raises ApiError, or NoSuchCluster if it is missing or deleted."""
    snapshot = await read_snapshot(kube, namespace, name)
    if console.is_terminal and not console.is_dumb_terminal:
        await _redraw(_updates(kube, snapshot, every_s), snapshot, console)
    else:
        await _append(_updates(kube, snapshot, every_s), console)


@dataclass(frozen=True, slots=True)
class _Update:
    """The latest snapshot, and the error that prevented a newer one, if any."""

    snapshot: ClusterSnapshot
    problem: str = ""


async def _updates(kube: Kube, snapshot: ClusterSnapshot, every_s: float) -> AsyncIterator[_Update]:
    """Yield the initial snapshot, and then an update every `every_s` seconds."""
    metadata = snapshot.manifest["metadata"]
    asked_s = listed_s = time.monotonic()
    problem = ""
    while True:
        yield _Update(snapshot, problem)
        await asyncio.sleep(every_s)
        try:
            manifest = await read_cluster(kube, metadata["namespace"], metadata["name"])
        except ApiError as error:
            if not error.is_transient:
                raise
            problem = f"{rfc3339(time.time())}: API server request failed, retrying: {error.message}"
            continue
        problem = ""
        if manifest != snapshot.manifest or time.monotonic() - asked_s >= SCRAPE_INTERVAL_S:
            snapshot = replace(await snapshot_of(kube, manifest), related=snapshot.related)
            asked_s = time.monotonic()
        if time.monotonic() - listed_s >= LIST_INTERVAL_S:
            snapshot = replace(snapshot, related=await read_related_as_user(kube, manifest))
            listed_s = time.monotonic()


async def _redraw(updates: AsyncIterator[_Update], snapshot: ClusterSnapshot, console: Console) -> None:
    try:
        with live_screen(console):
            async for one in updates:
                snapshot = one.snapshot
                measure(console)
                problem = [Text(one.problem, style="yellow")] if one.problem else []
                redraw(console, [*problem, *live_page(snapshot, console.width)])
    finally:
        print_lines(console, live_page(snapshot, console.width))


async def _append(updates: AsyncIterator[_Update], console: Console) -> None:
    shown: tuple[Any, ...] = ()
    had_problem = False
    async for one in updates:
        manifest, related = one.snapshot.manifest, one.snapshot.related
        state = (
            manifest["metadata"].get("generation"),
            manifest.get("status"),
            one.snapshot.staleness,
            related,
        )
        if state != shown:
            head = [Text(""), Text(rfc3339(time.time()))]
            print_lines(console, [*head[0 if shown else 1 :], *live_page(one.snapshot, width_of(console))])
            shown = state
        if one.problem and not had_problem:
            sys.stderr.write(f"{one.problem}\n")
        had_problem = bool(one.problem)


def live_page(snapshot: ClusterSnapshot, width: int | None) -> list[Text]:
    """Render the status page with the slot map below the phase and the message."""
    lines = page(snapshot, width)
    head = 3 if snapshot.staleness.warning else 2
    return [*lines[:head], *slot_lines(snapshot.manifest.get("status") or {}, width), *lines[head:]]
