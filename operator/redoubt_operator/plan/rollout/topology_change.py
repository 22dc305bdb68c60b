"""Change a cluster between the Cluster and Replicated topologies in place.

The spec names the wanted topology, and the status names the topology in effect. A change to Replicated first
scales in to one shard. A change to Cluster first clears the voter list, which the Cluster topology does not
use, and requires that `cluster-databases` covers every database with keys. Shards are added after every
member runs the new topology. In both directions, a normal rolling update replaces the members.

A write to another database during a change to Cluster reverts the change. No data is lost, because a member
that cannot store the key never syncs.

The server side is `cluster-protocol` (docs/standalone/cluster.md).
"""

from dataclasses import dataclass, replace

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Claim, Member, Observation, Unknown
from redoubt_operator.plan.core.draft import Blocker
from redoubt_operator.plan.core.messages import counted
from redoubt_operator.plan.rollout.databases import (
    database_count,
    highest_database,
    with_databases_in_use,
    without_unsupported_databases,
)
from redoubt_operator.resource.shard_count import shard_count, shards_recorded
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology, runs_other_topology


@dataclass(frozen=True, slots=True)
class TopologyStep:
    """The spec that is in effect now, and the blocker that delays the wanted topology."""

    spec: ClusterSpec
    blocker: Blocker | None = None
    ends_voting: bool = False  # The members must stop electing by voter list.


def next_topology_step(spec: ClusterSpec, seen: Observation, claims: tuple[Claim, ...]) -> TopologyStep:
    """Move as far towards the wanted topology and number of databases as is safe."""
    spec, unsupported = without_unsupported_databases(spec, seen.members)
    step = _next_step(spec, seen, claims)
    kept, in_use = with_databases_in_use(step.spec, seen.members)
    return replace(step, spec=kept, blocker=in_use or step.blocker or unsupported)


def _next_step(spec: ClusterSpec, seen: Observation, claims: tuple[Claim, ...]) -> TopologyStep:
    recorded = shards_recorded(seen.status)
    shards = recorded or 1 + max((one.shard or 0 for one in claims if not one.is_retired), default=0)
    holds = Topology(seen.status.get("topology", Topology.CLUSTER))
    if recorded is None:
        holds = Topology.CLUSTER if shards > 1 else spec.topology
    elif not isinstance(seen.pods, Unknown):  # A new shard can take slots before the status counts it.
        shards = shard_count(spec, recorded, seen.pods, claims, seen.meta.uid)
    if spec.topology is Topology.REPLICATED:
        if holds is spec.topology or shards == 1:
            return TopologyStep(spec)
        evidence = f"the cluster still has {shards} shards"
        return TopologyStep(
            replace(spec, topology=holds),
            _waits(
                spec,
                evidence,
                "The operator is migrating all slots to shard 0, which needs enough memory for all keys.",
            ),
        )
    is_under_way = any(runs_other_topology(spec.topology, one.config) for one in seen.members)
    if holds is spec.topology and not is_under_way:
        return TopologyStep(spec)
    return _leave_replicated(spec, seen.members, has_left=holds is spec.topology)


def _leave_replicated(spec: ClusterSpec, members: tuple[Member, ...], *, has_left: bool) -> TopologyStep:
    """Change to Cluster once no member has a voter list, provided that all keys have a database."""
    stays = replace(spec, topology=Topology.REPLICATED, shards=1)
    samples = [one.sample for one in members if not isinstance(one.sample, Unknown)]
    further = max((one.keys_outside_db0 for one in samples), default=0)
    count, highest = database_count(spec), highest_database(members)
    if highest >= count or (further and count == 1):
        found = f"other databases hold {counted(further, 'key')}"
        blocker = Blocker(
            BlockerReason.DATABASES_IN_USE,
            f"spec.topology is Cluster, which has {counted(count, 'database')}, but "
            f"{f'database {highest} has keys' if highest >= count else found}.",
            "Raise cluster-databases in spec.config, move the keys with MOVE, or delete the keys. Until "
            "then, the topology stays Replicated.",
        )
        return TopologyStep(stays, blocker)
    statuses = [one.status for one in members]
    if has_left or (samples and all(not isinstance(one, Unknown) and not one.voter_ids for one in statuses)):
        return TopologyStep(replace(spec, shards=1))
    return TopologyStep(
        stays,
        _waits(
            spec,
            "the members still elect their master among themselves",
            "The change continues as soon as every member is reachable.",
        ),
        ends_voting=True,
    )


def _waits(spec: ClusterSpec, evidence: str, hint: str) -> Blocker:
    return Blocker(
        BlockerReason.TOPOLOGY_WAITS,
        f"spec.topology is {spec.topology}, but {evidence}.",
        hint,
        is_transient=True,
    )
