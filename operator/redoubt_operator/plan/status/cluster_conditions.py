"""Compute the conditions that every cluster has.

Ready says whether clients can use the cluster, and each other condition covers one aspect. verdict.py adds
Stalled and Reconciling.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import (
    ConfigApplied,
    DataLost,
    DataRestored,
    Paused,
    Ready,
    ReplicationHealthy,
)
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.config.live_config import Difference
from redoubt_operator.plan.core.completeness import latest_loss_at
from redoubt_operator.plan.core.conditions import (
    ADOPTED,
    ANNOTATION_ACKNOWLEDGE_LOSS,
    FOLLOWING,
    INVALID_SPEC,
    RESTORING_S,
    previous_condition,
    slots_covered,
    slots_in_doubt,
)
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.jobs import Phase
from redoubt_operator.plan.core.messages import abridged, named, sentences
from redoubt_operator.plan.core.staleness import is_stale
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.plan.durability.report import durability_healthy
from redoubt_operator.plan.failover.unwritable_master import masters_writable
from redoubt_operator.plan.network.endpoints import counts_as_ready, endpoints_requeue_s, missing_endpoints
from redoubt_operator.plan.sites.group import is_standby
from redoubt_operator.plan.sites.report import site_readiness
from redoubt_operator.plan.status.health_conditions import evicting, memory_healthy, persistence_healthy
from redoubt_operator.plan.status.search_status import search_ready
from redoubt_operator.resource.spec import ClusterSpec

DIFFERENCES_MAX: Final = 10  # In ConfigApplied. A longer list would hide the first entries.
LOSSES_LENGTH_MAX: Final = 4000  # Of the earlier losses in DataLost. The Events have each loss.
ENDPOINTS_LATE: Final = "EndpointsNotReady"
CONVERGING: Final = frozenset({"ClusterDownSeen", "MembersMeeting", "PodsNotReady", ENDPOINTS_LATE})
"""Reasons of a cluster that is serving and will be Ready within moments."""
CONVERGING_S: Final = 0.5  # Gossip and probes settle quickly and trigger no watch event.
RESTORING: Final = "Restoring"
TRANSIENT_S: Final = 0.5  # For any other reason that resolves by itself.
STALLED_S: Final = 5.0  # While manual action is required, which triggers a watch event.


def cluster_conditions(
    spec: ClusterSpec,
    view: ClusterView,
    draft: Draft,
    differences: tuple[Difference, ...],
    is_paused: bool,
    now_s: float,
) -> tuple[Condition, ...]:
    """Return the common conditions of a cluster with a valid spec, in the order of the status."""
    covered = slots_covered(view)
    replication = _replication_healthy(spec, view)
    restored = _restored(spec, draft)
    durability = durability_healthy(spec, view, draft)
    others = (*restored, *durability, _all_agree(view), _reachable(spec, view, draft))
    checks = (covered, masters_writable(view), *site_readiness(spec, view), replication, *others)
    ready = _ready(covered, replication, checks)
    if ready.status == "True" and is_standby(spec, view):
        ready = replace(ready, message=f"This is a read-only standby site. {ready.message}")
    return (
        ready,
        covered,
        replication,
        memory_healthy(spec, view),
        evicting(view, now_s),
        persistence_healthy(view),
        _config_applied(spec, view, differences),
        _paused(is_paused),
        _data_lost(spec, view, draft, now_s),
        *restored,
        *durability,
        *search_ready(view, draft),
    )


def not_ready_requeue_s(
    conditions: Sequence[Mapping[str, Any]], view: ClusterView, now_s: float
) -> float | None:
    """Return the requeue delay of a cluster that is not Ready, or None if the cluster needs no polling."""
    held = {one["type"]: one for one in conditions}
    if held["Ready"]["status"] == "True" or held["Ready"]["reason"] == "Hibernated":
        return None
    if held["Ready"]["reason"] == ENDPOINTS_LATE:
        return endpoints_requeue_s(view, now_s)
    if held["Ready"]["reason"] in (RESTORING, FOLLOWING):
        return RESTORING_S
    if held["Ready"]["reason"] in CONVERGING:
        return CONVERGING_S
    needs_person = held["Stalled"]["status"] == "True" and held["Stalled"]["reason"] != INVALID_SPEC
    return STALLED_S if needs_person else TRANSIENT_S


def _paused(is_paused: bool) -> Condition:
    if is_paused:
        return Paused.ANNOTATED("Reconciliation is paused by the annotation redoubt.dev/paused.")
    return Paused.NOT_PAUSED("Reconciliation is active.")


def _ready(covered: Condition, replication: Condition, checks: tuple[Condition, ...]) -> Condition:
    for one in checks:
        if one.status != "True":
            return Ready.relay("False", one.reason, one.message)
    return Ready.SERVING(f"{covered.message} {replication.message}")


def _replication_healthy(spec: ClusterSpec, view: ClusterView) -> Condition:
    wanted = spec.replicas_per_shard
    # A shard without slots is joining or leaving, so its missing replicas do not degrade the cluster.
    shards = [shard for shard in view.shards if not shard.is_empty]
    counts = {shard.index: _current_copies(view, shard) for shard in shards}
    lacking = [shard for shard in shards if counts[shard.index] < wanted]
    in_sync = sum(min(count, wanted) for count in counts.values())
    message = f"{in_sync} of {wanted * len(shards)} replicas are in sync."
    if lacking:
        message += f" Waiting for replicas in {named('shard', [shard.index for shard in lacking])}."
        return ReplicationHealthy.REPLICAS_NOT_IN_SYNC(message)
    return ReplicationHealthy.IN_SYNC(message)


def _current_copies(view: ClusterView, shard: Shard) -> int:
    """Count the replicas in sync. Without the master's verdict, the evidence of the other members decides."""
    return sum(shard.master is not None or not is_stale(view, shard, one) for one in shard.healthy_replicas)


def _restored(spec: ClusterSpec, draft: Draft) -> tuple[Condition, ...]:
    """Return the DataRestored condition if the cluster has `spec.bootstrap`."""
    if draft.restore is None or spec.bootstrap is None:
        return ()
    if draft.restore.reason in (
        ADOPTED,
        BlockerReason.VOLUMES_INCOMPLETE,
        BlockerReason.BOOTSTRAP_MARKER_FOUND,
    ):
        status = "True" if draft.restore.reason == ADOPTED else "False"
        return (DataRestored.relay(status, draft.restore.reason, draft.restore.message),)
    follows = spec.bootstrap.replica_of is not None
    if draft.restore.phase is Phase.COMPLETE:
        done = (
            "The migration is complete, and the cluster no longer replicates from the source."
            if follows
            else "The restore is complete."
        )
        return (DataRestored.COMPLETE(draft.restore.message or done),)
    is_known = draft.restore.is_over or draft.restore.reason == FOLLOWING
    reason = draft.restore.reason if is_known else RESTORING
    what = "Migrating from the source server." if follows else "Restoring from the backup."
    if draft.restore.phase is Phase.FAILED:
        what = "The migration failed:" if follows else "The restore failed:"
    return (DataRestored.relay("False", reason, f"{what} {draft.restore.message}"),)


def _all_agree(view: ClusterView) -> Condition:
    """Check that every serving member reports the cluster as up and knows where all other members are."""
    serving = [
        one
        for shard in view.shards
        if not shard.is_empty
        for one in (shard.master, *shard.healthy_replicas)
        if one is not None
    ]
    down = [one.pod.name for one in serving if one.status is not None and not one.status.cluster_ok]
    if down:
        message = f"The cluster state is still fail on {named('Pod', sorted(down))}."
        return Ready.CLUSTER_DOWN_SEEN(message)
    if doubtful := slots_in_doubt(view):
        message = f"{doubtful} slots answer CLUSTERDOWN until the target of their migration has a master."
        return Ready.CLUSTER_DOWN_SEEN(message)
    seen = [one for one in serving if not isinstance(one.nodes, Unknown)]
    ips = {one.node_id: one.pod.ip for one in serving}
    apart = [
        one.pod.name
        for one in seen
        if not ips.keys() <= one.known_ids
        or any(ips.get(node.node_id, node.ip) != node.ip for node in one.known_nodes)
    ]
    if apart:
        message = f"Waiting for {named('Pod', sorted(apart))} to discover all other members."
        return Ready.MEMBERS_MEETING(message)
    return Ready.AGREED("All members agree on the cluster state.")


def _reachable(spec: ClusterSpec, view: ClusterView, draft: Draft) -> Condition:
    """Check that the Services have endpoints. Endpoints follow Pod readiness after a short delay."""
    if not any(counts_as_ready(view, one) for one in view.servers):
        return Ready.PODS_NOT_READY("No Pod is ready yet, so the Service has no endpoints.")
    if message := missing_endpoints(spec, view, draft):
        return Ready.ENDPOINTS_NOT_READY(message)
    return Ready.REACHABLE("The Services have ready endpoints.")


def _config_applied(spec: ClusterSpec, view: ClusterView, differences: tuple[Difference, ...]) -> Condition:
    if differences:
        unknown = any(one.found is None for one in differences)
        message = " ".join(str(one) for one in differences[:DIFFERENCES_MAX])
        return (ConfigApplied.UNKNOWN_DIRECTIVE if unknown else ConfigApplied.NOT_APPLIED)(message)
    if spec.config_mistakes:
        return ConfigApplied.UNKNOWN_DIRECTIVE(spec.config_mistakes[0].message)
    if not any(not isinstance(one.config, Unknown) for one in view.reachable_servers):
        return ConfigApplied.NOT_SEEN("The configuration could not be read from any member.")
    return ConfigApplied.APPLIED("Every member runs with the configuration in the spec.")


def _data_lost(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> Condition:
    before = previous_condition(view.seen, DataLost.name)
    losses = [f"{rfc3339(now_s)}: {why}" for _, why in (*sorted(draft.losses.items()), *draft.discards)]
    was_lost = before.get("status") == "True"
    if losses:
        messages = [abridged(str(before.get("message")), LOSSES_LENGTH_MAX)] if was_lost else []
        if not draft.losses:
            return DataLost.WRITES_DISCARDED(sentences(*messages, *losses))
        if spec.sites is not None:
            elsewhere = (
                f"The data may still exist at {named('site', [one.name for one in spec.sites.others])}."
            )
            return DataLost.LOST_AT_THIS_SITE(sentences(*messages, *losses, elsewhere))
        return DataLost.NO_COPY_LEFT(sentences(*messages, *losses))
    if was_lost and not _is_acknowledged(view, latest_loss_at(before)):
        return DataLost.relay("True", str(before.get("reason")), str(before.get("message")))
    return DataLost.NO_LOSS("No data loss has been detected.")


def _is_acknowledged(view: ClusterView, lost_at: str) -> bool:
    acknowledged_s = seconds(view.seen.meta.annotations.get(ANNOTATION_ACKNOWLEDGE_LOSS, ""))
    lost_s = seconds(lost_at)
    return acknowledged_s is not None and lost_s is not None and acknowledged_s >= lost_s
