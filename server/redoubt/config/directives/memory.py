"""Directives for the memory limit, eviction and compact encodings.

`data/storage/limits.py` applies the size limits of the compact encodings.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.key_prefixes import KeyPrefixes
from redoubt.config.kinds import INT_MAX, UNSIGNED_MAX, Choice, Integer, Memory, MemoryOrPercent, YesNo

ROWS: Final[list[Directive]] = [
    # Memory
    Directive(
        "maxmemory",
        Memory(0, UNSIGNED_MAX),
        "Memory limit. At the limit, the server evicts keys or rejects writes, depending on "
        "`maxmemory-policy`. 0 means unlimited.",
    ),
    Directive(
        "maxmemory-policy",
        Choice(
            "volatile-lru",
            "volatile-lfu",
            "volatile-random",
            "volatile-ttl",
            "volatile-lrm",
            "allkeys-lru",
            "allkeys-lfu",
            "allkeys-random",
            "allkeys-lrm",
            "noeviction",
        ),
        "Eviction policy that applies when used memory reaches `maxmemory`.",
    ),
    Directive(
        "maxmemory-samples",
        Integer(1, 2147483647),
        "Number of keys that the server examines for each evicted key, up to 64. The LRU and LRM policies "
        "examine twice as many, and `volatile-ttl` three fifths as many.",
    ),
    Directive(
        "maxmemory-eviction-tenacity",
        Integer(0, 100),
        "Time limit for eviction per command or background cycle. 10 allows 500 microseconds, each step "
        "above 10 adds 15%, and 100 removes the limit.",
    ),
    Directive(
        "maxmemory-clients",
        MemoryOrPercent(),
        "Limit for all client buffers together, in bytes or as a percentage of `maxmemory`. Above the limit, "
        "the server disconnects the largest client. 0 means unlimited.",
    ),
    Directive(
        "maxmemory-container-percent",
        Integer(0, 90),
        "If `maxmemory` is 0 at startup, set it to this percentage of the container's memory limit. 0 "
        "disables this.",
    ),
    Directive(
        "memory-limit",
        Memory(0, UNSIGNED_MAX),
        "Hard limit for the real memory of the process. The server also follows the limit of its cgroup, and "
        "uses the lower value. 0 leaves only the cgroup's limit.",
    ),
    Directive(
        "memory-limit-from-cgroup",
        YesNo(),
        "Use the memory limit of the server's cgroup as a hard limit, and count the other processes in that "
        "cgroup toward it.",
    ),
    Directive(
        "replica-ignore-maxmemory",
        YesNo(),
        "Do not evict keys on a replica. The replica applies its master's evictions.",
        alias="slave-ignore-maxmemory",
    ),
    Directive(
        "maxmemory-overcommit-percent",
        Integer(0, 100),
        "Percentage by which the dataset may exceed `maxmemory` before the server evicts keys or refuses "
        "writes. `redoubt-backup` sets this directive for the duration of a restore.",
    ),
    Directive(
        "import-mode",
        YesNo(),
        "Suspend expiration and eviction while data is imported from another server. The source server "
        "decides which keys are deleted.",
    ),
    Directive(
        "active-expire-effort",
        Integer(1, 10),
        "CPU effort for finding and deleting expired keys in the background.",
    ),
    Directive(
        "lfu-log-factor",
        Integer(0, INT_MAX),
        "Growth rate of the logarithmic LFU counter. With a higher value, a key needs more accesses to reach "
        "the maximum.",
    ),
    Directive(
        "lfu-decay-time",
        Integer(0, INT_MAX),
        "Idle minutes after which a key's LFU counter decreases by 1. 0 disables the decay.",
    ),
    Directive(
        "hit-ratio-window",
        Integer(0, 604_800),
        "Seconds of traffic from which a cache estimates its hit ratio at other memory sizes. 0 disables the "
        "estimate.",
    ),
    Directive(
        "key-prefixes",
        KeyPrefixes(),
        "Up to 32 key prefixes, such as `session: page:`, that get their own metrics for memory, hits, "
        "misses and evictions. A key counts for its longest prefix.",
    ),
    Directive(
        "lua-memory-limit",
        Memory(),
        "Lua memory limit. Scripts and function libraries each get this amount. 0 means unlimited.",
    ),
    Directive(
        "huge-pages",
        YesNo(),
        "Back the heap with 2 MiB huge pages as it grows, which speeds up random reads. Requires Linux 6.1 "
        "or later.",
    ),
    # Encodings
    Directive(
        "value-compression",
        Choice("no", "lz4", "zstd"),
        "Algorithm for in-memory compression of long strings and of field values in large hashes. A value "
        "stays compressed only if that saves at least 25%.",
    ),
    Directive(
        "value-compression-min-bytes",
        Memory(),
        "Minimum size of the values that `value-compression` tries to compress.",
    ),
    Directive(
        "hash-max-listpack-entries",
        Integer(0),
        "Maximum number of fields in a listpack-encoded hash.",
        alias="hash-max-ziplist-entries",
    ),
    Directive(
        "hash-max-listpack-value",
        Memory(),
        "Maximum size of a field name or value in a listpack-encoded hash.",
        alias="hash-max-ziplist-value",
    ),
    Directive(
        "hll-sparse-max-bytes",
        Memory(),
        "Maximum size of a HyperLogLog in the sparse encoding. Values above 16000 bring no benefit.",
    ),
    Directive("set-max-intset-entries", Integer(0), "Maximum number of members in an intset-encoded set."),
    Directive("set-max-listpack-entries", Integer(0), "Maximum number of members in a listpack-encoded set."),
    Directive(
        "set-max-listpack-value", Integer(0), "Maximum size in bytes of a member of a listpack-encoded set."
    ),
    Directive(
        "list-max-listpack-size",
        Integer(-(1 << 31), (1 << 31) - 1),
        "Size of each list node. -1 to -5 select 4 to 64 KiB. A positive value is a number of elements.",
        alias="list-max-ziplist-size",
    ),
    Directive(
        "list-compress-depth",
        Integer(0, (1 << 31) - 1),
        "Number of nodes at each end of a list that stay uncompressed. 0 disables list compression.",
    ),
    Directive(
        "zset-max-listpack-entries",
        Integer(0),
        "Maximum number of members in a listpack-encoded sorted set.",
        alias="zset-max-ziplist-entries",
    ),
    Directive(
        "zset-max-listpack-value",
        Memory(),
        "Maximum size of a member of a listpack-encoded sorted set.",
        alias="zset-max-ziplist-value",
    ),
    Directive("stream-node-max-bytes", Memory(), "Maximum size of a stream node. 0 allows up to 64 KiB."),
    Directive(
        "stream-node-max-entries",
        Integer(0),
        "Maximum number of entries in a stream node. 0 means unlimited.",
    ),
    Directive(
        "stream-idmp-duration",
        Integer(1, 86_400),
        "Seconds for which a stream remembers the ID of an idempotent XADD. XCFGSET overrides the value.",
    ),
    Directive(
        "stream-idmp-maxsize",
        Integer(1, 10_000),
        "Maximum number of idempotent IDs that a stream remembers per producer. XCFGSET overrides the value.",
    ),
]
