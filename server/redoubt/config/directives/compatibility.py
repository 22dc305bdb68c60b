"""Directives that Redoubt accepts so that an existing redis.conf works unchanged.

Most of them tune internals of Redis or Valkey and have no effect here. They are still parsed, stored and
shown, and the help text explains why each is not needed.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import INT_MAX, Choice, Integer, Kind, Memory, Text, YesNo

_NO_DEFRAG: Final = (
    "Redoubt releases free memory automatically, and compacts its heap under a hard memory limit."
)
_ARRAY_LAYOUT: Final = "Arrays have one fixed memory layout."


def _ignored(name: str, kind: Kind, doc: str, alias: str = "", is_mutable: bool = True) -> Directive:
    return Directive(name, kind, doc, is_mutable=is_mutable, alias=alias, has_effect=False)


ROWS: Final[list[Directive]] = [
    *[
        _ignored(name, YesNo(), "Large values are always freed incrementally.")
        for name in (
            "lazyfree-lazy-eviction",
            "lazyfree-lazy-expire",
            "lazyfree-lazy-server-del",
        )
    ],
    Directive(
        "lazyfree-lazy-user-del",
        YesNo(),
        "Make `DEL` behave like `UNLINK`, which frees large values incrementally from the start.",
    ),
    Directive(
        "lazyfree-lazy-user-flush",
        YesNo(),
        "Make `ASYNC` the default mode of `FLUSHALL` and `FLUSHDB`.",
    ),
    _ignored(
        "replica-lazy-flush",
        YesNo(),
        "A replica always frees its old dataset incrementally.",
        "slave-lazy-flush",
    ),
    _ignored("activerehashing", YesNo(), "Hash tables always resize incrementally as they are used."),
    _ignored("dynamic-hz", YesNo(), "Background tasks adapt to the amount of pending work."),
    _ignored("activedefrag", YesNo(), _NO_DEFRAG),
    _ignored("active-defrag-ignore-bytes", Memory(1), _NO_DEFRAG),
    _ignored("active-defrag-threshold-lower", Integer(0, 1000), _NO_DEFRAG),
    _ignored("active-defrag-threshold-upper", Integer(0, 1000), _NO_DEFRAG),
    _ignored("active-defrag-cycle-min", Integer(1, 99), _NO_DEFRAG),
    _ignored("active-defrag-cycle-max", Integer(1, 99), _NO_DEFRAG),
    _ignored("active-defrag-max-scan-fields", Integer(1), _NO_DEFRAG),
    _ignored("jemalloc-bg-thread", YesNo(), "Redoubt does not use jemalloc."),
    _ignored("aof-disable-auto-gc", YesNo(), "Old AOF files are always deleted after a rewrite."),
    _ignored(
        "repl-diskless-load",
        Choice("disabled", "on-empty-db", "swapdb", "flush-before-load"),
        "A replica always loads a full sync directly from the socket.",
    ),
    _ignored(
        "replica-ignore-disk-write-errors",
        YesNo(),
        "A replica always keeps replicating after a disk write error.",
    ),
    _ignored(
        "propagation-error-behavior",
        Choice("ignore", "panic", "panic-on-replicas"),
        "A replica that cannot apply a command always requests a full sync.",
    ),
    _ignored("ignore-warnings", Text(), "Startup warnings never stop the server."),
    _ignored("hash-seed", Text(), "Each process chooses its own hash seed.", is_mutable=False),
    _ignored("active-defrag-cycle-us", Integer(0, 100_000), _NO_DEFRAG),
    _ignored("prefetch-batch-max-size", Integer(0, 128), "The prefetch batch size is not configurable."),
    _ignored(
        "extended-redis-compatibility", YesNo(), "Redoubt always reports Redis's server name and version."
    ),
    _ignored(
        "rdb-version-check",
        Choice("strict", "relaxed"),
        "Always `relaxed`: a newer RDB file loads if it has only known types.",
    ),
    _ignored(
        "dual-channel-replication-enabled",
        YesNo(),
        "A full sync and the replication stream share one connection.",
    ),
    _ignored(
        "replica-full-sync-buffer-limit",
        Memory(),
        "A full sync and the replication stream share one connection.",
    ),
    _ignored(
        "cluster-compatibility-sample-ratio",
        Integer(0, 100),
        "Redoubt does not sample commands for cluster compatibility.",
    ),
    _ignored("lookahead", Integer(1, INT_MAX), "The server always parses up to 32 commands ahead."),
    _ignored("key-memory-histograms", YesNo(), "`INFO keysizes` reports only lengths."),
    _ignored(
        "aof-load-corrupt-tail-max-size", Integer(0), "A corrupt AOF always stops the server from starting."
    ),
    _ignored(
        "cluster-slot-migration-handoff-max-lag-bytes",
        Memory(),
        "Use `slot-migration-max-failover-repl-bytes` instead.",
    ),
    _ignored(
        "cluster-slot-migration-write-pause-timeout",
        Integer(0),
        "Use `cluster-slot-migration-max-write-pause-ms` instead.",
    ),
    _ignored("array-slice-size", Integer(256, 65536), _ARRAY_LAYOUT),
    _ignored("array-sparse-kmax", Integer(0, 256), _ARRAY_LAYOUT),
    _ignored("array-sparse-kmin", Integer(0, 256), _ARRAY_LAYOUT),
    _ignored("vset-force-single-threaded-execution", YesNo(), "VSIM never uses a thread."),
]
