"""The dashboard of one member: memory, latency, clients, replication and persistence.

All panels use the member's own metrics, which the chart's PodMonitor scrapes.
"""

from typing import Final

from redoubt_operator.dashboards.panels import (
    Json,
    dashboard,
    graph,
    hit_rate,
    name,
    rate,
    stat,
    state,
    variable,
)
from redoubt_operator.dashboards.search import search_row
from redoubt_operator.dashboards.users import user_rows

OWN: Final = 'namespace="$namespace",pod="$pod"'
SHOWN_MAX: Final = 5  # Commands per graph. More would be unreadable.


def member() -> Json:
    """Build the member dashboard."""
    return dashboard(
        "redoubt-member",
        "Redoubt / Member",
        "Memory, latency, clients and replication of one server Pod.",
        [
            variable("namespace", "redoubt_operator_shard_serving"),
            variable("cluster", 'redoubt_operator_shard_serving{namespace="$namespace"}'),
            variable("pod", 'redoubt_pod_keys{namespace="$namespace",cluster="$cluster"}'),
        ],
        [_stats(), _memory(), _time(), _clients(), *user_rows(OWN), _replication(), search_row(OWN)],
        outages='namespace="$namespace",cluster="$cluster"',
    )


def _stats() -> list[Json]:
    written = (
        "redis_rdb_last_bgsave_status",
        "redis_aof_last_write_status",
        "redis_aof_last_bgrewrite_status",
    )
    return [
        name(
            "Role",
            "Role as reported by INFO, where slave means replica.",
            f"group by (role) (redis_instance_info{{{OWN}}})",
            "{{role}}",
        ),
        name(
            "Eviction policy",
            "The maxmemory-policy that applies when memory is full.",
            f"group by (maxmemory_policy) (redis_instance_info{{{OWN}}})",
            "{{maxmemory_policy}}",
        ),
        stat("Uptime", "Time since the server started.", f"max(redis_uptime_in_seconds{{{OWN}}})", "s"),
        state(
            "Sync status",
            "Promoting a replica that is not synced would lose data.",
            f"min(redoubt_replica_synced{{{OWN}}})",
            {0: ("not synced", "orange"), 1: ("synced", "green")},
        ),
        state(
            "Persistence",
            "Whether the last RDB save, AOF write and AOF rewrite succeeded.",
            " * ".join(f"min({metric}{{{OWN}}})" for metric in written),
            {0: ("failing", "red"), 1: ("OK", "green")},
        ),
        stat(
            "Hit rate",
            "Keyspace hits as a percentage of lookups.",
            hit_rate(OWN),
            "percentunit",
        ),
    ]


def _memory() -> list[Json]:
    return [
        graph(
            "Memory usage",
            "At maxmemory, the server evicts keys. With noeviction, the server rejects writes.",
            {
                f"max(redis_memory_used_bytes{{{OWN}}})": "used",
                f"max(redis_memory_max_bytes{{{OWN}}} > 0)": "maxmemory",
            },
            unit="bytes",
        ),
        graph(
            "Memory breakdown",
            "The parts add up to the memory of the process.",
            {f"sum by (part) (redoubt_memory_bytes{{{OWN}}})": "{{part}}"},
            unit="bytes",
            is_stacked=True,
        ),
        graph(
            "Evicted and expired keys",
            "Keys evicted and keys expired, per second.",
            {
                f"sum({rate('redis_evicted_keys_total', OWN)})": "evicted",
                f"sum({rate('redis_expired_keys_total', OWN)})": "expired",
            },
        ),
        graph(
            "Hard memory limit",
            "The memory that the kernel cannot reclaim, and the limit at which the kernel kills the server.",
            {
                f"max(redoubt_memory_unreclaimable_bytes{{{OWN}}})": "unreclaimable",
                f"max(redoubt_memory_limit_bytes{{{OWN}}} > 0)": "limit",
                f"sum({rate('redoubt_memory_compacted_bytes_total', OWN)})": "compacted per second",
            },
            unit="bytes",
        ),
        graph(
            "Evictions and refusals at the hard limit",
            "Keys evicted below maxmemory and commands refused, per second, to stay within a hard limit.",
            {
                f"sum({rate('redoubt_memory_limit_evicted_keys_total', OWN)})": "evicted",
                f"sum({rate('redoubt_memory_limit_refusals_total', OWN)})": "refused",
            },
        ),
        graph(
            "Write delays",
            "The share of time in which writes wait for memory to be reclaimed, or for a replica.",
            {
                f"sum({rate('redoubt_memory_limit_wait_seconds_total', OWN)})": "memory",
                f"sum({rate('redoubt_replication_write_throttle_seconds_total', OWN)})": "replica",
            },
            unit="percentunit",
        ),
    ]


def _time() -> list[Json]:
    seconds = f"sum by (cmd) ({rate('redis_commands_duration_seconds_total', OWN)})"
    calls = f"sum by (cmd) ({rate('redis_commands_total', OWN)})"
    durations = f"sum by (class, le) ({rate('redoubt_command_latency_seconds_bucket', OWN)})"
    return [
        graph(
            "Latency (p50 and p99)",
            "Command execution time by command class, excluding network time.",
            {
                f"histogram_quantile(0.5, {durations})": "{{class}} p50",
                f"histogram_quantile(0.99, {durations})": "{{class}} p99",
            },
            unit="s",
        ),
        graph(
            "Slowest commands",
            "Mean execution time per call. Run SLOWLOG GET on the server to see individual calls.",
            {f"topk({SHOWN_MAX}, {seconds} / {calls})": "{{cmd}}"},
            unit="s",
        ),
        graph(
            "Time by command",
            "Execution time of each command as a percentage of one CPU core.",
            {f"topk({SHOWN_MAX}, {seconds})": "{{cmd}}"},
            unit="percentunit",
        ),
    ]


def _clients() -> list[Json]:
    return [
        graph(
            "Most frequent commands",
            "Calls per second.",
            {f"topk({SHOWN_MAX}, sum by (cmd) ({rate('redis_commands_total', OWN)}))": "{{cmd}}"},
        ),
        graph(
            "Error replies",
            "Error replies per second, by error prefix.",
            {f"sum by (err) ({rate('redis_errors_total', OWN)})": "{{err}}"},
        ),
        graph(
            "Client connections",
            "Connected clients, clients blocked in commands such as BLPOP, and connections rejected per "
            "second because of maxclients.",
            {
                f"sum(redis_connected_clients{{{OWN}}})": "connected",
                f"sum(redis_blocked_clients{{{OWN}}})": "blocked",
                f"sum({rate('redis_rejected_connections_total', OWN)})": "rejected",
            },
        ),
        graph(
            "Waiting clients",
            "The average number of clients that wait, by reason. The reason keys is normal for workers in "
            "BLPOP. The reasons memory and replica_lag mean that the server delays writes.",
            {f"sum by (reason) ({rate('redoubt_client_wait_seconds_total', OWN)})": "{{reason}}"},
            is_stacked=True,
        ),
        graph(
            "Background work",
            "The share of the event loop's time for expiry, saves, full syncs and other background work.",
            {f"sum by (work) ({rate('redoubt_background_seconds_total', OWN)})": "{{work}}"},
            unit="percentunit",
            is_stacked=True,
        ),
    ]


def _replication() -> list[Json]:
    modes = ("user", "sys")
    own = [f"sum({rate(f'redis_cpu_{mode}_seconds_total', OWN)})" for mode in modes]
    children = [f"sum({rate(f'redis_cpu_{mode}_children_seconds_total', OWN)})" for mode in modes]
    return [
        graph(
            "Replica acknowledgment lag",
            "Time since each replica's last acknowledgment. Empty if this Pod is a replica.",
            {f"max by (slave_ip) (redis_connected_slave_lag_seconds{{{OWN}}})": "{{slave_ip}}"},
            unit="s",
        ),
        graph(
            "Unsent replication data",
            "Bytes waiting to be sent to replicas. A crash of this master can lose these writes.",
            {f"max(redoubt_unsent_replica_bytes{{{OWN}}})": "unsent"},
            unit="bytes",
        ),
        graph(
            "CPU usage",
            "Commands run on one core, so clients wait at 100%. Child processes write forked snapshots.",
            {f"{own[0]} + {own[1]}": "server", f"{children[0]} + {children[1]}": "children"},
            unit="percentunit",
        ),
    ]
