"""SCAN and KEYS: iteration over the keys of a database that match a pattern.

A key that exists throughout an iteration is returned. `redoubt.data.storage.hash_table` provides this
guarantee. In cluster mode, the slots are scanned in order, and the low bits of the cursor hold the slot. A
pattern with a hash tag needs only one slot. The caller filters out expired keys.

A cursor is valid only in the process that returned it, because each process has its own hash seed.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt.data.algorithms.glob import Glob
from redoubt.data.key_slot import SLOT_BITS, SLOTS, pattern_slot
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.buckets.entries import append_keys

# As in Redis, visit at most ten buckets per requested key, even in a sparse table.
BUCKETS_PER_KEY: Final = 10
_append_keys: Final = append_keys  # Bound once, to avoid a global lookup per call.


def scan_keys(
    keyspace: Keyspace, cursor: int, count: int, glob: Glob | None = None, slot_past: int = SLOTS
) -> tuple[int, list[bytes]]:
    """Examine about `count` keys. Return the next cursor (0 at the end) and the keys that match.

    In cluster mode, the iteration ends before `slot_past`.
    """
    keys: list[bytes] = []
    matcher = None if glob is None or glob.is_everything else glob.matcher
    tables = keyspace.tables
    slot, past = 0, 1
    if keyspace.is_cluster:
        slot, past = cursor & (SLOTS - 1), slot_past if keyspace.key_count else 0
        cursor >>= SLOT_BITS
        only = -1 if glob is None else pattern_slot(glob.pattern)
        if only >= 0:
            past = only + 1
            if slot < only:
                slot, cursor = only, 0
    steps = count * BUCKETS_PER_KEY
    while slot < past and count > 0 and steps > 0:
        table = tables[slot]
        if table is None:
            cursor = 0
        else:
            cursor, examined = table.scan_matching(cursor, count, matcher, keys)
            count -= examined
            steps -= 1
        if cursor == 0:
            slot += 1
    if slot >= past:
        return 0, keys
    return (cursor << SLOT_BITS | slot if keyspace.is_cluster else cursor), keys


def matching_portions(keyspace: Keyspace, glob: Glob, count: int) -> Iterator[list[bytes]]:
    """Yield all keys that match, about `count` at a time. The keyspace must not change meanwhile."""
    keys: list[bytes] = []
    matcher = None if glob.is_everything else glob.matcher
    parts = keyspace.buckets.parts()
    only = pattern_slot(glob.pattern) if keyspace.is_cluster else -1
    if only >= 0:
        table = keyspace.tables[only]
        parts = [] if table is None else [table.buckets]
    for part in parts:
        for bucket in part:
            _append_keys(bucket.values, matcher, keys)
            if len(keys) >= count:
                yield keys
                keys = []
    yield keys
