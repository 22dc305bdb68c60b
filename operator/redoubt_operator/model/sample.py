"""The metrics of one server, as the operator has scraped them.

`observe/samples.py` builds a sample, and each member of an observation carries its newest one.
"""

from dataclasses import dataclass
from typing import Final

from redoubt_operator.model.hit_ratio_estimate import HitRatioEstimate

NOTABLE_WAIT_SHARE: Final = 0.05
"""Writes wait briefly whenever a full server compacts its heap. That is not a fault."""


@dataclass(frozen=True, slots=True)
class SlotShare:
    """A slot and its fraction of a master's data or commands."""

    slot: int
    share: float


NO_SLOT: Final = SlotShare(0, 0.0)


@dataclass(frozen=True, slots=True)
class Sample:
    """The newest scrape of a server's metrics, with rates computed from the previous scrapes."""

    taken_at_s: float
    used_memory_bytes: int
    maxmemory_bytes: int  # 0 means no limit.
    keys: int = 0
    keys_outside_db0: int = 0  # Included in `keys`.
    evicted_keys: int = 0  # Since the process started.
    evicted_per_s: float = 0.0
    expired_per_s: float = 0.0
    commands_per_s: float = 0.0
    oom_errors_per_s: float = 0.0  # Commands rejected because of maxmemory.
    hit_ratio: float | None = None  # Over the kept scrapes. None without lookups.
    replica_lag_bytes: int | None = None
    connected_clients: int = 0
    max_clients: int = 0
    top_user: str = ""  # The user with the most connections. Empty for a server without metrics per user.
    top_user_connections: int = 0
    is_save_failed: bool = False  # The last RDB save, foreground or background.
    is_aof_failed: bool = False  # The last AOF write or rewrite.
    memory_limit_bytes: int = 0  # The hard limit. 0 means none, or a server that does not know its limit.
    unreclaimable_bytes: int = 0
    # The next four fields say what the server does for its own hard limit or for that of a replica.
    is_limiting_writes: bool = False
    limit_evicted_per_s: float = 0.0
    limit_refusals_per_s: float = 0.0  # Reads and writes.
    limit_wait_share: float = 0.0  # The share of time in which writes wait for memory.
    throttled_share: float = 0.0  # The share of time in which writes wait for a replica.
    lookups_per_s: float = 0.0
    estimate: HitRatioEstimate | None = None
    evictable_share: float = 0.0  # Of the keys, under the server's policy.
    largest_slot: SlotShare = NO_SLOT
    busiest_slot: SlotShare = NO_SLOT
    saved_bytes: int = 0  # By value compression.

    @property
    def is_at_hard_limit(self) -> bool:
        """Whether clients notice the hard limit. The rates keep this true between two bursts."""
        has_failures = self.limit_evicted_per_s > 0 or self.limit_refusals_per_s > 0
        return self.is_limiting_writes or has_failures or self.limit_wait_share >= NOTABLE_WAIT_SHARE

    @property
    def memory_share(self) -> float | None:
        """Used memory as a fraction of maxmemory, or None without a limit."""
        return self.used_memory_bytes / self.maxmemory_bytes if self.maxmemory_bytes else None

    @property
    def unevictable_memory_share(self) -> float | None:
        """The part of `memory_share` that eviction cannot free, if all keys are of similar size."""
        return None if self.memory_share is None else self.memory_share * (1 - self.evictable_share)
