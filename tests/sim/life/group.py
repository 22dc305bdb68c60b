"""Two or three sites, for the runs with `sites`. Each is a `Life`, so every step can hit every site.

The sites share the journals, and each member's client keeps trying to write. `in=standby` or `in=standby2`
sends a step to another site than the primary. `group_ending.py` judges the losses. During the run:

- Two sites never accept writes at once, unless a forced promotion has left an old primary behind.
- The standbys follow without a person's help, unless the faults have exposed a whole shard.
- A standby that refuses its source keeps serving its writes, and takes no switchover, until a person decides.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from itertools import combinations, product
from pathlib import Path
from typing import Final

from redoubt.cluster.slots import key_slot
from redoubt.data.keyspace.digest import dataset_digest
from redoubt_operator.model.names import ACCEPT_STALE, ANNOTATION_FORCE_PROMOTION, ANNOTATION_RESYNC
from testbed.simulator.hosts import Host
from testbed.simulator.world import CLIENT_PORT, World
from tests.sim.invariants import writable_slots
from tests.sim.life.audit import Audit
from tests.sim.life.disturbances import NEVER, Effect
from tests.sim.life.layout import Layout, sites_of
from tests.sim.life.life import FORM_MS_MAX, SAMPLE_MS, Life
from tests.sim.life.model import Journal, Write
from tests.sim.life.script import Violation
from tests.sim.life.volumes import SizedWorld

ROLES: Final = ("primary", "standby", "standby2")
DELAY_MS: Final = 40  # Half of the round-trip time between two regions.
RESYNC_EVERY_MS: Final = 2_000
DECISION_MS: Final = 8_000  # A person takes this long to choose between the data of two sites.


class SiteAudit(Audit):
    """Judges only the writes that its own site has acknowledged."""

    def may_lose(self, write: Write) -> bool:
        """Return whether a single failover at this site may lose a write."""
        is_safe = write in self._replicated or write.sent_ms >= self._synchronous_ms
        return not is_safe and self._was_at_risk(write)

    def has_witnessed(self, write: Write) -> bool:
        return write in self._witnessed and write not in self._replicated

    def _sample_dropped(self, journal: Journal) -> None:
        """The diverged file may be on another member of the shard, where `Copies` finds it."""


class Site(Life):
    """One site, without the promises of a single cluster."""

    audit: SiteAudit
    audit_type = SiteAudit

    @property
    def name(self) -> str:
        return self.layout.site_names[self.layout.site]

    @property
    def status(self) -> dict:
        return self.cluster.kubernetes.status.get("sites") or {}

    def owner_of(self, journal: Journal) -> int | None:
        return self.cluster.shard_of(key_slot(journal.key))

    def stored(self, on_all_members: bool = False) -> set[Write]:
        """Return the acknowledged writes that the masters have now."""
        found = set()
        for journal in self.clients.journals:
            if (shard := self.owner_of(journal)) is not None:
                members = self.cluster.members[shard] if on_all_members else [self.cluster.master_of(shard)]
                histories = [self.audit.history_of(one, journal) for one in members]
                found |= {one for one in journal.acknowledged if all(map(one.is_in, histories))}
        return found

    def digests(self) -> list[bytes]:
        masters = filter(None, map(self.cluster.master_of, range(len(self.cluster.members))))
        shards = [self.cluster.cluster(one).state.keyspaces for one in masters]
        return sorted(dataset_digest(keyspaces) for keyspaces in shards if len(keyspaces[0]))

    def is_exposed(self) -> bool:
        """Return whether the faults may have left a shard without a current member."""
        faults = [
            one
            for one in self.disturbances.unsettled()
            if one.effect in (Effect.PROCESS, Effect.MACHINE, Effect.LAG)
            or one.step.name in ("delete-pod", "drain")
        ]
        if len(faults) != 1:
            return bool(faults)
        is_alone = self.layout.replicas == 0 or any(one.is_change for one in self.disturbances.unsettled())
        shards = [address.split(".")[2] for address in faults[0].victims]
        return is_alone or len(set(shards)) < len(shards)


@dataclass(eq=False)
class Promotion:
    """A request for a forced promotion."""

    site: Site
    request: str
    began_ms: int
    safe: set[Write]  # on all members of the promoted site
    at_stake: set[Write]  # at the old primary
    owners: dict[Journal, int | None] = field(default_factory=dict)  # when the promotion was done
    kept: set[Write] = field(default_factory=set)  # at the same time, because later faults can lose more
    is_decided: bool = False
    refusing: set[str] = field(default_factory=set)  # The sites that need a resync afterwards.
    ended_ms: int = NEVER  # when all sites had the same primary again


class Group:
    """The sites, their links and the person who names the primary. The first site is the first primary."""

    def __init__(self, layout: Layout, world: SizedWorld, claims: Path) -> None:
        self.world, self.delay_ms = world, DELAY_MS
        self.primary = first = Site(layout, world, claims)  # as the person has last decided
        others = [Site(replace(layout, site=at), world, claims, first) for at in range(1, layout.sites)]
        self.sites = [first, *others]
        self.promotions: list[Promotion] = []
        self.exposed_ms = 0  # When a site was last exposed.
        self._calm_ms = 0  # When all sites were last linked, without a disturbance.
        self.have_lacked: set[Site] = set()  # The sites that lacked a write when they reported a loss.
        self._refusals: dict[Site, tuple[int, set[Write]]] = {}  # Since when, and with which writes.
        self._named = dict.fromkeys(self.sites, first.name)  # spec.sites.primary
        self._named_ms = 0  # When the last site gets the current value.
        for site in self.sites:
            site.group, site.disturbances.peers = self, [one.disturbances for one in self.sites]
            site.clients.on_failure = lambda what, sent_ms: None
        self._sample()
        world.run_until(lambda: not world.turned and self.has_one_primary(), FORM_MS_MAX, "the sites link")
        first.load()
        for site in self.sites:
            site.clients.set_workload("busy", ["plain"])
        world.run(2 * SAMPLE_MS)

    def site(self, role: str) -> Site:
        return [self.primary, *self.standbys()][min(ROLES.index(role), len(self.sites) - 1)]

    def standbys(self) -> list[Site]:
        return [one for one in self.sites if one is not self.primary]

    def site_of(self, write: Write) -> Site:
        return self.sites[int(write.member.split(".")[1]) - 1]

    def has_one_primary(self) -> bool:
        """Return whether every site is Ready, and is linked to the site that the person wants."""
        return all(
            (one.status.get("primary"), one.status.get("link")) == (self.primary.name, "Up")
            and one.cluster.holds("Ready")
            for one in self.sites
        )

    def name_primary(self, primary: Site, delay_ms: int = 0) -> None:
        """Set `spec.sites.primary` at one site after the other."""
        self.primary, random = primary, primary.cluster.random
        self._named_ms = self.world.now_ms + (len(self.sites) - 1) * delay_ms

        def edit(site: Site) -> None:
            self._named[site] = self.primary.name
            self._refresh()

        for number, site in enumerate(random.sample(self.sites, len(self.sites))):
            self.world.after(number * delay_ms, lambda site=site: edit(site))

    def is_forcing(self) -> bool:
        return bool(self.promotions) and self.promotions[-1].ended_ms == NEVER

    def force(self, site: Site) -> None:
        """Request a forced promotion. The other sites keep their specs until the promotion is done."""
        request = f"{site.status['epoch']} {self.world.now_ms} {ACCEPT_STALE}"
        safe, at_stake = site.stored(on_all_members=True), self.primary.stored()
        self.promotions.append(Promotion(site, request, self.world.now_ms, safe, at_stake))
        self._named[site] = site.name
        self._refresh()
        site.cluster.annotate(ANNOTATION_FORCE_PROMOTION, request)

    def end_stuck_switchover(self) -> None:
        """Follow the hint for a switchover whose old primary site has lost its data."""
        for site in self.sites:
            others = [one.cluster for one in self.sites if one is not site and one.cluster.holds("DataLost")]
            reason = site.cluster.condition("PrimarySiteApplied")["reason"]
            is_promoting = reason == "Promoting" and site.status["primary"] == site.name
            advice = (
                f"site {site.name} is the standby of this site, which has lost its data",
                f"because site {site.name} still has its data",
            )
            evidence = [one["evidence"] for cluster in others for one in cluster.blockers()]
            is_advised = any(one in text for one in advice for text in evidence)
            if others and (is_promoting or (is_advised and site is self.primary)) and not self.is_forcing():
                self.force(site)

    def _sample(self) -> None:
        self.world.after(SAMPLE_MS, self._sample)
        self._refresh()
        for site in (*self.standbys(), self.primary):  # The journals follow the slots of the last site.
            site.follow()
            self._check_hibernation(site)
            if site.is_exposed():
                self.exposed_ms = self.world.now_ms
            if site not in self.have_lacked and site.cluster.holds("DataLost"):
                stored = site.stored()
                if any(not stored.issuperset(one.acknowledged) for one in site.clients.journals):
                    self.have_lacked.add(site)
        if self.has_one_primary() and not any(one.disturbances.unsettled() for one in self.sites):
            self._calm_ms = self.world.now_ms
        self.primary.copies.sample()
        if self.is_forcing():
            self._follow_promotion(self.promotions[-1])
        else:
            self._withdraw_requests()
        if not self.is_forcing() or self.promotions[-1].is_decided:
            self._resync_on_request()

    def _check_hibernation(self, site: Site) -> None:
        """A primary site that is to hand over and to hibernate must hand over first."""
        if site is self.primary or not site.cluster.holds("Hibernated") or site.status["role"] == "Standby":
            return
        faults = [one for each in self.sites for one in each.disturbances.unsettled()]
        was_linked = len(self.sites) == 2 and self._named_ms - self._calm_ms <= SAMPLE_MS
        if was_linked and len(faults) == 1 and faults[0].began_ms >= self._named_ms:
            raise Violation("no fault", f"site {site.name} hibernates before its switchover has ended")

    def _refresh(self) -> None:
        """Give the operators the current addresses, because the simulation has no load balancers."""
        members = {one.name: one.cluster.addresses() for one in self.sites}
        addresses = {name: [f"{at}:{CLIENT_PORT}" for at in own] for name, own in members.items()}
        for site in self.sites:
            if (sites := sites_of(addresses, self._named[site], site.layout)) != site.cluster.manifest[
                "sites"
            ]:
                site.cluster.edit(sites=sites)
        pairs = (pair for two in combinations(members.values(), 2) for pair in product(*two))
        self.world.delays_ms = dict.fromkeys(map(frozenset, pairs), self.delay_ms)

    def _follow_promotion(self, promotion: Promotion) -> None:
        site, row = promotion.site, promotion.site.status.get("lastPromotion", {})
        if not promotion.is_decided:
            if row.get("request") == promotion.request and row["result"] != "Accepted":
                promotion.is_decided = True
                promotion.owners = {one: site.owner_of(one) for one in site.clients.journals}
                promotion.kept = site.stored()
                self.name_primary(site if site.status["primary"] == site.name else self.primary)
            return
        terms = {(one.status.get("primary"), one.status.get("epoch")) for one in self.sites}
        if len(terms) == 1 and all(map(self._has_stood_down, self.standbys())):
            promotion.ended_ms = self.world.now_ms

    def _has_stood_down(self, site: Site) -> bool:
        """A member that is down during a forced promotion returns as an isolated former primary."""
        hosts = self._hosts([site])
        states = [one.node.state for one in hosts if one.node is not None]
        if len(states) < site.cluster.shards * (site.cluster.wanted.replicas + 1):
            return False
        terms = [one.sites.site.term for one in states if one.config.site_name]
        is_known = all(term is None or term.primary != site.name for term in terms)
        return is_known and not any(map(self._accepts_writes, hosts))

    def _withdraw_requests(self) -> None:
        """Withdraw a switchover that the operator ignores, or whose target first needs a resync."""
        wanted = self.primary
        is_refusing = wanted.cluster.condition("Stalled")["reason"] == "SiteDifferentData"
        is_refusing = is_refusing and not self._awaits_decision(wanted)
        for site in self.sites:
            is_source = site is not wanted and site.name == wanted.status.get("primary")
            is_ignored = site.cluster.condition("PrimarySiteApplied")["reason"] == "StaleRequest"
            if is_ignored or (is_source and is_refusing):
                self.name_primary(site)

    def _resync_on_request(self) -> None:
        """Give up the data that only a standby has. An empty former primary needs this to rejoin."""
        for site in self.standbys():
            cluster = site.cluster
            if self._awaits_decision(site):
                continue
            for blocker in cluster.blockers() if cluster.holds("Stalled") else ():
                if ANNOTATION_RESYNC in blocker["hint"]:
                    if self.exposed_ms <= self._calm_ms and not self._has_replaced_shard(site):
                        raise Violation("standby", f"site {site.name} needs a person: {blocker['evidence']}")
                    self._refusals[site] = (0, set())  # The person has decided, perhaps early.
                    cluster.annotate(ANNOTATION_RESYNC, str(self.world.now_ms // RESYNC_EVERY_MS))

    def _awaits_decision(self, site: Site) -> bool:
        """Return whether the person has yet to decide about a refusal, and check the site meanwhile."""
        is_refusing = any(one["reason"] == "SiteDifferentData" for one in site.cluster.blockers())
        is_promoting = site.status.get("role") == "Promoting"
        if site not in self._refusals and is_refusing and not is_promoting:
            self._refusals[site] = (self.world.now_ms, site.stored() - self._stored_elsewhere(site))
        since_ms, writes = self._refusals.get(site, (0, set()))
        is_disturbed = any(one.effect is not Effect.PLANNED for one in site.disturbances.unsettled())
        if self.world.now_ms - since_ms >= DECISION_MS or is_disturbed or self.promotions:
            if not is_refusing:
                self._refusals.pop(site, None)
            return False
        if is_promoting:
            raise Violation("standby", f"a switchover to site {site.name} has begun despite its refusal")
        if missing := writes - site.stored():
            raise Violation(
                "standby", f"site {site.name} has given up its only copy of {min(missing, key=str)}"
            )
        return True

    def _stored_elsewhere(self, site: Site) -> set[Write]:
        return {write for one in self.sites if one is not site for write in one.stored()}

    def _has_replaced_shard(self, site: Site) -> bool:
        """Return whether a forced promotion has revived a shard that this site had removed and added again.

        The site cannot tell the revived shard from one that has lost its data, so it must refuse.
        """

        def shards(one: Site, is_added: bool) -> set[int]:
            records = (host.node.state.sites.site.record for host in self._hosts([one]) if host.node)
            return {record.shard for record in records if record and record.is_added == is_added}

        if self.promotions and shards(site, True) & shards(self.primary, False):
            self.promotions[-1].refusing.add(site.name)  # The blocker outlasts the resync by a reconcile.
        return bool(self.promotions) and site.name in self.promotions[-1].refusing

    def check_one_writer(self, world: World) -> None:
        """Call this after every event."""
        for host in world.turned.values():
            if self._accepts_writes(host) and not self.is_forcing():
                others = [one for one in self.sites if host.address not in one.cluster.addresses()]
                if other := next(filter(self._accepts_writes, self._hosts(others)), None):
                    raise Violation("one master", f"{host.address} and {other.address} accept writes at once")

    def _hosts(self, sites: list[Site]) -> list[Host]:
        return [host for one in sites for at in one.cluster.addresses() if (host := self.world.hosts.get(at))]

    def _accepts_writes(self, host: Host) -> bool:
        if host.node is None or host.is_frozen or host.node.state.replication.is_standby:
            return False
        return writable_slots(host.node.state.cluster, host.clock.read(self.world.now_ms)) != 0
