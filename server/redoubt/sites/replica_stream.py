"""Applies the primary site's stream on a standby master, and copies the bytes into the master's own stream.

The copy reaches the standby's replicas, AOF and archive as if the master had accepted these writes itself.
Commands about the primary's cluster are left out. Records are checked before they take effect.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from redoubt.cluster.slots import format_ranges, ranges_of
from redoubt.persist.replay.markers import SITE_FIELD, carried_field
from redoubt.replication.applier import Applier
from redoubt.replication.history import History
from redoubt.replication.upstream_position import Position
from redoubt.resp.requests import RequestParser
from redoubt.sites.frames import Heartbeat
from redoubt.sites.messages import Record, decode
from redoubt.sites.site import Reason, Site
from redoubt.sites.slots import SlotFollower
from redoubt.state.server import Session

# A minute of heartbeats. Dropping older ones only overstates the lag of a standby that is further behind.
HEARTBEATS_MAX: Final = 600


class ReplicaStream:
    """The stream of one link, from a partial or full sync on."""

    def __init__(self, site: Site, slots: SlotFollower, start: Position, history: History) -> None:
        self.site = site
        self.slots = slots
        self.position = start
        self._history = history
        # The primary has ended its term. Nothing after the seal is applied.
        self.is_sealed = False
        # Received commands wait for a pause, for memory or for another shard.
        self.is_held = False
        # The record that waits for another shard.
        self.awaited: Record | None = None
        state = site.state
        parser = RequestParser(state.config.stored_bulk_len)
        session = Session(state, 0, parser, "primary site", "", is_master_link=True)
        self.applier = Applier(site.replication.replica, session, start.database, is_foreign=True)
        self._heartbeats: deque[Heartbeat] = deque(maxlen=HEARTBEATS_MAX)
        self._is_position_stored = False
        # The primary site has this master's own writes now, or the full sync has reported their loss.
        site.replication.replica.unreplicated_write.forget()

    def take(self, item: bytes | Heartbeat) -> None:
        """Buffer the contents of a frame."""
        if isinstance(item, Heartbeat):
            self._heartbeats.append(item)
        elif item:
            self.applier.feed(item)

    def advance(self) -> None:
        """Apply the buffered commands, as far as this master may. Raise BadMessage for an invalid record."""
        site, applier, self.awaited = self.site, self.applier, None
        self.is_held = not site.may_append() or site.state.memory.holds_writes
        if self.is_held:
            return
        while not (applier.failure or self.is_sealed or self.is_held):
            if applier.stopped_at is None:
                self._run()
                if applier.stopped_at is None:
                    break
            self._pass(applier.stopped_at)
        while self._heartbeats and self._heartbeats[0].offset <= self.position.offset:
            self.position.complete_ms = site.stream.upstream_ms = self._heartbeats.popleft().time_ms
        self._store_position()

    def _run(self) -> None:
        site, position = self.site, self.position
        # The commands must not propagate themselves, because their bytes are copied.
        site.is_applying, site.replication.is_feeding = True, False
        try:
            run = self.applier.run()
        finally:
            site.is_applying, site.replication.is_feeding = False, True
        if run:
            database, position.database = position.database, self.applier.session.database
            if written_bytes := self.applier.written_bytes:
                end = position.offset + written_bytes
                position.written = self._history.locate(end)
            position.offset += sum(map(len, run))
            site.stream.append_upstream(run, database, position)
            self._is_position_stored = True
            if written_bytes:
                site.stream.written_offset = site.replication.offset

    def _pass(self, argv: list[bytes]) -> None:
        """Skip a command about the primary's cluster, unless it is a record that must wait."""
        if carried_field(argv) == SITE_FIELD:
            # A primary that leaves the group erases its record.
            record = decode(Record, argv[1][len(SITE_FIELD) + 1 :])
            orphaned = 0 if self.slots.have_recipients_passed(record) else self.slots.orphaned_by(record)
            if orphaned := orphaned | (self.slots.lost_at_primary() & ~record.slots):
                self.site.report(Reason.WAITING_FOR_SHARD, waiting_for(orphaned))
                self.is_held, self.awaited = True, record
                return
            # If this node dies between the two steps, the record is applied again.
            self._store_position()
            self._take_record(record)
        self.position.offset += self.applier.skip()
        self._is_position_stored = False

    def _take_record(self, record: Record) -> None:
        site = self.site
        before = site.record.slots if site.record else 0
        site.problem = None
        site.write(record)
        site.learn(record.known)
        for slots, is_complete in ((record.slots & ~before, True), (before & ~record.slots, False)):
            if slots:
                site.replication.slots_changed(format_ranges(ranges_of(slots)), is_complete)
        self.is_sealed = bool(record.seal)

    def _store_position(self) -> None:
        if not self._is_position_stored:
            self.site.stream.append_upstream([], 0, self.position)
            self._is_position_stored = True


def waiting_for(slots: int) -> str:
    """Describe why a master keeps slots that the primary site has moved."""
    ranges = format_ranges(ranges_of(slots))
    return (
        f"the primary site has moved slots {ranges[:100]}, and no other shard of this site has them yet. "
        "Check that this site has as many shards as the primary site"
    )
