"""Makes the slot map of a standby site follow that of the primary site.

The shards of a standby advance independently, so their records describe different moments. Three rules keep
every slot on a master that has its keys:

- A master takes each slot in its record, unless another shard has a newer claim. It takes the slot under a
  new config epoch, as after a slot migration.
- A master does not apply the loss of a slot, and the deletions after it, until another shard has the slot.
  If that shard has restarted empty at the primary site, the master first saves a diverged file.
- A shard that refuses its source keeps the slots that both had then. A later migration at the primary site
  would only bring the same loss to another shard. An earlier one may have moved all keys before the loss.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.slots import ALL_SLOTS
from redoubt.sites.directory import Directory
from redoubt.sites.messages import Answer, Copy, Record
from redoubt.sites.site import Site

# A replica that stalls must not keep the slots from moving. `redoubt.cluster.migration.target` does the same.
REPLICA_WAIT_MS: Final = 500


class SlotFollower:
    """The slot ownership of one standby master."""

    def __init__(self, site: Site, directory: Directory) -> None:
        self.site = site
        self.directory = directory
        # The reserved config epoch or 0, and when and where it entered the stream.
        self._epoch = 0
        self._reserved_ms = 0
        self._reserved_offset = 0

    def missing(self) -> int:
        """Return the slots that this master should own, but does not."""
        site, record = self.site, self.site.record
        if record is None or site.term is None or record.term.group != site.term.group:
            return 0
        missing = record.slots & ~site.topology.myself.slots
        if not missing:
            return 0
        missing &= ~self.withheld()
        for _, report in self.directory.others():
            if report.rank >= record.rank():
                missing &= ~report.slots
        for owner in site.topology.owners_of(missing):
            if self.directory.report_of(owner) is None:  # After a restart, its claim is still unknown.
                missing &= ~owner.slots
        return missing

    def withheld(self) -> int:
        """Return the slots of this shard's record that a refusing shard keeps."""
        record, refused = self.site.record, 0
        for _, report in self.directory.others():
            refused |= report.refused_slots
        return 0 if record is None else record.slots & refused

    def without_copy(self) -> int:
        """Return the slots whose keys no shard of this site has received, whichever shard owns them."""
        site, record = self.site, self.site.record
        is_related = record is not None and site.term is not None and record.term.group == site.term.group
        copied = record.slots if record is not None and is_related else 0
        for _, report in self.directory.others():
            copied |= report.slots
        return ALL_SLOTS & ~copied

    def lacks_shard_of(self, copies: tuple[Copy, ...]) -> bool:
        """Return whether another site has keys in a shard that does not exist at this site."""
        shards = {self.site.shard(), *[report.shard for _, report in self.directory.others()]}
        return any(one.has_keys and one.shard not in shards for one in copies)

    def take_missing(self, now_ms: int) -> bool:
        """Advance the taking of slots. Return whether this master has all its slots."""
        site, missing = self.site, self.missing()
        if not missing:
            self._epoch = 0
            return True
        if not site.may_append() or not site.cluster.is_confirmed_master():
            return False
        context = site.cluster.migrations.context
        if not self._epoch or not context.is_epoch_free(self._epoch):
            self._epoch = context.reserve_epoch(0)
            self._reserved_ms, self._reserved_offset = now_ms, site.replication.offset
        if not site.replication.is_acknowledged(self._reserved_offset):
            is_committed = site.replication.synchronous.is_committed(self._reserved_offset)
            if not is_committed or now_ms - self._reserved_ms < REPLICA_WAIT_MS:
                return False
        site.topology.set_owners(missing, site.topology.myself)
        site.cluster.claims.take_epoch(self._epoch)
        site.cluster.gossip.announce(now_ms)
        self._epoch = 0
        return True

    def orphaned_by(self, later: Record) -> int:
        """Return the slots whose only copy at this site would be lost by advancing to a record."""
        record = self.site.record
        if record is None or record.term.group != later.term.group:
            return 0
        lost = record.slots & ~later.slots
        if not lost:
            return 0
        reports = [report for _, report in self.directory.others()]
        for report in reports:
            if report.rank > record.rank():
                lost &= ~report.slots
        return lost

    def lost_at_primary(self) -> int:
        """Return this shard's slots that have moved to a shard of the primary which then lost its data."""
        site, record, lost = self.site, self.site.record, 0
        if record is None or site.term is None or record.term.group != site.term.group:
            return 0
        for _, report in self.directory.others():
            if report.empty_start is not None and report.empty_start.rank > record.rank():
                lost |= report.empty_start.slots
        return lost & record.slots

    def have_returned(self, later: Record, answer: Answer) -> bool:
        """Return whether the slots that a record orphans are back, from a shard that has no keys any more.

        No shard of this site will ever report those slots, so waiting cannot end.
        """
        source, filled = answer.record, {one.shard for one in answer.copies if one.has_keys}
        return (
            source is not None
            and source.rank() > later.rank()
            and not self.orphaned_by(later) & ~source.slots
            and any(shard not in filled for shard, _ in later.recipients)
        )

    def have_recipients_passed(self, later: Record) -> bool:
        """Return whether the shards that took this shard's slots are beyond that moment.

        A recipient's full sync can skip the whole period in which the recipient had the slots.
        """
        ranks = [(report.shard, report.rank) for _, report in self.directory.others()]
        return bool(later.recipients) and all(
            any(number == shard and rank >= (later.term.epoch, epoch) for number, rank in ranks)
            for shard, epoch in later.recipients
        )
