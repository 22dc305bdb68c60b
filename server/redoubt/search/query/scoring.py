"""The relevance scores of Redis 8, computed for a block of documents at a time.

A score adds up the terms that a document matched, with the weights of their clauses. As in Redis, a tag
adds nothing. All terms add to one array, so a term costs time only for the documents that have the term.
"""

from __future__ import annotations

from array import array
from functools import cached_property
from math import log
from typing import Final

import numpy as np
from pyroaring import BitMap

from redoubt.data.native.text import text_ops
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.corpus_statistics import Statistics
from redoubt.search.index.index import Index
from redoubt.search.index.postings import Floats, as_array, as_ids, gathered
from redoubt.search.languages import shown
from redoubt.search.query.clauses import Clause, Negation, Union, Wildcard
from redoubt.search.query.field_clauses import AnyTag
from redoubt.search.query.options import MatchOptions
from redoubt.search.query.positions import Locator
from redoubt.search.query.text_clauses import Expansion, Words

# Redis keeps k1 in single precision, which shows in the last digits of a score.
K1: Final = float(np.float32(1.2))
B: Final = 0.75
TANH_FACTOR: Final = 4
NORMALIZED: Final = b"BM25STD.NORM"
_ROWS_PER_STEP: Final = 16384
# The fixed cost of a term, in rows.
_TERM_ROWS: Final = 2048


class Scorer:
    """Scores one block of documents. This base class adds up plain frequencies.

    A term with the frequency f adds `factor` * f, or `factor` * f / (f + norm) if the scorer has norms.
    """

    takes_best_alternative = False

    def __init__(self, index: Index, options: MatchOptions, ids: BitMap) -> None:
        self.index = index
        self.options = options
        self.ids = ids
        self.statistics = options.statistics or Statistics(len(index), index.corpus.total_length)
        self._rows = as_array(ids)
        self._block = text_ops.Block(self._rows)
        self._has_frequencies = b"NOFREQS" not in index.definition.flags
        self._work = 0

    def scores(self, root: Clause) -> Work[Floats]:
        """Return the final scores in the order of the ids."""
        scores = yield from self.total(root)
        scores *= self.index.document_scores(self.ids)
        return scores

    def factor(self, holder_count: int) -> float:
        """Return the factor of a term that occurs in `holder_count` documents."""
        return 1.0

    def factor_without_term(self, clause: Clause) -> float:
        """Return the factor of a clause without terms, whose frequency is 1."""
        return 1.0

    @cached_property
    def norms(self) -> Floats | None:
        """The frequency at which a term earns half its factor in each document, or None for linear scores."""
        return None

    def total(self, clause: Clause) -> Work[Floats]:
        """Return the weighted scores of a clause that all documents match."""
        scores = np.zeros(len(self._rows))
        yield from self._add(clause, self.ids, 1.0, scores)
        return scores

    def frequencies(self, expansion: Expansion) -> Floats:
        """Return the weighted number of occurrences, if all documents have an expansion."""
        found = np.zeros(len(self._rows))
        self._add_term(expansion, self.ids, 1.0, None, found)
        return found

    def holder_count(self, expansion: Expansion) -> int:
        """Return the number of documents with a term: on all shards if that was counted, or else here."""
        return self.statistics.holders.get(expansion.text) or expansion.document_count

    def column(self, values: array[float]) -> Floats:
        return gathered(values, self._rows)

    def _add(self, clause: Clause, ids: BitMap, weight: float, scores: Floats) -> Work[None]:
        """Add the scores of a clause for the documents that match the clause and all of its ancestors."""
        weight *= clause.weight
        if isinstance(clause, AnyTag | Negation):
            return
        if not (isinstance(clause, Words) or clause.children):
            if factor := weight * self.factor_without_term(clause):
                self._block.add(scores, ids.to_array(), 1.0, (), factor, self.norms)
            return
        takes_best = self.takes_best_alternative and isinstance(clause, Union | Words)
        best = np.zeros_like(scores) if takes_best else scores
        for part in clause.expansions.values() if isinstance(clause, Words) else clause.children:
            if matched := part.matched & ids:
                own = np.zeros_like(scores) if takes_best else scores
                if isinstance(part, Expansion):
                    self._add_term(
                        part, matched, weight * self.factor(self.holder_count(part)), self.norms, own
                    )
                    self._work += len(matched) + _TERM_ROWS
                else:
                    yield from self._add(part, matched, weight, own)
                if takes_best:
                    np.maximum(best, own, out=best)
            self._work += 64
            if self._work > _ROWS_PER_STEP:
                self._work = 0
                yield
        if takes_best:
            scores += best

    def _add_term(
        self, term: Expansion, ids: BitMap, factor: float, norms: Floats | None, scores: Floats
    ) -> None:
        """Add the scores of a term. The frequency in each document is the sum of the planes that have it."""
        entries, weights = term.entries if self._has_frequencies else [], self.index.corpus.lexicon.weights
        # Every document has the frequency `common`, plus the amount of each set in `further` that has it.
        # With one entry, all the ids are in its postings, which therefore need not be read.
        common, further = 0.0 if entries else 1.0, []
        for entry in entries:
            weight = weights[entry.field_number]
            if len(entries) == 1:
                common = weight
            elif entry.postings is not None:
                further.append((as_ids(entry.postings, ids), weight))
            for bit, plane in enumerate(entry.planes or ()):
                if plane is not None:
                    further.append((as_ids(plane, ids), weight << bit))
        self._block.add(scores, ids.to_array(), common, further, factor, norms)


class _Bm25(Scorer):
    """Okapi BM25.

    A term adds IDF * (k1 + 1) * f / (f + k1 * (1 - b + b * length / average length)). `factor` is the part
    before f, and `norms` is the part of the divisor after f.
    """

    def factor(self, holder_count: int) -> float:
        # The two counts can be from different moments, and the IDF must stay positive.
        others = max(self.statistics.document_count - holder_count, 0)
        return log(1 + (others + 0.5) / (holder_count + 0.5)) * self._gain()

    def factor_without_term(self, clause: Clause) -> float:
        return self._gain() if isinstance(clause, Wildcard) else 0.0

    @cached_property
    def norms(self) -> Floats | None:
        if not self.statistics.total_length:
            return None
        norms = self.column(self.index.corpus.lengths)
        norms *= K1 * B / self.statistics.average_length()
        norms += K1 * (1 - B)
        return norms

    def _gain(self) -> float:
        return K1 + 1 if self.statistics.total_length else 1.0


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

    def factor(self, holder_count: int) -> float:
        """Return floor(log2(1 + (documents + 1) / holders))."""
        return (1 + (self.statistics.document_count + 1) // max(holder_count, 1)).bit_length() - 1


class _LegacyBm25(_SpreadScorer):
    @cached_property
    def norms(self) -> Floats | None:
        return np.full(len(self.ids), K1 * (0.5 + 0.5 * self.statistics.average_length()))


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
    """Adds frequencies without IDF or document score. A union counts only its best alternative."""

    takes_best_alternative = True

    def scores(self, root: Clause) -> Work[Floats]:
        return self.total(root)


class _DocumentScore(Scorer):
    def scores(self, root: Clause) -> Work[Floats]:
        return super().scores(Wildcard())


class _Hamming(Scorer):
    """Scores 1 / (1 + differing bits) between payloads of equal length, and otherwise 0."""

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
