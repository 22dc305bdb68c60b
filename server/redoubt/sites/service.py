"""Implements `SitesHook`: composes the parts of site replication, and runs them after events and at ticks.

The rules depend only on the current state, so any event may run them. `settle` runs after every cluster
event, and skips the rules unless the cluster has changed or a rule is waiting.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from operator import gt, lt
from typing import TYPE_CHECKING, Any

from redoubt.hooks.sites import SitesHook
from redoubt.persist.replay.markers import SITE_FIELD, UPSTREAM_FIELD
from redoubt.resp.replies import CommandError
from redoubt.sites import containment, removed_shards
from redoubt.sites import switchover_checks as checks
from redoubt.sites.clients import SiteClients
from redoubt.sites.directory import REPEAT_MS, Directory
from redoubt.sites.downstream import Downstream
from redoubt.sites.messages import (
    BadMessage,
    Copy,
    Hello,
    Obstacle,
    Record,
    Report,
    decode,
    encode,
)
from redoubt.sites.probes import Probes
from redoubt.sites.site import Problem, Reason, Site
from redoubt.sites.slots import SlotFollower
from redoubt.sites.transitions import Transitions
from redoubt.sites.upstream import Upstream
from redoubt.sites.write_rate import WriteRate
from redoubt.state.server import Session

if TYPE_CHECKING:
    from redoubt.cluster.cluster import Cluster
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.interfaces import Link


class Sites(SitesHook):
    """The site replication of one node. Methods without a docstring are documented in the hook."""

    def __init__(self, cluster: Cluster, is_starting: bool) -> None:
        super().__init__()
        self.site = site = Site(cluster)
        self.state = cluster.state
        self.directory = Directory(site)
        self.slots = SlotFollower(site, self.directory)
        self.upstream = Upstream(site, self.slots, self.run)
        self.downstream = Downstream(site, self.directory)
        self.probes = Probes(site, self.run)
        self.transitions = Transitions(
            site, self.directory, self.slots, self.upstream, self.downstream, self.probes
        )
        self.write_rate = WriteRate()
        self.clients = SiteClients(site)
        # The newest record that the replicas have too.
        self._replicated: Record | None = None
        self._seen: tuple[int, ...] = ()
        self._role_changes = cluster.roles.changes
        self._is_waiting = False
        self._is_running = False
        # A managed node gets its directives after its start, but before its role.
        site.is_new = is_starting or not cluster.role.is_assigned
        site.awaits_probes = site.is_new and site.term is None
        self._wanted = site.config.site_primary
        self._copy: Copy | None = None
        self._copy_facts: tuple[object, ...] = ()
        self._copy_ms = 0
        self.follow_config()

    def follow_config(self) -> None:
        """Apply changed directives."""
        self.is_active = bool(self.site.name)
        if self.site.config.site_primary != self._wanted:
            self._wanted, self.site.wanted_since_ms = self.site.config.site_primary, self.state.now_ms
            self.site.await_replicas()
            checks.try_volume(self.site)
        self.site.refresh()
        self.clients.settle()

    # SitesHook.

    def tick(self, now_ms: int) -> None:
        site = self.site
        self.directory.forget_removed()
        self.upstream.tick(now_ms)
        self.downstream.tick(now_ms)
        self.write_rate.tick(site.replication.offset, now_ms)
        is_probing = site.is_master and self.upstream.stream is None
        linked = self.downstream.linked_sites()
        self.probes.tick(
            [one for one in site.other_sites() if is_probing and one not in linked], linked, now_ms
        )
        self.run()

    def next_tick_ms(self) -> int:
        return self.state.now_ms + 1 if self.upstream.is_busy() else 0

    def settle(self) -> None:
        site, topology = self.site, self.site.topology
        if topology.takings and site.record is not None and not site.is_writer:
            # Takings come with the primary site's imports, but only records move slots here.
            topology.takings.clear()
        seen = (topology.version, topology.myself.config_epoch, site.cluster.roles.changes, self.state.gates)
        if self._is_waiting or seen != self._seen:
            self._seen = seen
            self._advance()

    def record_changed(self) -> None:
        site, record = self.site, self.site.record
        if site.name and record is not None:
            is_from_master = site.replication.is_replica and site.replication.link_is_up
            if is_from_master and site.term is not None and record.known.group != site.term.group:
                site.adopt(record.known)
            site.learn(record.known)
        site.refresh()

    def heard(self, node_id: str, report: bytes) -> None:
        if self.is_active:
            self.directory.heard(node_id, report)
            self._is_waiting = True

    def standby_acknowledged(self, link: Link, progress: bytes) -> None:
        self.downstream.acknowledged(link, progress)
        if self.site.is_handing_over():
            self.run()

    def before_sweep(self) -> None:
        self.transitions.record_slots()

    def lose_position(self, reason: str) -> None:
        if self.upstream.stream is not None:
            self.upstream.stream.applier.failure = reason

    def side_keyspaces(self) -> list[Keyspace]:
        return [] if self.upstream.sync is None else self.upstream.sync.receiver.keyspaces

    def unapplied_bytes(self) -> int:
        return 0 if self.upstream.stream is None else self.upstream.stream.applier.unapplied_bytes

    def is_switching(self) -> bool:
        return self.clients.is_switching()

    def divert_write(self, link: Link, argv: list[bytes]) -> bool:
        assert isinstance(link, Session)
        return self.clients.divert_write(link, argv)

    def dismiss_writer(self, link: Link) -> None:
        assert isinstance(link, Session)
        self.clients.dismiss_writer(link)

    def redirection(self) -> tuple[str, int] | None:
        return self.clients.redirection()

    def status(self) -> list[tuple[str, str | int]]:
        site, term, record, problem = self.site, self.site.term, self.site.record, self.problem()
        if not self.is_active:
            return []
        is_primary = site.accepts_writes()
        standbys = [f"{name}={lag_ms}" for name, lag_ms in self.downstream.lags_ms().items()]
        return [
            ("site-name", site.name),
            ("site-role", "primary" if is_primary else "standby"),
            ("site-shard", site.shard()),
            ("site-primary", term.primary if term else ""),
            ("site-epoch", term.epoch if term else 0),
            ("site-promoting", int(term is not None and not term.is_active)),
            ("site-forced", int(term is not None and term.epoch > 1 and not term.previous)),
            ("site-has-data", int(record is not None)),
            ("site-missing-slots", 0 if is_primary else self.slots.without_copy().bit_count()),
            ("site-dataset-dropped", int(site.replication.is_dataset_dropped)),
            ("site-link", self.upstream.stage()),
            ("site-lag-ms", 0 if is_primary else self.upstream.lag_ms()),
            (
                "site-complete-until-ms",
                record.inherited_ms if is_primary and record else self.upstream.complete_ms(),
            ),
            ("site-full-syncs", self.upstream.full_syncs),
            ("site-standbys", ",".join(standbys)),
            ("site-backlog-seconds", self.write_rate.seconds_covered(site.stream.backlog)),
            ("site-ready-for", self.directory.own.ready_for if self.directory.own else ""),
            ("site-problem", problem.reason.value if problem else ""),
            ("site-problem-message", problem.message if problem else ""),
            *self._switchover_status(),
            ("site-newer-standbys", self._standbys_that_are(gt)),
            ("site-older-standbys", self._standbys_that_are(lt)),
        ]

    def _switchover_status(self) -> list[tuple[str, str | int]]:
        """Report on a switchover to this standby, to the wanted site, or else to every other site."""
        site, others = self.site, self.site.other_sites()
        if (site.is_writer and site.accepts_writes()) or self.transitions.awaited_site():
            names = [site.config.site_primary] if site.config.site_primary in others else others
            found = (checks.obstacle_to_handover(site, one, self.downstream, self.probes) for one in names)
            obstacle = next(filter(None, found), None)
        else:
            obstacle = self.upstream.switchover_obstacle()
        shown = (obstacle or Obstacle("Ready", "")) if site.is_master else Obstacle("", "")
        return [("site-switchover", shown.code), ("site-switchover-message", shown.message)]

    def _standbys_that_are(self, compare: Callable[[Any, Any], bool]) -> str:
        """List the reachable standbys whose copy of this shard compares in this way with the copy here."""
        own, term = containment.describe_copy(self.site), self.site.term
        return ",".join(
            name
            for name, one in self.probes.copies.items()
            if term is not None
            and term.primary not in (name, self.site.name)
            and (one.lineage == own.lineage or not (one.lineage and own.lineage))
            and compare((one.epoch, one.written_offset), (own.epoch, own.written_offset))
        )

    def problem(self) -> Problem | None:
        """Return the most important problem of this node."""
        site = self.site
        if site.config.site_name != site.name:
            remedy = "Restore the directive, or send REDOUBT SITE-LEAVE"
            return Problem(
                Reason.MISCONFIGURED, f"site-name differs from the stored name {site.name}. {remedy}"
            )
        if site.config.site_primary not in (site.name, *site.other_sites()):
            return Problem(
                Reason.MISCONFIGURED, "site-primary names neither this site nor one in site-members"
            )
        if name := self.transitions.awaited_site():
            return Problem(
                Reason.STANDBY_HAS_DATA,
                f"it restarted empty and refuses writes, because site {name} still has its data. Promote "
                f"site {name}, or send REDOUBT SITE-RESYNC there to discard that data",
            )
        return site.problem or next(iter(self.probes.problems.values()), None)

    # Commands.

    def hello(self, ctx: Session, data: bytes) -> bytes:
        """Answer REDOUBT SITE-HELLO."""
        try:
            answer = self.downstream.answer(ctx, decode(Hello, data))
        except BadMessage as error:
            raise CommandError(f"ERR {error}".encode()) from error
        self.run()
        return encode(answer)

    def promote(self, epoch: int) -> None:
        """Perform REDOUBT SITE-PROMOTE."""
        site, term = self.site, self.site.term
        if not site.is_master:
            raise CommandError(b"ERR Send this command to a master")
        if site.config.site_primary != site.name:
            raise CommandError(f"ERR Set site-primary to {site.name} first".encode())
        if term is None:
            raise CommandError(b"ERR This site has never replicated another site")
        if term.primary == site.name and (term.is_active or not term.previous):
            if self.transitions.awaited_site() and epoch == term.epoch and site.may_append():
                self.transitions.serve_empty()
            return
        if epoch != term.epoch:
            raise CommandError(b"STALE the site epoch is now %d" % term.epoch)
        self.transitions.force()
        self.run()

    def resync(self) -> None:
        """Perform REDOUBT SITE-RESYNC."""
        site, problem = self.site, self.site.problem
        if foreign := self.probes.foreign_terms.get(site.config.site_primary):
            self.downstream.disconnect()
            site.adopt(foreign)
            self.upstream.stop()
            self.upstream.accept_loss(foreign.group)
        elif self.upstream.refused_lineage or (problem is not None and problem.reason is Reason.SAVE_FAILED):
            self.upstream.accept_loss(self.upstream.refused_lineage)
        else:
            raise CommandError(b"ERR This node is not refusing a full sync from the site in site-primary")
        self.run()

    def leave(self) -> None:
        """Perform REDOUBT SITE-LEAVE."""
        site = self.site
        if site.config.site_name == site.name:
            raise CommandError(b"ERR Clear or change site-name first")
        if site.is_master and not site.may_append():
            raise CommandError(b"TRYAGAIN This master cannot change its data now")
        self.upstream.stop()
        if site.is_master:
            site.cluster.migrations.end_inherited_imports(self.state.now_ms)
            site.stream.put_field(UPSTREAM_FIELD, b"")
            site.stream.put_field(SITE_FIELD, b"")
        self.downstream.disconnect()
        site.adopt(None)
        self.follow_config()

    # The rules.

    def run(self) -> None:
        """Advance after an event that did not come through the cluster."""
        if self.is_active and not self._is_running and not self.site.is_applying:
            self._is_waiting = True
            self.site.cluster.settle(self.state.now_ms)

    def _advance(self) -> None:
        if self._is_running or self.site.is_applying:
            return
        self._is_running = True
        try:
            # One master can complete several steps at once, such as draining and activating.
            while self._step():
                pass
            self.clients.settle()
        finally:
            self._is_running = False

    def _step(self) -> bool:
        """Apply each rule once. Return whether the term, the record or the report has changed."""
        site, now_ms = self.site, self.state.now_ms
        before = (site.term, site.record, self.directory.own)
        if site.cluster.roles.changes != self._role_changes:
            self._role_changes, self._replicated = site.cluster.roles.changes, None
            site.stopped_for = None
            site.await_replicas()
        if site.awaits_probes and (site.term is not None or self.probes.have_tried_all()):
            site.awaits_probes = False
        site.refresh()
        self.upstream.settle(now_ms)
        if not site.is_master:
            self.directory.publish(None)
            self._is_waiting = False
            return False
        has_slots = site.is_writer or self.slots.take_missing(now_ms)
        self.downstream.release()
        self.transitions.advance(now_ms)
        self.directory.publish(self._report())
        stream = self.upstream.stream
        self._is_waiting = (
            not has_slots
            or self.downstream.is_waiting
            or self._replicated is not site.record
            or (site.term is not None and not site.term.is_same(site.record.term if site.record else None))
            or (stream is not None and stream.is_held)
        )
        return before != (site.term, site.record, self.directory.own)

    def _report(self) -> Report:
        site, now_ms = self.site, self.state.now_ms
        if site.is_record_replicated() or self._replicated is None:
            self._replicated = site.record
        record = self._replicated
        has_claim = record is not None and site.term is not None and record.term.group == site.term.group
        slots, rank = (record.slots, record.rank()) if record is not None and has_claim else (0, (0, 0))
        ready_for, is_drained = self.transitions.ready_for(), self.transitions.is_drained()
        # Each change of a report is a broadcast, and the copy changes with each write.
        facts = (site.record, site.has_keys)
        if facts != self._copy_facts or now_ms - self._copy_ms >= REPEAT_MS:
            self._copy_facts = facts
            self._copy, self._copy_ms = containment.describe_copy(site), now_ms
        departure = removed_shards.own_departure(site)
        empty_start = record.empty_start if record is not None and has_claim else None
        claim = (site.name, site.shard(), site.term, slots, rank)
        departures = record.departures if record is not None and slots & 1 else ()
        report = Report(*claim, ready_for, is_drained, self._copy, departure, empty_start, departures)
        # A refusal counts at once. Its end counts only when a failover could no longer bring it back.
        refused = record.refused_slots | site.record.refused_slots if record and site.record else 0
        return replace(report, refused_slots=refused) if refused and has_claim else report
