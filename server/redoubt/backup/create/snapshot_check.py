"""Read a snapshot as a restore would, while `create` uploads it.

A server can hold a value that no server would load again, because files and full syncs are loaded without
deep validation. A backup with such a value cannot be restored, so it must fail now and not when it is needed.

Each value goes through the reader of a restore, and is then dropped. A backup job has no memory for a large
value, so `large_value_check.py` takes over as soon as a value exceeds a limit.
"""

from __future__ import annotations

from typing import Final

from redoubt.backup.create.large_value_check import LargeValueCheck
from redoubt.backup.scratch_server import VALUE_BYTES_MAX
from redoubt.data.types.value import Value
from redoubt.persist.codec.checksum import crc64
from redoubt.persist.codec.constants import CorruptFile, UnsupportedValue
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.persist.replay.markers import CATALOG_FIELD
from redoubt.search.service.catalog import decode_records
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.targets import key_text

WHOLE_BYTES_MAX: Final = 256 * 1024
"""The RDB size up to which a value is loaded. Such a value typically takes a few MiB."""
CHECKSUM_BYTES: Final = 8


class SnapshotCheck(RdbSink):
    """Checks the snapshot of one shard. `take` and `finish` raise TransferError."""

    def __init__(self, address: str, whole_bytes_max: int = WHOLE_BYTES_MAX) -> None:
        self.keys = 0
        """The number of keys that the snapshot announces."""
        self.expiring_keys = 0
        self._address = address
        self._whole_bytes_max = whole_bytes_max
        self._keys_read = 0
        self._reader = self._new_reader()
        self._large: LargeValueCheck | None = None
        # The reader's input from the start of its current item on, and the reader's offset after that input.
        self._item_bytes = bytearray()
        self._fed_bytes = 0
        # The reader does not see large values, so the checksum is withheld from it and verified here.
        self._tail = b""
        self._crc = 0

    def take(self, data: bytes) -> None:
        """Check the next part of the snapshot."""
        data = self._tail + data
        data, self._tail = data[:-CHECKSUM_BYTES], data[-CHECKSUM_BYTES:]
        self._crc = crc64(data, self._crc)
        try:
            for first in range(0, len(data), WHOLE_BYTES_MAX):
                self._parse(data[first : first + WHOLE_BYTES_MAX])
        except CorruptFile as error:
            raise self._refusal(error) from None

    def finish(self) -> None:
        """Check that the snapshot is complete."""
        try:
            self._parse(bytes(CHECKSUM_BYTES))  # A reader accepts 0 for any checksum.
        except CorruptFile as error:
            raise self._refusal(error) from None
        if not self._reader.is_done or int.from_bytes(self._tail, "little") not in (0, self._crc):
            text = f"the snapshot of {self._address} is incomplete or has a wrong checksum. Try again"
            raise TransferError(Reason.SOURCE_UNAVAILABLE, text)
        if self._keys_read != self.keys:
            text = f"the snapshot of {self._address} announces {self.keys} keys, but has {self._keys_read}"
            raise TransferError(Reason.BACKUP_DAMAGED, text)

    def field(self, name: bytes, text: bytes) -> None:
        """Decode the search catalog."""
        if name == CATALOG_FIELD:
            try:
                decode_records(text)
            except ValueError as error:
                message = f"the index definitions of {self._address} cannot be restored: {error}"
                raise TransferError(Reason.BACKUP_DAMAGED, message) from None

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        """Sum the counts of all databases."""
        self.keys += key_count
        self.expiring_keys += expiry_count

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        """Count a key."""
        self._keys_read += 1

    def empty_key(self, key: bytes) -> None:
        """Count a key."""
        self._keys_read += 1

    def _new_reader(self) -> RdbReader:
        return RdbReader(self._address, self, text_bytes_max=VALUE_BYTES_MAX)

    def _parse(self, data: bytes) -> None:
        if self._large is None:
            self._reader.take(data)
            self._fed_bytes += len(data)
            size = self._fed_bytes - self._reader.item_offset
            self._item_bytes += data
            del self._item_bytes[: len(self._item_bytes) - size]
            if size <= self._whole_bytes_max or self._reader.unfinished_key() is None:
                return
            self._large = LargeValueCheck(self._address)
            data, self._item_bytes = bytes(self._item_bytes), bytearray()
            self._reader = self._new_reader()
            self._reader.begin_without_header()
            self._fed_bytes = 0
        rest = self._large.take(data)
        if rest is not None:
            self._large = None
            self._keys_read += 1
            self._parse(rest)

    def _refusal(self, error: CorruptFile) -> TransferError:
        key = self._reader.unfinished_key() if self._large is None else self._large.key
        subject = "the snapshot" if key is None else f"key {key_text(key)}"
        if isinstance(error, UnsupportedValue):
            advice = "Use the redoubt-backup of the server's release"
        else:
            advice = "Try again" if key is None else "Delete or rewrite the key, and create the backup again"
        problem = f"expected {error.expected}, found {error.found}"
        text = f"{subject} of {self._address} could not be restored from this backup ({problem}). {advice}"
        return TransferError(Reason.BACKUP_DAMAGED, text)
