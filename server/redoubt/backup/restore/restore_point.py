"""A restore point is a dataset as of one time: a backup, or an archive replayed up to that time.

`restore` and `verify` read only this interface. `BackupPoint` implements it for plain backups.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol

from redoubt.backup.format.manifest import Manifest, ShardCopy
from redoubt.backup.format.packing import unpack
from redoubt.backup.scratch_server import VALUE_BYTES_MAX
from redoubt.backup.stores.store import Store
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.toolkit.nodes import SlotRange
from redoubt.toolkit.transfer import error_hints
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.progress import Progress


@dataclass(frozen=True, slots=True)
class ShardData:
    """The data of one source shard."""

    slots: tuple[SlotRange, ...] | None
    """Only keys in these slots belong to the restore point. None means all keys, an empty tuple no keys."""
    read: Callable[[RdbSink], None]
    """Streams the shard's RDB into a sink. Raises TransferError."""


class RestorePoint(Protocol):
    """A dataset that can be restored or verified."""

    @property
    def id(self) -> str:
        """Identifies the data. An interrupted restore resumes only with the same id."""

    @property
    def name(self) -> str:
        """The name of the backup."""

    @property
    def candidates(self) -> frozenset[str]:
        """The names that the same command may have selected earlier, as the latest time moves on."""

    @property
    def time_ms(self) -> int:
        """The time as of which the data is restored."""

    def check(self) -> None:
        """Read every stored object that a restore needs. Verify checksums and key. Raises TransferError."""

    def shards(self) -> Iterator[ShardData]:
        """Yield the shards. A restore calls this twice: for the inventory, and then to send the keys."""


class BackupPoint:
    """A plain backup, or the base backup of an archive."""

    def __init__(
        self, store: Store, manifest: Manifest, identity: Any, progress: Progress | None = None
    ) -> None:
        """`progress` counts the RDB bytes that the shards' `read` functions stream."""
        self.id = manifest.id
        self.name = manifest.name
        self.candidates = frozenset({manifest.name})
        self.time_ms = manifest.created_at_ms
        self._store = store
        self._manifest = manifest
        self._identity = identity
        self._progress = progress or Progress()

    def check(self) -> None:
        """Verify that every part has the right checksum and can be decrypted. Raises TransferError."""
        check_identity(self._store, self._manifest, self._identity)
        for shard in self._manifest.shards:
            unpack(self._store, self.name, shard, self._identity, _Output(lambda data: None))

    def check_sources(self) -> None:
        """Raise TransferError if one shard has sent the snapshots of two shards.

        Released versions could store such a backup through a load balancer. A restore omits this check, so
        that the other shards stay recoverable.
        """
        indexes: dict[str, int] = {}
        for shard in self._manifest.shards:
            first = indexes.setdefault(shard.replid, shard.index)
            if shard.replid and first != shard.index:
                raise TransferError(
                    Reason.BACKUP_DAMAGED,
                    f"{self.name}: the snapshots of shards {first} and {shard.index} have the same source, "
                    "so the keys of one shard are missing. Take a new backup",
                )

    def shards(self) -> Iterator[ShardData]:
        """Yield the shards. In a manifest, a shard without slots is a standalone server."""
        for shard in self._manifest.shards:
            yield ShardData(shard.slots or None, partial(self._read, shard))

    def _read(self, shard: ShardCopy, sink: RdbSink) -> None:
        where = f"{self._store.url}/{self.name}, shard {shard.index}"
        counter = _KeyCounter(sink)
        reader = RdbReader(where, counter, text_bytes_max=VALUE_BYTES_MAX)

        def parse(data: bytes) -> None:
            reader.take(data)
            self._progress.add(len(data))

        try:
            unpack(self._store, self.name, shard, self._identity, _Output(parse))
            reader.finish()
        except CorruptFile as error:
            raise TransferError(Reason.BACKUP_DAMAGED, str(error)) from None
        if not counter.matches(shard.keys):
            text = f"{where} has {counter.keys} keys, but its manifest records {shard.keys}"
            raise TransferError(Reason.BACKUP_DAMAGED, text)


def check_identity(store: Store, manifest: Manifest, identity: Any) -> None:
    """Raise TransferError if a key is missing for an encrypted backup, or given for a plain backup."""
    if manifest.encrypted_for and identity is None:
        raise TransferError(
            Reason.WRONG_KEY,
            f"{store.url}/{manifest.name} is encrypted for {manifest.encrypted_for}. {error_hints.PASS_KEY}",
        )
    if identity is not None and not manifest.encrypted_for:
        raise TransferError(
            Reason.WRONG_KEY, f"{store.url}/{manifest.name} is not encrypted. {error_hints.OMIT_KEY}"
        )


class _Output:
    """Adapts a function to the file interface that `unpack` writes to."""

    def __init__(self, take: Callable[[bytes], None]) -> None:
        self._take = take

    def write(self, data: bytes) -> int:
        self._take(data)
        return len(data)


class _KeyCounter(RdbSink):
    """Counts the keys of an RDB stream on their way to another sink."""

    def __init__(self, sink: RdbSink) -> None:
        self.keys = 0
        self._announced = 0
        self._announced_first = 0
        self._sink = sink

    def matches(self, manifest_keys: int) -> bool:
        """Return whether the stream has the number of keys that the manifest records.

        A manifest records the counts that precede the first key. Redis and Valkey announce only their first
        database there, and older releases recorded 0 if large function libraries came first.
        """
        if self.keys == manifest_keys:
            return True
        return self.keys == self._announced and manifest_keys in (0, self._announced_first)

    def field(self, name: bytes, text: bytes) -> None:
        self._sink.field(name, text)

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        self._announced += key_count
        if not self.keys:
            self._announced_first += key_count
        self._sink.resize(database, key_count, expiry_count)

    def access_hint(self, idle_s: int, frequency: int) -> None:
        self._sink.access_hint(idle_s, frequency)

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        self.keys += 1
        self._sink.entry(database, key, value, expires_ms)

    def empty_key(self, key: bytes) -> None:
        self.keys += 1
        self._sink.empty_key(key)

    def function(self, library: bytes) -> None:
        self._sink.function(library)

    def end(self) -> None:
        self._sink.end()
