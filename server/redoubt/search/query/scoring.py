"""The relevance scores of Redis 8, computed for a block of documents at a time.

A score adds up the terms that a document matched, with the weights of their clauses. As in Redis, a tag
adds nothing. All terms add to one array, so a term costs time only for the documents that have the term.
"""

from __future__ import annotations

from array import array
from functools import cached_property
from math import log
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.corpus_statistics import Statistics
from redoubt.search.index.index import Index
from redoubt.search.index.postings import Floats, as_array, as_bitmap, gathered
from redoubt.search.languages import shown
from redoubt.search.query.clauses import Clause, Negation, Union, Wildcard
from redoubt.search.query.field_clauses import AnyTag
from redoubt.search.query.options import MatchOptions
from redoubt.search.query.positions import Locator
from redoubt.search.query.text_clauses import Expansion, Words

# Some documents of a block, as an index into the block's arrays.
Rows: TypeAlias = NDArray[np.intp] | slice

# Redis keeps k1 in single precision, which shows in the last digits of a score.
K1: Final = float(np.float32(1.2))
B: Final = 0.75
TANH_FACTOR: Final = 4
NORMALIZED: Final = b"BM25STD.NORM"
_ALL: Final = slice(None)
_ROWS_PER_STEP: Final = 8192
# The fixed cost of a term, in rows.
_TERM_ROWS: Final = 1024
# A block with at least one of this many IDs finds its rows in a table, instead of by binary search.
_TABLE_SPAN: Final = 32
_TABLE_ROWS_MIN: Final = 64


class Scorer:
    """Scores one block of documents. This base class adds up plain frequencies."""

    takes_best_alternative = False

    def __init__(self, index: Index, options: MatchOptions, ids: BitMap) -> None:
        self.index = index
        self.options = options
        self.ids = ids
        self.statistics = options.statistics or Statistics(len(index), index.corpus.total_length)
        self._ids = rows = as_array(ids).astype(np.intp)
        self._table: NDArray[np.uint16] | None = None
        if len(rows) >= _TABLE_ROWS_MIN and rows[-1] - rows[0] < _TABLE_SPAN * len(rows):
            self._table = np.empty(rows[-1] - rows[0] + 1, np.uint16)
            self._table[rows - rows[0]] = np.arange(len(rows), dtype=np.uint16)
        self._work = 0

    def scores(self, root: Clause) -> Work[Floats]:
        """Return the final scores in the order of the ids."""
        return (yield from self.total(root)) * self.index.document_scores(self.ids)

    def term(self, rows: Rows, frequencies: Floats | float, holder_count: int) -> Floats | float:
        """Return the scores for a term that occurs in `holder_count` documents."""
        return frequencies

    def other(self, rows: Rows, clause: Clause) -> Floats | float:
        """Return the scores for a clause without terms."""
        return 1.0

    def total(self, clause: Clause) -> Work[Floats]:
        """Return the weighted scores of a clause that all documents match."""
        scores = np.zeros(len(self._ids))
        yield from self._add(clause, self.ids, 1.0, scores)
        return scores

    def frequencies(self, expansion: Expansion, ids: BitMap, rows: Rows = _ALL) -> Floats | float:
        """Return the weighted number of occurrences in some documents that have an expansion."""
        if b"NOFREQS" in self.index.definition.flags:
            return 1.0
        entries, weights = expansion.entries, self.index.corpus.lexicon.weights
        common = float(weights[entries[0].field_number]) if len(entries) == 1 else 0.0
        found: Floats | None = None
        for entry in entries:
            planes = enumerate(entry.planes or ())
            for bit, plane in planes if common else [(0, entry.postings), *planes]:
                if plane is not None and (part := as_bitmap(plane) & ids):
                    found = np.full(len(self._ids), common) if found is None else found
                    found[self._rows_of(part)] += weights[entry.field_number] << bit
        return common if found is None else found[rows]

    def holder_count(self, expansion: Expansion) -> int:
        return self.statistics.holders.get(expansion.text) or expansion.document_count

    def column(self, values: array[float]) -> Floats:
        return gathered(values, self._ids)

    def _rows_of(self, ids: BitMap) -> Rows:
        if len(ids) == len(self._ids):
            return _ALL
        if self._table is None:
            return self._ids.searchsorted(as_array(ids))
        return np.asarray(self._table.take(as_array(ids) - self._ids[0]), np.intp)

    def _add(self, clause: Clause, ids: BitMap, weight: float, scores: Floats) -> Work[None]:
        """Add the scores of a clause for the documents that match the clause and all of its ancestors."""
        weight *= clause.weight
        if isinstance(clause, AnyTag | Negation):
            return
        if not (isinstance(clause, Words) or clause.children):
            rows = self._rows_of(ids)
            scores[rows] += weight * self.other(rows, clause)
            return
        takes_best = self.takes_best_alternative and isinstance(clause, Union | Words)
        best = np.zeros_like(scores) if takes_best else scores
        for part in clause.expansions.values() if isinstance(clause, Words) else clause.children:
            if matched := part.matched & ids:
                own = np.zeros_like(scores) if takes_best else scores
                if isinstance(part, Expansion):
                    rows = self._rows_of(matched)
                    found = self.term(rows, self.frequencies(part, matched, rows), self.holder_count(part))
                    own[rows] += found if weight == 1 else weight * found
                    self._work += len(matched) + _TERM_ROWS
                else:
                    yield from self._add(part, matched, weight, own)
                if takes_best:
                    np.maximum(best, own, out=best)
            self._work += 32
            if self._work > _ROWS_PER_STEP:
                self._work = 0
                yield
        if takes_best:
            scores += best


class _Bm25(Scorer):
    """Okapi BM25."""

    def term(self, rows: Rows, frequencies: Floats | float, holder_count: int) -> Floats | float:
        others = max(self.statistics.document_count - holder_count, 0)
        return log(1 + (others + 0.5) / (holder_count + 0.5)) * self._saturated(rows, frequencies)

    def other(self, rows: Rows, clause: Clause) -> Floats | float:
        return self._saturated(rows, 1.0) if isinstance(clause, Wildcard) else 0.0

    def _saturated(self, rows: Rows, frequencies: Floats | float) -> Floats | float:
        if not self.statistics.total_length:
            return frequencies
        return frequencies * (K1 + 1) / (frequencies + K1 * (1 - B) + self._scaled_lengths[rows])

    @cached_property
    def _scaled_lengths(self) -> Floats:
        return K1 * B / self.statistics.average_length() * self.column(self.index.corpus.lengths)


class _Bm25Tanh(_Bm25):
    def scores(self, root: Clause) -> Work[Floats]:
        return np.tanh((yield from super().scores(root)) / TANH_FACTOR)


class _SpreadScorer(Scorer):
    """The older scorers, which use a rounded IDF and divide by the distance between the terms."""

    def scores(self, root: Clause) -> Work[Floats]:
        scores = yield from super().scores(root)
        if len(root.children) > 1:
            scores /= (yield from Locator(self.index.corpus, root.children).spreads(self.ids)).clip(1)
        return scores

    def term(self, rows: Rows, frequencies: Floats | float, holder_count: int) -> Floats | float:
        rarity = (self.statistics.document_count + 1) // max(holder_count, 1)
        return frequencies * ((1 + rarity).bit_length() - 1)


class _LegacyBm25(_SpreadScorer):
    def term(self, rows: Rows, frequencies: Floats | float, holder_count: int) -> Floats | float:
        return super().term(rows, frequencies, holder_count) / (frequencies + self._damping())

    def other(self, rows: Rows, clause: Clause) -> Floats | float:
        return 1 / (1 + self._damping())

    def _damping(self) -> float:
        return K1 * (0.5 + 0.5 * self.statistics.average_length())


class _TfIdf(_SpreadScorer):
    """Divides by the frequency of each document's most frequent word."""

    def scores(self, root: Clause) -> Work[Floats]:
        scores = yield from super().scores(root)
        scores /= self.column(self.index.corpus.peaks).clip(1)
        return scores


class _TfIdfByLength(_SpreadScorer):
    def scores(self, root: Clause) -> Work[Floats]:
        scores = yield from super().scores(root)
        scores /= self.column(self.index.corpus.lengths).clip(1)
        return scores


class _DisMax(Scorer):
    takes_best_alternative = True

    def scores(self, root: Clause) -> Work[Floats]:
        return self.total(root)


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
