"""Loads consecutive small keys of an RDB stream into their buckets, without creating their value objects.

The kernel reads strings and the collections that have an inline form (`redoubt.data.types.inline`). It stops
before any key that is incomplete, invalid, expired, large or of another type. `RdbReader` then reads that key
or reports the error, so the kernel never decides that a file is corrupt. This twin reads no key.
"""

from __future__ import annotations

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.storage.limits import Limits


class KeyBatch:
    """Up to 32 keys between parsing and storing."""

    def __init__(self, keyspace: Keyspace, limits: Limits, drops_before_ms: int, has_ttls: bool) -> None:
        """`has_ttls` says that the stream uses Redis's type bytes for hashes with field TTLs."""

    def read(self, data: bytes, at: int, past: int) -> bool:
        """Parse keys that start in `data[at:past]`, and return whether there are any."""
        return False

    def store(self) -> int:
        """Add the parsed keys, up to the first key that exists. Return how many bytes of input they took.

        The keyspace must have no observers. See `Keyspace.is_observed`.
        """
        return 0
