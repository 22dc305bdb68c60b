"""TEXT fields: the words of each document in order, and the statistics for scoring.

A document keeps 4 bytes per word, the number of its lexicon entry. That sequence serves to remove the
document and to check phrases, so postings need no positions. As in Redis, stop words take no position, and
the positions continue from one field to the next.
"""

from __future__ import annotations

from array import array
from collections import Counter
from typing import Any, Final

from redoubt.data.work import Work
from redoubt.search.index.columns import Column
from redoubt.search.index.field_index import VALUES_PER_STEP, FieldIndex, batches
from redoubt.search.index.lexicon import Lexicon, key_suffix
from redoubt.search.index.tokenizer import word_batches
from redoubt.search.languages import DEFAULT_STOP_WORDS
from redoubt.search.schema import Definition, Field, FieldType

# This number separates the strings of a JSON array in a sequence.
VALUE_BOUNDARY: Final = 0


class Corpus:
    """The state that all TEXT fields of an index share. Lengths are weighted word counts."""

    def __init__(self, definition: Definition) -> None:
        self.lexicon = Lexicon([field for field in definition.fields if field.type is FieldType.TEXT])
        custom = definition.stop_words
        self.stop_words = DEFAULT_STOP_WORDS if custom is None else frozenset(custom)
        self.sequences: list[Column[bytes]] = [Column() for _ in self.lexicon.fields]
        self.lengths = array("d")
        self.total_length = 0
        self.position_count = 0
        # The language of the document that is being stored.
        self.language = definition.language

    def sequence_of(self, document_id: int) -> bytes:
        """Return the entry numbers of all fields, as packed 32-bit integers."""
        return b"".join([column.get(document_id) or b"" for column in self.sequences])

    def size_bytes(self) -> int:
        return self.lexicon.size_bytes() + self.lengths.__sizeof__()


class TextIndex(FieldIndex):
    """The index of a TEXT field."""

    def __init__(self, field: Field, is_json: bool, corpus: Corpus) -> None:
        super().__init__(field, is_json)
        self.number = corpus.lexicon.fields.index(field)
        self._corpus = corpus
        self._sequences = corpus.sequences[self.number]
        # A keyed 64-bit hash recognizes an unchanged text without a copy of the text.
        self._fingerprints = array("q")

    def parse(self, values: list[Any]) -> list[bytes]:
        return self._scalars(values, bytes)

    def store(self, document_id: int, values: list[bytes]) -> Work[None]:
        if document_id == len(self._fingerprints):
            self._fingerprints.append(0)
        if document_id == len(self._corpus.lengths):
            self._corpus.lengths.append(0)
        fingerprint = hash((self._corpus.language, *values)) if values else 0
        if fingerprint == self._fingerprints[document_id]:
            return
        self._fingerprints[document_id] = fingerprint
        self._store_sort_text(document_id, values)
        if old := self._sequences.get(document_id):
            yield from self._remove(document_id, old)
        if self.field.is_indexed:
            yield from self._add(document_id, values)

    def size_bytes(self) -> int:
        return super().size_bytes() + self._sequences.size_bytes + self._fingerprints.__sizeof__()

    def free(self) -> Work[None]:
        yield from super().free()
        yield from self._sequences.free()

    def _remove(self, document_id: int, sequence: bytes) -> Work[None]:
        for batch in batches(memoryview(sequence).cast("I")):
            for number in dict.fromkeys(batch):
                self._corpus.lexicon.discard(number, document_id)
            self._count_words(document_id, batch.count(VALUE_BOUNDARY) - len(batch))
            if len(batch) == VALUES_PER_STEP:
                yield

    def _add(self, document_id: int, texts: list[bytes]) -> Work[None]:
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
        corpus = self._corpus
        length = count * corpus.lexicon.weights[self.number]
        corpus.lengths[document_id] += length
        corpus.total_length += length
        corpus.position_count += count
