"""Changes the term and writes the records of a primary master.

A switchover has five steps:

1. Every shard of the primary site reports that the wanted standby agrees, and that all checks pass.
2. The owner of slot 0 begins the next term. Each node that learns of the term stores it and refuses writes.
3. Each master writes the term into its stream. Once all members of its shard have stored the term, and the
   standby shard has confirmed that it has every write and can serve, the master seals the data.
4. Each standby master applies the stream up to the seal, and reports that it is drained.
5. When the drained shards cover all slots, the term becomes active. Each master writes a record with the
   origin from which the other sites continue, and accepts writes.

A master that gets no confirmation in step 3 backs out. Its shard will never seal, so step 5 cannot happen,
and the old primary resumes in the same site epoch.

A forced promotion begins at step 4, with the data that the standby has.

    step   old primary site         new primary site
    1      accepts writes           applies the stream
    2, 3   read-only, then sealed   applies the stream
    4      sealed                   drained, still read-only
    5      becomes a standby        accepts writes

No write is lost, because a seal follows its shard's last write and step 5 needs a seal for every slot. The
sites never write at once, because after a seal no member of that shard can become a writer. A forced
promotion has no seals, and therefore neither guarantee.

`Transitions` keeps no state. `advance` derives the next step from the stored term and the record, so a
promoted replica or a restarted master continues where its predecessor stopped. Such a master seals without
the confirmation, because its predecessor may have sealed already.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import Final

from redoubt.cluster.model.nodes import new_id
from redoubt.cluster.slots import ALL_SLOTS
from redoubt.persist.replay.markers import UPSTREAM_FIELD
from redoubt.sites import containment, removed_shards, sources
from redoubt.sites import switchover_checks as checks
from redoubt.sites.directory import Directory
from redoubt.sites.downstream import Downstream
from redoubt.sites.messages import EmptyStart, Origin, Record, Term
from redoubt.sites.probes import Probes
from redoubt.sites.site import Site
from redoubt.sites.slots import SlotFollower
from redoubt.sites.upstream import Upstream

log = logging.getLogger("redoubt")

# How long a forced promotion waits for shards that are down. The others then serve without them.
FORCED_WAIT_MS: Final = 3_000
# How long writes stay stopped for a standby that does not confirm. It was at most a second behind.
CONFIRMATION_WAIT_MS: Final = 3_000


class Transitions:
    """The rules of one master."""

    def __init__(
        self,
        site: Site,
        directory: Directory,
        slots: SlotFollower,
        upstream: Upstream,
        downstream: Downstream,
        probes: Probes,
    ) -> None:
        self.site = site
        self.directory = directory
        self.slots = slots
        self.upstream = upstream
        self.downstream = downstream
        self.probes = probes

    def advance(self, now_ms: int) -> None:
        """Take the next steps."""
        site = self.site
        if site.term is None:
            if self.probes.have_tried_all() and site.config.site_primary == site.name and self._is_decider():
                site.adopt(Term(new_id(site.state.random), 1, site.name, is_active=True))
        elif site.term.primary == site.name and not site.term.is_active and self._is_site_drained(now_ms):
            site.adopt(replace(site.term, is_active=True))
        elif self._is_decider() and self._is_site_ready():
            site.adopt(Term(site.term.group, site.term.epoch + 1, site.config.site_primary, site.name))
        term = site.term
        if term is None:
            return
        if self.awaited_site():
            self._await_decision()
        elif term.primary == site.name and term.is_active and not (site.record and site.accepts_writes()):
            self._activate(term, now_ms)
        elif site.is_handing_over():
            self._hand_over(term, now_ms)
        elif site.accepts_writes():
            self.record_slots()
            removed_shards.record_departures(site, self.directory)

    def force(self) -> None:
        """Begin a forced promotion of this site."""
        term = self.site.term
        assert term is not None
        self.site.adopt(Term(term.group, term.epoch + 1, self.site.name))

    def record_slots(self) -> None:
        """Write a record if the slots, the config epoch or the number of this shard have changed."""
        site, record, topology = self.site, self.site.record, self.site.topology
        if record is None or not site.is_writer or not site.may_append():
            return
        lost = record.slots & ~topology.myself.slots
        recipients = list(topology.owners_of(lost)) if lost else []
        slots = record.slots | topology.myself.slots  # A slot without an owner stays where its keys are.
        for recipient in recipients:
            slots &= ~recipient.slots
        # The target of an open grant may already own the slots, and a higher epoch would beat its claim.
        epoch = record.slots_epoch if topology.grants else topology.myself.config_epoch
        if (slots, epoch, site.shard()) != (record.slots, record.slots_epoch, record.shard):
            reports = [
                (self.directory.report_of(recipient), recipient.config_epoch) for recipient in recipients
            ]
            known = tuple(
                (report.shard if report else -1, recipient_epoch) for report, recipient_epoch in reports
            )
            site.write(replace(record, shard=site.shard(), slots=slots, slots_epoch=epoch, recipients=known))

    # The old primary.

    def ready_for(self) -> str:
        """Return the standby site to which this shard could hand over now, or an empty string."""
        site, wanted = self.site, self.site.config.site_primary
        if wanted == site.name or not site.accepts_writes() or not site.cluster.is_confirmed_master():
            return ""
        progress = self.downstream.progress_of(wanted)
        if progress is None or progress.wanted_primary != wanted or not self.probes.has_passed_trial(wanted):
            return ""
        is_stable = site.is_record_everywhere() and checks.have_replicas_answered(site) and site.may_append()
        obstacle = checks.obstacle_to_handover(site, wanted, self.downstream, self.probes)
        return wanted if is_stable and obstacle is None else ""

    def _is_decider(self) -> bool:
        """Return whether this is the confirmed owner of slot 0, which alone begins an unforced term."""
        site = self.site
        return (
            site.topology.myself.slots & 1 != 0 and site.cluster.is_confirmed_master() and site.may_append()
        )

    def _is_site_ready(self) -> bool:
        """Step 1: return whether fresh reports of this term show every slot as ready for the standby."""
        wanted = self.ready_for()
        if not wanted:
            return False
        ready = self.site.topology.myself.slots
        for node, report in self.directory.others():
            is_current = report.term == self.site.term and self.directory.is_fresh(node)
            if report.ready_for == wanted and is_current:
                ready |= node.slots
        return ready == ALL_SLOTS

    def _hand_over(self, term: Term, now_ms: int) -> None:
        """Step 3: end all slot migrations, so that each slot is in exactly one seal, and seal the data."""
        site, migrations = self.site, self.site.cluster.migrations
        if not site.may_append():
            return
        migrations.abort_for_switchover(now_ms)
        migrations.end_inherited_imports(now_ms)
        self.record_slots()
        record = site.record
        assert record is not None
        if not record.known.is_same(term):
            site.write(replace(record, known=term, recipients=()))
            self.downstream.expedite()
        has_open_migration = bool(migrations.exports or migrations.imports or site.topology.grants)
        # A member that does not know the term could be promoted, and accept writes beside the new primary.
        if not site.is_record_everywhere() or has_open_migration or not site.cluster.is_confirmed_master():
            return
        record = replace(record, known=term, recipients=())
        # Only the process that stopped the writes knows that no earlier master of this shard has sealed.
        may_back_out = term == site.stopped_for and record.slots != 0
        if record.is_backing_out:
            log.warning("Backing out of the switchover, because site %s has not confirmed it", term.primary)
            site.adopt(Term(term.group, term.epoch, site.name, site.name, is_active=True))
        elif not may_back_out or self._is_confirmed(term):
            site.write(replace(record, seal=new_id(site.state.random)))
            self.downstream.expedite()
        elif now_ms - site.term_since_ms >= CONFIRMATION_WAIT_MS:
            site.write(replace(record, is_backing_out=True))

    def _is_confirmed(self, term: Term) -> bool:
        progress = self.downstream.progress_of(term.primary)
        return (
            progress is not None and progress.obstacle is None and progress.prepared_epoch in (term.epoch, -1)
        )

    # A primary shard that has restarted empty.

    def awaited_site(self) -> str:
        """Return the standby that has the data which this primary shard has lost, or an empty string."""
        site, record = self.site, self.site.record
        return record.awaited_site if record and site.is_writer and record.term.is_same(site.term) else ""

    def serve_empty(self) -> None:
        """Accept writes although another site has the data."""
        assert self.site.record is not None
        self.site.write(replace(self.site.record, awaited_site="", recipients=()))

    def _await_decision(self) -> None:
        """Resume when the standby has given up its data, or has left the group."""
        site, name = self.site, self.awaited_site()
        self.record_slots()
        has_left = bool(site.config.site_name) and name not in site.other_sites()
        if (has_left or name in self.downstream.linked_sites()) and site.may_append():
            self.serve_empty()

    # The new primary.

    def is_drained(self) -> bool:
        """Return whether this shard of the next primary site has all data that it will get."""
        site, term, record = self.site, self.site.term, self.site.record
        if term is None or term.primary != site.name or term.is_active or site.cluster.is_loading:
            return False
        if not site.is_record_replicated() or self.slots.missing():
            return False
        if not term.previous:
            return True  # A forced promotion waits for no seal.
        return (
            record is not None
            and sources.is_sealed_for_term(site)
            and record.slots == site.topology.myself.slots
        )

    def _is_site_drained(self, now_ms: int) -> bool:
        """Step 5: return whether the term may become active. Only a forced promotion has a timeout."""
        site, term = self.site, self.site.term
        assert term is not None
        reports = self.directory.everyone()
        drained = [(node, report) for node, report in reports if report.is_drained and report.term == term]
        covered = 0
        for node, report in drained:
            covered |= report.slots if term.previous else node.slots
        if term.previous:
            return covered == ALL_SLOTS
        # A shard that is not drained may be about to take slots.
        is_complete = covered == ALL_SLOTS and len(drained) == len(reports)
        return is_complete or now_ms - site.term_since_ms >= FORCED_WAIT_MS

    def _activate(self, term: Term, now_ms: int) -> None:
        """Make this master the writer of its shard."""
        site, record, replication = self.site, self.site.record, self.site.replication
        self.upstream.settle(now_ms)
        if replication.is_dataset_dropped:
            site.exit_for_old_dataset()
            return
        if not site.may_append() or not self.slots.take_missing(now_ms):
            return
        if removed_shards.has_stranded_keys(site) and not self.upstream.keep_dataset(now_ms):
            return
        awaited = ""
        if record is None and site.is_new and not site.has_keys:
            if not site.config.site_name or not self.probes.have_tried_all():
                return
            holders = (name for name, one in self.probes.copies.items() if one.lineage and one.has_keys)
            awaited = next(holders, "")
        inherited = containment.inheritance(site)
        if not term.previous:  # An archive must not vouch for the time in which the old primary was unheard.
            site.stream.timestamps.note_write(now_ms)
        if record is not None:
            site.cluster.migrations.end_inherited_imports(now_ms)
        myself, inherited_ms = site.topology.myself, 0
        # The link says nothing about the writes to slots that this shard owns but has never received.
        if record is not None and record.term.primary != site.name and not myself.slots & ~record.slots:
            inherited_ms = self.upstream.complete_ms()
        site.stream.ensure_backlog()
        site.stream.put_field(UPSTREAM_FIELD, b"")
        # A site that has applied the same seal has the same data, and continues here without a full sync.
        origin = None
        if record is not None and record.seal:
            origin = Origin(record.seal, replication.replid, replication.offset, site.stream.database)
            self.downstream.expect_standbys(now_ms)
        lineage = record.lineage if record is not None else new_id(site.state.random)
        is_added = record.is_added if record is not None else not myself.slots
        written = Record(
            lineage, site.shard(), term, term, myself.slots, myself.config_epoch, is_added=is_added
        )
        written = replace(written, origin=origin, inherited_ms=inherited_ms, inherited=inherited)
        if record is None and not site.has_keys:
            written = replace(written, empty_start=EmptyStart(written.slots, written.rank()))
        departures = record.departures if record else removed_shards.earlier_departures(self.directory)
        site.write(replace(written, awaited_site=awaited, departures=departures))
        site.cluster.migrations.sweeper.add_foreign()
        if record is not None and record.term.primary != site.name:
            site.state.persistence.outdate_file()  # The file still has the record of a standby.
        if awaited:
            log.warning("This shard is empty and refuses writes, because site %s has its data", awaited)
        else:
            log.warning("This shard accepts writes for the primary site, in site epoch %d", term.epoch)
