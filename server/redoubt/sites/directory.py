"""Exchanges reports between the masters of one site, over the cluster bus.

A master broadcasts its report at each change, and repeats it for nodes that missed it. The reports spread the
term, tell any node which master has a shard, and let each master evaluate conditions about the whole site.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.wire import messages
from redoubt.sites.messages import (
    BadMessage,
    Copy,
    Report,
    decode,
    encode,
)
from redoubt.sites.site import Site

log = logging.getLogger("redoubt")

REPEAT_MS: Final = 1_000
# A report that was not repeated for this long says nothing about the present.
FRESH_MS: Final = 3 * REPEAT_MS


class Directory:
    """The latest report of each master."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.own: Report | None = None
        self._sent_ms = 0
        self._reports: dict[str, Report] = {}
        self._heard_ms: dict[str, int] = {}
        # Masters repeat their reports every second, and an unchanged report needs no conversion.
        self._own_bytes = b""
        self._heard_bytes: dict[str, bytes] = {}

    def publish(self, report: Report | None) -> None:
        """Broadcast this node's report if it has changed or is due. A replica has none."""
        now_ms, bus = self.site.state.now_ms, self.site.cluster.bus
        is_due = report != self.own or now_ms - self._sent_ms >= REPEAT_MS
        if report is not None and report != self.own:
            self._own_bytes = encode(report)
        self.own = report
        if report is not None and is_due:
            self._sent_ms = now_ms
            message = bus.header(messages.MODULE)
            message.payload = self._own_bytes
            bus.broadcast(message, now_ms)

    def heard(self, node_id: str, data: bytes) -> None:
        """Store another master's report, and learn its term."""
        site = self.site
        try:
            report = (
                self._reports[node_id] if self._heard_bytes.get(node_id) == data else decode(Report, data)
            )
        except BadMessage as error:
            log.warning("Ignoring the site report of node %s: %s", node_id, error)
            return
        if report.site != site.name:
            return  # One of the two nodes has left the group.
        self._reports[node_id], self._heard_bytes[node_id] = report, data
        self._heard_ms[node_id] = site.state.now_ms
        master = site.topology.myself.master
        is_own_master = master is not None and master.node_id == node_id
        if is_own_master and report.term and site.term and report.term.group != site.term.group:
            site.adopt(report.term)
        else:
            site.learn(report.term)

    def forget_removed(self) -> None:
        """Drop the reports of nodes that have left the cluster."""
        for node_id in [one for one in self._reports if one not in self.site.topology.nodes]:
            del self._reports[node_id], self._heard_ms[node_id], self._heard_bytes[node_id]

    def others(self) -> list[tuple[ClusterNode, Report]]:
        """Return the reports of the other shards' masters, including masters that are down."""
        topology = self.site.topology
        return [
            (node, report)
            for node_id, report in self._reports.items()
            if (node := topology.find(node_id)) is not None
            and node.is_master
            and node.shard_id != topology.myself.shard_id
        ]

    def everyone(self) -> list[tuple[ClusterNode, Report]]:
        """Return the reports of all shards."""
        return self.others() + ([] if self.own is None else [(self.site.topology.myself, self.own)])

    def copies(self) -> tuple[Copy, ...]:
        """Return what the current masters of this site hold."""
        nodes = [self.site.topology.find(one) for one in self._reports]
        reports = [self.report_of(one) for one in nodes if one and one.is_master and self.is_fresh(one)]
        return tuple(one.copy for one in (*reports, self.own) if one and one.copy)

    def report_of(self, node: ClusterNode) -> Report | None:
        return self._reports.get(node.node_id)

    def is_fresh(self, node: ClusterNode) -> bool:
        """Return whether a node's report is recent."""
        age_ms = self.site.state.now_ms - self._heard_ms.get(node.node_id, 0)
        return node is self.site.topology.myself or age_ms <= FRESH_MS

    def master_of(self, shard: int) -> ClusterNode | None:
        """Return the other node that is the master of a shard, if there is one."""
        nodes = [
            self.site.topology.find(one) for one, report in self._reports.items() if report.shard == shard
        ]
        masters = [node for node in nodes if node is not None and node.is_master and self.is_fresh(node)]
        return max(masters, key=lambda node: (node.config_epoch, node.node_id), default=None)
