"""One node's promises, roster and position. In Paxos terms, this is the acceptor.

Every change of the record is fsynced before this iteration's output leaves, because effects precede the
flush of links.
"""

from __future__ import annotations

from collections.abc import Callable

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.model.roster import ID_BITS, NONE, Roster
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.synchronous.proof import Report
from redoubt.hooks.synchronous import ASYNCHRONOUS, NO_OFFSET, Settings
from redoubt.state.server import ServerState


class Member:
    """This node as a member of its shard."""

    def __init__(
        self, state: ServerState, topology: Topology, file: ConfigFile, settle: Callable[[int], None]
    ) -> None:
        self.state = state
        self.topology = topology
        self.file = file
        self.settle = settle  # `Cluster.settle`, for events that do not arrive on the bus
        self.record = topology.synchronous
        self.data_term = 0  # 0 if this node is not intact
        self.is_restored = False
        # The term whose stream this node produces or receives, and the offset at which it has caught up.
        self.stream_term = 0
        self.start_offset = 0
        self.is_durable = False  # that term confirms only fsynced writes
        self._settings_stamp = (0, 0)  # the term and the serial number of the stored settings

    def is_in(self, shard_id: str) -> bool:
        return self.record.roster is not None and self.record.roster.shard_id == shard_id

    def report(self) -> Report:
        replication = self.state.replication
        report = Report(self.topology.myself.node_id, self.record.roster, self.record.promised)
        report.data_term = 0 if replication.out_of_sync else self.data_term
        report.offset = replication.offset
        report.is_restored = self.is_restored
        return report

    # Terms and rosters.

    def next_term(self, seen: int) -> int:
        """Return a new term of this node. The time helps to outrank terms that this node cannot know."""
        counter = max((max(seen, self.record.promised) >> ID_BITS) + 1, self.state.unix_ms() // 1000)
        return counter << ID_BITS | int(self.topology.myself.node_id[: ID_BITS // 4], 16)

    def promise(self, term: int) -> None:
        """Confirm nothing more to earlier terms."""
        if term > self.record.promised:
            self.record.promised = term
            self.save()

    def store(self, roster: Roster) -> bool:
        """Store a master's roster. Return False if this node has promised a later term."""
        record = self.record
        if not self.is_in(roster.shard_id):
            self.leave()
            record.promised = 0
        if roster.term < record.promised:
            return False
        if record.roster is None or roster.is_newer(record.roster):
            record.roster = roster
            record.promised = roster.term
            self.save()
        return True

    def inherited(self) -> Settings:
        """Return the settings by which the roster binds this node (rule 9)."""
        record = self.record
        if record.roster is None:
            return ASYNCHRONOUS
        return record.settings or record.roster.implied_settings()

    def store_settings(self, settings: Settings, term: int, serial: int) -> None:
        """Store a master's settings, unless a later request has overtaken this request."""
        known = self.record.settings
        if self.record.roster is None or term < self.record.roster.term:
            return
        if term == self._settings_stamp[0] and serial < self._settings_stamp[1]:
            return
        self._settings_stamp = (term, serial)
        if known is None or known.number() != settings.number():
            self.record.settings = settings
            self.save()

    def leave(self) -> None:
        """Forget the roster, because the shard is asynchronous or this node has left the shard."""
        if self.record.roster is not None:
            self.record.roster = None
            self.record.settings = None
            self.stream_term = 0
            self.lose_position()
            self.save()

    def save(self) -> None:
        self.file.mark(is_urgent=True)
        self.file.flush()

    # The position.

    def begin_stream(self, term: int, start_offset: int, is_durable: bool) -> None:
        self.stream_term = term
        self.start_offset = start_offset
        self.is_durable = is_durable

    def confirm(self) -> int:
        """Return the offset that this node vouches for in the stream's term, or NO_OFFSET."""
        record, term = self.record, self.stream_term
        offset = self.state.replication.synchronous.own_offset(self.is_durable)
        if term != record.promised or offset < self.start_offset:
            return NO_OFFSET
        self.data_term = term
        self.is_restored = False
        if self.is_durable:
            self._save_position(term, offset, NONE)
        elif term != record.saved_term or offset > record.saved_offset:
            self._save_position(0, 0, NONE)
        return offset

    def lose_position(self) -> None:
        self.data_term = 0
        self._save_position(0, 0, NONE)

    def save_final_position(self) -> None:
        """Record which files would be complete after this shutdown. A later confirmation revokes that."""
        replication = self.state.replication
        is_fsynced = self.record.saved_term > 0 and self.record.saved_replid == NONE
        if self.data_term and not is_fsynced:
            self._save_position(self.data_term, replication.offset, replication.replid)

    def restore_position(self, replid: str, offset: int) -> None:
        """Take the saved position if the loaded files have every write that this node confirmed."""
        record = self.record
        is_fsynced = record.saved_replid == NONE and self.state.config.appendonly == "yes"
        if offset >= record.saved_offset and (is_fsynced or record.saved_replid == replid):
            self.data_term = record.saved_term
            self.is_restored = True

    def _save_position(self, term: int, offset: int, replid: str) -> None:
        record = self.record
        if term != record.saved_term or replid != record.saved_replid:
            record.saved_term, record.saved_offset, record.saved_replid = term, offset, replid
            self.save()
