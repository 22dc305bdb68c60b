"""Convert between the access stamps of keys and the hints in RDB files, RESTORE and OBJECT.

A hint is one number per key: idle seconds or the LFU counter. As in Redis, a hint that does not fit the
current eviction policy is dropped. Under a policy without stamps, the keys of a bucket share one access time.

Source: Redis `src/rdb.c` (RDB_OPCODE_IDLE, RDB_OPCODE_FREQ) and `src/object.c` (objectSetLRUOrLFU).
"""

from __future__ import annotations

from typing import Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.buckets import entries
from redoubt.data.native.buckets.ranks import RANK_FREQUENCY, RANK_RECENCY
from redoubt.data.storage.hash_table import Bucket

# Per tick. This takes half a millisecond.
BUCKETS_CLEARED: Final = 48
# Beyond the range of a stamp, and within a machine word.
IDLE_MS_MAX: Final = 1 << 40
_stamp_of: Final = entries.stamp_of  # Bound once, to avoid a global lookup per call.


def accessed_ms(keyspace: Keyspace, bucket: Bucket, key: bytes) -> int:
    """Return the Unix time of a key's last use. Without a stamp, the result can be too late."""
    tracking = keyspace.tracking
    if not tracking.has_stamps:
        return bucket.touched_ms
    stamp = _stamp_of(bucket.values, key)
    time_ms = tracking.policy.accessed_ms(stamp) + tracking.unix_offset_ms
    return time_ms if stamp >= 0 else min(time_ms, bucket.touched_ms)


def idle_seconds(keyspace: Keyspace, bucket: Bucket, key: bytes) -> int:
    """Return the seconds since a key was used, or -1 without an LRU or LRM policy."""
    if keyspace.tracking.rank != RANK_RECENCY:
        return -1
    unix_ms = keyspace.tracking.now_ms + keyspace.tracking.unix_offset_ms
    return max(0, unix_ms - accessed_ms(keyspace, bucket, key)) // 1000


def frequency_of(keyspace: Keyspace, bucket: Bucket, key: bytes) -> int:
    """Return the decayed LFU counter of a key, or -1 without an LFU policy."""
    if keyspace.tracking.rank != RANK_FREQUENCY:
        return -1
    return keyspace.tracking.policy.counter(_stamp_of(bucket.values, key))


def restore_options(keyspace: Keyspace, key: bytes) -> list[bytes]:
    """Return the options with which RESTORE keeps the idle time or the LFU counter of a key."""
    bucket = keyspace.bucket_of(key)
    if bucket is None or not keyspace.tracking.has_stamps:
        return []
    if keyspace.tracking.rank == RANK_FREQUENCY:
        return [b"FREQ", b"%d" % frequency_of(keyspace, bucket, key)]
    return [b"IDLETIME", b"%d" % idle_seconds(keyspace, bucket, key)]


def apply_access_hints(keyspace: Keyspace, key: bytes, idle_s: int, frequency: int) -> None:
    """Apply an idle time or an LFU counter to a key that was just stored. -1 means no hint."""
    if idle_s < 0 and frequency < 0:
        return
    bucket = keyspace.bucket_of(key)
    assert bucket is not None
    tracking = keyspace.tracking
    if tracking.rank == RANK_FREQUENCY:
        if frequency >= 0:
            bucket.writable_stamps()[key] = tracking.policy.stamp(0, frequency)
    elif idle_s > 0 and tracking.has_stamps:
        bucket.writable_stamps()[key] = tracking.policy.stamp(min(idle_s * 1000, IDLE_MS_MAX), 0)
    elif idle_s > 0 and len(bucket.values) == 1:
        bucket.touched_ms = keyspace.clock_ms - idle_s * 1000


def merge_access(keyspace: Keyspace, key: bytes, idle_ms: int, counter: int) -> None:
    """Record an access on another server, unless this server lacks the key or knows it as more popular."""
    bucket = keyspace.bucket_of(key)
    if bucket is None or key not in bucket.values:
        return
    policy = keyspace.tracking.policy
    own, other = _stamp_of(bucket.values, key), policy.stamp(idle_ms, counter)
    if keyspace.tracking.rank == RANK_FREQUENCY:
        is_better = policy.counter(other) >= policy.counter(own)
    else:
        is_better = policy.accessed_ms(other) >= policy.accessed_ms(own)
    if is_better:
        bucket.writable_stamps()[key] = other


def clear_stamps(keyspace: Keyspace) -> None:
    """Remove the stamps from a batch of buckets after a switch to a policy that needs none."""
    past = min(keyspace.stamped_buckets, len(keyspace.buckets))
    keyspace.stamped_buckets = max(0, past - BUCKETS_CLEARED)
    for position in range(keyspace.stamped_buckets, past):
        keyspace.buckets[position].stamps.clear()
