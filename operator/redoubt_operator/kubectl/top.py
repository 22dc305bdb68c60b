"""`kubectl redoubt top`: the members of one or more clusters, the busiest first.

    POD        ROLE     COMMANDS/S  CLIENTS  MEMORY        MEM%  KEYS     HITS  EVICTED/S     LAG
    cache-0-0  master        48210      102  38Mi/51Mi      74%  180,412   97%          0
    cache-1-0  master        11873       40  21Mi/51Mi      41%   90,118   99%          0
    cache-0-1  replica           4        1  38Mi/51Mi      74%  180,412                       120 B

Rates are measured between two scrapes a second apart, or over the recent refreshes with `--watch`. Pods are
scraped through the API server. A Pod that does not respond is listed last, without metrics.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from rich.console import Console
from rich.text import Text

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.cluster_page import MIB
from redoubt_operator.kubectl.cluster_snapshot import ClusterSnapshot, scrape_members
from redoubt_operator.kubectl.live_screen import live_screen, measure, redraw
from redoubt_operator.kubectl.table import Column, Row, hidden_columns_line, lay_out
from redoubt_operator.kubectl.terminal import print_lines, width_of
from redoubt_operator.model.observation import Role
from redoubt_operator.model.sample import Sample
from redoubt_operator.observe.samples import OFFSET, History

clock: Final = time.monotonic
APART_S: Final = 1.0
EVERY_S: Final = 2.0

COLUMNS: Final = (
    Column("NAMESPACE", hide_order=1),
    Column("POD"),
    Column("ROLE", hide_order=3),
    Column("COMMANDS/S", is_right=True),
    Column("CLIENTS", is_right=True, hide_order=2),
    Column("MEMORY", is_right=True, hide_order=5),
    Column("MEM%", is_right=True),
    Column("KEYS", is_right=True, hide_order=6),
    Column("HITS", is_right=True, hide_order=7),
    Column("EVICTED/S", is_right=True, hide_order=8),
    Column("LAG", is_right=True, hide_order=4),
)
SORT_KEYS: Final[dict[str, Callable[[Sample], float]]] = {
    "commands": lambda sample: sample.commands_per_s,
    "memory": lambda sample: sample.used_memory_bytes,
    "memory-percent": lambda sample: sample.memory_share or 0.0,
    "keys": lambda sample: sample.keys,
    "clients": lambda sample: sample.connected_clients,
    "evicted": lambda sample: sample.evicted_per_s,
    "lag": lambda sample: sample.replica_lag_bytes or 0,
}
"""The keys for `--sort`. The order is always descending."""
EMPTY: Final = Sample(0.0, 0, 0)


@dataclass(frozen=True, slots=True)
class Line:
    """One member's row. `sample` is None if the member did not respond."""

    namespace: str
    pod: str
    role: str
    sample: Sample | None


class Scraper:
    """Scrapes the members of clusters repeatedly, and keeps their history for rates."""

    def __init__(self, kube: Kube, read: Callable[[], Awaitable[list[Json]]]) -> None:
        """`read` returns the current RedoubtClusters."""
        self._kube = kube
        self._read = read
        self._histories: dict[tuple[str, str], History] = defaultdict(History)

    async def scrape(self) -> list[Line]:
        """Scrape all members once. Raises ApiError or NoSuchCluster."""
        snapshots = await asyncio.gather(*(scrape_members(self._kube, one) for one in await self._read()))
        now_s = clock()
        return [line for snapshot in snapshots for line in self._lines(snapshot, now_s)]

    def _lines(self, snapshot: ClusterSnapshot, now_s: float) -> Iterator[Line]:
        namespace = str(snapshot.manifest["metadata"]["namespace"])
        for shard in (snapshot.manifest.get("status") or {}).get("shards") or []:
            written = snapshot.metrics.get(str(shard.get("master")), {}).get(OFFSET)
            for member in shard.get("members") or []:
                pod, role = str(member["pod"]), str(member.get("role", ""))
                metrics = snapshot.metrics.get(pod)
                if not metrics:
                    yield Line(namespace, pod, role, None)
                    continue
                history = self._histories[namespace, pod]
                history.add(now_s, dict(metrics))
                sample = history.sample()
                if sample is not None and role == Role.REPLICA and written is not None:
                    lag = max(0, int(written - metrics.get(OFFSET, written)))
                    sample = replace(sample, replica_lag_bytes=lag)
                yield Line(namespace, pod, role, sample)


async def show_top[T](
    scrape: Callable[[], Awaitable[T]],
    render: Callable[[T, str, int | None], list[Text]],
    console: Console,
    order: str,
    *,
    is_live: bool,
) -> None:
    """Print the table once, or redraw it until interrupted. Raises ApiError or NoSuchCluster."""
    await scrape()
    await asyncio.sleep(APART_S)
    lines = await scrape()
    if is_live and console.is_terminal and not console.is_dumb_terminal:
        with live_screen(console):
            while True:
                measure(console)
                redraw(console, render(lines, order, console.width))
                await asyncio.sleep(EVERY_S)
                lines = await scrape()
    print_lines(console, render(lines, order, width_of(console)))


def table(lines: Sequence[Line], order: str, width: int | None) -> list[Text]:
    """Render the sorted members. The namespace column appears only for several namespaces."""
    read = SORT_KEYS[order]
    known = sorted((one for one in lines if one.sample), key=lambda one: -read(one.sample or EMPTY))
    unscraped = [one for one in lines if one.sample is None]
    rows = [Row(_cells(one), "" if one.sample else "yellow") for one in (*known, *unscraped)]
    first = 0 if len({one.namespace for one in lines}) > 1 else 1
    laid = lay_out(COLUMNS[first:], [replace(row, cells=row.cells[first:]) for row in rows], width)
    return [*laid.lines, *hidden_columns_line(laid, width)]


def _cells(line: Line) -> list[str]:
    head, sample = [line.namespace, line.pod, line.role], line.sample
    if sample is None:
        return [*head, "no metrics", *[""] * (len(COLUMNS) - len(head) - 1)]
    limit, share = sample.maxmemory_bytes, sample.memory_share
    return [
        *head,
        f"{sample.commands_per_s:.0f}",
        str(sample.connected_clients),
        f"{sample.used_memory_bytes / MIB:.0f}Mi" + (f"/{limit / MIB:.0f}Mi" if limit else ""),
        "" if share is None else f"{share:.0%}",
        f"{sample.keys:,}",
        "" if sample.hit_ratio is None else f"{sample.hit_ratio:.0%}",
        f"{sample.evicted_per_s:.0f}",
        "" if sample.replica_lag_bytes is None else f"{sample.replica_lag_bytes:,} B",
    ]
