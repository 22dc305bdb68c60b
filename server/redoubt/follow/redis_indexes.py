"""Reconstruct the search catalog of a Redis or Valkey source, whose snapshot has a private format for it.

FT.INFO gives the definitions, but Redis leaves some options out. FT.EXPLAIN reveals PHONETIC. The other
options, the aliases and the dictionaries are known only from commands in the replication stream.
"""

from __future__ import annotations

import re
from contextlib import suppress
from itertools import zip_longest
from typing import Any, Final

from redoubt.follow.calls import Call
from redoubt.follow.index_descriptions import Described, definition_of, pairs, plain, quoted
from redoubt.follow.reader import NOT_ALLOWED, Reader
from redoubt.resp.replies import CommandError, ErrorReply
from redoubt.search.schema import Definition, FieldType, parse_definition
from redoubt.search.service.catalog import ALIAS, DICTIONARY, INDEX, SYNONYMS, Identity
from redoubt.search.service.editor import supported_definition
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.errors import Reason, TransferError

Entries = dict[Identity, tuple[bytes, ...] | None]
"""The words of each catalog entry. None stands for a deleted entry."""

UNLISTED: Final = (
    "aliases, dictionaries and TEMPORARY options from before the full sync, which Redis cannot list"
)
# These databases of Valkey are searched for indexes even if they have no keys.
DEFAULT_DATABASES: Final = 16
# FT.EXPLAIN shows the sound of a word in a PHONETIC field as an expansion, such as <SM0(expanded).
_PROBE_WORD: Final = b"smith"
_SOUND: Final = re.compile(rb"<[A-Z0]+\(expanded\)")


class SourceCatalog:
    """Asks one master of the source about its indexes. The methods raise TransferError."""

    def __init__(self, source: Reader) -> None:
        self._source = source
        self._refused: dict[bytes, str] = {}
        """The commands that the source has refused, which are not sent again."""
        self._replicated: Entries = {}
        self._created: dict[bytes, list[bytes]] = {}
        """The arguments of each index that the replication stream has created."""

    def note(self, call: Call) -> None:
        """Remember a search command from the replication stream."""
        name = call[0].upper()
        if b"ALIAS" in name:
            self._replicated[0, ALIAS, call[1], b""] = None if b"DEL" in name else (call[2],)
        elif b"DICT" in name:
            words = None if b"DEL" in name else ()
            self._replicated |= {(0, DICTIONARY, call[1], term): words for term in call[2:]}
        elif b"CREATE" in name:
            self._created[call[1]] = list(call[2:])
        elif b"DROP" in name:
            self._created.pop(call[1], None)
        elif b"ALTER" in name and call[1] in self._created:
            self._created[call[1]] += call[5 if call[2].upper() == b"SKIPINITIALSCAN" else 4 :]

    def ask(self, *call: bytes) -> Any:
        """Return the source's reply, or None if the source does not allow the command."""
        if call[0] in self._refused:
            return None
        [reply] = self._source.execute([list(call)])
        if not isinstance(reply, ErrorReply):
            return reply
        if not text_of(reply).startswith(NOT_ALLOWED):
            text = f"the source refused {call[0].decode()}: {text_of(reply)}"
            raise TransferError(Reason.SOURCE_UNAVAILABLE, text)
        self._refused[call[0]] = text_of(reply)
        return None

    def read(self, uncopied: list[str]) -> Entries:
        """Return the entries that can be copied, and describe the rest in `uncopied`."""
        self._source.select(0)
        names = self.ask(b"FT._LIST")
        if names is not None and b"valkey_version:" in plain(self.ask(b"INFO", b"server") or b""):
            return self._read_valkey(uncopied)
        names, entries = plain(names or []), Entries()
        for name in sorted(names):
            if (words := self._definition(name, uncopied)) is not None:
                entries[0, INDEX, name, b""] = words
                entries |= _synonyms_of(name, self.ask(b"FT.SYNDUMP", name) or [])
        if names:
            uncopied.append(UNLISTED)
        for command, what in ((b"FT._LIST", "indexes"), (b"FT.SYNDUMP", "synonyms")):
            if self._refused.get(command, "").startswith("NOPERM"):
                uncopied.append(f"any {what}, because the source refuses {command.decode()}")
        for identity, target in self._replicated.items():
            if identity[1] == ALIAS and target and target[0] not in names:
                self._replicated[identity] = None  # Redis deletes an alias with its index
        return entries | self._replicated

    def _read_valkey(self, uncopied: list[str]) -> Entries:
        """valkey-search has indexes in every database, and no synonyms, aliases or phonetic matching."""
        entries: Entries = {}
        keyspace = plain(self.ask(b"INFO", b"keyspace") or b"")
        filled = map(int, re.findall(rb"(?m)^db(\d+):", keyspace))
        for database in sorted({*range(DEFAULT_DATABASES), *filled}):
            if not self._source.select(database):
                break
            for name in sorted(plain(self.ask(b"FT._LIST") or [])):
                try:
                    described = _supported(self.ask(b"FT.INFO", name), [])
                except (ValueError, CommandError) as error:
                    uncopied.append(f"index {quoted(name)} ({text_of(error)})")
                else:
                    entries[database, INDEX, name, b""] = _noting_losses(name, described, uncopied)
        return entries

    def _definition(self, name: bytes, uncopied: list[str]) -> tuple[bytes, ...] | None:
        info = self.ask(b"FT.INFO", name)
        try:
            definition = parse_definition(_supported(info, []).words)
        except (ValueError, CommandError) as error:
            uncopied.append(f"index {quoted(name)} ({text_of(error)})")
            return None
        losses = []
        if (created := self._created.get(name)) is not None:
            try:
                # The stream can lag behind FT.INFO, and then has an earlier definition.
                if _outline(supported_definition(created)) == _outline(definition):
                    return tuple(created)
            except CommandError as refusal:
                losses.append(f"an option of FT.CREATE ({text_of(refusal)})")
        described = _supported(info, self._phonetic_fields(name, definition, losses))
        return _noting_losses(name, Described(described.words, losses + described.losses), uncopied)

    def _phonetic_fields(self, index: bytes, definition: Definition, losses: list[str]) -> list[bytes]:
        names = [one.name for one in definition.fields if one.type is FieldType.TEXT and one.is_indexed]
        queries = [b"@%b:%b" % (re.sub(rb"[^\w\x80-\xff]", rb"\\\g<0>", name), _PROBE_WORD) for name in names]
        is_asked = queries and b"FT.EXPLAIN" not in self._refused
        plans = self._source.execute([[b"FT.EXPLAIN", index, query] for query in queries]) if is_asked else []
        phonetic = []
        for name, plan in zip_longest(names, plans):
            if isinstance(plan, bytes):
                phonetic += [name] if _SOUND.search(plan) else []
                continue
            losses.append(f"any PHONETIC of field {quoted(name)} (the source refuses FT.EXPLAIN)")
            if isinstance(plan, ErrorReply) and text_of(plan).startswith(NOT_ALLOWED):
                self._refused[b"FT.EXPLAIN"] = text_of(plan)
        return phonetic


def _supported(info: list[Any], phonetic: list[bytes]) -> Described:
    """Convert a reply of FT.INFO. A vector field with an unsupported compression is stored uncompressed."""
    with suppress(CommandError):
        supported_definition((described := definition_of(info, phonetic)).words)
        return described
    supported_definition((described := definition_of(info, phonetic, compresses=False)).words)
    return described


def _noting_losses(name: bytes, described: Described, uncopied: list[str]) -> tuple[bytes, ...]:
    uncopied += [f"in index {quoted(name)}: {loss}" for loss in described.losses]
    return tuple(described.words)


def _outline(definition: Definition) -> object:
    fields = [(field.path, field.name, field.type) for field in definition.fields]
    return definition.is_json, definition.prefixes, definition.filter, fields


def _synonyms_of(index: bytes, dump: list[Any]) -> Entries:
    """Convert a reply of FT.SYNDUMP."""
    groups: dict[bytes, list[bytes]] = {}
    for term, names in pairs(plain(dump)).items():
        for name in names:
            groups.setdefault(name, []).append(term)
    return {(0, SYNONYMS, index, name): tuple(sorted(terms)) for name, terms in groups.items()}
