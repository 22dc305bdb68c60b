"""The interface to search indexes, for persistence, replication, eviction and the node.

`redoubt.search` implements the hook. The catalog holds the index definitions, aliases, synonyms and
dictionaries. Lower layers treat its encoding as opaque bytes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from mypy_extensions import mypyc_attr

from redoubt.resp.replies import OK, Reply

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.interfaces import Link


@mypyc_attr(allow_interpreted_subclasses=True)
class SearchHook:
    """The search indexes of one server. The defaults describe a server without indexes."""

    def __init__(self) -> None:
        # Frequent callers test this flag first, because the implementation is not compiled.
        self.is_active = False
        # Indexing or a query needs the next time slice as soon as clients have been served.
        self.is_behind = False
        # Indexing is so far behind that the clients who write documents must wait.
        self.is_congested = False

    def tick(self, now_ms: int) -> None:
        """Run the periodic work."""

    def relieve(self) -> None:
        """Index for one time slice on behalf of the waiting clients, and update `is_congested`."""

    def next_tick_ms(self) -> int:
        """Return the time of the next early tick, or 0 if none is needed."""
        return 0

    def encoded_catalog(self) -> bytes:
        """Return the catalog for a snapshot. An empty catalog has no bytes."""
        return b""

    def index_images(self, checksum: Callable[[], int]) -> Iterator[bytes]:
        """Return the stored form of the indexes in pieces, for the end of a snapshot that begins now.

        b"" is a pause. `checksum` returns the checksum of the snapshot's output so far.
        """
        return iter([])

    def load_index_image(self, piece: bytes, dataset_bytes: int) -> None:
        """Take the next piece from a snapshot that has loaded this much data. A bad piece is no error."""

    def dataset_loaded(self, checksum: int) -> None:
        """Note that the databases hold exactly the keys of the snapshot with this checksum, or 0."""

    def catalog_changes(self) -> int:
        """Return a number that grows with every change of the catalog, or 0 for an empty catalog."""
        return 0

    def install_catalog(self, encoded: bytes) -> str:
        """Replace the catalog with that of a loaded snapshot. Return an error text, or ""."""
        return ""

    def merge_catalog(self, encoded: bytes) -> str:
        """Apply a change from the replication stream or the AOF. Return an error text, or ""."""
        return ""

    def flushed(self, ctx: Link, argv: list[bytes], database: int | None) -> Reply:
        """Drop the indexes of one flushed database, or of all, and return the reply to the flush."""
        return OK

    def serve_peer(self, ctx: Link, message: bytes) -> Reply:
        """Handle REPLCONF SEARCH, the request of another node in cluster mode."""
        raise AssertionError

    def build_status(self) -> list[tuple[str, int]]:
        """Return the fields of REDOUBT STATUS about the indexes that are not built yet."""
        return build_fields(0, 0, 100, 0)

    def free_step(self) -> bool:
        """Free part of a dropped index. Return False if nothing is left."""
        return False

    def movable_lists(self) -> list[object]:
        """Return the lists of per-document objects, for `redoubt.data.keyspace.compaction`."""
        return []

    def forget(self) -> None:
        """Drop the catalog on this node only, because the node leaves its cluster."""

    def key_evicted(self, database: int, key: bytes) -> None:
        """Release the index memory of an evicted key, before the next victim is chosen."""

    def import_began(self, staging: Keyspace) -> None:
        """Index the keys of a slot import as they arrive in this empty keyspace."""


def build_fields(building: int, rebuilding: int, percent: int, duration_ms: int) -> list[tuple[str, int]]:
    """Name the values of `build_status`."""
    return [
        ("indexes-building", building),
        ("indexes-rebuilding", rebuilding),
        ("indexed-percent", percent),
        ("indexing-ms", duration_ms),
    ]
