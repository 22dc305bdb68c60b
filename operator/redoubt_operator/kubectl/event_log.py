"""`kubectl redoubt events`: the Events of a cluster and its Pods as a table.

TIME                  TYPE     REASON         OBJECT     MESSAGE
2026-01-31T12:00:00Z  Warning  BackOff        cache-0-1  Back-off restarting failed container (12 times)
2026-01-31T12:00:03Z  Normal   MasterChanged  cache      The master of shard 0 changed from ...
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from rich.console import Console
from rich.text import Text

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.events import ClusterEvent, list_events
from redoubt_operator.kubectl.clusters import read_cluster
from redoubt_operator.kubectl.table import Column, Row, hidden_columns_line, lay_out
from redoubt_operator.kubectl.terminal import print_lines, width_of
from redoubt_operator.kubectl.untrusted_text import readable
from redoubt_operator.model.names import pod_name
from redoubt_operator.model.timestamps import rfc3339

FOLLOW_EVERY_S: Final = 2.0


async def read_events(kube: Kube, namespace: str, cluster: str) -> list[ClusterEvent]:
    """Return a cluster's Events without control characters, oldest first. Raises ApiError."""
    return [
        replace(
            one,
            reason=readable(one.reason),
            object_name=readable(one.object_name),
            message=readable(one.message),
        )
        for one in await list_events(kube, namespace, cluster)
    ]


def _columns(cluster: str) -> tuple[Column, ...]:
    """Return columns that fit typical values, so that later rows align with earlier rows."""
    return (
        Column("TIME", shorten=lambda at: at.partition("T")[2]),
        Column("TYPE", width_min=len("Warning")),
        Column("REASON", width_min=len("ContainerRestarted"), hide_order=1),
        Column("OBJECT", width_min=len(pod_name(cluster, 0, 0))),
        Column("MESSAGE", wraps=True),
    )


def event_lines(
    events: Iterable[ClusterEvent], cluster: str, width: int | None, *, has_head: bool = True
) -> list[Text]:
    """Render Events as a table. Without the header, the rows continue an earlier table."""
    rows = [
        Row(
            [rfc3339(one.at_s), one.kind, one.reason, one.object_name, one.text],
            "yellow" if one.kind == "Warning" else "",
        )
        for one in events
    ]
    table = lay_out(_columns(cluster), rows, width)
    return [*table.lines, *hidden_columns_line(table, width)] if has_head else table.lines[1:]


async def show_events(
    kube: Kube, namespace: str, cluster: str, console: Console, follow_every_s: float | None = None
) -> None:
    """Print the Events. With `follow_every_s`, keep printing new Events until interrupted.

    Raises ApiError, or NoSuchCluster if there is neither a cluster nor an Event with this name.
    """
    events = await read_events(kube, namespace, cluster)
    if not events:
        await read_cluster(kube, namespace, cluster)
        sys.stderr.write(f"No Events found for {cluster}. By default, Events expire after one hour.\n")
    has_head = False
    known: frozenset[ClusterEvent] = frozenset()
    while True:
        new = [one for one in events if one not in known]
        if new:
            print_lines(console, event_lines(new, cluster, width_of(console), has_head=not has_head))
            has_head = True
        if follow_every_s is None:
            return
        known |= frozenset(events)
        await asyncio.sleep(follow_every_s)
        events = await _read_again(kube, namespace, cluster)


async def _read_again(kube: Kube, namespace: str, cluster: str) -> list[ClusterEvent]:
    """Read the Events. After a transient error, print a warning and return none."""
    try:
        return await read_events(kube, namespace, cluster)
    except ApiError as error:
        if not error.is_transient:
            raise
        sys.stderr.write(f"API server request failed, retrying: {error.message}\n")
        return []
