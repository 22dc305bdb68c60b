"""Prefetch the memory that several key lookups will need into the CPU cache.

A lookup in a large table has four dependent cache misses, or five in cluster mode. `prefetch.pyx` takes each
step for several keys together, so that their misses overlap. This twin does nothing.

Prefetching has no visible effect, so an argument that is not a key only costs a little time. `tables` holds
one table, or one table per slot.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, Protocol

# A smaller table stays in the CPU caches anyway.
PREFETCH_MIN_TABLE_KEYS: Final = 4096
# The most keys that one call prefetches. Must be a power of two.
KEYS_MAX: Final = 32


class _Table(Protocol):
    """The part of a hash table that the kernel reads."""

    directory: Any
    buckets: list[Any]


def prefetch_commands(tables: Sequence[_Table | None], commands: list[list[bytes]], word: int) -> None:
    """Prefetch the key at index `word` of each command that is long enough. -1 selects the last argument."""


def prefetch_keys(tables: Sequence[_Table | None], words: list[bytes], first: int, step: int) -> None:
    """Prefetch every `step`-th word as a key, starting at index `first`."""
