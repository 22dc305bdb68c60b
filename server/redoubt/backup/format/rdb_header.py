"""Read the key counts at the start of an RDB stream.

The manifest records these counts, so that a restore can detect a snapshot with missing keys.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.toolkit.transfer.errors import Reason, TransferError

# The key counts precede the first key. A first key larger than this is not parsed to its end.
HEAD_BYTES_MAX: Final = 4 * 1024 * 1024


class KeyCountReader(RdbSink):
    """Reads the key counts of a snapshot. Redoubt announces all counts before the first key."""

    def __init__(self, path: str) -> None:
        self.keys = 0
        self.expiring_keys = 0
        self.field_names: set[bytes] = set()
        self._reader: RdbReader | None = RdbReader(path, self)
        self._seen_bytes = 0

    def take(self, data: bytes) -> None:
        """Parse the next chunk until the first key. Raises TransferError for invalid RDB data."""
        if self._reader is None:
            return
        if self.keys:  # Function libraries of any size precede the counts.
            self._seen_bytes += len(data)
        self._reader.feed(data)
        try:
            while self._reader is not None and self._reader.advance(1):
                pass
        except CorruptFile as error:
            raise TransferError(Reason.SOURCE_UNAVAILABLE, str(error)) from None
        if self._seen_bytes > HEAD_BYTES_MAX:
            self._reader = None

    def field(self, name: bytes, text: bytes) -> None:
        """Record which auxiliary fields the snapshot has."""
        self.field_names.add(name)

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        """Sum the counts of all databases."""
        self.keys += key_count
        self.expiring_keys += expiry_count

    def entry(self, database: int, key: bytes, value: Any, expires_ms: int) -> None:
        """Stop at the first key."""
        self._reader = None

    def empty_key(self, key: bytes) -> None:
        """Stop at the first key, even if that key is empty."""
        self._reader = None
