"""Restore the search catalog: index definitions, aliases, synonyms and dictionaries.

The catalog is restored before the keys. The indexes are therefore complete when the restore ends, and the
restore notices if they do not fit into memory. One master passes the catalog on to the other shards.
"""

from __future__ import annotations

from redoubt.resp.replies import ErrorReply
from redoubt.search.service.catalog import Catalog, Record, decode_records, encode_records
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.targets import TransferTarget, refusal


class Indexes:
    """Loads the catalog records of a restore point, and can undo that."""

    def __init__(self, target: TransferTarget, records: list[Record]) -> None:
        """Check that the target accepts the records. Raises TransferError."""
        self._master = target.masters[0]
        self._records = records
        self._before = Catalog()
        self._is_loaded = False
        if records:
            self._before.merge(decode_records(self._dump()))

    def load(self) -> None:
        """Create the indexes on all shards. Raises TransferError."""
        if self._records:
            self._restore(self._records)
            self._is_loaded = True

    def undo(self) -> None:
        """Delete the added entries, and bring back the replaced entries. Raises TransferError."""
        if self._is_loaded:
            self._restore([self._before.get(*one.identity) or one.tombstone() for one in self._records])

    def _dump(self) -> bytes:
        [reply] = self._master.query(0, [[b"FT._DUMP"]])
        if isinstance(reply, ErrorReply) and reply.text.startswith((b"ERR unknown", b"NOPERM")):
            raise TransferError(
                Reason.TARGET_REFUSES,
                f"the backup has search indexes, and {self._master.address} refuses FT._DUMP. Choose a "
                "Redoubt target that allows the command, or restore only the keys with --skip-indexes",
            )
        if not isinstance(reply, bytes):
            raise refusal(self._master.address, text_of(reply))
        return reply

    def _restore(self, records: list[Record]) -> None:
        self._master.send(0, [b"FT._RESTORE", encode_records(records)])
        self._master.finish()
