"""An unordered list of all buckets of a keyspace, for random sampling and background scans.

Each bucket stores its index, so removal is O(1). Reindexing the buckets of imported slots would take 2 ms per
million keys. `join` therefore attaches their list as it is, and `merge_joined` moves the buckets in time
slices.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.native.memory.list_growth import grown
from redoubt.data.storage.hash_table import Bucket
from redoubt.data.storage.sizes import BUCKET_BASE_BYTES, STAMP_BYTES

# Each bucket causes a cache miss, so a batch takes 0.2 ms.
BUCKETS_PER_MERGE: Final = 1024

# The sample size for measuring the overhead of a bucket.
BUCKETS_MEASURED: Final = 16
_grown: Final = grown  # Bound once, to avoid a global lookup per call.
_PLACEHOLDER: Final = Bucket(0)


@mypyc_attr(acyclic=True)
class BucketList:
    """A sequence of buckets with O(1) add, remove and join."""

    def __init__(self) -> None:
        self.count = 0
        self._own: list[Bucket] = untracked([])
        # Never holds an empty list. `Bucket.list_index` is an index into the list that holds the bucket.
        self.joined: list[list[Bucket]] = []

    def __len__(self) -> int:
        return self.count

    def __getitem__(self, position: int) -> Bucket:
        part = self._own
        if position >= len(part):
            for following in self.joined:
                position -= len(part)
                part = following
                if position < len(part):
                    break
        return part[position]

    def parts(self) -> list[list[Bucket]]:
        """Return the underlying lists without copying them."""
        return [self._own, *self.joined]

    def all(self) -> list[Bucket]:
        """Return a list of all buckets, O(n)."""
        return [bucket for part in self.parts() for bucket in part]

    def add(self, bucket: Bucket) -> None:
        self._append(bucket)
        self.count += 1

    def remove(self, bucket: Bucket) -> None:
        """Remove a bucket. The last bucket of the same list takes its index."""
        part = self._part_with(bucket)
        last = part.pop()
        if last is not bucket:
            part[bucket.list_index] = last
            last.list_index = bucket.list_index
        self.count -= 1
        if not part:
            self.joined = [other for other in self.joined if other]

    def vacate(self, bucket: Bucket) -> list[Bucket]:
        """Drop the reference to a bucket. The caller must refill its `list_index` in the returned list."""
        part = self._part_with(bucket)
        part[bucket.list_index] = _PLACEHOLDER
        return part

    def join(self, other: BucketList) -> None:
        """Adopt the buckets of `other` in O(1). The caller must not use `other` again."""
        self.joined.extend([part for part in other.parts() if part])
        self.count += other.count

    def merge_joined(self) -> None:
        """Move a batch of joined buckets into the main list."""
        part = self.joined[-1]
        for _ in range(min(BUCKETS_PER_MERGE, len(part))):
            self._append(part.pop())
        if not part:
            self.joined.pop()

    def _append(self, bucket: Bucket) -> None:
        bucket.list_index = len(self._own)
        self._own.append(bucket)
        _grown(self._own)

    def _part_with(self, bucket: Bucket) -> list[Bucket]:
        for part in self.joined:
            if bucket.list_index < len(part) and part[bucket.list_index] is bucket:
                return part
        return self._own


def measure_buckets(buckets: BucketList) -> int:
    """Return the average overhead of a bucket in bytes, from evenly spaced samples."""
    step = max(1, len(buckets) // BUCKETS_MEASURED)
    total = measured = 0
    for position in range(0, len(buckets), step):
        bucket = buckets[position]
        total += bucket.values.overhead_bytes()
        measured += 1
    return BUCKET_BASE_BYTES + total // max(1, measured)


def measure_stamps(buckets: BucketList) -> int:
    """Return the average size of an access stamp per key in bytes, from the same samples."""
    stamps = keys = 0
    for position in range(0, len(buckets), max(1, len(buckets) // BUCKETS_MEASURED)):
        stamps += len(buckets[position].stamps)
        keys += len(buckets[position].values)
    return STAMP_BYTES * stamps // max(1, keys)
