"""General directives.

They cover logging, databases, command monitoring, keyspace notifications and access to DEBUG.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import (
    INT_MAX,
    Choice,
    Clamped,
    EventFlags,
    Integer,
    Percentiles,
    Text,
    Version,
    YesNo,
)

ROWS: Final[list[Directive]] = [
    Directive("loglevel", Choice("debug", "verbose", "notice", "warning", "nothing"), "Log verbosity."),
    Directive(
        "logfile",
        Text(),
        "Path of the log file. If empty, the server logs to standard output.",
        is_mutable=False,
    ),
    Directive(
        "databases",
        Integer(1, 10000),
        "Number of databases. Cluster mode uses `cluster-databases` instead.",
        is_mutable=False,
    ),
    Directive(
        "daemonize",
        Choice("no", "yes"),
        "Run in the background. Ignored under a supervisor (see `supervised`).",
        is_mutable=False,
    ),
    Directive(
        "hz", Clamped(Integer(0, INT_MAX), 1, 500), "Background tasks run every 100 ms.", has_effect=False
    ),
    Directive(
        "shutdown-timeout",
        Integer(0, INT_MAX),
        "Maximum seconds that a shutdown waits until all writes are sent to the replicas.",
    ),
    Directive(
        "busy-reply-threshold",
        Integer(0),
        "Milliseconds that a script may run before the server answers other clients with BUSY. 0 means "
        "unlimited.",
        alias="lua-time-limit",
    ),
    Directive(
        "enable-debug-command",
        Choice("no", "yes", "local"),
        "Allow `DEBUG` for no clients, all clients or local clients only.",
        is_mutable=False,
    ),
    Directive(
        "enable-module-command",
        Choice("no", "yes", "local"),
        "Redoubt cannot load modules, so `MODULE LOAD` always fails. The value only selects the error.",
        is_mutable=False,
    ),
    Directive(
        "enable-protected-configs",
        Choice("no", "yes", "local"),
        "Allow `CONFIG SET` of `dir` and `dbfilename` for no clients, all clients or local clients only.",
        is_mutable=False,
    ),
    Directive(
        "slowlog-log-slower-than",
        Integer(-1),
        "Minimum execution time in microseconds for a command to enter the slow log. -1 disables the slow "
        "log.",
        alias="commandlog-execution-slower-than",
    ),
    Directive(
        "tracking-table-max-keys",
        Integer(0),
        "Maximum number of keys tracked for client-side caching. 0 means unlimited.",
    ),
    Directive(
        "notify-keyspace-events",
        EventFlags(),
        "Event classes to publish as keyspace notifications, in Redis's flag letters. Include `K` (keyspace) "
        "or `E` (keyevent).",
    ),
    Directive(
        "slowlog-max-len",
        Integer(0),
        "Maximum number of entries in the slow log.",
        alias="commandlog-slow-execution-max-len",
    ),
    Directive(
        "slowlog-entry-max-argc", Integer(2, INT_MAX), "Maximum number of arguments in a slow log entry."
    ),
    Directive(
        "slowlog-entry-max-string-len", Integer(1), "Maximum bytes of each argument in a slow log entry."
    ),
    *[
        Directive(
            f"commandlog-{part}-larger-than",
            Integer(-1),
            f"Size in bytes from which a {part} enters the `large-{part}` log of `COMMANDLOG`. -1 disables "
            "the log.",
        )
        for part in ("request", "reply")
    ],
    *[
        Directive(
            f"commandlog-large-{part}-max-len",
            Integer(0),
            f"Maximum number of entries in the `large-{part}` log of `COMMANDLOG`.",
        )
        for part in ("request", "reply")
    ],
    Directive(
        "reported-redis-version",
        Version(),
        "Redis version that `INFO`, `HELLO`, the metrics and scripts report, for clients that enable "
        "features by version. If empty, the version that this release is compatible with.",
        is_mutable=False,
    ),
    Directive(
        "latency-monitor-threshold",
        Integer(0),
        "Minimum duration in milliseconds of the events that the latency monitor records. 0 disables the "
        "monitor.",
    ),
    Directive("latency-tracking", YesNo(), "Report per-command latency percentiles in `INFO latencystats`."),
    Directive(
        "latency-tracking-info-percentiles",
        Percentiles(),
        "Percentiles that `INFO latencystats` reports.",
    ),
]
