"""List the contents of a restore point before a restore writes anything.

`preflight.py` checks the target against the inventory before the restore, and `target_verifier.py`
afterwards. `rollback.py` removes the listed keys after a failure. Key names go to an anonymous temporary
file. Values are not kept.
"""

from __future__ import annotations

import struct
import time
from collections import Counter
from collections.abc import Iterator
from typing import IO, Final, NamedTuple

from redoubt.backup.restore.large_values import LargeValues
from redoubt.backup.restore.restore_point import RestorePoint
from redoubt.data.key_slot import SLOTS, key_slot
from redoubt.data.types.hash import Hash
from redoubt.data.types.value import Structure, Value, text_bytes, type_name
from redoubt.persist.rdb.payload import dump
from redoubt.persist.rdb.reader import RdbSink
from redoubt.persist.replay.markers import CATALOG_FIELD
from redoubt.persist.value_types.registry import type_of
from redoubt.search.service.catalog import Catalog, decode_records
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.follower_keys import is_own
from redoubt.toolkit.transfer.targets import RESTORE_MARKER_KEY, Master, TransferTarget
from redoubt.toolkit.transfer.temporary_files import temporary_file_error

LARGE_BYTES: Final = 256 * 1024
"""A smaller value fits any `proto-max-bulk-len`, whose minimum is 1 MiB."""
LARGE: Final = -1
"""The fingerprint of a value that is sent in pieces. `hash` never returns this number."""
_RECORD: Final = struct.Struct("<HI?qqI")


class Group(NamedTuple):
    """Keys that INFO keyspace counts together."""

    master: Master
    database: int
    has_ttl: bool


class Item(NamedTuple):
    """One key of the restore point."""

    group: Group
    key: bytes
    gone_ms: int
    """When the key disappears, by its TTL or with its last hash field. 0 means never."""
    fingerprint: int


class Inventory(RdbSink):
    """The keys and function libraries of a restore point, grouped by their future master."""

    def __init__(self, target: TransferTarget, file: IO[bytes], large_values: LargeValues) -> None:
        self.large_values = large_values
        self.count = 0
        self.databases = {0}
        self.permanent: Counter[Group] = Counter()
        self.expiring: Counter[Group] = Counter()
        self.first_gone_ms = 0
        """When the first key disappears. 0 means never."""
        self.libraries: dict[str, bytes] = {}
        self.differing_libraries: set[str] = set()
        """The libraries whose code differs between shards. The last shard's version is restored."""
        self.catalog = Catalog()
        """The search catalogs of all shards, merged."""
        self.samples: dict[tuple[bytes, int], tuple[bytes, bytes]] = {}
        """A key and its DUMP payload for each RDB type."""
        self.largest: dict[Master, tuple[int, bytes]] = {}
        """The payload size and the key of each master's largest value, if that is large."""
        self.marker_entry: tuple[bytes, int] | None = None
        """The payload and expiry time of a key with the restore marker's name, which is restored last."""
        self._target = target
        self._file = file
        self._slots: frozenset[int] = frozenset()
        self._now_ms = now_ms()

    def read(self, point: RestorePoint) -> None:
        """Read all shards. Raises TransferError."""
        for shard in point.shards():
            ranges = ((0, SLOTS - 1),) if shard.slots is None else shard.slots
            self._slots = frozenset(slot for first, last in ranges for slot in range(first, last + 1))
            shard.read(self)
        try:
            self._file.flush()
        except OSError as error:
            raise temporary_file_error("list the keys", error) from None

    def items(self) -> Iterator[Item]:
        """Yield the keys, skipping databases that have only expired keys."""
        self._file.seek(0)
        while head := self._file.read(_RECORD.size):
            slot, database, has_ttl, gone_ms, digest, key_bytes = _RECORD.unpack(head)
            key = self._file.read(key_bytes)
            if database in self.databases:
                yield Item(Group(self._target.owner(slot), database, has_ttl), key, gone_ms, digest)

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        """Record one key."""
        slot = key_slot(key)
        if slot not in self._slots or is_own(database, key):
            return
        if key == RESTORE_MARKER_KEY and not database:
            self.marker_entry = (dump(value), expires_ms)
            return
        group = Group(self._target.owner(slot), database, expires_ms != 0)
        gone_ms = _gone_ms(value, expires_ms)
        if gone_ms:
            self.expiring[group] += 1
            self.first_gone_ms = min(self.first_gone_ms or gone_ms, gone_ms)
        else:
            self.permanent[group] += 1
        is_large = self.large_values.includes(group.master, value)
        if not 0 < expires_ms <= self._now_ms:
            self.databases.add(database)
            if not is_large:
                self._measure(group.master, key, value)
        self.count += 1
        head = _RECORD.pack(
            slot, database, group.has_ttl, gone_ms, LARGE if is_large else fingerprint(value), len(key)
        )
        try:
            self._file.write(head + key)
        except OSError as error:
            raise temporary_file_error("list the keys", error) from None

    def field(self, name: bytes, text: bytes) -> None:
        """Record a shard's search catalog."""
        if name == CATALOG_FIELD:
            try:
                self.catalog.merge(decode_records(text))
            except ValueError as error:
                raise TransferError(Reason.BACKUP_DAMAGED, str(error)) from None

    def function(self, library: bytes) -> None:
        """Record a library under the name in its first line, `#!lua name=NAME`."""
        words = library.partition(b"\n")[0].decode(errors="replace").split()
        name = next((word[5:].strip("\"'") for word in words if word.lower().startswith("name=")), "")
        if self.libraries.get(name, library) != library:
            self.differing_libraries.add(name)
        self.libraries[name] = library

    def _measure(self, master: Master, key: bytes, value: Value) -> None:
        kind = (type_name(value), type_of(value).type_byte(value))
        size_bytes = value.size_bytes() if isinstance(value, Structure) else len(text_bytes(value))
        if size_bytes > LARGE_BYTES:
            self.largest[master] = max(
                self.largest.get(master, (0, b"")), (len(master.payload(key, value)), key)
            )
        elif kind not in self.samples:
            self.samples[kind] = (key, master.payload(key, value))


def fingerprint(value: Value) -> int:
    """Return an encoding-independent hash of a value, valid only in this process.

    Hash fields with a TTL may expire in the target, and are therefore left out.
    """
    return type_of(value).fingerprint(value)


def now_ms() -> int:
    """Return this machine's time."""
    return time.time_ns() // 1_000_000


def _gone_ms(value: Value, expires_ms: int) -> int:
    if isinstance(value, Hash) and value.next_due_ms():
        due = [value.due_ms(field) for field in value.fields()]
        if all(due):
            return min(max(due), expires_ms or max(due))
    return expires_ms
