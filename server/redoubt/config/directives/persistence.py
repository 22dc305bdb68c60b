"""Persistence directives.

They cover the data directory, RDB snapshots and the AOF.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import INT_MAX, Choice, FileName, Integer, Memory, SavePoints, Text, YesNo

ROWS: Final[list[Directive]] = [
    Directive(
        "dir", Text(), "Working directory. Data files and relative paths are located here.", is_protected=True
    ),
    Directive("dbfilename", FileName(), "File name of the RDB snapshot.", is_protected=True),
    Directive(
        "save",
        SavePoints(),
        "Save points. The server saves an RDB snapshot after the given seconds if at least the given number "
        "of changes occurred. An empty string disables automatic snapshots.",
    ),
    Directive(
        "rdb-format",
        Choice("auto", "redis-8.8", "redis-8.6", "redis-7.4", "redis-7.0", "valkey", "valkey-9.1"),
        "The server that must be able to read RDB files, `DUMP` and `MIGRATE` payloads, and full syncs to "
        "Redis replicas. `auto` writes the oldest version that holds all data. The other values leave out "
        "stream state that the named server lacks, and `valkey` writes hash field TTLs as Valkey 9 does. "
        "Only `redis-8.8` and `valkey-9.1` write every stream as these releases read it. "
        "While a Redis replica is connected, idempotent producers need `redis-8.6` or `redis-8.8`, and "
        "`XNACK` and arrays need `redis-8.8`. With a Redis 7.0 or 7.2 replica, set `redis-7.0`.",
    ),
    Directive("rdbcompression", YesNo(), "Compress long strings in RDB snapshots with LZF."),
    Directive(
        "rdbchecksum",
        YesNo(),
        "Write a checksum at the end of RDB files and verify the checksum on load.",
        is_mutable=False,
    ),
    Directive(
        "stop-writes-on-bgsave-error",
        YesNo(),
        "Reject writes after a failed RDB snapshot until a snapshot succeeds.",
    ),
    Directive(
        "sanitize-dump-payload",
        Choice("no", "yes", "clients"),
        "Validate compact encodings entry by entry: never (`no`), in RDB files and `RESTORE` payloads "
        "(`yes`), or only in payloads (`clients`).",
    ),
    Directive(
        "snapshot-mode",
        Choice("fork", "forkless"),
        "How background snapshots are written: by a forked child process (`fork`), or by the server in time "
        "slices between commands (`forkless`).",
    ),
    Directive(
        "rdb-save-incremental-fsync",
        YesNo(),
        "Call fsync after every 4 MiB of an RDB snapshot to avoid an I/O spike at the end.",
    ),
    Directive("rdb-del-sync-files", YesNo(), "A full sync creates no temporary RDB file.", has_effect=False),
    # The append-only file
    Directive("appendonly", Choice("no", "yes"), "Log every write to the append-only file (AOF)."),
    Directive("appendfilename", FileName(), "Prefix of the AOF file names.", is_mutable=False),
    Directive("appenddirname", FileName(), "Directory for the AOF files, inside `dir`.", is_mutable=False),
    Directive(
        "appendfsync",
        Choice("everysec", "always", "no"),
        "When to fsync the AOF: once per second (`everysec`), before each reply (`always`), or when the "
        "operating system decides (`no`).",
    ),
    Directive(
        "no-appendfsync-on-rewrite",
        YesNo(),
        "Skip the per-second AOF fsync during a background save or AOF rewrite.",
    ),
    Directive(
        "auto-aof-rewrite-percentage",
        Integer(0, INT_MAX),
        "Rewrite the AOF when it has grown by this percentage since the last rewrite. 0 disables automatic "
        "rewrites.",
    ),
    Directive("auto-aof-rewrite-min-size", Memory(), "Minimum AOF size for an automatic rewrite."),
    Directive(
        "aof-load-truncated", YesNo(), "Start even if the last AOF file ends with an incomplete command."
    ),
    Directive(
        "aof-use-rdb-preamble", YesNo(), "Write the AOF base file in RDB format instead of as commands."
    ),
    Directive(
        "aof-timestamp-enabled",
        YesNo(),
        "Write timestamp annotations to the AOF, so that you can truncate it to a point in time.",
    ),
    Directive("aof-rewrite-incremental-fsync", YesNo(), "Call fsync every few MiB during an AOF rewrite."),
]
