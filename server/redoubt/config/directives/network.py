"""Directives for listening addresses and per-client limits.

`runtime/net/sockets.py` and the dispatcher apply them.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import (
    INT_MAX,
    Integer,
    Memory,
    Octal,
    OutputLimits,
    Restricted,
    Subnets,
    Text,
    Words,
    YesNo,
)

ROWS: Final[list[Directive]] = [
    Directive("port", Integer(0, 65535), "TCP port for clients. 0 disables the port."),
    Directive(
        "bind",
        Words(),
        "Addresses to listen on. An address with a leading `-` is skipped if it is unavailable or in use.",
    ),
    Directive(
        "bind-source-addr",
        Text(),
        "Source address for outgoing cluster bus and replication connections. If empty, the kernel chooses.",
    ),
    Directive("protected-mode", YesNo(), "Accept only local clients while the default user has no password."),
    Directive(
        "tcp-backlog",
        Integer(0),
        "Length of the queue of connections that wait to be accepted.",
        is_mutable=False,
    ),
    Directive(
        "tcp-keepalive",
        Integer(0, INT_MAX),
        "Seconds between TCP keepalive probes on idle connections. 0 disables keepalive.",
    ),
    Directive(
        "timeout",
        Integer(0, INT_MAX),
        "Seconds after which the server disconnects an idle client. 0 disables the timeout.",
    ),
    Directive("unixsocket", Text(), "Path of an additional Unix socket to listen on.", is_mutable=False),
    Directive(
        "unixsocketperm",
        Octal(0, 0o777),
        "File mode of the Unix socket. 0 leaves the mode to the umask.",
        is_mutable=False,
    ),
    Directive("maxclients", Integer(1, 4294967295), "Maximum number of connected clients."),
    Directive(
        "maxclients-reserved",
        Integer(0, 4294967295),
        "Part of `maxclients` that only clients from `priority-subnets` can use. Has no effect without "
        "`priority-subnets`. Replicas and the operator have reserved connections regardless.",
    ),
    Directive(
        "priority-subnets",
        Subnets(),
        "IP addresses and CIDR ranges whose clients can use the connections of `maxclients-reserved`.",
    ),
    Directive(
        "priority-preemptive-poll-interval-us",
        Integer(0, INT_MAX),
        "Microseconds of client work after which a busy server serves replication, the cluster bus and slot "
        "migration. 0 gives them no priority.",
    ),
    Directive(
        "metrics-port",
        Integer(0, 65535),
        "HTTP port for `/metrics`, `/livez` and `/readyz`. 0 disables the port.",
        is_mutable=False,
    ),
    Directive("proto-max-bulk-len", Memory(1 << 20), "Maximum size of one argument from a client."),
    Directive(
        "client-query-buffer-limit",
        Memory(1 << 20),
        "Maximum size of a client's input buffer. The server disconnects a client that exceeds the limit.",
    ),
    Directive(
        "client-output-buffer-limit",
        OutputLimits(),
        "Hard and soft limits of the output buffer for each client class: `normal`, `replica` and `pubsub`.",
    ),
    Directive(
        "availability-zone",
        Text(),
        "Availability zone that `INFO` and `HELLO` report, for clients with zone-aware routing.",
    ),
    Directive(
        "unixsocketgroup",
        Text(),
        "Group name or ID that owns the Unix socket. If empty, the group of the process.",
        is_mutable=False,
    ),
    Directive(
        "socket-mark-id",
        Integer(0, 4294967295),
        "Redoubt does not mark packets. Match the process in firewall rules instead.",
        is_mutable=False,
        has_effect=False,
    ),
    Directive(
        "max-new-connections-per-cycle",
        Integer(1, 1000),
        "Maximum number of connections accepted per port in one event-loop iteration.",
    ),
    *[
        Directive(
            name,
            YesNo(),
            "Redoubt uses plain TCP. MPTCP peers fall back to TCP.",
            is_mutable=False,
            has_effect=False,
        )
        for name in ("mptcp", "repl-mptcp")
    ],
    Directive(
        "rdma-port",
        Restricted(Integer(0, 65535), "0", "Redoubt does not support RDMA. Use TCP"),
        "Redoubt does not support RDMA.",
        has_effect=False,
    ),
    Directive("rdma-bind", Words(), "Redoubt does not support RDMA.", has_effect=False),
    Directive(
        "rdma-rx-size",
        Integer(65536, 16777216),
        "Redoubt does not support RDMA.",
        is_mutable=False,
        has_effect=False,
    ),
    Directive(
        "rdma-completion-vector",
        Integer(-1, 1024),
        "Redoubt does not support RDMA.",
        is_mutable=False,
        has_effect=False,
    ),
]
