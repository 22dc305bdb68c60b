"""The relevance scores of Redis 8, computed for a block of documents at a time.

A score adds up the terms that a document matched, with the weights of their clauses. As in Redis, a tag
adds nothing, and the statistics are those of the local shard.
"""

from __future__ import annotations

from collections import Counter
from math import log
from typing import Final

import numpy as np
from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.index import Index
from redoubt.search.index.postings import Floats, as_array, as_bitmap, gathered
from redoubt.search.languages import shown
from redoubt.search.query.clauses import Clause, Negation, Union, Wildcard
from redoubt.search.query.field_clauses import AnyTag
from redoubt.search.query.options import MatchOptions
from redoubt.search.query.proximity import Locator, spread_of
from redoubt.search.query.text_clauses import Expansion, Words

# Redis keeps k1 in single precision, which shows in the last digits of a score.
K1: Final = float(np.float32(1.2))
B: Final = 0.75
TANH_FACTOR: Final = 4
NORMALIZED: Final = b"BM25STD.NORM"
_ROWS_PER_STEP: Final = 4096
# The fixed cost of a term, in rows.
_TERM_ROWS: Final = 256


class Scorer:
    """Scores one block of documents. This base class adds up plain frequencies."""

    takes_best_alternative = False

    def __init__(self, index: Index, options: MatchOptions, ids: BitMap) -> None:
        self.index = index
        self.options = options
        self.ids = ids
        self._work = 0

    def scores(self, root: Clause) -> Work[Floats]:
        """Return the final scores in the order of the ids."""
        return (yield from self.total(root, self.ids)) * self.index.document_scores(self.ids)

    def term(self, ids: BitMap, frequencies: Floats, document_count: int) -> Floats:
        """Return the scores for a term that occurs in `document_count` documents."""
        return frequencies

    def other(self, ids: BitMap, clause: Clause) -> Floats:
        """Return the scores for a clause without terms."""
        return np.ones(len(ids))

    def total(self, clause: Clause, ids: BitMap) -> Work[Floats]:
        """Return the weighted scores of a clause for documents that match the clause."""
        if isinstance(clause, AnyTag | Negation):
            scores = np.zeros(len(ids))
        elif isinstance(clause, Words) or clause.children:
            scores = yield from self._combined(clause, ids)
        else:
            scores = self.other(ids, clause)
        return scores if clause.weight == 1 else scores * clause.weight

    def frequencies(self, expansion: Expansion, ids: BitMap) -> Floats:
        """Return the weighted number of occurrences in each document."""
        if b"NOFREQS" in self.index.definition.flags:
            return np.ones(len(ids))
        rows, found = as_array(ids), np.zeros(len(ids))
        for entry in expansion.entries:
            weight = self.index.corpus.lexicon.weights[entry.field_number]
            for bit, plane in [(0, entry.postings), *enumerate(entry.planes or ())]:
                if part := as_bitmap(plane) & ids:
                    found[rows.searchsorted(as_array(part))] += weight << bit
        return found

    def lengths(self, ids: BitMap) -> Floats:
        lengths = self.index.corpus.lengths
        return gathered(lengths, ids) if lengths else np.zeros(len(ids))

    def average_length(self) -> float:
        return self.index.corpus.total_length / max(len(self.index), 1)

    def _combined(self, clause: Clause, ids: BitMap) -> Work[Floats]:
        combine = np.maximum if self.takes_best_alternative and isinstance(clause, Union | Words) else np.add
        scores = np.zeros(len(ids))
        for part in clause.expansions.values() if isinstance(clause, Words) else clause.children:
            if matched := part.matched & ids:
                if isinstance(part, Expansion):
                    found = self.term(matched, self.frequencies(part, matched), part.document_count)
                else:
                    found = yield from self.total(part, matched)
                if len(matched) == len(ids):
                    scores = combine(scores, found)
                else:
                    rows = as_array(ids).searchsorted(as_array(matched))
                    scores[rows] = combine(scores[rows], found)
            self._work += len(matched) + (_TERM_ROWS if matched else 8)
            if self._work > _ROWS_PER_STEP:
                self._work = 0
                yield
        return scores


class _Bm25(Scorer):
    """Okapi BM25."""

    def term(self, ids: BitMap, frequencies: Floats, document_count: int) -> Floats:
        others = max(len(self.index) - document_count, 0)
        return log(1 + (others + 0.5) / (document_count + 0.5)) * self._saturated(ids, frequencies)

    def other(self, ids: BitMap, clause: Clause) -> Floats:
        return self._saturated(ids, np.ones(len(ids))) if isinstance(clause, Wildcard) else np.zeros(len(ids))

    def _saturated(self, ids: BitMap, frequencies: Floats) -> Floats:
        if not (average := self.average_length()):
            return frequencies
        return frequencies * (K1 + 1) / (frequencies + K1 * (1 - B) + K1 * B / average * self.lengths(ids))


class _Bm25Tanh(_Bm25):
    def scores(self, root: Clause) -> Work[Floats]:
        return np.tanh((yield from super().scores(root)) / TANH_FACTOR)


class _SpreadScorer(Scorer):
    """The older scorers, which use a rounded IDF and divide by the distance between the terms."""

    def scores(self, root: Clause) -> Work[Floats]:
        scores = yield from super().scores(root)
        if len(root.children) > 1:
            locator = Locator(self.index.corpus, root.children)
            for row, document_id in enumerate(self.ids):
                scores[row] /= spread_of((yield from locator.positions(document_id))) or 1
        return scores

    def term(self, ids: BitMap, frequencies: Floats, document_count: int) -> Floats:
        return frequencies * ((1 + (len(self.index) + 1) // max(document_count, 1)).bit_length() - 1)


class _LegacyBm25(_SpreadScorer):
    def term(self, ids: BitMap, frequencies: Floats, document_count: int) -> Floats:
        return super().term(ids, frequencies, document_count) / (frequencies + self._damping())

    def other(self, ids: BitMap, clause: Clause) -> Floats:
        return np.ones(len(ids)) / (1 + self._damping())

    def _damping(self) -> float:
        return K1 * (0.5 + 0.5 * self.average_length())


class _TfIdf(_SpreadScorer):
    """Divides by the frequency of each document's most frequent word."""

    def scores(self, root: Clause) -> Work[Floats]:
        scores = yield from super().scores(root)
        corpus = self.index.corpus
        for row, document_id in enumerate(self.ids):
            counts: Counter[bytes] = Counter()
            for number, count in Counter(memoryview(corpus.sequence_of(document_id)).cast("I")).items():
                if entry := corpus.lexicon.by_number.get(number):
                    counts[entry.word] += count * corpus.lexicon.weights[entry.field_number]
            scores[row] /= max(counts.values(), default=1)
            yield
        return scores


class _TfIdfByLength(_SpreadScorer):
    def scores(self, root: Clause) -> Work[Floats]:
        scores = yield from super().scores(root)
        scores /= self.lengths(self.ids).clip(1)
        return scores


class _DisMax(Scorer):
    takes_best_alternative = True

    def scores(self, root: Clause) -> Work[Floats]:
        return self.total(root, self.ids)


class _DocumentScore(Scorer):
    def scores(self, root: Clause) -> Work[Floats]:
        return super().scores(Wildcard())


class _Hamming(Scorer):
    def scores(self, root: Clause) -> Work[Floats]:
        scores = np.zeros(len(self.ids))
        if wanted := self.options.payload:
            for row, payload in enumerate(map(self.index.payloads.get, self.ids)):
                if payload is not None and len(payload) == len(wanted):
                    scores[row] = 1 / (1 + (int.from_bytes(payload) ^ int.from_bytes(wanted)).bit_count())
                    yield
        return scores


_SCORERS: Final[dict[bytes, type[Scorer]]] = {
    b"BM25STD": _Bm25,
    NORMALIZED: _Bm25,
    b"BM25STD.TANH": _Bm25Tanh,
    b"BM25": _LegacyBm25,
    b"TFIDF": _TfIdf,
    b"TFIDF.DOCNORM": _TfIdfByLength,
    b"DISMAX": _DisMax,
    b"DOCSCORE": _DocumentScore,
    b"HAMMING": _Hamming,
}


def scorer_named(name: bytes) -> type[Scorer]:
    """Return a scorer, or raise CommandError."""
    if (scorer := _SCORERS.get(name.upper())) is None:
        raise CommandError(b"No such scorer " + shown(name))
    return scorer
