"""Represents the largest keys in the miniature caches, for `cache_estimate.py`.

A sample of 1% of the keys either lacks a key that fills half of the cache, or counts it a hundred times. Such
a key therefore has no size in the sample. Instead, the key gets a proxy that is always sampled, and that has
1% of its size. Each tick copies the key's access stamp to the proxy.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.keyspace.access_hints import accessed_ms, frequency_of
from redoubt.data.keyspace.database import LARGE_BYTES, Keyspace
from redoubt.data.keyspace.tracking import NEVER_LARGE, Tracking
from redoubt.data.native.buckets.entries import entry_sizes
from redoubt.data.native.buckets.miniatures import Miniatures
from redoubt.data.storage.hash_table import Bucket
from redoubt.data.types.value import size_of

# A key is large from this fraction (1/N) of the limit, which also bounds the work of a tick.
LARGE_SHARE: Final = 256


class LargeKeys:
    """The large keys of all databases."""

    def __init__(self, keyspaces: list[Keyspace], tracking: Tracking) -> None:
        self.keyspaces = keyspaces
        self.tracking = tracking
        # By database and name: the size, the expiry time and the access time of the proxy, if there is one.
        self._proxies: dict[tuple[int, bytes], list[int]] = {}

    def restart(self, limit_bytes: int) -> None:
        """Forget all keys. With a limit of 0, no key is large."""
        self._proxies = {}
        self.tracking.large_writes = {}
        large_bytes = min(max(limit_bytes // LARGE_SHARE, 2 * LARGE_BYTES), NEVER_LARGE)
        self.tracking.large_bytes = large_bytes if limit_bytes else NEVER_LARGE

    def adopt(self, database: int, bucket: Bucket) -> None:
        """Find the large keys that existed before the start."""
        for position, size in enumerate(entry_sizes(bucket.values, size_of)):
            if size >= self.tracking.large_bytes:
                self.tracking.large_writes[database, bucket.values.key_at(position)] = None

    def evicted(self, database: int, key: bytes) -> None:
        """Leave the proxy to the miniatures, because a larger cache would still have the key."""
        if len(self._proxies) > 0:
            self._proxies.pop((database, key), None)

    def tick(self, miniatures: Miniatures) -> None:
        for name in self.tracking.large_writes:
            self._proxies.setdefault(name, [])
        self.tracking.large_writes.clear()
        if miniatures.rate() < 1:  # A sample of all keys is exact without proxies.
            miniatures.large_bytes = self.tracking.large_bytes
        for database, key in list(self._proxies):
            self._update(miniatures, self.keyspaces[database], key)

    def _update(self, miniatures: Miniatures, keyspace: Keyspace, key: bytes) -> None:
        name, bucket, value = (keyspace.database, key), keyspace.bucket_of(key), keyspace.get(key)
        size = 0 if value is None else len(key) + size_of(value)
        identity = (hash(key) >> 16 & 0xFFFF_FFFF_FFFF) << 16 | keyspace.database & 0xFFFF
        proxy = identity >> 40 << 40 | identity & 0xFFFF  # The bits that select the sample are 0.
        if bucket is None or size < self.tracking.large_bytes:
            del self._proxies[name]
            miniatures.delete(proxy)
        elif size >= miniatures.large_bytes:
            used_ms = accessed_ms(keyspace, bucket, key) - self.tracking.unix_offset_ms
            scaled, due_ms = int(size * miniatures.rate()), keyspace.expire_at(key)
            if not self._proxies[name] and miniatures.samples(identity):
                miniatures.write(identity, 0, due_ms, False)
            if self._proxies[name] != [scaled, due_ms, used_ms]:
                self._proxies[name] = [scaled, due_ms, used_ms]
                miniatures.delete(proxy)
                miniatures.adopt(proxy, scaled, due_ms, used_ms, max(frequency_of(keyspace, bucket, key), 0))
