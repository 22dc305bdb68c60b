"""The state that all parts of site replication share: this node's site, the newest term and the record.

`accepts_writes` is the one place that decides whether a node is read-only. A promotion within the site
changes nothing about that, because replicas evaluate the same rule.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.slots import ALL_SLOTS
from redoubt.command_table.gates import GATE_BUSY, GATES_FROZEN
from redoubt.interfaces import Exit
from redoubt.persist.replay.markers import SITE_FIELD
from redoubt.replication.commands import replication_of
from redoubt.sites.messages import BadMessage, Membership, Record, Term, decode, encode

log = logging.getLogger("redoubt")

# A busy script is in the middle of its writes.
_GATES_HOLDING: Final = GATES_FROZEN | GATE_BUSY


class Reason(StrEnum):
    """The codes of `site-problem`. The operator decides by these codes."""

    UNREACHABLE = "Unreachable"
    REFUSED = "Refused"
    MISCONFIGURED = "Misconfigured"
    DIFFERENT_GROUP = "DifferentGroup"
    DIFFERENT_DATA = "DifferentData"
    STANDBY_HAS_DATA = "StandbyHasData"
    WAITING_FOR_SHARD = "WaitingForShard"
    SAVE_FAILED = "SaveFailed"
    SYNC_FAILED = "SyncFailed"


@dataclass(frozen=True, slots=True)
class Problem:
    """Why this node does not replicate as it should."""

    reason: Reason
    message: str


class Site:
    """One node's view of its site."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.state = cluster.state
        self.config = cluster.state.config
        self.topology = cluster.topology
        self.replication = replication_of(cluster.state)
        self.stream = self.replication.stream
        stored = decode(Membership, self.topology.site) if self.topology.site else None
        self._stored_name = stored.site if stored else ""
        self.term = stored.term if stored else None
        self.term_since_ms = self.state.now_ms
        # A node that starts without a term may belong to a site that was replaced as the primary.
        self.awaits_probes = False
        # This process has not served without its site, so a missing record can mean that the data is lost.
        self.is_new = False
        # The switchover for which this process stopped accepting writes as a master.
        self.stopped_for: Term | None = None
        # When site-primary last changed, and when the primary site last tried the reverse link.
        self.wanted_since_ms = self.tried_ms = self.state.now_ms
        # Commands of the primary site are running, and their bytes are not in the stream yet.
        self.is_applying = False
        self.problem: Problem | None = None
        self._record_bytes = b""
        self._record: Record | None = None
        self._record_offset = 0

    @property
    def name(self) -> str:
        """Return the name of this site. A stored name wins, so that a lost directive permits no writes."""
        return self._stored_name or self.config.site_name

    @property
    def record(self) -> Record | None:
        """Return the record of this node's data."""
        data = self.stream.fields.get(SITE_FIELD, b"")
        if data is not self._record_bytes:
            self._record_bytes, self._record = data, _decoded_record(data)
        return self._record

    @property
    def is_master(self) -> bool:
        return self.topology.myself.is_master and self.cluster.role.is_assigned

    @property
    def is_writer(self) -> bool:
        """Return whether this site wrote the data, and has not sealed it. The term may be over."""
        record = self.record
        return record is not None and record.term.primary == self.name and not record.seal

    @property
    def has_keys(self) -> bool:
        return any(map(len, self.state.keyspaces)) or self.replication.is_dataset_dropped

    def other_sites(self) -> list[str]:
        """Return the names of the other members."""
        return [
            name for name in dict.fromkeys(one[0] for one in self.config.site_members) if name != self.name
        ]

    def shard(self) -> int:
        """Return the number of this node's shard, or -1 if it is unknown."""
        if self.config.site_shard >= 0:
            return self.config.site_shard
        if self.record is not None and self.record.shard >= 0:
            return self.record.shard
        return 0 if self.topology.owned_by_shard() == ALL_SLOTS else -1

    def accepts_writes(self) -> bool:
        """Return whether the term and the record let this node accept writes when it is a master."""
        term, record = self.term, self.record
        if term is None:
            return not self.name or (self.config.site_primary == self.name and not self.awaits_probes)
        if term.primary != self.name or not term.is_active:
            return False
        if record is None:
            return not self.is_new
        return term.is_same(record.term) and not record.seal and not record.awaited_site

    def is_handing_over(self) -> bool:
        """Return whether a switchover waits for the seal of this data."""
        term, record = self.term, self.record
        if term is None or record is None or term.is_active or not self.is_writer:
            return False
        return term.previous == self.name and record.term.epoch == term.epoch - 1

    def refresh(self) -> None:
        """Make the admission of writes match the term and the record."""
        self.replication.set_standby(not self.accepts_writes())

    # Terms.

    def learn(self, term: Term | None) -> None:
        """Take a term that is newer than the known term of the same group."""
        known = self.term
        if term is not None and (
            known is None or (term.group == known.group and term.order() > known.order())
        ):
            self.adopt(term)

    def learn_from_other_site(self, term: Term | None) -> None:
        """Take another site's term, unless it would make an empty cluster the primary against its directive.

        A node without a term that hears of its own site as the primary is new. If its site is intact, the
        other masters tell it the term.
        """
        is_own_lost_term = self.term is None and term is not None and term.primary == self.name
        if not is_own_lost_term or self.config.site_primary == self.name:
            self.learn(term)

    def exit_for_old_dataset(self) -> None:
        """Exit after a full sync has dropped the dataset. A replica or the files still have that dataset."""
        if not self.replication.is_exiting:
            log.critical("Exiting, so that a replica or the files supply the last complete dataset")
            self.replication.is_exiting = True
            self.state.request(Exit(1))

    def adopt(self, term: Term | None) -> None:
        """Replace the term. nodes.conf is durable before any message of this iteration leaves."""
        if term is not None and not term.is_same(self.term):
            self.stopped_for = term if self.is_master and self.accepts_writes() else None
            self.term_since_ms = self.state.now_ms
            log.warning("Site %s is the primary site from site epoch %d on", term.primary, term.epoch)
        self._stored_name = self.name if term is not None else ""
        self.term = term
        self.topology.site = b"" if term is None else encode(Membership(self.name, term))
        self.cluster.file.mark(is_urgent=True)
        self.cluster.file.flush()
        self.refresh()

    # The stream.

    def may_append(self) -> bool:
        """Return whether this node is a master that may add to its replication stream now."""
        if not self.is_master or self.state.gates & _GATES_HOLDING or self.replication.is_exiting:
            return False
        return not (self.is_applying or self.stream.is_in_unit() or self.cluster.is_stream_frozen())

    def write(self, record: Record) -> None:
        """Store a record with the data, and ask the replicas to acknowledge it."""
        self.stream.ensure_backlog()
        self.stream.put_field(SITE_FIELD, encode(record))
        self.await_replicas()
        self.refresh()

    def await_replicas(self) -> None:
        """Treat the record as unreplicated until the replicas acknowledge the current offset."""
        self._record_offset = self.replication.offset
        if self.may_append():
            self.replication.request_acks()

    def is_record_replicated(self) -> bool:
        """Return whether every online replica has the record."""
        return self.replication.is_acknowledged(self._record_offset)

    def is_record_everywhere(self) -> bool:
        """Return whether every member of this shard has the record, including those that are down."""
        return self.is_record_replicated() and self.are_members_connected()

    def are_members_connected(self) -> bool:
        """Return whether all other members of this shard replicate it. A failed former master counts too."""
        myself = self.topology.myself
        masters = [node for node in self.topology.nodes.values() if node.is_master and node is not myself]
        former = [node for node in masters if node.shard_id == myself.shard_id != ""]
        return self.replication.successor_count() >= len(myself.replicas) + len(former)

    # Problems.

    def report(self, reason: Reason, message: str) -> None:
        """Record a problem, and log it unless it is the current problem."""
        problem = Problem(reason, message)
        if problem != self.problem:
            log.warning("Site replication: %s", message)
        self.problem = problem


def _decoded_record(data: bytes) -> Record | None:
    try:
        return decode(Record, data) if data else None
    except BadMessage as error:
        log.warning("Ignoring the site record of this dataset: %s", error)
        return None
