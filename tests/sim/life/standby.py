"""A standby site with its own Kubernetes and operator, which follows the cluster of a run.

The faults hit the primary site and the link. The standby has no replicas, which saves time.
"""

from __future__ import annotations

from redoubt.data.keyspace.digest import dataset_digest
from redoubt_operator.model.names import ANNOTATION_FORCE_PROMOTION
from testbed.simulator.world import CLIENT_PORT
from tests.sim.invariants import writable_slots
from tests.sim.life.cluster import Cluster
from tests.sim.life.disturbances import Disturbances
from tests.sim.life.layout import NO_ADDRESS, SITES, sites_of
from tests.sim.life.script import Violation
from tests.sim.managed_sites import ManagedSite

PRIMARY, STANDBY = SITES


class Standby:
    """The standby site. To its `ManagedSite`, this class is the pair of sites."""

    names = SITES

    def __init__(self, cluster: Cluster, disturbances: Disturbances) -> None:
        self.cluster, self.world = cluster, cluster.world
        cluster.invariants.prefix = f"10.{cluster.kubernetes.network}."
        self._kubernetes = {PRIMARY: cluster.kubernetes}
        self.primary, self._is_forced = PRIMARY, False
        self._sites = sites_of({})
        fields = {**cluster.fields, "shards": cluster.layout.standby, "replicasPerShard": 0}
        self.site = ManagedSite(self, STANDBY, PRIMARY, fields)
        self.site.operator.queue_ms, self.site.operator.idle_poll_ms = 300, 100
        self._kubernetes[STANDBY] = kubernetes = self.site.kubernetes
        kubernetes.on_new_pod = disturbances.enforce
        disturbances.standby_addresses = lambda: [one.address for one in kubernetes.pods.values()]

    def addresses(self, name: str) -> list[str]:
        pods = self._kubernetes[name].pods.values() if name in self._kubernetes else ()
        return [f"{one.address}:{CLIENT_PORT}" for one in pods] or [NO_ADDRESS]

    def refresh(self) -> None:
        """Give both operators the current addresses, because the simulation has no load balancers."""
        self.site.refresh()
        if (sites := sites_of({name: self.addresses(name) for name in SITES}, self.primary)) != self._sites:
            self._sites = sites
            self.cluster.edit(sites=sites)

    def choose(self, primary: str) -> None:
        """Set `spec.sites.primary` at both sites."""
        self.primary = primary
        self.site.edit(primary=primary)
        self.refresh()

    def check_one_writer(self) -> None:
        """Only a forced promotion may let both sites accept writes."""
        cluster, now_ms = self.cluster, self.world.now_ms
        running = [cluster.cluster(one) for one in cluster.addresses() if cluster.is_serving_master(one)]
        writers = [one for one in running if writable_slots(one, now_ms)]
        is_primary = any(not one.state.replication.is_standby for one in writers)
        if is_primary and not self._is_forced and self.site.accepts_writes():
            raise Violation("one master", "both sites accept writes")

    def writer_of(self, slot: int) -> str:
        """Return the member of this site that accepts writes to a slot, or ""."""
        states = {at: one for at, one in self.site.states().items() if not one.replication.is_standby}
        now_ms = self.world.now_ms
        return next((at for at, one in states.items() if writable_slots(one.cluster, now_ms) >> slot & 1), "")

    def has_data(self) -> bool:
        return self.site.keys() > 0

    def is_linked(self, is_skewed: bool = False) -> bool:
        """Return whether the standby reports no lag, apart from a difference of the clocks."""
        is_current = is_skewed or self.site.sites.get("lagSeconds") == 0
        return self.site.condition("SitesLinked")[0] == "True" and is_current

    def is_complete(self) -> bool:
        """Return whether the masters of both sites have the same keys and values."""
        cluster, states = self.cluster, self.site.states()
        masters = filter(None, map(cluster.master_of, range(len(cluster.members))))
        primary = [cluster.cluster(one).state.keyspaces for one in masters]
        standby = [states[one].keyspaces for one in self.site.masters()]
        return _digests(primary) == _digests(standby)

    def force_promotion(self) -> None:
        self._is_forced = True
        self.site.edit(primary=STANDBY)
        self.site.annotate(ANNOTATION_FORCE_PROMOTION, str(self.site.sites["epoch"]))

    def describe(self) -> str:
        return f"{self.site.kubernetes.status['message']} {self.site.blockers()} {self.site.sites}"


def _digests(shards: list) -> list[bytes]:
    return sorted(dataset_digest(keyspaces) for keyspaces in shards if len(keyspaces[0]))
