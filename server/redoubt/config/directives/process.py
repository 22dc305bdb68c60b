"""Process management directives.

They cover supervision, the process title, the OOM score, syslog, threads and signals.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import Choice, Flags, Integer, Integers, Text, YesNo

_ON_SIGNAL: Final = ("default", "save", "nosave", "now", "force")

ROWS: Final[list[Directive]] = [
    Directive(
        "supervised",
        Choice("upstart", "systemd", "auto", "no"),
        "Supervisor to notify when the server is ready: systemd (`Type=notify`) or upstart (`expect stop`). "
        "`auto` detects the supervisor.",
        is_mutable=False,
    ),
    Directive(
        "pidfile",
        Text(),
        "Path of the PID file. If empty, a daemonized server uses `/var/run/redis.pid`.",
        is_mutable=False,
    ),
    Directive(
        "set-proc-title",
        YesNo(),
        "Show `proc-title-template` as the process title in `ps` and `top`.",
        is_mutable=False,
    ),
    Directive(
        "proc-title-template",
        Text(),
        "Process title. The variables are `{title}`, `{listen-addr}`, `{server-mode}`, `{port}`, "
        "`{tls-port}`, `{unixsocket}` and `{config-file}`. The title is truncated to the length of the "
        "command line.",
    ),
    Directive(
        "oom-score-adj",
        Choice("no", "yes", "relative", "absolute", aliases={"relative": "yes"}),
        "Adjust the process's score for the kernel's OOM killer. `yes` and `relative` add to the initial "
        "score.",
    ),
    Directive(
        "oom-score-adj-values",
        Integers(
            3,
            -2000,
            2000,
            "Invalid oom-score-adj-values, elements must be between -2000 and 2000.",
        ),
        "OOM score adjustments for a master, a replica and a background save child process.",
    ),
    Directive(
        "syslog-enabled",
        YesNo(),
        "Also send log messages to syslog.",
        is_mutable=False,
    ),
    Directive(
        "syslog-ident",
        Text(),
        "Program name in syslog messages.",
        is_mutable=False,
    ),
    Directive(
        "syslog-facility",
        Choice("user", *[f"local{number}" for number in range(8)]),
        "Syslog facility.",
        is_mutable=False,
    ),
    Directive(
        "io-threads",
        Integer(1, 256),
        "Redoubt serves all clients on one thread. A value above 1 only logs a notice at startup.",
    ),
    Directive(
        "io-threads-do-reads",
        YesNo(),
        "Redoubt serves all clients on one thread.",
        is_mutable=False,
        has_effect=False,
    ),
    Directive(
        "disable-thp",
        YesNo(),
        "Keep the kernel from allocating transparent huge pages (THP) on its own, which wastes memory. "
        "`huge-pages` still applies to the full parts of the heap.",
        is_mutable=False,
    ),
    Directive("crash-log-enabled", YesNo(), "Log a stack trace if the process crashes."),
    Directive(
        "crash-memcheck-enabled", YesNo(), "Redoubt runs no memory test after a crash.", has_effect=False
    ),
    *[
        Directive(
            f"{task}-cpulist",
            Text(),
            "Pin the whole process instead, with `taskset`, `CPUAffinity=` or cpusets.",
            is_mutable=False,
            alias=f"{task}_cpulist".replace("-", "_"),
            has_effect=False,
        )
        for task in ("server", "bio", "aof-rewrite", "bgsave")
    ],
    Directive(
        "shutdown-on-sigint",
        Flags(*_ON_SIGNAL),
        "`SHUTDOWN` options to apply on SIGINT. `default` saves a snapshot if save points are configured.",
    ),
    Directive(
        "shutdown-on-sigterm",
        Flags(*_ON_SIGNAL),
        "`SHUTDOWN` options to apply on SIGTERM. `default` saves a snapshot if save points are configured.",
    ),
    Directive("locale-collate", Text(), "`SORT ALPHA` always compares bytes.", has_effect=False),
    Directive(
        "hide-user-data-from-log", YesNo(), "A few warnings name a key, even with `yes`.", has_effect=False
    ),
    Directive(
        "log-format",
        Choice("legacy", "logfmt", "json"),
        "Format of log lines: Redis's `legacy` format, `logfmt`, or one JSON object per line.",
    ),
    Directive(
        "log-timestamp-format",
        Choice("legacy", "iso8601", "milliseconds"),
        "Format of log timestamps: Redis's `legacy` format, ISO 8601 in local time, or Unix milliseconds.",
    ),
    Directive("always-show-logo", YesNo(), "Redoubt prints no logo.", is_mutable=False, has_effect=False),
]
