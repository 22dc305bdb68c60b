"""Judge a partial partition by the links that are really cut, and not by what the members report."""

from __future__ import annotations

from collections.abc import Collection

from tests.sim.life.cluster import Cluster
from tests.sim.life.disturbances import Disturbance, Effect


def leased_masters(cluster: Cluster, causes: Collection[Disturbance]) -> set[str]:
    """Return the masters that keep a majority and a witness, if cut links are the only faults."""
    faults = [one for one in causes if one.effect is not Effect.CONTROL]
    if not faults or any(one.step.name != "cut-link" for one in faults):
        return set()
    cuts = {frozenset(pair) for one in faults for pair in one.cuts}
    masters, machines = faults[0].masters, {one.pod.node for one in cluster.kubernetes.pods.values()}

    def has_leases(machine: str) -> bool:
        linked = {one for one in machines if frozenset((one, machine)) not in cuts}
        votes = sum(one in linked for one in masters.values())
        return 2 * votes > len(masters) and bool(linked - cluster.domain_of(machine))

    return {address for address, machine in masters.items() if has_leases(machine)}


def has_sole_writer(cluster: Cluster, causes: Collection[Disturbance]) -> bool:
    """Return whether such a master reaches no replica outside its failure domain."""
    for master in filter(None, map(cluster.kubernetes.find, leased_masters(cluster, causes))):
        domain = cluster.domain_of(master.pod.node)
        others = (one for one in cluster.pods_of(master.pod.shard or 0) if one.pod.node not in domain)
        if not any(cluster.world.are_linked(master.address, one.address) for one in others):
            return True
    return False
