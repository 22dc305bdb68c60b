"""Replication directives.

They cover the master's address, the backlog, full syncs and the replicas that writes require.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import INT_MAX, INTEGER_MAX, Address, Choice, Clamped, Integer, Memory, Text, YesNo

# Redis: CONFIG_REPL_BACKLOG_MIN_SIZE.
BACKLOG_BYTES_MIN: Final = 16 * 1024

ROWS: Final[list[Directive]] = [
    Directive(
        "replicaof",
        Address(),
        "Start as a replica of this master. At runtime, use the `REPLICAOF` command.",
        is_mutable=False,
        alias="slaveof",
    ),
    Directive(
        "replica-serve-stale-data",
        YesNo(),
        "Serve possibly stale data while the link to the master is down.",
        alias="slave-serve-stale-data",
    ),
    Directive(
        "replicas-have-modules",
        YesNo(),
        "Declare that all Redis and Valkey replicas have the JSON, Bloom and vector set modules. Otherwise "
        "the server refuses to send these types to such a replica. Redoubt replicas need no setting.",
    ),
    Directive("replica-read-only", YesNo(), "Reject client writes on a replica.", alias="slave-read-only"),
    Directive(
        "replica-priority",
        Integer(0, INT_MAX),
        "Failover priority that the replica reports to Sentinel. Lower values are preferred. 0 prevents "
        "promotion.",
        alias="slave-priority",
    ),
    Directive(
        "replica-announced",
        YesNo(),
        "Reported in `INFO`. With `no`, Sentinel hides this replica from its clients.",
    ),
    Directive(
        "replica-announce-ip",
        Text(),
        "Address that the replica advertises to its master.",
        alias="slave-announce-ip",
    ),
    Directive(
        "replica-announce-port",
        Integer(0, 65535),
        "Port that the replica advertises to its master. 0 advertises the listening port.",
        alias="slave-announce-port",
    ),
    Directive(
        "repl-backlog-size",
        Clamped(Memory(1), BACKLOG_BYTES_MIN, INTEGER_MAX),
        "Size of the replication backlog, from which a reconnecting replica gets a partial resync.",
    ),
    Directive(
        "repl-backlog-ttl",
        Integer(0),
        "Seconds after which a master without replicas frees the backlog. 0 keeps the backlog.",
    ),
    Directive(
        "repl-diskless-sync",
        YesNo(),
        "A full sync is always diskless.",
        has_effect=False,
    ),
    Directive(
        "repl-diskless-sync-delay",
        Integer(0, INT_MAX),
        "Seconds that the master waits for more replicas before it starts a full sync.",
    ),
    Directive(
        "repl-diskless-sync-max-replicas",
        Integer(0, (1 << 31) - 1),
        "Start a full sync without further delay once this many replicas are waiting. 0 always waits for the "
        "delay.",
    ),
    Directive(
        "repl-ping-replica-period",
        Integer(1, INT_MAX),
        "Seconds between the master's pings to its replicas.",
        alias="repl-ping-slave-period",
    ),
    Directive(
        "repl-timeout",
        Integer(1, INT_MAX),
        "Seconds without traffic after which a replication link is closed.",
    ),
    Directive(
        "repl-disable-tcp-nodelay",
        YesNo(),
        "Redoubt already batches replication writes once per event-loop iteration.",
        has_effect=False,
    ),
    Directive(
        "min-replicas-to-write",
        Integer(0, INT_MAX),
        "Reject writes if fewer replicas than this are within `min-replicas-max-lag`. 0 disables the check.",
        alias="min-slaves-to-write",
    ),
    Directive(
        "min-replicas-max-lag",
        Integer(0, INT_MAX),
        "Maximum seconds since a replica's last acknowledgment for the replica to count toward "
        "`min-replicas-to-write`.",
        alias="min-slaves-max-lag",
    ),
    Directive(
        "synchronous-replicas",
        Integer(0, INT_MAX),
        "Number of replicas that must confirm a write before any client sees the write. 0 replicates "
        "asynchronously. In a cluster, a member with 0 uses its master's value, and only `CONFIG SET` on "
        "the master ends the mode.",
    ),
    Directive(
        "synchronous-when-unavailable",
        Choice("block", "degrade"),
        "With fewer than `synchronous-replicas` replicas, reject writes (`block`) or continue with the "
        "remaining replicas (`degrade`, cluster nodes only).",
    ),
    Directive(
        "synchronous-fsync",
        YesNo(),
        "Count a synchronous write only once it is fsynced. Requires `appendonly yes` and "
        "`appendfsync always`.",
    ),
    Directive(
        "synchronous-timeout",
        Integer(1, INT_MAX),
        "Milliseconds that a reply waits for synchronous replicas before the client is disconnected.",
    ),
    Directive(
        "synchronous-buffer-limit",
        Memory(1),
        "Size of unconfirmed writes and held replies above which data commands wait.",
    ),
    Directive(
        "diverged-size-max",
        Memory(),
        "Maximum size of the RDB file in which a former master saves diverged data before a full sync "
        "replaces the data. The free disk space also limits the file. Cluster nodes only. "
        "0 disables the file.",
        alias="diverged-file-max-size",
        is_renamed=True,
    ),
]
