"""The clauses that expand a query term into words of the lexicon.

As in Redis, a plain word matches itself, the other words with its stem, the stem, and its synonyms. Each of
these expansions is scored separately, so the exact word ranks higher than another inflection.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable
from dataclasses import dataclass

from pyroaring import BitMap

from redoubt.data.algorithms.edit_distance import TARGET_BYTES_MAX, words_near
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.lexicon import SUFFIX_BYTES, Entry, Lexicon
from redoubt.search.index.postings import as_bitmap
from redoubt.search.languages import shown
from redoubt.search.query.clauses import CLAUSES_PER_STEP, Clause, Cost, enclosed
from redoubt.search.query.patterns import Pattern


@dataclass(slots=True)
class Scope:
    """The numbers of the TEXT fields that a term searches, and the most words that it can expand to."""

    lexicon: Lexicon
    fields: frozenset[int]
    expansions_max: int
    is_phonetic: bool = True

    def has_phonetic_field(self) -> bool:
        return any(self.lexicon.fields[number].is_phonetic for number in self.fields)

    def label(self) -> bytes:
        if len(self.fields) == len(self.lexicon.fields):
            return b""
        names = [self.lexicon.fields[number].name for number in sorted(self.fields)]
        return b"@%b:" % (b"|".join(names) or b"NULL")


class Expansion:
    """Entries that are scored as one term. As in Redis, the statistics also cover fields out of scope."""

    def __init__(self, text: bytes, entries: list[Entry], fields: frozenset[int]) -> None:
        self.text = text
        self.entries = entries
        self.searched = [entry for entry in entries if entry.field_number in fields]
        self.matched = BitMap()
        self.document_count = len(_documents_of(entries)) if entries else 0

    def holders(self) -> BitMap:
        """Return the documents that have the term in any field."""
        return _documents_of(self.entries)


class Words(Clause):
    """The documents that have any expansion of a term. `numbers` identifies the searched entries."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.expansions: dict[bytes, Expansion] = {}
        self.numbers: set[int] = set()

    @abstractmethod
    def expand(self) -> Work[Iterable[Expansion]]:
        """Look up the term in the lexicon."""

    def expand_for_statistics(self) -> Work[Iterable[Expansion]]:
        """Include words that occur only in other fields, because they can match on another shard."""
        return self.expand()

    def select(self, within: BitMap) -> Work[BitMap]:
        """Expand the term on each run, because writes can add words and reuse the numbers of entries."""
        found = BitMap()
        earlier, self.expansions, self.numbers = self.expansions, {}, set()
        for count, expansion in enumerate((yield from self.expand()), 1):
            if expansion.searched:
                expansion.matched = _documents_of(expansion.searched) & within
                found |= expansion.matched
                if expansion.text in earlier:
                    expansion.matched |= earlier[expansion.text].matched - within
                self.account_for(expansion.matched)
                self.expansions[expansion.text] = expansion
                self.numbers.update([entry.number for entry in expansion.searched])
                self._check_expansions(len(self.expansions))
            if not count % CLAUSES_PER_STEP:
                yield
        return found

    def _expansion_of(self, word: bytes) -> Expansion:
        return Expansion(word, self.scope.lexicon.entries_of(word), self.scope.fields)

    def _check_expansions(self, count: int) -> None:
        """Fail a pattern or fuzzy term with too many words, because truncating would lose matches."""
        if count > self.scope.expansions_max and self.cost is Cost.SCAN:
            raise CommandError(
                b"ERR %b matches more than %d words. Use a longer term, or raise "
                b"search-max-prefix-expansions" % (shown(self.label()), self.scope.expansions_max)
            )


class Word(Words):
    """A word with its stem, its sound and its synonyms. Without a stem, the word is searched verbatim."""

    def __init__(
        self, scope: Scope, word: bytes, stem: bytes = b"", groups: dict[bytes, list[bytes]] | None = None
    ) -> None:
        super().__init__(scope)
        self.word = word
        fields = scope.lexicon.fields
        self._stemmed = frozenset([each for each in scope.fields if b"NOSTEM" not in fields[each].flags])
        self._stem = stem if self._stemmed else b""
        self._groups = groups or {}
        is_phonetic = stem and scope.is_phonetic and scope.has_phonetic_field()
        self._sound = scope.lexicon.sound_of(word) if is_phonetic else b""

    def expand(self) -> Work[Iterable[Expansion]]:
        yield from ()
        return self._variants()

    def label(self) -> bytes:
        scope = self.scope.label()
        word = scope + (self.word or b'""')
        others = [scope + variant.text + b"(expanded)" for variant in self._variants()[1:]]
        return b"\n".join(enclosed(scope + b"UNION ", [word, *others])) if others else word

    def _variants(self) -> list[Expansion]:
        """Return the word itself first. "~" marks a synonym group, "<" a sound and "+" the words of a stem.

        These texts also identify the terms in the statistics that shards exchange.
        """
        lexicon, stem = self.scope.lexicon, self._stem
        variants = [self._expansion_of(self.word)]
        for group, words in self._groups.items():
            entries = [entry for word in words for entry in lexicon.entries_of(word)]
            variants.append(Expansion(b"~" + group, entries, self.scope.fields))
        if self._sound:
            variants.append(
                Expansion(self._sound, lexicon.entries_with_alias(self._sound), self.scope.fields)
            )
        if stem:
            variants.append(Expansion(b"+" + stem, lexicon.entries_with_alias(stem), self._stemmed))
            if stem != self.word:
                variants.append(Expansion(stem, lexicon.entries_of(stem), self._stemmed))
        return variants


class WordPattern(Words):
    """The words that match a pattern."""

    cost = Cost.SCAN

    def __init__(self, scope: Scope, pattern: Pattern) -> None:
        super().__init__(scope)
        self._pattern = pattern

    def expand(self) -> Work[Iterable[Expansion]]:
        return self._scan(0)

    def expand_for_statistics(self) -> Work[Iterable[Expansion]]:
        return self._scan(self.scope.expansions_max)

    def _scan(self, others_max: int) -> Work[Iterable[Expansion]]:
        """Find the words of the searched fields, and up to about `others_max` words of other fields."""
        words: dict[bytes, None] = {}
        others: dict[bytes, None] = {}
        for block in self._pattern.scan(self.scope.lexicon.words, SUFFIX_BYTES):
            words |= {entry.word: None for entry in block if entry.field_number in self.scope.fields}
            self._check_expansions(len(words))
            if len(others) < others_max:
                others |= {entry.word: None for entry in block if entry.word not in words}
            yield
        return map(self._expansion_of, words | others)

    def label(self) -> bytes:
        return self.scope.label() + self._pattern.label


class FuzzyWord(Words):
    """The words within a Levenshtein distance."""

    cost = Cost.SCAN

    def __init__(self, scope: Scope, word: bytes, distance: int) -> None:
        super().__init__(scope)
        if len(word) > TARGET_BYTES_MAX:
            raise CommandError(b"A fuzzy term is longer than %d bytes" % TARGET_BYTES_MAX)
        self._word = word
        self._distance = distance

    def expand(self) -> Work[Iterable[Expansion]]:
        near = yield from words_near(self.scope.lexicon.first_word_from, self._word, self._distance)
        return (self._expansion_of(word) for word, _ in near if word)

    def label(self) -> bytes:
        return self.scope.label() + b"FUZZY{%b}" % self._word


def _documents_of(entries: list[Entry]) -> BitMap:
    """Return the union of the postings, for reading. The result can be a live set."""
    if len(entries) == 1:
        return as_bitmap(entries[0].postings)
    return BitMap().union(*[as_bitmap(entry.postings) for entry in entries])
