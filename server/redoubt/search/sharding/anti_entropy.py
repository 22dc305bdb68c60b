"""Bring the catalog to masters that missed a change: new, restarted, restored or partitioned ones.

A master sends its digest to each master that appears or reconnects, and to one more master every few seconds.
A peer with another digest replies with its whole catalog, and receives the records that it lacks. Replicas
get their records through replication.

A node without live records starts no exchange. Its tombstones still spread, because a node that has a dropped
index does start exchanges.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from redoubt.cluster.model.nodes import BusLink, ClusterNode
from redoubt.search.service.catalog import Record, decode_records, encode_records
from redoubt.search.sharding import wire
from redoubt.search.sharding.member import Member
from redoubt.search.sharding.wire import Done, Outcome, Unavailable

CHECK_MS: Final = 100
ROUND_MS: Final = 3_000
# In a large cluster, all masters see a change at once. Each opens only this many connections for it.
EXCHANGES_MAX: Final = 4
NOT_WRITABLE: Final = Unavailable("does not accept writes")


class AntiEntropy:
    """The catalog exchanges of one node."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._service = member.service
        # The bus link that each master had at its last exchange, oldest exchange first.
        self._compared: dict[ClusterNode, BusLink | None] = {}
        self._running: set[ClusterNode] = set()
        self._heard: set[ClusterNode] = set()  # the masters whose records this process has had once
        self._checked_ms = 0
        self._round_ms = 0

    def tick(self, now_ms: int) -> None:
        """Start the due exchanges.

        A new bus link makes a master due, because the master may have restarted.
        """
        if now_ms - self._checked_ms < CHECK_MS:
            return
        self._checked_ms = now_ms
        if not (self._service.catalog.size_bytes and self._is_writable()):
            self._compared.clear()
            return
        masters = self._reachable_masters()
        self._compared = {node: link for node, link in self._compared.items() if masters.get(node) is link}
        if self._compared and now_ms - self._round_ms >= ROUND_MS:
            self._round_ms = now_ms
            del self._compared[next(iter(self._compared))]
        due = [node for node in masters if node not in self._compared and node not in self._running]
        self._member.state.random.shuffle(due)  # so that failing masters cannot crowd out the others
        for node in due[: max(EXCHANGES_MAX - len(self._running), 0)]:
            self.exchange(node)

    def exchange(self, node: ClusterNode) -> None:
        """Make a master's catalog equal to the catalog of this node."""
        if node not in self._running:
            self._send(node, [], self._service.catalog.digest())

    def unheard_shards(self) -> list[ClusterNode]:
        """Return the masters whose records this node has not received since it started or joined."""
        return [node for node in self._member.other_shards() if node not in self._heard]

    def inform_empty_masters(self) -> None:
        """Schedule an exchange with the masters that a broadcast skips."""
        self._compared = {node: link for node, link in self._compared.items() if node.slots}

    def answer(self, encoded: bytes, digest: bytes | None) -> Outcome:
        """Store a peer's records. Return the whole catalog if the peer sent a different digest."""
        if not self._is_writable():
            return NOT_WRITABLE
        self._service.commit(decode_records(encoded))
        catalog = self._service.catalog
        return Done(None if digest in (None, catalog.digest()) else catalog.encode())

    def _is_writable(self) -> bool:
        return self._service.may_write() and self._member.cluster.is_confirmed_master()

    def _reachable_masters(self) -> dict[ClusterNode, BusLink]:
        return {
            node: node.link
            for node in self._member.topology.node_list()
            if node.is_master and node.is_known and not node.is_suspected
            if node.link is not None and node.link.is_connected
        }

    def _send(self, node: ClusterNode, records: list[Record], digest: bytes | None) -> None:
        """Send a digest to compare the catalogs, or records without a digest to end an exchange."""
        self._running.add(node)
        self._compared[node] = node.link
        message = [wire.CATALOG, encode_records(records), digest]
        self._member.peers.call(node, message, partial(self._received, node, digest is not None))

    def _note_heard(self, node: ClusterNode) -> None:
        self._heard = {node, *self._heard.intersection(self._member.topology.node_list())}

    def _received(self, node: ClusterNode, had_digest: bool, outcome: Outcome) -> None:
        """Merge a differing catalog, and send back what the peer lacks. An unavailable peer is due again."""
        self._running.discard(node)
        if isinstance(outcome, Unavailable):
            self._compared.pop(node, None)
        elif not isinstance(outcome, Done) or outcome.result is None:
            # The catalogs are equal, or the master refuses search requests, which waiting cannot change.
            if had_digest:
                self._note_heard(node)
        else:
            theirs = decode_records(outcome.result)
            if self._is_writable():
                self._service.commit(theirs)
                self._note_heard(node)
            known = set(theirs)
            if lacking := [record for record in self._service.catalog.records() if record not in known]:
                self._send(node, lacking, None)
