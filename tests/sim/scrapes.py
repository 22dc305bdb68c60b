"""The operator's scrapes in the simulation. The real code renders and parses the metrics."""

from __future__ import annotations

from typing import Final

from redoubt.reports import metrics
from redoubt_operator.model.observation import NOT_SCRAPED, Pod, Seen, Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.observe.samples import SERIES, History, read_series
from testbed.simulator.world import World

INTERVAL_S: Final = 5


class Scrapes:
    """The samples that one operator process has collected."""

    def __init__(self, world: World) -> None:
        self.world = world
        self._histories: dict[str, History] = {}

    def sample_of(self, pod: Pod) -> Seen[Sample]:
        """Return the latest sample of a member that has just answered. Scrape the member if that is due."""
        history, now_s = self._histories.setdefault(pod.uid, History()), self.world.now_ms / 1000
        latest, host = history.sample(), self.world.hosts.get(pod.ip)
        is_due = latest is None or now_s >= latest.taken_at_s + INTERVAL_S
        if is_due and host is not None and host.node is not None and not host.is_frozen:
            history.add(now_s, read_series("".join(metrics.render(host.node.state, set(SERIES)))))
        return history.sample() or Unknown(NOT_SCRAPED, now_s)
