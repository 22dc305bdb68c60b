"""The redis.conf directives that a spec cannot change, because they would break or escape managed mode.

The CRD rejects a reserved directive, and the parser drops the directive. `RESERVED` must not grow, because
stored resources have to stay valid. Add new directives to `WITHHELD` instead. The operator never sends a
withheld directive, omits it from redis.conf, and lists it in the status.
"""

from typing import Final

RESERVED: Final[tuple[str, ...]] = (
    "aclfile",
    "appendfsync",
    "appendonly",
    "await-role",
    "bind",
    "bind-source-addr",
    "cluster-allow-replica-migration",
    "cluster-announce-bus-port",
    "cluster-announce-hostname",
    "cluster-announce-ip",
    "cluster-announce-port",
    "cluster-announce-tls-port",
    "cluster-config-file",
    "cluster-enabled",
    "cluster-node-timeout",
    "cluster-port",
    "cluster-replica-no-failover",
    "cluster-replica-validity-factor",
    "cluster-slave-no-failover",
    "cluster-slave-validity-factor",
    "daemonize",
    "dir",
    "include",
    "masterauth",
    "masterauth-file",
    "masteruser",
    "maxmemory",
    "maxmemory-policy",
    "metrics-port",
    "pidfile",
    "port",
    "protected-mode",
    "repl-backlog-ttl",
    "repl-diskless-sync-delay",
    "replica-announce-ip",
    "replica-announce-port",
    "replicaof",
    "requirepass",
    "requirepass-file",
    "slaveof",
    "unixsocket",
    "user",
)

WITHHELD: Final = frozenset(
    {
        # Set by `spec.expose`, `spec.standalone` and `spec.topology`.
        "cluster-hidden",
        "cluster-protocol",
        "external-addresses",
        "external-port",
        "sentinel-master-name",
        "sentinel-port",
        # Set by `spec.network.stableAddresses`.
        "redirect-port",
        "stable-addresses",
        # Set by `spec.durability`.
        "synchronous-fsync",
        "synchronous-replicas",
        "synchronous-when-unavailable",
        # Set by the `limits` of users.
        "user-limits",
        # Set by `spec.sites`.
        "site-ca-cert",
        "site-ca-cert-file",
        "site-compression",
        "site-members",
        "site-name",
        "site-password",
        "site-password-file",
        "site-primary",
        "site-redirect",
        "site-shard",
        "site-user",
        # Aliases of reserved directives.
        "primaryauth",
        "primaryuser",
        "slave-announce-ip",
        "slave-announce-port",
        # These affect the operator's own commands and their timeouts.
        "cluster-blacklist-ttl",
        "cluster-manual-failover-timeout",
        "loadmodule",
        "rename-command",
        "shutdown-on-sigint",
        "shutdown-on-sigterm",
        # The kubelet manages the process, so a restart for these would gain nothing.
        "always-show-logo",
        "aof-rewrite-cpulist",
        "audit-log-file",
        "bgsave-cpulist",
        "bio-cpulist",
        "disable-thp",
        "hash-seed",
        "io-threads-do-reads",
        "server-cpulist",
        "set-proc-title",
        "supervised",
        "syslog-enabled",
        "syslog-facility",
        "syslog-ident",
        "unixsocketgroup",
        # Servers accept only one value.
        "cluster-announce-client-ipv4",
        "cluster-announce-client-ipv6",
        "cluster-announce-client-port",
        "cluster-announce-client-tls-port",
        "enable-module-command",
        "import-mode",
        "metrics-tls",
        "metrics-tls-auth-clients",
        "mptcp",
        "rdma-completion-vector",
        "rdma-port",
        "rdma-rx-size",
        "repl-mptcp",
        "socket-mark-id",
        "tls-auth-clients-user",
        "tls-cluster",
        "tls-port",
        "tls-replication",
    }
)
"""Directives that a spec may name but that have no effect."""
