"""Copy the search catalog: index definitions, aliases, synonyms and dictionaries.

The catalog is not made of keys. `IndexCopier` polls the source, and sends the differences to one master of
the target, which informs the other shards. The target builds the indexes from its own keys. Entries that a
client has created on the target are left alone.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from redoubt.follow.calls import Call
from redoubt.follow.reader import NOT_ALLOWED, Reader
from redoubt.follow.redis_indexes import Entries, SourceCatalog
from redoubt.follow.target_shards import FollowTarget
from redoubt.resp.replies import CommandError, ErrorReply
from redoubt.search.schema import parse_definition
from redoubt.search.service.catalog import INDEX, Record, decode_records, encode_records
from redoubt.toolkit.transfer.connections import text_of


class IndexCopier:
    """Keeps the target's catalog equal to the source's."""

    def __init__(self, source: Reader, target: FollowTarget) -> None:
        self.uncopied: list[str] = []
        """Describes everything that the last `copy` left out."""
        self._source = SourceCatalog(source)
        self._target = target
        self._copied: Entries = {}

    def note(self, call: Call) -> None:
        """Remember a search command from the replication stream of a Redis source."""
        self._source.note(call)

    def copy(self) -> None:
        """Copy the entries that differ. Raises TransferError."""
        uncopied: list[str] = []
        dump = self._source.ask(b"FT._DUMP")
        entries = _scanning_all(self._source.read(uncopied) if dump is None else _entries(dump))
        wanted = {one: words for one, words in entries.items() if self._target.includes_database(one[0])}
        for database in sorted({one[0] for one, words in wanted.items() if words is not None}):
            if not self._target.shards[0].reader.select(database):
                uncopied.append(f"the indexes of database {database}, which the target lacks")
                wanted = {one: words for one, words in wanted.items() if one[0] != database}
        if wanted or self._copied:
            self._write(dict.fromkeys(self._copied) | wanted, uncopied)
        self._copied, self.uncopied = wanted, uncopied

    def _write(self, wanted: Entries, uncopied: list[str]) -> None:
        reader = self._target.shards[0].reader
        for reply in reader.execute([[b"FT._DUMP"], [b"FT._RESTORE", b""]]):
            if isinstance(reply, ErrorReply) and text_of(reply).startswith(NOT_ALLOWED):
                if any(words is not None for words in wanted.values()):
                    uncopied.append("all indexes, because the target refuses FT._DUMP or FT._RESTORE")
                return
        found = _scanning_all(_entries(reader.execute_checked([[b"FT._DUMP"]])[0]))
        changes = [Record(*one, 0, words) for one, words in wanted.items() if found.get(one) != words]
        if changes:
            reader.execute_checked([[b"FT._RESTORE", encode_records(changes)]])


def _entries(dump: bytes) -> Entries:
    return {record.identity: record.words for record in decode_records(dump)}


def _scanning_all(entries: Entries) -> Entries:
    return {one: _scanning(words) if one[1] == INDEX and words else words for one, words in entries.items()}


def _scanning(words: tuple[bytes, ...]) -> tuple[bytes, ...]:
    """Remove the option SKIPINITIALSCAN, because the documents reach the target before their index."""
    for at, word in enumerate(words):
        if word.upper() == b"SKIPINITIALSCAN":
            rest = words[:at] + words[at + 1 :]
            with suppress(CommandError):
                if replace(parse_definition(words), words=rest, skips_initial_scan=False) == parse_definition(
                    rest
                ):
                    return rest
    return words
