"""Cluster directives.

They cover timeouts, advertised addresses, slot coverage, slot migration and managed mode.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import (
    INT_MAX,
    UNSIGNED_MAX,
    Choice,
    Integer,
    Memory,
    Name,
    NodeAddresses,
    NodeHosts,
    Restricted,
    Text,
    YesNo,
)

# Starting a snapshot and FLUSHALL each visit all 16,384 slots of every database without a pause.
CLUSTER_DATABASES_MAX: Final = 64

_ADDRESS: Final = Name("cluster-announce-ip", "-./:_", 45, "cluster-announce-ip contains invalid character")
_HOST_NAME: Final = Name(
    "Hostnames", "-.", 255, "Hostnames may only contain alphanumeric characters, hyphens or dots"
)
_NODE_NAME: Final = Name("Node names", "-./:_", 255, "Announced human node name contained invalid character")
_MASTER_NAME: Final = Name(
    "sentinel-master-name",
    "-._",
    255,
    "Master names may only contain alphanumeric characters, dots, hyphens or underscores",
)

ROWS: Final[list[Directive]] = [
    Directive("cluster-enabled", YesNo(), "Run the server as a cluster node.", is_mutable=False),
    Directive(
        "cluster-protocol",
        YesNo(),
        "Expose Redis Cluster to clients. With `no`, a single-shard cluster looks like a standalone Redis "
        "with multiple databases.",
        is_mutable=False,
    ),
    Directive(
        "cluster-hidden",
        YesNo(),
        "With `cluster-protocol no`, refuse cluster commands as a standalone Redis does, except on "
        "connections that have sent `REDOUBT RESERVE` or `REDOUBT STATUS`.",
    ),
    Directive(
        "cluster-port", Integer(0, 65535), "Cluster bus port. 0 uses `port` + 10000.", is_mutable=False
    ),
    Directive(
        "cluster-config-file",
        Text(),
        "File in which the node stores its cluster state. The server writes this file.",
        is_mutable=False,
    ),
    Directive(
        "cluster-node-timeout",
        Integer(0),
        "Milliseconds that a node may be unreachable before other nodes mark it as failing.",
    ),
    Directive(
        "cluster-replica-validity-factor",
        Integer(0, INT_MAX),
        "A replica does not fail over automatically if its data is older than this many node timeouts. 0 "
        "disables the check.",
        alias="cluster-slave-validity-factor",
    ),
    Directive(
        "cluster-replica-no-failover",
        YesNo(),
        "Prevent this replica from starting an automatic failover.",
        alias="cluster-slave-no-failover",
    ),
    Directive(
        "cluster-migration-barrier",
        Integer(0, INT_MAX),
        "Replicas never migrate to orphaned masters automatically.",
        has_effect=False,
    ),
    Directive(
        "cluster-allow-replica-migration",
        YesNo(),
        "When a master gives away its last slot, the master and its replicas become replicas of the new "
        "owner. As in Redis, they always do so if an empty master takes all their slots at once.",
    ),
    Directive(
        "cluster-require-full-coverage",
        YesNo(),
        "Reject commands for all keys while any slot has no working master.",
    ),
    Directive(
        "cluster-allow-reads-when-down",
        YesNo(),
        "Serve reads for this node's slots while the cluster is down.",
    ),
    Directive(
        "cluster-allow-pubsubshard-when-down",
        YesNo(),
        "Serve shard channels for this node's slots while the cluster is down.",
    ),
    Directive(
        "cluster-link-sendbuf-limit",
        Memory(0, UNSIGNED_MAX),
        "Maximum size of the send buffer of a cluster bus link. 0 means unlimited.",
    ),
    Directive(
        "cluster-announce-ip",
        _ADDRESS,
        "IP address that the node advertises. If empty, other nodes use the address that they observe.",
    ),
    Directive(
        "cluster-announce-port",
        Integer(0, 65535),
        "Client port that the node advertises. 0 advertises the listening port.",
    ),
    Directive(
        "cluster-announce-bus-port",
        Integer(0, 65535),
        "Cluster bus port that the node advertises. 0 advertises the listening port.",
    ),
    Directive("cluster-announce-hostname", _HOST_NAME, "Hostname that the node advertises."),
    Directive("cluster-announce-human-nodename", _NODE_NAME, "Human-readable node name for log messages."),
    *[
        Directive(
            f"cluster-announce-client-{part}",
            Restricted(
                kind,
                shown,
                "Redoubt advertises the same address to clients and nodes. Use cluster-announce-ip, "
                "cluster-announce-port or cluster-announce-hostname",
            ),
            "Clients and nodes receive the same address. See `external-port` for external access.",
            has_effect=False,
        )
        for part, kind, shown in (
            ("ipv4", Text(), ""),
            ("ipv6", Text(), ""),
            ("port", Integer(0, 65535), "0"),
        )
    ],
    Directive(
        "cluster-databases",
        Integer(1, CLUSTER_DATABASES_MAX),
        "Number of databases in cluster mode. Set the same value on all nodes. Each database takes 128 KiB.",
        is_mutable=False,
    ),
    Directive(
        "cluster-config-save-behavior", Choice("sync", "best-effort"), "Always `sync`.", has_effect=False
    ),
    Directive(
        "cluster-blacklist-ttl",
        Integer(0),
        "Seconds for which gossip cannot add a node again after `CLUSTER FORGET`.",
    ),
    Directive(
        "cluster-manual-failover-timeout",
        Integer(1, (1 << 31) - 1),
        "Milliseconds after which a manual failover is aborted.",
    ),
    Directive(
        "cluster-preferred-endpoint-type",
        Choice("ip", "hostname", "unknown-endpoint"),
        "Endpoint that redirections contain: the IP address, the hostname or no host.",
    ),
    Directive(
        "cluster-refused-is-down",
        YesNo(),
        "Mark a node as failing as soon as it refuses a connection. With `no`, wait for "
        "`cluster-node-timeout`, as Redis does.",
        alias="cluster-fail-on-connection-refused",
        is_renamed=True,
    ),
    Directive(
        "cluster-sick-master-switchover",
        YesNo(),
        "In managed mode, switch over to a healthy replica after sustained packet loss or a slow disk.",
    ),
    Directive(
        "cluster-slot-stats-enabled",
        YesNo(),
        "Record CPU time and network bytes per slot for `CLUSTER SLOT-STATS`. This times every command, "
        "which costs throughput.",
    ),
    Directive(
        "cluster-slot-migration-max-write-pause-ms",
        Integer(1, 10000),
        "Maximum milliseconds that a slot migration pauses writes to transfer ownership. After this time, "
        "writes resume and the transfer is retried later. With `synchronous-replicas`, each retry adds "
        "this time to the pause, up to one second.",
    ),
    Directive(
        "cluster-slot-migration-log-max-len",
        Integer(0),
        "Number of finished slot migrations that `CLUSTER GETSLOTMIGRATIONS` lists.",
    ),
    Directive(
        "slot-migration-max-failover-repl-bytes",
        Memory(-1),
        "A slot migration pauses writes and transfers ownership once the target lags by at most this many "
        "bytes. -1 means unlimited.",
    ),
    Directive(
        "await-role",
        YesNo(),
        "Enable managed mode. After startup, the node serves no data until its role is assigned or "
        "confirmed.",
        is_mutable=False,
    ),
    Directive(
        "external-port",
        Integer(0, 65535),
        "Client port for external access. Clients on this port are redirected to `external-addresses`. 0 "
        "disables the port.",
    ),
    Directive(
        "external-addresses",
        NodeAddresses(),
        "Address of each node as advertised to the clients of `external-port`.",
    ),
    Directive(
        "stable-addresses",
        NodeHosts(),
        "Host of each node as advertised to applications, and optionally a second host for TLS clients. "
        "Unlisted nodes without slots are hidden. Connections that have sent a `REDOUBT` command receive "
        "the nodes' own addresses.",
    ),
    Directive(
        "service-propagation-delay",
        Integer(0, 60_000),
        "Milliseconds until all clients follow a change of a Kubernetes Service. A switchover and a "
        "shutdown wait for that. A delay above the default extends the timeouts of both.",
    ),
    Directive(
        "redirect-port",
        Integer(0, 65535),
        "Client port that answers every command with keys with `MOVED`. Forward the stable address of an "
        "absent node to this port of another node. 0 disables the port.",
    ),
    Directive(
        "sentinel-port",
        Integer(0, 65535),
        "Port on which a single-shard cluster serves the Sentinel protocol to clients. 0 disables the port.",
    ),
    Directive(
        "sentinel-master-name",
        _MASTER_NAME,
        "Master name that clients of `sentinel-port` query.",
    ),
]
