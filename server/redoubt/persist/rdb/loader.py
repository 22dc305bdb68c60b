"""The RDB sink that fills keyspaces, at startup and in a full sync.

A standalone master drops expired keys while loading. Other servers keep and hide them until the responsible
master deletes them. The loader also collects the auxiliary fields, which include the replication ID and
offset.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.data.keyspace.access_hints import apply_access_hints
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.field_expiry_index import index_field_expiry
from redoubt.data.native.buckets.prefetch import KEYS_MAX, PREFETCH_MIN_TABLE_KEYS, prefetch_keys
from redoubt.data.storage.hash_table import RESERVED_AT_ONCE
from redoubt.data.types.hash import Hash
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import VALKEY_VERSION_MIN
from redoubt.persist.codec.key_batch import KeyBatch
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.rdb.reader import RdbSink
from redoubt.persist.rdb.writer import LOGGED_KEY_BYTES_MAX
from redoubt.persist.replay.markers import CATALOG_FIELD, INDEX_IMAGE_FIELD
from redoubt.persist.value_types.module_type import ModuleType

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# A load names this many keys whose numbers it has rounded, and then only counts them.
ROUNDED_LOGGED_MAX: Final = 100
# More than a real server has modules. Bounds the log for a corrupt file.
SKIPPED_LOGGED_MAX: Final = 32
# A failed attempt to read small keys wastes time, so up to this many items pass before the next attempt.
BACKOFF_ITEMS_MAX: Final = 64


@mypyc_attr(acyclic=True)
class _Entry:
    """A value that waits to be stored. Unlike a tuple, a compiled object holds the numbers unboxed."""

    def __init__(self, value: Value, expires_ms: int, idle_s: int, frequency: int) -> None:
        self.value = value
        self.expires_ms = expires_ms
        self.idle_s = idle_s
        self.frequency = frequency


class DatasetLoader(RdbSink):
    """Loads an RDB stream into empty keyspaces that the caller provides."""

    def __init__(
        self, keyspaces: list[Keyspace], drops_before_ms: int, state: ServerState | None = None
    ) -> None:
        """`state` is the server that receives the images of search indexes."""
        self.keyspaces = keyspaces
        self._state = state
        # Keys that expired before this time are dropped. 0 keeps all keys.
        self.drops_before_ms = drops_before_ms
        self.fields: dict[bytes, bytes] = {}
        # The code of function libraries, which the caller installs at the end.
        self.functions: list[bytes] = []
        # The encoded search catalog, which the caller also installs.
        self.catalog = b""
        # Whether a loaded key may replace an existing key.
        self.replaces = False
        self.keys_loaded = 0
        self.keys_expired = 0
        # The dropped keys with their databases, if the file has a replication offset. Replicas that continue
        # from that offset still hold these keys.
        self.dropped: list[tuple[int, bytes]] = []
        self.keys_empty = 0
        self.keys_rounded = 0
        # Descriptions of the module data that the load has skipped.
        self._skipped: set[str] = set()
        # The access hints for the next key, or -1.
        self._idle_s = -1
        self._frequency = -1
        # The announced key count of each database.
        self._announced = [0] * len(keyspaces)
        # A batch of entries for one large database. Their buckets are prefetched together.
        self._database = 0
        self._keys: list[bytes] = []
        self._entries: list[_Entry] = []
        self._batch: KeyBatch | None = None
        self._batch_database = 0
        self._failed_attempts = 0
        self._backoff_items = 0
        # The checksum of the stream up to the first image, and the number of keys up to there, or -1.
        self._checksum = 0
        self._keys_before_images = -1
        self._was_empty = not any(keyspace.key_count for keyspace in keyspaces)

    def before_field(self, checksum: int) -> None:
        if self._keys_before_images < 0:
            self._checksum = checksum

    def keys_checksum(self) -> int:
        """Return the checksum that a sealed image must have, or 0 if it does not cover all keys."""
        return self._checksum if self._was_empty and self._keys_before_images == self.keys_loaded else 0

    def field(self, name: bytes, text: bytes) -> None:
        if name == CATALOG_FIELD:
            self.catalog = text
        elif name == INDEX_IMAGE_FIELD:
            if self._state is not None:
                self._store_gathered()
                if self._keys_before_images < 0:
                    self._keys_before_images = self.keys_loaded
                self._state.search.load_index_image(text, self.used_bytes())
        else:
            self.fields[name] = text

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        """Reserve buckets for the announced keys."""
        self._announced[database] = key_count
        self.keyspaces[database].reserve(key_count)

    def empty_key(self, key: bytes) -> None:
        """Count a skipped empty key."""
        self.keys_empty += 1
        self._idle_s = self._frequency = -1

    def skipped(self, description: str) -> None:
        """Log each kind of skipped module data once."""
        if description not in self._skipped and len(self._skipped) < SKIPPED_LOGGED_MAX:
            self._skipped.add(description)
            log.warning("Skipping %s, because Redoubt does not have the module", description)

    def rounded(self, key: bytes) -> None:
        """Log the first keys whose numbers have changed."""
        self.keys_rounded += 1
        if self.keys_rounded <= ROUNDED_LOGGED_MAX:
            log_rounded(key)

    def end(self) -> None:
        """Store the last batch, and release the buckets reserved for keys that had expired."""
        self._store_gathered()
        if self.keys_empty:
            log.warning("Skipped %d empty keys while loading", self.keys_empty)
        if self.keys_rounded > ROUNDED_LOGGED_MAX:
            log.warning("Rounded numbers to 64 bits in %d JSON keys in total", self.keys_rounded)
        for keyspace in self.keyspaces:
            keyspace.shrink_to_fit()

    def function(self, library: bytes) -> None:
        self.functions.append(library)

    def aux_data(self, module_type: ModuleType, aux_data: object) -> None:
        """Install aux data, once the keys that precede it are stored."""
        self._store_gathered()
        module_type.install_aux(self.keyspaces, aux_data)

    def access_hint(self, idle_s: int, frequency: int) -> None:
        self._idle_s = idle_s
        self._frequency = frequency

    def take_small_keys(self, database: int, source: RdbSource) -> bool:
        """Let the kernel load a batch of keys."""
        if self._backoff_items:
            self._backoff_items -= 1
            return False
        keyspace = self.keyspaces[database]
        if self._idle_s >= 0 or self._frequency >= 0 or keyspace.is_observed():
            return False
        if self._load_batch(self._batch_for(database, source), database, source):
            self._failed_attempts = 0
            return True
        self._backoff_items = min(self._failed_attempts, BACKOFF_ITEMS_MAX)
        self._failed_attempts += 1
        return False

    def _batch_for(self, database: int, source: RdbSource) -> KeyBatch:
        batch = self._batch
        if batch is None or database != self._batch_database:
            has_ttls = source.version < VALKEY_VERSION_MIN
            batch = KeyBatch(self.keyspaces[database], source.limits, self.drops_before_ms, has_ttls)
            self._batch = batch
            self._batch_database = database
        return batch

    def _load_batch(self, batch: KeyBatch, database: int, source: RdbSource) -> bool:
        if not source.offer(batch.read):
            return False
        self._store_gathered()  # If a file has a key twice, the later value wins.
        keyspace = self.keyspaces[database]
        before = keyspace.key_count
        source.skip(batch.store())
        count = keyspace.key_count - before
        if count > -before % RESERVED_AT_ONCE:
            keyspace.reserve(self._announced[database])
        self.keys_loaded += count
        return count > 0

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        """Store a key. In a large database, keys are stored in batches."""
        entry = _Entry(value, expires_ms, self._idle_s, self._frequency)
        self._idle_s = self._frequency = -1
        if 0 < expires_ms < self.drops_before_ms:
            self.keys_expired += 1
            if b"repl-id" in self.fields:
                self.dropped.append((database, key))
            return
        if database != self._database:
            self._store_gathered()
            self._database = database
        keyspace = self.keyspaces[database]
        if keyspace.key_count < PREFETCH_MIN_TABLE_KEYS:
            self._store(keyspace, key, entry)
            return
        self._keys.append(key)
        self._entries.append(entry)
        if len(self._keys) == KEYS_MAX:
            self._store_gathered()

    def _store_gathered(self) -> None:
        keys, entries = self._keys, self._entries
        if keys:
            keyspace = self.keyspaces[self._database]
            prefetch_keys(keyspace.tables, keys, 0, 1)
            for position in range(len(keys)):
                self._store(keyspace, keys[position], entries[position])
            keys.clear()
            entries.clear()

    def _store(self, keyspace: Keyspace, key: bytes, entry: _Entry) -> None:
        value, expires_ms = entry.value, entry.expires_ms
        if keyspace.key_count % RESERVED_AT_ONCE == 0:
            keyspace.reserve(self._announced[self._database])
        if self.replaces:
            keyspace.delete(key)
        if expires_ms:
            keyspace.set_until(key, value, expires_ms)
        else:
            keyspace.store(key, value)
        apply_access_hints(keyspace, key, entry.idle_s, entry.frequency)
        if isinstance(value, Hash) and value.deadlines is not None:
            index_field_expiry(keyspace, key, value)
        self.keys_loaded += 1

    def used_bytes(self) -> int:
        """Return the size of the keys and values loaded so far."""
        return sum(keyspace.key_bytes + keyspace.value_bytes for keyspace in self.keyspaces)


def log_rounded(key: bytes) -> None:
    """Log that a loaded JSON document differs from the original."""
    log.warning("Rounded numbers to 64 bits in the JSON key %s", repr(key[:LOGGED_KEY_BYTES_MAX])[1:])
