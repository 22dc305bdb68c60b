"""One run: a cluster with its clients, its disturbances and the checks that watch them.

`steps.py` acts on a `Life`, and `ending.py` ends it.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from testbed.simulator.world import World
from tests.sim.kubernetes import Placed
from tests.sim.life.audit import Audit
from tests.sim.life.backups import ADVANCE_MS, Backups
from tests.sim.life.capacity import Capacity
from tests.sim.life.clients import Clients
from tests.sim.life.cluster import Cluster
from tests.sim.life.copies import Copies
from tests.sim.life.disturbances import Disturbances
from tests.sim.life.layout import KEYS_BY_DATASET, Layout
from tests.sim.life.migration import Migration
from tests.sim.life.promises import Promises
from tests.sim.life.scattered import KEYS, Scattered
from tests.sim.life.script import Step, Violation
from tests.sim.life.standby import Standby
from tests.sim.life.synchronous import Synchronous
from tests.sim.life.verdicts import FAILED, Verdicts
from tests.sim.life.volumes import SizedWorld

if TYPE_CHECKING:
    from tests.sim.life.group import Group

SAMPLE_MS: Final = 250
FORM_MS_MAX: Final = 30_000
# The members renew their leases and learn the voters within this time.
WARM_UP_MS: Final = 1_500


class Life:
    """A cluster and its checks. Backups go into the directory `claims`. A further site names the `first`."""

    audit_type = Audit

    def __init__(self, layout: Layout, world: SizedWorld, claims: Path, first: Life | None = None) -> None:
        self.world = world
        if first is None:
            world.watchers.append(_check_replication)
        self.cluster = cluster = Cluster(layout, world)
        self.disturbances = Disturbances(cluster)
        self.clients = Clients(cluster, first and first.clients.journals)
        self.audit = self.audit_type(cluster, self.disturbances, self.clients.journals)
        self.copies = Copies(self.audit) if layout.copies == "on" else None
        if first is not None:
            self.copies = first.copies
            self.copies.audits.append(self.audit)
        self.synchronous = Synchronous(self.clients, self.audit) if layout.administrator == "on" else None
        self.migration = Migration(self.clients, self.audit, claims) if layout.source else None
        self.group: Group | None = None
        self.promises = Promises(self.disturbances, self.clients, self.audit)
        self.clients.on_failure = self.promises.note_failure
        self.scattered = Scattered(self.clients, self.disturbances)
        self.capacity = Capacity(cluster, self.scattered)
        self.backups = Backups(self.scattered, claims) if layout.backups else None
        self.standby = Standby(cluster, self.disturbances) if layout.standby else None
        if self.standby is not None:
            self.scattered.remote_writer_of = self.standby.writer_of
        self.verdicts = Verdicts(cluster, self.disturbances)
        cluster.kubernetes.on_status_write = self._status_written
        self.earlier_layouts: list[Layout] = []  # for the step `revert`
        self.last_victim: Placed | None = None
        # The lines that the current step prints into a transcript.
        self.output: list[str] = []
        self.first_masters: list[str] = []

    def start(self) -> None:
        """Bring a single cluster to health, with its dataset and under a busy workload."""
        layout, cluster, world = self.layout, self.cluster, self.world
        if layout.may_change:
            world.size_of = cluster.volume_size
        if self.migration is None:
            world.run_until(lambda: cluster.holds("Ready") and cluster.is_armed(), FORM_MS_MAX, "Ready")
        self.load()
        if layout.reshards and self.migration is None:
            self.scattered.change(KEYS, b"first")
        if layout.may_change and layout.autoscaling == "off" and self.migration is None:
            self.capacity.load()
        if layout.tiebreaker == "mixed" and layout.replicas:  # Without replicas, no member has witnesses.
            self._downgrade(cluster.random.choice(cluster.addresses()))
        self.clients.set_workload("busy", ["plain"])
        self._sample()
        world.run(WARM_UP_MS)
        if self.standby is not None:
            world.run_until(self.standby.has_data, FORM_MS_MAX, "the standby has data")

    def load(self) -> None:
        self.first_masters = [self.cluster.master_of(journal.shard) for journal in self.clients.journals]
        for journal in self.clients.journals:
            source = "" if self.migration is None else self.migration.master_of(journal)
            self.clients.load(journal, KEYS_BY_DATASET[self.layout.dataset], source)

    @property
    def is_migrating(self) -> bool:
        return self.migration is not None and not self.migration.is_done

    @property
    def layout(self) -> Layout:
        return self.cluster.layout

    def run(self, duration_ms: int) -> None:
        """Let time pass, also for the job Pods, which cannot run within an event."""
        end_ms = self.world.now_ms + duration_ms
        while self.backups is not None and self.world.now_ms < end_ms:
            self.world.run(min(ADVANCE_MS, end_ms - self.world.now_ms))
            self.backups.advance()
        if self.backups is None:
            self.world.run(duration_ms)

    def _downgrade(self, address: str) -> None:
        """Make a member act as an earlier release, which has no witnesses and does not report any."""
        cluster = self.cluster
        cluster.kubernetes.released.add(address)
        version = cluster.kubernetes.status.get("tieBreaker", {}).get("version", 0)
        cluster.must(address, "REDOUBT", "WITNESSES", version, cluster.operator.lease)

    def _sample(self) -> None:
        self.world.after(SAMPLE_MS, self._sample)
        self.follow()
        if self.is_migrating:
            return
        self.promises.check()
        if self.layout.may_change:
            self.verdicts.check()
        for check in filter(None, (self.copies, self.synchronous)):
            check.sample()

    def _status_written(self) -> None:
        if self.copies is not None:
            self.copies.excuse_normal_losses()  # The operator may delete a Pod before the next sample.
        self._check_failure()

    def _check_failure(self) -> None:
        """Helm watches the status, so it also acts on a failure that ends before the next sample."""
        if self.layout.may_change and self.verdicts.verdict() == FAILED:
            self.verdicts.check()

    def follow(self) -> None:
        """Bring the clients, the audit and the disturbances up to date."""
        self.clients.follow_pods()
        self.clients.follow_slots()
        if self.standby is not None:
            self.standby.refresh()
            self.standby.check_one_writer()
        self.audit.sample()
        self.scattered.sample()
        self.disturbances.settle()

    def victim(self, step: Step) -> Placed | None:
        """Return the Pod that `on` and `shard` name now, or None if the cluster has no such Pod.

        `on` is `master`, `replica`, `replica2`, `same` for the victim of the previous step, or `lone` for the
        member whose zone has the fewest members of the shard.
        """
        role, shard = step.word("on", "master"), step.number("shard") % len(self.cluster.members)
        if role == "same" and self.last_victim is not None:
            return None if self.last_victim.is_gone else self.last_victim
        pods = [one for one in self.cluster.pods_of(shard) if one.pod.node in self.cluster.kubernetes.nodes]
        acknowledged = next((one.acknowledged for one in self.clients.journals_of(shard)), [])
        master = self.cluster.master_of(shard) or (acknowledged[-1].member if acknowledged else "")
        pods.sort(key=lambda one: one.address != master)
        if role == "lone":
            zones = [self.cluster.zones[one.pod.node] for one in pods]
            pods.sort(key=lambda one: zones.count(self.cluster.zones[one.pod.node]))
        position = {"master": 0, "same": 0, "lone": 0, "replica": 1, "replica2": 2}[role]
        if position >= len(pods):
            return None
        self.last_victim = pods[position]
        return self.last_victim


def _check_replication(world: World) -> None:
    """A full sync repairs a replica that could not apply its stream, and would hide the cause."""
    for host in world.hosts.values():
        if host.node is not None and (reason := host.node.state.replication.out_of_sync):
            raise Violation("replication", f"{host.address} is out of sync: {reason}")
