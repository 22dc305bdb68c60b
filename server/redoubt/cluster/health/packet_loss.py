"""Measure the packet loss between this node and each of its peers.

The evidence is the kernel's count of retransmitted TCP segments. A peer's kernel acknowledges segments even
while its process is overloaded, throttled or frozen, so only the network causes that symptom.

A healthy node reads only the counters of its links within the shard. After a loss there, the node also reads
those of other members, of clients and of the operator, which show at which end the fault is.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.health.windows import WINDOW_MS, WINDOWS_KEPT, Windows
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.interfaces import Link
from redoubt.state.server import ServerState

MEMBER: Final = "member"
CLIENT: Final = "client"
OPERATOR: Final = "operator"

# A window is lossy if a tenth of its segments were lost. Congestion loses far fewer.
LOSSY_DIVISOR: Final = 10
LOSSY_WINDOWS_MIN: Final = 2
# A lossy path can deliver fewer segments than this by chance.
PROOF_SEGMENTS_MIN: Final = 12
# The most peers of one kind in a sample, and the most links of each. Each link costs a system call.
PEERS_MAX: Final = 64
LINKS_MAX: Final = 4
# A client that waits for a retransmission sends nothing for seconds.
IDLE_MS_MAX: Final = 4 * WINDOW_MS


class Path:
    """All connections to one peer."""

    def __init__(self, kind: str) -> None:
        self.kind = kind
        self.losses = Windows()
        self.sent_counts: list[int] = []
        # The current window.
        self.sent = 0
        self.lost = 0
        self.delivered_bytes = 0

    def close_window(self) -> None:
        # A member that receives nothing is cut off or down, which is a matter for failure detection.
        is_cut = self.kind == MEMBER and not self.delivered_bytes
        self.losses.add(self.lost > 0 and self.lost * LOSSY_DIVISOR >= self.sent and not is_cut)
        self.sent_counts.append(0 if is_cut else self.sent)
        del self.sent_counts[:-WINDOWS_KEPT]
        self.sent = self.lost = self.delivered_bytes = 0

    def is_lossy(self) -> bool:
        """Return whether the loss has recurred, or has hit one of very few segments."""
        count = self.losses.bad_count
        return count >= LOSSY_WINDOWS_MIN or (count > 0 and sum(self.sent_counts) <= LOSSY_DIVISOR)


class Tally:
    """The numbers of peers with repeated loss, without any loss, and with enough traffic to prove that."""

    def __init__(self, paths: list[Path]) -> None:
        spared = [sum(path.sent_counts) for path in paths if not path.losses.bad_count]
        self.lossy = len([path for path in paths if path.is_lossy()])
        self.spared = len([sent for sent in spared if sent])
        self.proven = len([sent for sent in spared if sent >= PROOF_SEGMENTS_MIN])

    def is_mostly_lossy(self) -> bool:
        return self.lossy > self.spared

    def text(self) -> str:
        return f"{self.lossy} of {self.lossy + self.spared}"


class LossWatch:
    """The recent windows of each path."""

    def __init__(self, state: ServerState, topology: Topology) -> None:
        self.state = state
        self.topology = topology
        self.is_alert = False
        self._paths: dict[str, Path] = {}
        self._counters: dict[Link, tuple[int, int, int]] = {}
        self._sampled_ms = state.now_ms

    def partners(self) -> list[ClusterNode]:
        """Return this master's replicas, or this replica's master."""
        myself = self.topology.myself
        return myself.replicas if myself.master is None else [myself.master]

    def losses_to(self, node: ClusterNode) -> Windows:
        path = self._paths.get(node.node_id)
        return Windows() if path is None else path.losses

    def tally(self, kind: str, ignored_id: str = "") -> Tally:
        return Tally([path for name, path in self._paths.items() if path.kind == kind and name != ignored_id])

    def sample(self, now_ms: int) -> None:
        """Add the traffic since the last sample to the current window."""
        before, self._counters = self._counters, {}
        others = self.topology.node_list()[:PEERS_MAX] if self.is_alert else []
        for node in self.partners() + others:
            for link in (node.link, node.inbound):
                if link is not None:
                    self._read(link, MEMBER, node.node_id, link.created_ms, before)
        master = self.topology.myself.master
        for node_id, session in self.state.replication.member_links("" if master is None else master.node_id):
            self._read(session, MEMBER, node_id, 0, before)
        if self.is_alert:
            self._sample_clients(now_ms, before)
        self._sampled_ms = now_ms

    def close_window(self) -> None:
        for path in self._paths.values():
            path.close_window()
        self._paths = {name: path for name, path in self._paths.items() if any(path.sent_counts)}
        self.is_alert = any(self.losses_to(node).bad_count for node in self.partners())

    def _sample_clients(self, now_ms: int, before: dict[Link, tuple[int, int, int]]) -> None:
        # Members query each other on the client port, and a sidecar's traffic never leaves the Pod.
        internal = {node.ip for node in self.topology.node_list()} | {"127.0.0.1", "::1"}
        hosts: dict[str, list[Link]] = {}
        for ctx in self.state.sessions.values():
            host = ctx.peer.rpartition(":")[0].strip("[]")
            if now_ms - ctx.active_ms > IDLE_MS_MAX or ctx.is_replica or host in internal:
                continue
            kind = OPERATOR if ctx.cluster_mode.knows_redoubt else CLIENT
            name = f"{kind} {host}"
            if name not in hosts and len(hosts) >= (PEERS_MAX if kind == CLIENT else 2 * PEERS_MAX):
                continue
            links = hosts.setdefault(name, [])
            if len(links) < LINKS_MAX:
                links.append(ctx)
                self._read(ctx, kind, name, ctx.created_ms, before)

    def _read(
        self, link: Link, kind: str, name: str, created_ms: int, before: dict[Link, tuple[int, int, int]]
    ) -> None:
        if link.is_closed or link in self._counters:
            return
        counters = self.state.process.tcp_counters(link)
        if not counters[0]:
            return
        self._counters[link] = counters
        # The totals of an older connection say nothing about the present.
        earlier = before.get(link, (0, 0, 0) if created_ms >= self._sampled_ms else counters)
        path = self._paths.setdefault(name, Path(kind))
        path.sent += counters[0] - earlier[0]
        path.lost += counters[1] - earlier[1]
        path.delivered_bytes += counters[2] - earlier[2]
        if kind == MEMBER and link not in before:
            self.state.process.retransmit_promptly(link)
