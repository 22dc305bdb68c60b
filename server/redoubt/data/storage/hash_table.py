"""A hash table of small buckets that grows and shrinks one bucket at a time.

Resizing one dict of ten million keys blocks the server for a second. This table spreads the keys over buckets
of about 64 (`redoubt.data.native.buckets.entries`), selected by the low bits of the key's cached hash. The
directory doubles incrementally by linear hashing (Litwin, 1980). Each split moves half of one bucket to a new
bucket at the end. Buckets that the current round has not split yet are addressed with one bit less.

SCAN visits the keys in the order of their bit-reversed hashes, and the cursor is a position in that order. A
bucket covers one contiguous range of the order, and a split halves the range. The cursor is therefore
independent of the table's size, as in Redis's `dictScan`, and a step may end within a bucket. A key that
exists throughout a scan is returned exactly once, regardless of splits and merges.

The owner of a table handles expiry, snapshots and memory accounting.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from mypy_extensions import i64, mypyc_attr

from redoubt.data.native.buckets.entries import (
    EXPIRIES,
    STAMPS,
    Entries,
    Numbers,
    bucket_in,
    scan_entries,
)
from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.native.memory.list_growth import grown
from redoubt.data.native.text.glob_match import Matcher

# Small enough for fast splits, and large enough that a bucket's overhead is a few bytes per key.
KEYS_PER_BUCKET: Final = 64
# Far below the split threshold, so that a fluctuating table does not split and merge repeatedly.
KEYS_PER_BUCKET_MIN: Final = 16
# While loading, reserve this many buckets at a time, once per this many keys. That avoids pauses, and a
# corrupt key count allocates memory only as keys arrive.
RESERVED_AT_ONCE: Final = 64
# A SCAN position has this many bits of the hash, in reverse order.
SCAN_POSITION_BITS: Final = 32
SCAN_POSITIONS: Final = 1 << SCAN_POSITION_BITS

# The nominal capacity of a bucket, for random sampling. Few buckets exceed it.
ROOM_OF_BUCKET: Final = 128
# As in Redis.
RANDOM_TRIES_MAX: Final = 100
# The shared, always empty table of buckets without expiry times or stamps.
NO_NUMBERS: Final[Numbers] = Numbers()
# Bound once, because compiled code would otherwise look up these methods on every call.
value_in: Final[Callable[[Entries[Any], bytes], Any]] = Entries.get
_number_count: Final[Callable[[Entries[Any], int], int]] = Entries.number_count
_new_entries: Final[Callable[[], Entries[Any]]] = Entries
_bucket_in: Final = bucket_in
_scan_entries: Final = scan_entries


@mypyc_attr(acyclic=True)
class Bucket:
    """About 64 keys and their values, with optional expiry times and access stamps."""

    def __init__(self, depth: int) -> None:
        # Up to five attributes fit in 64 bytes, and cluster mode has a bucket for each slot. In a
        # database, the values have the type `Value`.
        self.values: Entries[Any] = _new_entries()
        # When a key of this bucket was last read or written.
        self.touched_ms = 0
        # The number of hash bits that select this bucket.
        self.depth = depth
        # The index in the keyspace's `BucketList`.
        self.list_index = -1

    def shallow_copy(self) -> Bucket:
        """Return a shallow copy that belongs to no table."""
        made = Bucket(0)
        made.values = self.values.shallow_copy()
        made.touched_ms = self.touched_ms
        return made

    @property
    def expiries(self) -> Numbers:
        """The absolute expiry times in milliseconds, for reading."""
        return self.values.numbers(EXPIRIES) if _number_count(self.values, EXPIRIES) else NO_NUMBERS

    @property
    def stamps(self) -> Numbers:
        """The access stamps of an LRU, LRM or LFU policy, for reading."""
        return self.values.numbers(STAMPS) if _number_count(self.values, STAMPS) else NO_NUMBERS

    def writable_expiries(self) -> Numbers:
        """Return the expiry times for a change."""
        return self.values.numbers(EXPIRIES)

    def writable_stamps(self) -> Numbers:
        """Return the access stamps for a change."""
        return self.values.numbers(STAMPS)


@mypyc_attr(acyclic=True)
class Table:
    """A directory of buckets, addressed by linear hashing."""

    def __init__(self, is_compact: bool = False) -> None:
        """A compact table holds its bucket without a list until the first split, which saves 80 bytes."""
        bucket = Bucket(0)
        self.directory: list[Bucket] | Bucket = bucket if is_compact else [bucket]
        # The hash bits that the current or last completed round of splits uses. Invariant: mask < 2 *
        # len(buckets) and len(buckets) <= mask + 1.
        self.mask = 0
        self.key_count = 0
        # The size of the keys and values. The keyspace maintains this and `key_count`.
        self.content_bytes = 0

    @property
    def buckets(self) -> list[Bucket]:
        """The buckets in the order of their indexes."""
        directory = self.directory
        return directory if isinstance(directory, list) else [directory]

    @buckets.setter
    def buckets(self, buckets: list[Bucket]) -> None:
        self.directory = buckets

    def bucket_count(self) -> int:
        directory = self.directory
        return len(directory) if isinstance(directory, list) else 1

    def bucket_of(self, key: bytes) -> Bucket:
        """Return the bucket for `key`."""
        directory = self.directory
        return _bucket_in(directory, key) if isinstance(directory, list) else directory

    def origin_of_last(self) -> int:
        """Return the index of the bucket that the last bucket was split from and would merge into."""
        return (len(self.buckets) - 1) & (self.mask >> 1)

    def split(self) -> Bucket:
        """Split the next bucket. Return the new half, which is now the last bucket."""
        index = len(self.buckets)
        if index > self.mask:
            self.mask = self.mask * 2 + 1
            self.directory = untracked(self.buckets)
        source = self.buckets[index & (self.mask >> 1)]
        source.depth += 1
        half = Bucket(source.depth)
        half.touched_ms = source.touched_ms
        source.values.divide(half.values, self.mask, index)
        self.buckets.append(half)
        grown(self.buckets)
        return half

    def reserve(self, key_count: int) -> None:
        """Add a batch of the buckets that `key_count` keys need, while splits are still cheap."""
        past = len(self.buckets) + RESERVED_AT_ONCE
        while key_count > KEYS_PER_BUCKET * len(self.buckets) and len(self.buckets) < past:
            half = self.split()
            for bucket in (half, self.merge_target()):
                bucket.values.expect(min(key_count >> half.depth, ROOM_OF_BUCKET))

    def merge_target(self) -> Bucket:
        """Return the bucket that receives the last bucket's keys in the next `merge`."""
        return self.buckets[self.origin_of_last()]

    def merge(self) -> Bucket:
        """Undo the latest split, and return the removed bucket."""
        target = self.merge_target()
        last = self.buckets.pop()
        if len(self.buckets) <= (self.mask >> 1) + 1:
            self.mask >>= 1
        target.depth -= 1
        target.values.absorb(last.values)
        target.touched_ms = max(target.touched_ms, last.touched_ms)
        return last

    def wants_split(self) -> bool:
        """Return whether the average bucket is too full."""
        return self.key_count > KEYS_PER_BUCKET * self.bucket_count()

    def wants_merge(self) -> bool:
        """Return whether the average bucket is too empty."""
        return self.mask > 0 and self.key_count < KEYS_PER_BUCKET_MIN * (self.bucket_count() - 1)

    def scan(self, position: int, count: int, keys: list[bytes]) -> int:
        """Append about `count` keys of one bucket from `position`. Return the next position, or 0 at the end.

        The keys are sorted by position, so the overall order does not depend on `count`.
        """
        return self.scan_matching(position, count, None, keys)[0]

    def scan_matching(
        self, position: int, count: int, matcher: Matcher | None, keys: list[bytes]
    ) -> tuple[int, int]:
        """Like `scan`, but append only the matching keys. Also return the number of examined keys."""
        position &= SCAN_POSITIONS - 1
        bucket = self._bucket_at(position)
        last = position | (SCAN_POSITIONS - 1) >> bucket.depth
        is_at_start = last - position == (SCAN_POSITIONS - 1) >> bucket.depth
        first = 0 if is_at_start else position
        following, examined = _scan_entries(bucket.values, first, min(count, SCAN_POSITIONS), matcher, keys)
        return following or (last + 1) & (SCAN_POSITIONS - 1), examined

    def scan_bucket(self, position: int) -> tuple[Bucket, int]:
        """Return the whole bucket at a SCAN position, and the next position or 0."""
        bucket = self._bucket_at(position)
        return bucket, ((position | (SCAN_POSITIONS - 1) >> bucket.depth) + 1) & (SCAN_POSITIONS - 1)

    def _bucket_at(self, position: int) -> Bucket:
        directory = self.directory
        if not isinstance(directory, list):
            return directory
        mask = self.mask
        index = reverse_bits(position) & mask
        return directory[index if index < len(directory) else index & (mask >> 1)]


def index_of(key: bytes, mask: i64, bucket_count: i64) -> i64:
    """Return the index of a key's bucket in the directory."""
    index: i64 = hash(key)
    index &= mask
    return index if index < bucket_count else index & (mask >> 1)


def reverse_bits(hashed: i64) -> i64:
    """Reverse the low 32 bits, which converts a hash to a SCAN position and back."""
    hashed = (hashed >> 1 & 0x55555555) | (hashed & 0x55555555) << 1
    hashed = (hashed >> 2 & 0x33333333) | (hashed & 0x33333333) << 2
    hashed = (hashed >> 4 & 0x0F0F0F0F) | (hashed & 0x0F0F0F0F) << 4
    hashed = (hashed >> 8 & 0x00FF00FF) | (hashed & 0x00FF00FF) << 8
    return (hashed >> 16 & 0x0000FFFF) | (hashed & 0x0000FFFF) << 16
