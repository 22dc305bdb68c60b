"""The size limits of the compact encodings, cached from the configuration.

Every write and every loaded value needs these limits, so a plain object holds them and tracks configuration
changes. An unbound `Limits` has Redis's defaults.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from redoubt.config.config import Config, ConfigError
from redoubt.data.storage.compression import Compression

DIRECTIVES: Final = (
    "hash-max-listpack-entries",
    "hash-max-listpack-value",
    "set-max-intset-entries",
    "set-max-listpack-entries",
    "set-max-listpack-value",
    "list-max-listpack-size",
    "list-compress-depth",
    "zset-max-listpack-entries",
    "zset-max-listpack-value",
    "stream-node-max-bytes",
    "stream-node-max-entries",
    "stream-idmp-duration",
    "stream-idmp-maxsize",
    "sanitize-dump-payload",
    "value-compression",
    "value-compression-min-bytes",
)
# The chunk size for a negative list-max-listpack-size, indexed by its absolute value.
LIST_SIZES_BYTES: Final = (0, 4096, 8192, 16384, 32768, 65536)
# The fast paths for inline values add no element to a hash, set or sorted set of this size.
INLINE_ENTRIES_MAX: Final = 128


class Limits:
    """The current encoding limits of one server."""

    def __init__(self) -> None:
        self.hash_fields = 512
        self.hash_bytes = 64
        self.set_integers = 512
        self.set_members = 128
        self.set_bytes = 64
        # A list chunk is limited by elements, or by bytes if `list_elements` is 0.
        self.list_elements = 0
        self.list_bytes = 8192
        # Uncompressed chunks at each end of a list. 0 disables compression.
        self.list_depth = 0
        self.zset_members = 128
        self.zset_bytes = 64
        # Whether the element limits above allow those fast paths.
        self.allows_inline = True
        # The limits of a stream node. 0 means unlimited.
        self.stream_bytes = 4096
        self.stream_entries = 100
        # How long and how many idempotent IDs a stream keeps for each producer, unless XCFGSET is used.
        self.stream_idmp_duration_s = 100
        self.stream_idmp_ids = 100
        # Whether listpacks in RDB files and in RESTORE payloads are validated entry by entry.
        self.checks_files = True
        self.checks_payloads = True
        # The RDB version that streams have needed since the last snapshot began, or 0. The other two
        # attributes belong to `redoubt.persist.snapshot.stream_version`.
        self.stream_rdb_version = 0
        self.earlier_stream_rdb_version = 0
        self.snapshot_count = 0
        # Whether an array has been created since the last snapshot began, and whether one may be older.
        self.has_new_arrays = False
        self.has_earlier_arrays = False
        # Receives the `VectorStore` of each loaded vector set, to build its graph.
        self.on_vectors_loaded: Callable[[Any], None] | None = None
        self.compression = Compression()
        self._config: Config | None = None

    def may_have_arrays(self) -> bool:
        """Return whether an array was in the last complete snapshot, or has been created since."""
        return self.has_new_arrays or self.has_earlier_arrays

    def bind(self, config: Config) -> None:
        """Apply the configuration now and after every change. May raise ConfigError."""
        self._config = config
        for name in DIRECTIVES:
            config.on_change(name, self._apply_config)
        error = self._apply_config()
        if error:
            raise ConfigError("value-compression", error)

    def _apply_config(self) -> str:
        config = self._config
        assert config is not None
        self.hash_fields = config.hash_max_listpack_entries
        self.hash_bytes = config.hash_max_listpack_value
        self.set_integers = config.set_max_intset_entries
        self.set_members = config.set_max_listpack_entries
        self.set_bytes = config.set_max_listpack_value
        self.zset_members = config.zset_max_listpack_entries
        self.zset_bytes = config.zset_max_listpack_value
        self.stream_bytes = config.stream_node_max_bytes
        self.stream_entries = config.stream_node_max_entries
        self.stream_idmp_duration_s = config.stream_idmp_duration
        self.stream_idmp_ids = config.stream_idmp_maxsize
        size = config.list_max_listpack_size
        self.list_elements = max(size, 0)
        self.list_bytes = LIST_SIZES_BYTES[min(-size, len(LIST_SIZES_BYTES) - 1)] if size < 0 else 0
        self.list_depth = config.list_compress_depth
        counts = [self.hash_fields, self.set_integers, self.set_members, self.zset_members]
        counts.append(self.list_elements or INLINE_ENTRIES_MAX)
        self.allows_inline = min(counts) >= INLINE_ENTRIES_MAX
        self.checks_files = config.sanitize_dump_payload == "yes"
        self.checks_payloads = config.sanitize_dump_payload != "no"
        return self.compression.choose(config.value_compression, config.value_compression_min_bytes)
