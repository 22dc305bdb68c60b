"""The dashboard of one cluster: the health, memory, latency and slots of its shards and members.

Some panels use the operator's metrics. Slots, latency, evictions and errors come from the members' own
metrics, which the chart's PodMonitor scrapes. Each member's series links to the member dashboard.
"""

from typing import Final

from redoubt_operator.dashboards.cache import cache_row, prefix_row
from redoubt_operator.dashboards.panels import (
    Json,
    dashboard,
    graph,
    hit_rate,
    link_to,
    rate,
    stat,
    timeline,
    variable,
)
from redoubt_operator.dashboards.search import search_row
from redoubt_operator.dashboards.sites import site_rows
from redoubt_operator.dashboards.users import user_rows
from redoubt_operator.model.slots import SLOTS

OPERATOR_LABELS: Final = 'namespace="$namespace",cluster="$cluster"'
"""Selects the cluster in the operator's metrics."""
POD_LABELS: Final = 'namespace="$namespace",redoubt_dev_cluster="$cluster"'
"""Selects the cluster in the members' metrics, by the Pod label as Prometheus renames it."""
EACH: Final = "{{pod}}"
TO_MEMBER: Final = link_to(
    "Open the Pod", "redoubt-member", namespace="namespace", cluster="cluster", pod="__field.labels.pod"
)


def cluster() -> Json:
    """Build the cluster dashboard."""
    return dashboard(
        "redoubt-cluster",
        "Redoubt / Cluster",
        "Shards and Pods of one Redoubt cluster.",
        [
            variable("namespace", "redoubt_operator_shard_serving"),
            variable("cluster", 'redoubt_operator_shard_serving{namespace="$namespace"}'),
        ],
        [
            _stats(),
            _timelines(),
            _memory(),
            cache_row(POD_LABELS),
            prefix_row(POD_LABELS),
            _speed(),
            _replication(),
            _clients(),
            *user_rows(POD_LABELS),
            *site_rows(OPERATOR_LABELS, POD_LABELS),
            search_row(POD_LABELS),
        ],
        outages=OPERATOR_LABELS,
    )


def _stats() -> list[Json]:
    return [
        stat(
            "Shards without a master",
            "Commands on the keys of these shards fail. `kubectl redoubt status` shows the blockers.",
            f"sum(1 - redoubt_operator_shard_serving{{{OPERATOR_LABELS}}})",
            colours={0: "green", 1: "red"},
        ),
        stat(
            f"Slots served (of {SLOTS})",
            "Number of hash slots that the masters report as served.",
            f"sum(redoubt_cluster_slots{{{POD_LABELS}}})",
            unit="none",
            colours={0: "red", SLOTS: "green"},
        ),
        stat(
            "Unsynced replicas",
            "Replicas that have not completed a sync. Promoting such a replica would lose data.",
            f"sum(1 - redoubt_replica_synced{{{POD_LABELS}}})",
            colours={0: "green", 1: "orange"},
        ),
        stat(
            "Unsent replication data",
            "Bytes waiting to be sent to replicas. A master crash can lose these writes.",
            f"sum(redoubt_unsent_replica_bytes{{{POD_LABELS}}})",
            unit="bytes",
            colours={0: "green", 1 << 20: "orange"},
        ),
        stat(
            "Highest memory usage",
            "Used memory as a percentage of maxmemory. A cache that evicts keys stays near 100%.",
            f"max(redoubt_pod_memory_share{{{OPERATOR_LABELS}}})",
            unit="percentunit",
            colours={0: "green", 0.9: "orange"},
        ),
        stat(
            "Hit rate",
            "Keyspace hits as a percentage of lookups.",
            hit_rate(POD_LABELS),
            unit="percentunit",
        ),
    ]


def _timelines() -> list[Json]:
    masters, replicas = (
        f'group by (pod) (redoubt_pod_keys{{{OPERATOR_LABELS},role="{role}"}})'
        for role in ("master", "replica")
    )
    return [
        timeline(
            "Shard availability",
            "Red means that the shard has no master.",
            f"min by (shard) (redoubt_operator_shard_serving{{{OPERATOR_LABELS}}})",
            "shard {{shard}}",
            {0: ("no master", "red"), 1: ("available", "green")},
        ),
        timeline(
            "Roles and failovers",
            "Role of each Pod. A gap means that the operator could not scrape the Pod.",
            f"{masters} or 0 * {replicas}",
            EACH,
            {0: ("replica", "blue"), 1: ("master", "purple")},
            TO_MEMBER,
        ),
    ]


def _memory() -> list[Json]:
    policies = f"group by (namespace, pod, maxmemory_policy) (redis_instance_info{{{POD_LABELS}}})"
    evicted = rate("redis_evicted_keys_total", POD_LABELS)
    return [
        graph(
            "Memory usage",
            "Used memory as a percentage of maxmemory. With noeviction, writes fail at 100%.",
            {f"max by (pod) (redoubt_pod_memory_share{{{OPERATOR_LABELS}}})": EACH},
            unit="percentunit",
            link=TO_MEMBER,
        ),
        graph(
            "Evictions",
            "Evicted keys per second, by Pod and eviction policy.",
            {
                f"sum by (pod, maxmemory_policy) ({evicted} * on (namespace, pod) "
                f"group_left (maxmemory_policy) {policies})": "{{pod}} {{maxmemory_policy}}"
            },
            link=TO_MEMBER,
        ),
        graph(
            "Memory by key prefix",
            "Estimated memory of the keys on the masters, by the prefixes in spec.config.key-prefixes and in "
            "the ACL users' key patterns. All remaining keys count as (other). To find your prefixes, run "
            "kubectl redoubt memory.",
            {
                f"sum by (prefix) (redoubt_key_prefix_memory_bytes{{{POD_LABELS}}} and on (namespace, pod) "
                f'redis_instance_info{{{POD_LABELS},role="master"}})': "{{prefix}}"
            },
            unit="bytes",
        ),
        graph(
            "Hard memory limit",
            "Unreclaimable memory as a percentage of the container's limit. Near 100%, the server compacts "
            "its heap, and then evicts keys or refuses commands.",
            {
                f"max by (pod) (redoubt_memory_unreclaimable_bytes{{{POD_LABELS}}} "
                f"/ (redoubt_memory_limit_bytes{{{POD_LABELS}}} > 0))": EACH
            },
            unit="percentunit",
            link=TO_MEMBER,
        ),
        graph(
            "Memory pressure",
            "0 means no pressure. At 1, the server reclaims memory in the background. At 2, a hard limit "
            "delays writes, refuses writes or evicts keys.",
            {f"max by (pod) (redoubt_memory_pressure{{{POD_LABELS}}})": EACH},
            link=TO_MEMBER,
        ),
        graph(
            "Write throttling",
            "The share of time in which a master pauses its writers, so that a replica can catch up.",
            {f"sum by (pod) ({rate('redoubt_replication_write_throttle_seconds_total', POD_LABELS)})": EACH},
            unit="percentunit",
            link=TO_MEMBER,
        ),
        graph(
            "Keys per shard",
            "Eviction, expiration, deletion and resharding all lower the key count. After a data loss, the "
            "RedoubtCluster has the condition DataLost.",
            {f'sum by (shard) (redoubt_pod_keys{{{OPERATOR_LABELS},role="master"}})': "shard {{shard}}"},
        ),
    ]


def _speed() -> list[Json]:
    durations = rate("redoubt_command_latency_seconds_bucket", POD_LABELS)
    return [
        graph(
            "p99 latency by Pod",
            "99th percentile of command execution time, excluding network time.",
            {f"histogram_quantile(0.99, sum by (pod, le) ({durations}))": EACH},
            unit="s",
            link=TO_MEMBER,
        ),
        graph(
            "p99 latency by command class",
            "99th percentile of command execution time across all Pods, excluding network time.",
            {f"histogram_quantile(0.99, sum by (class, le) ({durations}))": "{{class}}"},
            unit="s",
        ),
        graph(
            "Throughput",
            "Commands per second.",
            {f"sum by (pod) (redoubt_pod_commands_per_second{{{OPERATOR_LABELS}}})": EACH},
            link=TO_MEMBER,
        ),
    ]


def _replication() -> list[Json]:
    moved = rate("redoubt_slot_migration_keys_total", POD_LABELS)
    return [
        graph(
            "Replication lag",
            "Bytes by which each replica is behind its master.",
            {f"max by (pod) (redoubt_pod_replica_lag_bytes{{{OPERATOR_LABELS}}})": EACH},
            unit="bytes",
            link=TO_MEMBER,
        ),
        graph(
            "Slots per Pod",
            "A failover moves all slots of a shard at once. Resharding and rebalancing move some slots.",
            {f"sum by (pod) (redoubt_cluster_slots{{{POD_LABELS}}})": EACH},
            unit="none",
            link=TO_MEMBER,
        ),
        graph(
            "Slot migration",
            "Keys sent (export) and received (import) per second. A slot is open until the source knows "
            "whether the target has the slot. Investigate slots that stay open.",
            {
                f"sum by (pod, operation) ({moved})": "{{pod}} {{operation}}",
                f"sum by (pod) (redoubt_slot_migration_open_slots{{{POD_LABELS}}})": "{{pod}} open slots",
            },
            link=TO_MEMBER,
        ),
    ]


def _clients() -> list[Json]:
    return [
        graph(
            "Error replies",
            "Error replies per second, by error prefix. Cluster clients follow MOVED and ASK.",
            {f"sum by (err) ({rate('redis_errors_total', POD_LABELS)})": "{{err}}"},
        ),
        graph(
            "Client connections",
            "Number of client connections to each Pod.",
            {f"sum by (pod) (redoubt_pod_connected_clients{{{OPERATOR_LABELS}}})": EACH},
            link=TO_MEMBER,
        ),
        graph(
            "Hit rate by Pod",
            "Keyspace hits as a percentage of lookups in the last minute.",
            {f"max by (pod) (redoubt_pod_hit_ratio{{{OPERATOR_LABELS}}})": EACH},
            unit="percentunit",
            link=TO_MEMBER,
        ),
    ]
