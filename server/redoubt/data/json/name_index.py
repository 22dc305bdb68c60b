"""Maps the member names of a large object to the tags of the leaves that may hold them.

The index stores 10 bytes for each member: a hash of the name, and a tag. A dict would take more memory than
most members do. The buckets are byte strings, so a copy shares them. The table grows by linear hashing.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.memory.gc_tracking import untracked

HASH_BYTES: Final = 4
TAG_BYTES: Final = 6
RECORD_BYTES: Final = HASH_BYTES + TAG_BYTES
# A lookup searches one bucket, and a copy visits all buckets.
RECORDS_PER_BUCKET: Final = 128
BUCKET_OVERHEAD_BYTES: Final = 64


class NameIndex:
    """Copy an index before changing it, because older versions of its object still use the index."""

    def __init__(self, buckets: list[bytes], count: int) -> None:
        self.buckets = untracked(buckets)
        self.count = count

    def copy(self) -> NameIndex:
        """Return an index that changes independently of this one."""
        return NameIndex(list(self.buckets), self.count)

    def size_bytes(self) -> int:
        """Return the memory that the index takes."""
        return RECORD_BYTES * self.count + BUCKET_OVERHEAD_BYTES * len(self.buckets)

    def tags(self, name: bytes) -> list[int]:
        """Return the tag of each member whose name has the same hash."""
        hashed = _hashed(name)
        bucket = self.buckets[self._place(hashed)]
        return [
            int.from_bytes(bucket[at + HASH_BYTES : at + RECORD_BYTES], "big")
            for at in _offsets(bucket, hashed)
        ]

    def add(self, name: bytes, tag: int) -> None:
        """Record a new member."""
        record = _hashed(name) + tag.to_bytes(TAG_BYTES, "big")
        self.buckets[self._place(record)] += record
        self.count += 1
        if self.count > RECORDS_PER_BUCKET * len(self.buckets):
            self._split()

    def remove(self, name: bytes, tag: int) -> None:
        """Forget a member that was added with this tag."""
        record = _hashed(name) + tag.to_bytes(TAG_BYTES, "big")
        place = self._place(record)
        bucket = self.buckets[place]
        at = _offsets(bucket, record)[0]
        self.buckets[place] = bucket[:at] + bucket[at + RECORD_BYTES :]
        self.count -= 1

    def _place(self, record: bytes) -> int:
        mask = (1 << len(self.buckets).bit_length()) - 1
        place = (record[0] | record[1] << 8 | record[2] << 16) & mask
        return place if place < len(self.buckets) else place & mask >> 1

    def _split(self) -> None:
        new = len(self.buckets)
        old = new - (1 << new.bit_length() - 1)
        bucket = self.buckets[old]
        records = [bucket[at : at + RECORD_BYTES] for at in range(0, len(bucket), RECORD_BYTES)]
        self.buckets.append(b"")
        for place in (old, new):
            self.buckets[place] = b"".join([record for record in records if self._place(record) == place])


def _hashed(name: bytes) -> bytes:
    return (hash(name) & 0xFFFFFFFF).to_bytes(HASH_BYTES, "big")


def _offsets(bucket: bytes, prefix: bytes) -> list[int]:
    """Return the offsets of the records that start with a prefix."""
    found = []
    at = bucket.find(prefix)
    while at >= 0:
        if at % RECORD_BYTES == 0:
            found.append(at)
        at = bucket.find(prefix, at + 1)
    return found
