"""What the databases of one server record about accesses under an eviction policy.

The buckets do the recording within the search for a key. A keyspace passes them an `Access`, which says what
kind of access this is. Under noeviction a keyspace passes None, and keys have no stamps.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.keyspace.prefix_counters import PrefixCounters
from redoubt.data.native.buckets.entries import Access
from redoubt.data.native.buckets.miniatures import Miniatures
from redoubt.data.native.buckets.policy import Policy
from redoubt.data.native.buckets.ranks import (
    RANK_FREQUENCY,
    RANK_NONE,
    RANK_RANDOM,
    RANK_RECENCY,
    RANK_TTL,
    READS,
    TOUCHES,
    WRITES,
)
from redoubt.data.types.value import size_of

# By the second word of the policy's name.
RANKS: Final = {
    "lru": RANK_RECENCY,
    "lrm": RANK_RECENCY,
    "lfu": RANK_FREQUENCY,
    "ttl": RANK_TTL,
    "random": RANK_RANDOM,
}
NEVER_LARGE: Final = 1 << 60


class Tracking:
    """The state that all databases share. Compiled code reads these attributes faster than the policy's."""

    def __init__(self) -> None:
        self.policy = Policy()
        self.name = "noeviction"
        self.rank = RANK_NONE
        self.is_volatile = False
        self.has_stamps = False
        # LRM ranks keys by their last change.
        self.ignores_reads = False
        # Stamps use the monotonic clock, so that a step of the system clock changes no key's age.
        self.now_ms = 0
        self.unix_offset_ms = 0
        self.miniatures: Miniatures | None = None
        # The policy has changed, or keys came or went in bulk. The miniatures must start again.
        self.is_disturbed = False
        # The database and name of each key that has reached `large_bytes` since the last tick.
        self.large_bytes = NEVER_LARGE
        self.large_writes: dict[tuple[int, bytes], None] = {}
        self.prefixes: PrefixCounters | None = None

    def select(self, name: str) -> None:
        """Select a value of maxmemory-policy. Each keyspace must then call `track`."""
        scope, _, word = name.partition("-")
        self.name = name
        self.rank = RANKS.get(word, RANK_NONE)
        self.is_volatile = scope == "volatile"
        self.policy.rank = self.rank
        self.policy.is_volatile = self.is_volatile
        if not self.has_stamps:
            self.policy.started_ms = self.now_ms
        self.has_stamps = self.rank in (RANK_RECENCY, RANK_FREQUENCY)
        self.ignores_reads = word == "lrm"
        self.is_disturbed = True

    def set_clock(self, now_ms: int, unix_offset_ms: int = 0) -> None:
        self.now_ms = now_ms = max(now_ms, self.now_ms)  # A stamp from the future would look very old.
        self.unix_offset_ms = unix_offset_ms
        self.policy.now_ms = now_ms
        self.policy.unix_offset_ms = unix_offset_ms


class Accesses:
    """The kinds of access to one database. A kind is None if it records nothing."""

    def __init__(self, tracking: Tracking, database: int, miniatures: Miniatures | None) -> None:
        use = 0 if tracking.ignores_reads else TOUCHES
        # A lookup that counts as a hit or a miss, with and without a use of the key.
        self.read = _access(tracking, database, miniatures, READS | use)
        self.inspect = _access(tracking, database, miniatures, READS)
        # The lookup of a write command.
        self.use = _access(tracking, database, miniatures, use)
        # A write without and with such a lookup before it. LFU must count a command only once.
        self.write = _access(tracking, database, miniatures, WRITES | TOUCHES)
        again = 0 if tracking.rank == RANK_FREQUENCY else TOUCHES
        self.change = _access(tracking, database, miniatures, WRITES | again)


def _access(tracking: Tracking, database: int, miniatures: Miniatures | None, effects: int) -> Access | None:
    if miniatures is None and not (tracking.has_stamps and effects & (TOUCHES | WRITES)):
        return None
    return Access(tracking.policy, miniatures, database, effects, size_of)


# For the keyspaces that no evictor manages.
NO_TRACKING: Final = Tracking()
NO_ACCESSES: Final = Accesses(NO_TRACKING, 0, None)
