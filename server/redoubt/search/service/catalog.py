"""Everything about search that is not a key: index definitions, aliases, synonyms and dictionaries.

Each entry is a versioned record, and a deletion leaves a tombstone. The later version wins, so catalogs merge
in any order and any number of times. Snapshots, the replication stream and the cluster all carry records.

The encoding is stored in files: one RESP array for each record, with the elements

    database  kind  name  member  version  (1 word... | 0)

Records of an unknown kind are kept. This module needs none of the search libraries.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from redoubt.resp.replies import ProtocolError, encode_command
from redoubt.resp.requests import RequestParser

INDEX: Final = b"index"  # The words are the arguments of FT.CREATE after the name.
ALIAS: Final = b"alias"  # The only word is the name of the index.
SYNONYMS: Final = b"synonyms"  # Named like its index. The member is the group, and the words are the terms.
DICTIONARY: Final = b"dictionary"  # The member is one term.

# The tombstones kept of each kind. A shard that misses more deletions than this can bring an entry back.
TOMBSTONES_MAX: Final = 1000
# The memory of a record beyond its encoding.
RECORD_BYTES: Final = 300
DIGEST_BYTES: Final = 16

Identity = tuple[int, bytes, bytes, bytes]


class Record(NamedTuple):
    """One version of a catalog entry. A tombstone has None for its words."""

    database: int
    kind: bytes
    name: bytes
    member: bytes
    version: int
    words: tuple[bytes, ...] | None

    @property
    def identity(self) -> Identity:
        return self.database, self.kind, self.name, self.member

    def tombstone(self) -> Record:
        """Return the record that deletes this version and all earlier versions."""
        return self._replace(words=None)

    def rank(self) -> tuple[int, bool, tuple[bytes, ...]]:
        """Order the records of one entry. The highest rank wins."""
        return self.version, self.words is None, self.words or ()


def encode_records(records: Iterable[Record]) -> bytes:
    """Serialize records for RDB files, the replication stream and other shards."""
    pieces = []
    for database, kind, name, member, version, words in records:
        content = [b"0"] if words is None else [b"1", *words]
        pieces.append(encode_command([b"%d" % database, kind, name, member, b"%d" % version, *content]))
    return b"".join(pieces)


def decode_records(encoded: bytes) -> list[Record]:
    """Reverse `encode_records`. Raise ValueError if the data is damaged."""
    parser = RequestParser(len(encoded))
    parser.feed(encoded)
    records = []
    try:
        while (elements := parser.next()) is not None:
            database, kind, name, member, version, is_live, *words = elements
            content = tuple(words) if is_live == b"1" else None
            records.append(Record(abs(int(database)), kind, name, member, int(version), content))
    except ProtocolError, ValueError:
        records = []
    if encode_records(records) != encoded:
        raise ValueError("the search index definitions are damaged")
    return records


class Catalog:
    """The records of all databases."""

    def __init__(self) -> None:
        self.size_bytes = 0  # of the live records
        self.changes = 0
        self._live: dict[tuple[int, bytes, bytes], dict[bytes, Record]] = {}
        self._tombstones: dict[bytes, dict[Identity, Record]] = {}  # by kind, oldest first
        self._version_max = 0
        self._digest = 0

    def get(self, database: int, kind: bytes, name: bytes, member: bytes = b"") -> Record | None:
        """Return a live record."""
        return self.members(database, kind, name).get(member)

    def members(self, database: int, kind: bytes, name: bytes) -> Mapping[bytes, Record]:
        """Return the live records of one name, by member."""
        return self._live.get((database, kind, name), {})

    def live(self, database: int | None = None, kind: bytes | None = None) -> list[Record]:
        """Return the live records. None selects all databases or all kinds."""
        return [
            record
            for (its_database, its_kind, _), members in self._live.items()
            if database in (None, its_database) and kind in (None, its_kind)
            for record in members.values()
        ]

    def resolve(self, database: int, name: bytes) -> Record | None:
        """Return the definition of the index with this name or alias."""
        found = self.get(database, INDEX, name)
        if found is None and (alias := self.get(database, ALIAS, name)) is not None and alias.words:
            return self.get(database, INDEX, alias.words[0])
        return found

    def records(self) -> list[Record]:
        """Return all records, including the tombstones."""
        return [*self.live(), *[record for kept in self._tombstones.values() for record in kept.values()]]

    def encode(self) -> bytes:
        return encode_records(self.records())

    def digest(self) -> bytes:
        """Return a value that is equal for catalogs with the same live records."""
        return b"%032x" % self._digest

    def next_version(self, now_ms: int) -> int:
        """Return a version above all known versions. The time orders the changes of different nodes."""
        return max(self._version_max + 1, now_ms * 1000)

    def tombstones_for(self, database: int | None) -> list[Record]:
        """Return the records that empty one database, or all databases."""
        return [record.tombstone() for record in self.live(database)]

    def tombstones_of_index(self, index: Record) -> list[Record]:
        """Return the records that drop an index with its aliases and synonyms."""
        aliases = [alias for alias in self.live(index.database, ALIAS) if alias.words == (index.name,)]
        synonyms = self.members(index.database, SYNONYMS, index.name).values()
        return [record.tombstone() for record in (index, *aliases, *synonyms)]

    def merge(self, records: Iterable[Record]) -> list[Record]:
        """Store the records that are newer than the known records, and return them."""
        stored = []
        for record in records:
            known = self.get(*record.identity) or self._tombstones.get(record.kind, {}).get(record.identity)
            if known is not None:
                if record.rank() <= known.rank():
                    continue
                self._remove(known)
            self._add(record)
            stored.append(record)
        return stored

    def _add(self, record: Record) -> None:
        self.changes += 1
        self._version_max = max(self._version_max, record.version)
        if record.words is None:
            tombstones = self._tombstones.setdefault(record.kind, {})
            tombstones[record.identity] = record
            if len(tombstones) > TOMBSTONES_MAX:
                del tombstones[next(iter(tombstones))]
        else:
            self._live.setdefault(record[:3], {})[record.member] = record
            self._count(record, 1)

    def _remove(self, record: Record) -> None:
        if record.words is None:
            del self._tombstones[record.kind][record.identity]
            return
        members = self._live[record[:3]]
        del members[record.member]
        if not members:
            del self._live[record[:3]]
        self._count(record, -1)

    def _count(self, record: Record, sign: int) -> None:
        """Count a live record in (1) or out (-1).

        XOR makes the digest independent of the order of changes.
        """
        encoded = encode_records([record])
        self.size_bytes += sign * (RECORD_BYTES + len(encoded))
        self._digest ^= int.from_bytes(blake2b(encoded, digest_size=DIGEST_BYTES).digest())
