"""`kubectl redoubt top --users`: the ACL users of one or more clusters, the busiest first.

    USER                  CLIENTS  COMMANDS/S   CPU   IN/S  OUT/S  ERRORS/S  DENIALS/S  THROTTLED
    redoubtuser.web.shop      120       60000  310m  2.1Mi   48Mi         0          0        82%

The values are sums over all Pods, except that THROTTLED is the share of time on the most throttled Pod.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from rich.text import Text

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.cluster_snapshot import scrape_texts
from redoubt_operator.kubectl.table import Column, Row, hidden_columns_line, lay_out
from redoubt_operator.observe.user_usage import USER_FIELDS, Usage, read_usage

clock: Final = time.monotonic

COLUMNS: Final = (
    Column("CLUSTER", hide_order=1),
    Column("USER"),
    Column("CLIENTS", is_right=True, hide_order=2),
    Column("COMMANDS/S", is_right=True),
    Column("CPU", is_right=True),
    Column("IN/S", is_right=True, hide_order=4),
    Column("OUT/S", is_right=True, hide_order=3),
    Column("ERRORS/S", is_right=True, hide_order=5),
    Column("DENIALS/S", is_right=True, hide_order=6),
    Column("THROTTLED", is_right=True),
)
USER_SORT_KEYS: Final = {
    "commands": ("commands",),
    "clients": ("connections",),
    "cpu": ("cpu",),
    "bandwidth": ("input", "output"),
    "throttled": ("throttled",),
}
"""The keys for `--sort`, each with the fields that it adds up."""


@dataclass(frozen=True, slots=True)
class UserRates:
    """The connections and the rates per second by cluster and user, and the Pods without user metrics."""

    users: dict[tuple[str, str], dict[str, float]] = field(default_factory=dict)
    unscraped: list[str] = field(default_factory=list)


class UserScraper:
    """Scrapes the members of clusters repeatedly, and compares each scrape with the previous one."""

    def __init__(self, kube: Kube, read: Callable[[], Awaitable[list[Json]]]) -> None:
        """`read` returns the current RedoubtClusters."""
        self._kube = kube
        self._read = read
        self._previous: dict[tuple[str, str], tuple[float, Usage]] = {}

    async def scrape(self) -> UserRates:
        """Scrape all members once. Raises ApiError or NoSuchCluster."""
        manifests = await self._read()
        scrapes = await asyncio.gather(*(scrape_texts(self._kube, one, USER_FIELDS) for one in manifests))
        now_s, rates = clock(), UserRates()
        for manifest, texts in zip(manifests, scrapes, strict=True):
            cluster = f"{manifest['metadata']['namespace']}/{manifest['metadata']['name']}"
            for pod, text in texts.items():
                if "redoubt_user_" in text:
                    self._add(rates, cluster, pod, read_usage(text), now_s)
                else:
                    rates.unscraped.append(pod)
        return rates

    def _add(self, rates: UserRates, cluster: str, pod: str, usage: Usage, now_s: float) -> None:
        before_s, before = self._previous.get((cluster, pod), (now_s, {}))
        self._previous[cluster, pod] = (now_s, usage)
        for user, fields in usage.items():
            total = rates.users.setdefault((cluster, user), defaultdict(float))
            total["connections"] += fields.get("connections", 0.0)
            for name in fields.keys() - {"connections"} if now_s > before_s else ():
                # A counter decreases when its server restarts.
                rate = max(fields[name] - before.get(user, {}).get(name, 0.0), 0.0) / (now_s - before_s)
                total[name] = max(total[name], min(rate, 1.0)) if name == "throttled" else total[name] + rate


def user_table(rates: UserRates, order: str, width: int | None) -> list[Text]:
    """Render the sorted users. The cluster column appears only for several clusters."""
    fields = USER_SORT_KEYS[order]
    users = sorted(rates.users.items(), key=lambda one: (-sum(one[1][name] for name in fields), one[0]))
    first = 0 if len({cluster for cluster, _ in rates.users}) > 1 else 1
    rows = [Row([*key, *_cells(one)][first:], "yellow" if one["throttled"] else "") for key, one in users]
    laid = lay_out(COLUMNS[first:], rows, width)
    lines = [*laid.lines, *hidden_columns_line(laid, width)]
    if rates.unscraped:
        lines.append(Text(f"No user metrics from {', '.join(rates.unscraped)}.", "yellow"))
    return lines


def _cells(rates: Mapping[str, float]) -> list[str]:
    return [
        f"{rates['connections']:.0f}",
        f"{rates['commands']:.0f}",
        f"{1000 * rates['cpu']:.0f}m",
        _size(rates["input"]),
        _size(rates["output"]),
        f"{rates['errors']:.0f}",
        f"{rates['denials']:.0f}",
        f"{rates['throttled']:.0%}",
    ]


def _size(size_bytes: float) -> str:
    return f"{size_bytes / (1 << 20):.1f}Mi" if size_bytes >= 1 << 20 else f"{size_bytes / 1024:.0f}Ki"
