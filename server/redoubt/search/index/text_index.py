"""TEXT fields: the words of each document in order, and the statistics for scoring.

A document keeps 4 bytes per word, the number of its lexicon entry. That sequence serves to remove the
document and to check phrases, so postings need no positions. As in Redis, stop words take no position, and
the positions continue from one field to the next.
"""

from __future__ import annotations

from array import array
from collections import Counter
from hashlib import blake2b
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from redoubt.data.native.text import text_ops
from redoubt.data.work import Work
from redoubt.search.index.columns import PAGE_ROWS, Column
from redoubt.search.index.field_index import VALUES_PER_STEP, FieldIndex, batches
from redoubt.search.index.lexicon import Lexicon, key_suffix
from redoubt.search.index.postings import pad
from redoubt.search.index.tokenizer import rules_of, word_batches
from redoubt.search.languages import DEFAULT_STOP_WORDS
from redoubt.search.schema import Definition, Field, FieldType

# This number separates the strings of a JSON array in a sequence.
VALUE_BOUNDARY: Final = 0
_COUNTED_PER_STEP: Final = 2048


class Corpus:
    """The state that all TEXT fields of an index share. Lengths are weighted word counts."""

    def __init__(self, definition: Definition) -> None:
        self.lexicon = Lexicon([field for field in definition.fields if field.type is FieldType.TEXT])
        custom = definition.stop_words
        self.stop_words = DEFAULT_STOP_WORDS if custom is None else frozenset(custom)
        self.sequences: list[Column[bytes]] = [Column() for _ in self.lexicon.fields]
        self.lengths = array("d")
        self.peaks = array("d")  # the weighted frequency of the most frequent word, for TFIDF
        self.has_new_text = False
        self.total_length = 0
        self.position_count = 0
        # The language of the document that is being stored.
        self.language = definition.language
        self.default_language = definition.language

    def sequences_of(self, ids: NDArray[np.uint32]) -> tuple[bytes, bytes]:
        """Return the entry numbers of all fields of some documents, and where each document starts."""
        return text_ops.joined([column.by_page for column in self.sequences], PAGE_ROWS, ids)

    def measure_peak(self, document_id: int) -> Work[None]:
        """Find the frequency of the most frequent word of a document whose texts have changed."""
        if not self.has_new_text:
            return
        self.has_new_text = False
        lexicon = self.lexicon
        sequences = [column.get(document_id) or b"" for column in self.sequences]
        has_one_field = sum(map(bool, sequences)) == 1
        peak = 0
        by_word: dict[bytes, int] = {}
        for sequence, weight in zip(sequences, lexicon.weights, strict=True):
            numbers, counts = memoryview(sequence).cast("I"), Counter[int]()
            for first in range(0, len(numbers), _COUNTED_PER_STEP):
                if first:
                    yield
                counts.update(numbers[first : first + _COUNTED_PER_STEP])
            del counts[VALUE_BOUNDARY]
            peak = max(peak, weight * max(counts.values(), default=0))
            # A word has one entry in each field, so its frequencies must be added up across the fields.
            for done, (number, count) in enumerate(() if has_one_field else counts.items(), 1):
                entry = lexicon.by_number.get(number)
                assert entry is not None
                word = entry.word
                by_word[word] = by_word.get(word, 0) + weight * count
                if not done % (4 * VALUES_PER_STEP):
                    yield
        self.peaks[document_id] = max(peak, max(by_word.values(), default=0))

    def restore(self, ids: list[int], lengths: list[float], peaks: list[float]) -> None:
        """Set the statistics of stored documents."""
        if self.sequences:
            np.frombuffer(self.lengths)[ids], np.frombuffer(self.peaks)[ids] = lengths, peaks
            self.total_length += int(sum(lengths))

    def size_bytes(self) -> int:
        return self.lexicon.size_bytes() + self.lengths.__sizeof__() + self.peaks.__sizeof__()


class TextIndex(FieldIndex):
    """The index of a TEXT field."""

    def __init__(self, field: Field, is_json: bool, corpus: Corpus) -> None:
        super().__init__(field, is_json)
        self.number = corpus.lexicon.fields.index(field)
        self._corpus = corpus
        self._sequences = corpus.sequences[self.number]
        # A 64-bit hash recognizes an unchanged text without a copy of the text, also after a restart.
        self._fingerprints = array("q")

    def parse(self, values: list[Any]) -> list[bytes]:
        return self._scalars(values, bytes)

    def store(self, document_id: int, values: list[bytes]) -> Work[None]:
        """Replace a document's words. An equal fingerprint skips the work, as after HSET of another field."""
        if document_id == len(self._fingerprints):
            self.reserve(document_id + 1)
        if self.field.is_sortable:
            self.sort_texts.put(document_id, self._sort_text(values))
        fingerprint = _fingerprint(self._corpus.language, values)
        if fingerprint == self._fingerprints[document_id]:
            return
        self._fingerprints[document_id] = fingerprint
        self._corpus.has_new_text = True
        if old := self._sequences.get(document_id):
            yield from self._remove(document_id, old)
        if self.field.is_indexed:
            yield from self._add(document_id, values)

    def verify(self, values: dict[int, bytes | None]) -> list[int]:
        """Return the documents whose text differs from the image. The others lack only their sort texts."""
        changed = []
        for document_id, value in values.items():
            texts = [] if value is None else [value]
            if _fingerprint(self._corpus.default_language, texts) != self._fingerprints[document_id]:
                changed.append(document_id)
            elif self.field.is_sortable:
                self.sort_texts.put(document_id, self._sort_text(texts))
        return changed

    def reserve(self, id_count: int) -> None:
        for column in (self._fingerprints, self._corpus.lengths, self._corpus.peaks):
            pad(column, id_count)

    def stored(self, ids: NDArray[np.uint32]) -> list[list[Any]]:
        """Return the arguments for `restore`, after the ids."""
        return [np.frombuffer(self._fingerprints, np.int64)[ids].tolist(), self._sequences.many(ids)]

    def restore(self, ids: list[int], fingerprints: list[int], sequences: list[bytes | None]) -> None:
        """Add documents whose postings the lexicon restores."""
        np.frombuffer(self._fingerprints, np.int64)[ids] = fingerprints
        self._sequences.extend(ids, sequences)
        numbers = np.frombuffer(b"".join(filter(None, sequences)), np.uint32)
        self._corpus.position_count += int(np.count_nonzero(numbers != VALUE_BOUNDARY))

    def size_bytes(self) -> int:
        return super().size_bytes() + self._sequences.size_bytes + self._fingerprints.__sizeof__()

    def free(self) -> Work[None]:
        yield from super().free()
        yield from self._sequences.free()

    def _remove(self, document_id: int, sequence: bytes) -> Work[None]:
        """Remove the postings of an old sequence, which stays in its column until `_add` replaces it."""
        for batch in batches(memoryview(sequence).cast("I")):
            for number in dict.fromkeys(batch):
                self._corpus.lexicon.discard(number, document_id)
            self._count_words(document_id, batch.count(VALUE_BOUNDARY) - len(batch))
            if len(batch) == VALUES_PER_STEP:
                yield

    def _add(self, document_id: int, texts: list[bytes]) -> Work[None]:
        """Add the postings of a document that has none in this field, and then its sequence."""
        corpus = self._corpus
        add, stop_words = corpus.lexicon.add, corpus.stop_words
        suffix = key_suffix(self.number, corpus.language)
        sequence = array("I")
        work = 0
        for text in texts:
            if sequence:
                sequence.append(VALUE_BOUNDARY)
            is_empty_word = not text and b"INDEXEMPTY" in self.field.flags
            for batch in [[b""]] if is_empty_word else word_batches(text, corpus.language):
                words = [word for word in batch if word not in stop_words]
                numbers = {}
                for word, frequency in Counter(words).items():
                    numbers[word] = add(word + suffix, document_id, frequency, not sequence)
                    if not len(numbers) % VALUES_PER_STEP:
                        yield
                sequence.extend(map(numbers.__getitem__, words))
                self._count_words(document_id, len(words))
                if (work := work + len(batch) + 1) > VALUES_PER_STEP:
                    work = 0
                    yield
        self._sequences.put(document_id, sequence.tobytes() or None)

    def _count_words(self, document_id: int, count: int) -> None:
        """Adjust the lengths that scores use. `count` is unweighted, and negative for a removal."""
        corpus = self._corpus
        length = count * corpus.lexicon.weights[self.number]
        corpus.lengths[document_id] += length
        corpus.total_length += length
        corpus.position_count += count


def _fingerprint(language: bytes, texts: list[bytes]) -> int:
    """Return a hash of everything that decides the words of a field, or 0 without texts."""
    if not texts:
        return 0
    digest = blake2b(rules_of(language), digest_size=8)
    for text in texts:
        digest.update(len(text).to_bytes(8) + text)
    return int.from_bytes(digest.digest(), signed=True)
