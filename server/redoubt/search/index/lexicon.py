"""The words of all TEXT fields of an index, with their documents and frequencies.

An entry stands for one word in one field and one language. Its key is the word, a zero byte, and one byte
each for the field and the language. A stem refers to the entries of its words and has no postings. Each word
is therefore stemmed once, and stemming costs no memory per document.

Frequencies are bit planes: plane n holds the documents for which bit n of (frequency - 1) is set. The usual
frequency of 1 is free, and scoring reads the frequencies of many documents with a few intersections.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final
from unicodedata import normalize

from pyroaring import BitMap

from redoubt.data.storage.sorted_terms import SortedTerms
from redoubt.data.work import Work
from redoubt.search.index.columns import Column
from redoubt.search.index.optional_libraries import library
from redoubt.search.index.postings import POSTING_BYTES, Postings, added, contains, removed
from redoubt.search.index.stemming import STEMMED_BYTES_MAX, stem_of
from redoubt.search.languages import LANGUAGES, characters
from redoubt.search.schema import Field

# Redis's defaults for MINSTEMLEN and MIN_PHONETIC_TERM_LEN.
STEMMED_BYTES_MIN: Final = 4
PHONETIC_BYTES_MIN: Final = 3
SUFFIX_BYTES: Final = 3
# An entry with its number, and the header of the posting list of a word in several documents.
_ENTRY_BYTES: Final = 96
_LIST_BYTES: Final = 112


@dataclass(slots=True, eq=False)
class Entry:
    """A word in one field and one language. Documents store `number`, which is never 0."""

    key: bytes
    number: int
    postings: Postings = None
    planes: list[Postings] | None = None

    @property
    def word(self) -> bytes:
        return self.key[:-SUFFIX_BYTES]

    @property
    def field_number(self) -> int:
        return self.key[-2]


class Lexicon:
    """The entries by word, by alias (a stem or a sound) and by number."""

    def __init__(self, fields: list[Field]) -> None:
        self.fields = fields
        # As in Redis, each occurrence counts as the whole part of its field's weight, and at least once.
        self.weights = [max(int(field.weight), 1) for field in fields]
        self.words: SortedTerms[Entry] = SortedTerms()
        self.by_number: Column[Entry] = Column(lambda _: _ENTRY_BYTES)
        self.word_count = 0
        self.record_count = 0
        self._list_count = 0
        self._aliases: SortedTerms[Entry] = SortedTerms()
        self._metaphone = library("doublemetaphone") if any(each.is_phonetic for each in fields) else None
        self._free_numbers = BitMap()  # below the highest number

    def entries_of(self, word: bytes) -> list[Entry]:
        """Return the entries of a word in all fields and languages."""
        return _lookup(self.words, word)

    def entries_with_alias(self, alias: bytes) -> list[Entry]:
        """Return the entries of the other words that have this stem or this sound."""
        return _lookup(self._aliases, alias)

    def sound_of(self, word: bytes) -> bytes:
        """Return the Double Metaphone code of a word after a "<", or nothing."""
        if self._metaphone is None or not PHONETIC_BYTES_MIN <= len(word) <= STEMMED_BYTES_MAX:
            return b""
        letters = normalize("NFKD", characters(word)).encode("ascii", "ignore").decode()
        code: str = self._metaphone.doublemetaphone(letters)[0]
        return b"<" + code.encode() if code else b""

    def first_word_from(self, start: bytes) -> bytes | None:
        """Return the word of the lowest key that is not below `start`."""
        key = self.words.first_from(start)
        return None if key is None else key[:-SUFFIX_BYTES]

    def add(self, key: bytes, document_id: int, frequency: int, is_new: bool) -> int:
        """Count occurrences and return the entry's number. `is_new` promises that these are the first."""
        entry = self.words.get(key) or self._create(key)
        if is_new or not contains(entry.postings, document_id):
            self._list_count += isinstance(entry.postings, int)
            entry.postings = added(entry.postings, document_id)
            self.record_count += 1
            repeats = frequency - 1
        else:
            repeats = frequency + _take_repeats(entry, document_id)
        if repeats:
            _put_repeats(entry, document_id, repeats)
        return entry.number

    def discard(self, number: int, document_id: int) -> None:
        """Remove any occurrences of an entry in a document."""
        entry = self.by_number.get(number)
        if entry is None or not contains(entry.postings, document_id):
            return
        _take_repeats(entry, document_id)
        entry.postings = removed(entry.postings, document_id)
        self.record_count -= 1
        self._list_count -= isinstance(entry.postings, int)
        if entry.postings is None:
            self._delete(entry)

    def restore(self, entries: list[Entry]) -> None:
        """Add complete entries in the order of their keys, which are above all keys so far."""
        if not entries:
            return
        words, numbers = [entry.word for entry in entries], BitMap([entry.number for entry in entries])
        self.word_count += len(set(words)) - (self.first_word_from(words[0]) == words[0])
        self.words.extend([entry.key for entry in entries], entries)
        self._free_numbers.add_range(max(len(self.by_number), 1), numbers.max())
        self._free_numbers -= numbers
        lists = [entry.postings for entry in entries if not isinstance(entry.postings, int | None)]
        self._list_count += len(lists)
        self.record_count += len(entries) - len(lists) + sum(map(len, lists))
        for entry, word in zip(entries, words, strict=True):
            self.by_number.put(entry.number, entry)
            for alias in self._aliases_of(entry, word):
                self._aliases.put(alias, entry)

    def size_bytes(self) -> int:
        entries = self.words.size_bytes + self._aliases.size_bytes + self.by_number.size_bytes
        return entries + self._list_count * _LIST_BYTES + self.record_count * POSTING_BYTES

    def free(self) -> Work[None]:
        """Release the memory in steps."""
        while self.words.free_block() or self._aliases.free_block():
            yield
        yield from self.by_number.free()

    def _create(self, key: bytes) -> Entry:
        """Add an entry without postings.

        Numbers are reused, so without a free number 1 to count are taken.
        """
        entry = Entry(key, self._free_numbers.min() if self._free_numbers else self.words.count + 1)
        self._free_numbers.discard(entry.number)
        self.word_count += self.first_word_from(entry.word) != entry.word
        self.words.put(key, entry)
        self.by_number.put(entry.number, entry)
        for alias in self._aliases_of(entry, entry.word):
            self._aliases.put(alias, entry)
        return entry

    def _delete(self, entry: Entry) -> None:
        self.words.remove(entry.key)
        self.word_count -= self.first_word_from(entry.word) != entry.word
        self.by_number.put(entry.number, None)
        self._free_numbers.add(entry.number)
        for alias in self._aliases_of(entry, entry.word):
            self._aliases.remove(alias)

    def _aliases_of(self, entry: Entry, word: bytes) -> list[bytes]:
        """Return an entry's keys in the alias table. Each ends with the number, because words share stems.

        Aliases are computed again for a deletion, so the result must not change while the entry exists.
        """
        field = self.fields[entry.key[-2]]
        aliases = [self.sound_of(word)] if field.is_phonetic else []
        if len(word) >= STEMMED_BYTES_MIN and b"NOSTEM" not in field.flags:
            aliases.append(stem_of(word, LANGUAGES[entry.key[-1]]))
        return [b"%b\0%x" % (alias, entry.number) for alias in aliases if alias and alias != word]


def key_suffix(field_number: int, language: bytes) -> bytes:
    """Return the bytes that turn a word into the key of an entry."""
    return bytes((0, field_number, LANGUAGES.index(language)))


def _lookup(entries: SortedTerms[Entry], word: bytes) -> list[Entry]:
    """Return the entries of exactly this word. A zero byte in the word would match part of a key's suffix."""
    if b"\0" in word:
        return []
    return [entry for block in entries.with_prefix(word + b"\0") for _, entry in block]


def _put_repeats(entry: Entry, document_id: int, repeats: int) -> None:
    """Store a frequency minus 1 for a document that is in none of the planes."""
    planes = entry.planes = entry.planes or []
    for bit in range(repeats.bit_length()):
        if bit == len(planes):
            planes.append(None)
        if repeats >> bit & 1:
            planes[bit] = added(planes[bit], document_id)


def _take_repeats(entry: Entry, document_id: int) -> int:
    """Remove a document from all planes, and return its frequency minus 1."""
    repeats = 0
    planes = entry.planes or []
    for bit, plane in enumerate(planes):
        if contains(plane, document_id):
            planes[bit] = removed(plane, document_id)
            repeats |= 1 << bit
    return repeats
