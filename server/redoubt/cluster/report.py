"""The INFO fields, metrics and readiness check of cluster mode and slot migration.

Metrics that the community Redis exporter also has keep its `redis_cluster_*` names, so existing dashboards
and alerts work. Other metrics are named `redoubt_*`. Importing this module registers all reports.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.commands import replies
from redoubt.dispatch.write_probe import write_refusal
from redoubt.reports import info, metrics, readiness
from redoubt.reports.metrics import Sample, labels
from redoubt.state.server import ServerState

# CLUSTER INFO field -> metric family.
_GAUGES: Final = {
    "cluster_slots_assigned": metrics.gauge("redis_cluster_slots_assigned", "Number of assigned slots."),
    "cluster_slots_ok": metrics.gauge("redis_cluster_slots_ok", "Number of slots with a healthy master."),
    "cluster_slots_pfail": metrics.gauge(
        "redis_cluster_slots_pfail", "Number of slots whose master is in PFAIL state."
    ),
    "cluster_slots_fail": metrics.gauge(
        "redis_cluster_slots_fail", "Number of slots whose master is in FAIL state."
    ),
    "cluster_known_nodes": metrics.gauge("redis_cluster_known_nodes", "Number of known cluster nodes."),
    "cluster_size": metrics.gauge("redis_cluster_size", "Number of masters that own slots."),
    "cluster_current_epoch": metrics.gauge(
        "redis_cluster_current_epoch", "Current epoch of the cluster, as known to this node."
    ),
    "cluster_my_epoch": metrics.gauge("redis_cluster_my_epoch", "Config epoch of this node's slots."),
}
_COUNTERS: Final = {
    "cluster_stats_messages_sent": metrics.counter(
        "redis_cluster_messages_sent_total", "Messages sent on the cluster bus."
    ),
    "cluster_stats_messages_received": metrics.counter(
        "redis_cluster_messages_received_total", "Messages received on the cluster bus."
    ),
}
_SYMPTOM: Final = metrics.gauge(
    "redoubt_cluster_symptom",
    "1 if this node has a slow disk or loses packets within its shard, otherwise 0.",
)
_REFUSES_WRITES: Final = metrics.gauge(
    "redoubt_cluster_writes_refused",
    "On a master that should accept writes, 1 if a SET would fail or is paused.",
)
_ENABLED: Final = metrics.gauge("redis_cluster_enabled", "1 if cluster mode is enabled, otherwise 0.")
_STATE: Final = metrics.gauge("redis_cluster_state", "1 if this node reports cluster_state:ok, otherwise 0.")
_SLOTS: Final = metrics.gauge("redoubt_cluster_slots", "Number of slots that this node serves.")
_DOUBTS: Final = metrics.counter(
    "redoubt_cluster_majority_doubts_total", "Number of write pauses while waiting for a majority."
)
_ELECTIONS: Final = metrics.counter(
    "redoubt_cluster_elections_total", "Number of failover elections that this node started."
)

_MIGRATION_ACTIVE: Final = metrics.gauge(
    "redoubt_slot_migration_active", "Number of slot migrations in progress."
)
_MIGRATION_KEYS: Final = metrics.counter(
    "redoubt_slot_migration_keys_total", "Number of keys transferred in slot migration snapshots."
)
_MIGRATION_BYTES: Final = metrics.counter(
    "redoubt_slot_migration_bytes_total",
    "Bytes transferred by slot migrations, including snapshots and changes.",
)
_MIGRATION_FINISHED: Final = metrics.counter(
    "redoubt_slot_migration_finished_total", "Number of finished slot migrations, by result."
)
_MIGRATION_PAUSE: Final = metrics.gauge(
    "redoubt_slot_migration_pause_seconds", "Duration of the write pause in the last outgoing slot migration."
)
_MIGRATION_OPEN: Final = metrics.gauge(
    "redoubt_slot_migration_open_slots",
    "Number of slots granted to a target that has not confirmed ownership yet.",
)
_MIGRATION_SWEPT: Final = metrics.counter(
    "redoubt_slot_swept_keys_total", "Number of keys deleted from slots that this node no longer owns."
)

# How long a new member may stay unready. Slots that still have no owner then are a cluster-wide problem.
_DISCOVERY_MS_MAX: Final = 10_000
_LARGEST_SLOT: Final = metrics.gauge("redoubt_cluster_largest_slot", "The master's slot with the most data.")
_LARGEST_SHARE: Final = metrics.gauge(
    "redoubt_cluster_largest_slot_ratio", "Fraction of the master's data that is in its largest slot."
)
_BUSIEST_SLOT: Final = metrics.gauge(
    "redoubt_cluster_busiest_slot", "The master's slot with the most commands in the last two minutes."
)
_BUSIEST_SHARE: Final = metrics.gauge(
    "redoubt_cluster_busiest_slot_ratio",
    "Estimated fraction of the master's commands that go to its busiest slot. 0 under little traffic.",
)


def samples(state: ServerState) -> list[Sample]:
    """Return the cluster metrics, or only `redis_cluster_enabled` if cluster mode is off."""
    cluster = state.cluster
    if not isinstance(cluster, Cluster):
        return [Sample(_ENABLED, 0)]
    found = [
        Sample(_ENABLED, 1),
        Sample(_STATE, int(cluster.availability.is_ok)),
        Sample(_SLOTS, cluster.topology.myself.slot_count if cluster.role.is_assigned else 0),
        Sample(_DOUBTS, cluster.gate.times_closed),
        Sample(_ELECTIONS, cluster.election.elections_held),
    ]
    for name, value in replies.info_pairs(cluster):
        family = _GAUGES.get(name) or _COUNTERS.get(name)
        if family is not None:
            found.append(Sample(family, int(value)))
    return found


def section(state: ServerState) -> info.Fields:
    """Return the `cluster_enabled` field of INFO."""
    return [("cluster_enabled", int(state.config.is_cluster_mode))]


def migration_samples(state: ServerState) -> list[Sample]:
    """Return the slot migration metrics, or nothing if cluster mode is off."""
    cluster = state.cluster
    if not isinstance(cluster, Cluster):
        return []
    migrations = cluster.migrations
    source, target = labels([("operation", "export")]), labels([("operation", "import")])
    return [
        _MIGRATION_ACTIVE.sample(migrations.active_exports(), source),
        _MIGRATION_ACTIVE.sample(migrations.active_imports(), target),
        _MIGRATION_KEYS.sample(migrations.context.keys_sent, source),
        _MIGRATION_KEYS.sample(migrations.keys_received, target),
        _MIGRATION_BYTES.sample(migrations.context.bytes_sent, source),
        _MIGRATION_BYTES.sample(migrations.bytes_received, target),
        _MIGRATION_FINISHED.sample(migrations.succeeded, labels([("state", "success")])),
        _MIGRATION_FINISHED.sample(migrations.failed, labels([("state", "failed")])),
        _MIGRATION_PAUSE.sample(migrations.pause_last_ms / 1000),
        _MIGRATION_OPEN.sample(cluster.topology.granted().bit_count()),
        _MIGRATION_SWEPT.sample(migrations.sweeper.keys_removed),
    ]


def migration_section(state: ServerState) -> info.Fields:
    """Return the slot migration fields of the INFO cluster section."""
    cluster = state.cluster
    if not isinstance(cluster, Cluster) or state.config.hides_cluster:
        return []
    migrations = cluster.migrations
    return [
        ("slot_exports_active", migrations.active_exports()),
        ("slot_imports_active", migrations.active_imports()),
        ("slot_migrations_succeeded", migrations.succeeded),
        ("slot_migrations_failed", migrations.failed),
        ("slot_migration_last_pause_ms", migrations.pause_last_ms),
    ]


def connections(state: ServerState) -> info.Fields:
    """Return the number of inbound and outbound bus links, for the INFO clients section."""
    cluster = state.cluster
    return [("cluster_connections", cluster.bus.link_count() if isinstance(cluster, Cluster) else 0)]


def owners_are_known(state: ServerState, now_ms: int) -> str:
    """Keep a new member unready until it can redirect clients instead of answering CLUSTERDOWN."""
    cluster = state.cluster
    if not isinstance(cluster, Cluster) or not cluster.role.is_managed or not cluster.role.is_assigned:
        return ""
    is_new = now_ms - state.start_ms < _DISCOVERY_MS_MAX
    return "has not learned the owner of every slot yet" if is_new and cluster.topology.unowned() else ""


def refusal_samples(state: ServerState) -> list[metrics.Sample]:
    """Return whether a master refuses writes. A change makes the operator read REDOUBT STATUS."""
    if state.cluster is None or state.replication.is_replica or state.replication.is_standby:
        return []
    return [_REFUSES_WRITES.sample(int(bool(write_refusal(state))))]


def symptom_samples(state: ServerState) -> list[metrics.Sample]:
    """Return whether the node has a symptom. The operator then polls the shard."""
    cluster = state.cluster
    return [_SYMPTOM.sample(int(bool(cluster.health.symptom())))] if isinstance(cluster, Cluster) else []


def skew_samples(state: ServerState) -> list[metrics.Sample]:
    """Return the largest and the busiest slot of a master. More shards cannot divide either slot."""
    cluster = state.cluster
    if not isinstance(cluster, Cluster) or state.replication.is_replica or state.config.hides_cluster:
        return []
    largest, data_share = cluster.usage.largest()
    busiest, command_share = state.maintenance.slot_load.busiest(state.now_ms)
    return [
        _LARGEST_SLOT.sample(largest),
        _LARGEST_SHARE.sample(round(data_share, 4)),
        _BUSIEST_SLOT.sample(busiest),
        _BUSIEST_SHARE.sample(round(command_share, 4)),
    ]


metrics.register(skew_samples, [_LARGEST_SLOT, _LARGEST_SHARE, _BUSIEST_SLOT, _BUSIEST_SHARE])
metrics.register(symptom_samples, [_SYMPTOM])
metrics.register(refusal_samples, [_REFUSES_WRITES])
info.register("cluster", migration_section)
metrics.register(
    migration_samples,
    [
        _MIGRATION_ACTIVE,
        _MIGRATION_KEYS,
        _MIGRATION_BYTES,
        _MIGRATION_FINISHED,
        _MIGRATION_PAUSE,
        _MIGRATION_OPEN,
        _MIGRATION_SWEPT,
    ],
)
readiness.register(owners_are_known)
info.register("cluster", section)
info.register("clients", connections)
metrics.register(
    samples, [_ENABLED, _STATE, _SLOTS, _DOUBTS, _ELECTIONS, *_GAUGES.values(), *_COUNTERS.values()]
)
