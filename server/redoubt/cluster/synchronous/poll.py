"""Send one REPLCONF MEMBER request to several nodes, repeat it, and collect their reports.

`requests.py` lists the requests and answers them.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.bus.peer_query import PeerQuery, QueryListener
from redoubt.cluster.model.nodes import NOADDR, ClusterNode
from redoubt.cluster.model.ports import replication_port
from redoubt.cluster.synchronous.member import Member
from redoubt.cluster.synchronous.proof import Report, parse_report
from redoubt.resp.replies import ErrorReply, Reply

REPEAT_MS: Final = 200
ANSWER_MS_MAX: Final = 1_000
# Gossip introduces a new member within this time. A member that stays unknown was forgotten long ago.
UNKNOWN_MS_MAX: Final = 10_000
# The replies of a server without REPLCONF MEMBER, and of a server without the request's verb.
UNKNOWN_REQUEST: Final = (b"ERR Unrecognized", b"ERR invalid REPLCONF MEMBER")


class Poll(QueryListener):
    """One request and the latest answer of each node."""

    def __init__(self, member: Member, verb: str, arguments: str) -> None:
        self.member = member
        self.state = member.state
        self.topology = member.topology
        self.request = f"{verb} {self.topology.myself.node_id} {arguments}".encode()
        self.began_ms = self.state.now_ms
        self.reports: dict[str, Report] = {}
        self.unsupported: set[str] = set()  # the nodes that do not know the request
        self._refused: set[str] = set()
        self._asked_ids: set[str] = set()
        self._queries: dict[str, PeerQuery] = {}  # by node ID, or by the address of a handshake

    def ask(self, node_ids: list[str]) -> None:
        """Send the request to those of the nodes that have not been asked recently."""
        self._asked_ids.update(node_ids)
        for node_id in node_ids:
            node = self.topology.find(node_id)
            if node is not None and node is not self.topology.myself and node.ip:
                self._ask_at(node, node_id)
        if self.topology.myself.is_failed:
            # Two yielding members have no bus port, so the MEET that names a new address never completes.
            for node in self.topology.sorted_nodes():
                if not node.is_known:
                    self._ask_at(node, "")

    def _ask_at(self, node: ClusterNode, node_id: str) -> None:
        """Query the address of a node. Without an ID, any of the asked nodes may answer there."""
        now_ms, query = self.state.now_ms, self._queries.get(node_id or node.ip)
        if query is not None:
            if now_ms - query.asked_ms < (REPEAT_MS if query.is_over else ANSWER_MS_MAX):
                return
            query.abandon()
        query = PeerQuery(self.state, self, node_id, [b"REPLCONF", b"MEMBER", self.request], now_ms)
        self._queries[node_id or node.ip] = query
        query.begin(node.ip, replication_port(self.state.config, node))

    def stop(self) -> None:
        for query in self._queries.values():
            query.abandon()

    def promised_max(self) -> int:
        return max([report.promised for report in self.reports.values()], default=0)

    def has_departed(self, node_id: str) -> bool:
        """Return whether a member has left the shard, or was removed with CLUSTER FORGET."""
        now_ms = self.state.now_ms
        if node_id in self.reports:
            return self.reports[node_id].roster is None
        if node_id in self.topology.nodes:
            return False
        return self.topology.is_forgotten(node_id, now_ms) or now_ms - self.began_ms >= UNKNOWN_MS_MAX

    def has_died(self, node_id: str) -> bool:
        """Return whether a member refused this request and the bus, or another node has its address."""
        node = self.topology.find(node_id)
        if node is None:
            return False
        is_refusing = node_id in self._refused and node.is_refusing
        return (is_refusing and self.state.config.cluster_refused_is_down) or node.flags & NOADDR != 0

    def answered(self, query: PeerQuery, reply: Reply, now_ms: int) -> None:
        self.unsupported.discard(query.node_id)
        if isinstance(reply, ErrorReply) and reply.text.startswith(UNKNOWN_REQUEST):
            self.unsupported.add(query.node_id)
        elif isinstance(reply, bytes):
            try:
                report = parse_report(reply.decode())
            except ValueError:
                return
            if query.node_id in (report.node_id, "") and report.node_id in self._asked_ids:
                self.reports[report.node_id] = report
        self.member.settle(now_ms)

    def unanswered(self, query: PeerQuery, now_ms: int) -> None:
        if query.is_refused:
            self._refused.add(query.node_id)
            self.member.settle(now_ms)
