"""The positions of query terms in many documents at once, and the distances between the terms.

A position is one integer: the document's row in a block, and in the low bits the place of the word. The
positions of a term are one ascending array, so a binary search finds the next occurrence for all documents
together. Positions in different documents are further apart than any slop.

A term that a document lacks, such as an optional one, does not take part for that document.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.native.text import text_ops
from redoubt.data.work import Work
from redoubt.search.index.postings import Floats, as_array, blocks, gathered
from redoubt.search.index.text_index import Corpus
from redoubt.search.query.clauses import Clause
from redoubt.search.query.text_clauses import Words

type Positions = NDArray[np.int64]
type Flags = NDArray[np.bool_]

# The distance between two strings of a JSON array. This is Redis's default for MULTI_TEXT_SLOP.
VALUE_DISTANCE: Final = 100
WORDS_PER_STEP: Final = 131072
# Fetching a document takes as long as reading this many words.
_DOCUMENT_WORDS: Final = 48
_DOCUMENTS_PER_BLOCK: Final = 8192
_ROW_SHIFT: Final = text_ops.ROW_SHIFT
# Every distance within a document is shorter, and every distance between two documents is longer.
_APART: Final = 1 << _ROW_SHIFT - 1
_LAST: Final = np.array([1 << 62])
# A query with more terms takes shorter blocks, because it keeps the positions of all terms.
_TERMS_PER_BLOCK: Final = 8


class Locator:
    """Finds the words of clauses that have run."""

    def __init__(self, corpus: Corpus, clauses: Sequence[Clause]) -> None:
        self._corpus = corpus
        self._terms = [array("I", sorted(numbers)) for clause in clauses if (numbers := _numbers_of(clause))]

    def close_ids(self, ids: BitMap, slop: int, is_ordered: bool) -> Work[BitMap]:
        """Return the documents with at most `slop` other words between the terms. -1 allows any number."""
        if len(self._terms) < 2:
            return ids
        found = BitMap()
        for block in self._blocks(ids):
            terms = yield from self._positions(block)
            counts = sum([_presence(term, len(block)) for term in terms], np.zeros(len(block), np.int64))
            first, last = yield from (_windows_in_order if is_ordered else _windows)(terms, len(block))
            rows = first >> _ROW_SHIFT
            is_close = counts < 2
            # A window of n terms has last - first + 1 - n other words. A window that reaches into another
            # document is always too long.
            is_close[rows[last - first < (_APART if slop < 0 else min(slop, _APART // 2) + counts[rows])]] = 1
            found.update(array("I", block[is_close].tobytes()))
            yield
        return found

    def spreads(self, ids: BitMap) -> Work[Floats]:
        """Return the Euclidean norms of the smallest distances between consecutive terms, rounded down."""
        squares, done = np.zeros(len(ids)), 0
        for block in self._blocks(ids) if len(self._terms) > 1 else ():
            previous, *terms = yield from self._positions(block)
            for count, term in enumerate(terms, 1):
                if len(previous) and len(term):
                    squares[done : done + len(block)] += _gaps(previous, term, len(block)) ** 2
                if count < len(terms):
                    # A document without this term measures the next distance from its latest earlier term.
                    kept = previous[~_presence(term, len(block))[previous >> _ROW_SHIFT]]
                    previous = np.sort(np.concatenate([kept, term]), kind="stable")
                yield
            done += len(block)
        return np.floor(np.sqrt(squares))

    def _blocks(self, ids: BitMap) -> Iterator[NDArray[np.uint32]]:
        """Split the documents by their length, so that a block of long documents is also one step."""
        words_max = WORDS_PER_STEP // (1 + len(self._terms) // _TERMS_PER_BLOCK)
        for part in blocks(ids, _DOCUMENTS_PER_BLOCK):
            rows = as_array(part)
            ends = (gathered(self._corpus.lengths, rows) + _DOCUMENT_WORDS).cumsum()
            if ends[-1] <= words_max:
                yield rows
            else:
                yield from np.split(rows, np.flatnonzero(np.diff(ends // words_max)) + 1)

    def _positions(self, block: NDArray[np.uint32]) -> Work[list[Positions]]:
        """Return the ascending positions of each term. Rows are places in the block, and not document ids."""
        words, starts = self._corpus.sequences_of(block)
        terms = []
        for count, entries in enumerate(self._terms, 1):
            terms.append(
                np.frombuffer(text_ops.positions(words, starts, entries, VALUE_DISTANCE - 2), np.int64)
            )
            if not count % 2:
                yield
        return terms


def _numbers_of(clause: Clause) -> set[int]:
    """Return the lexicon entries that count as one term, so that any word of `(a|b)` fills its place."""
    return {number for leaf in clause.leaves() if isinstance(leaf, Words) for number in leaf.numbers}


def _presence(term: Positions, row_count: int) -> Flags:
    has_term = np.zeros(row_count, np.bool_)
    has_term[term >> _ROW_SHIFT] = True
    return has_term


def _windows_in_order(terms: list[Positions], row_count: int) -> Work[tuple[Positions, Positions]]:
    """Follow each occurrence of a document's first term to the next occurrence of each further term."""
    first = last = terms[0]
    has_begun = _presence(first, row_count)
    for count, term in enumerate(terms[1:], 1):
        has_term = _presence(term, row_count)
        following = np.concatenate([term, _LAST])[term.searchsorted(last, "right")]
        last = np.where(has_term[first >> _ROW_SHIFT], following, last)
        if len(begun := term[~has_begun[term >> _ROW_SHIFT]]):
            first, last = np.concatenate([first, begun]), np.concatenate([last, begun])
            has_begun |= has_term
        if not count % 2:
            yield
    return first, last


def _windows(terms: list[Positions], row_count: int) -> Work[tuple[Positions, Positions]]:
    """Extend a window from each occurrence of any term until the window has all terms."""
    first = last = np.concatenate(terms)
    rows = first >> _ROW_SHIFT
    for term in terms:
        following = np.concatenate([term, _LAST])[term.searchsorted(first)]
        last = np.where(_presence(term, row_count)[rows], np.maximum(following, last), last)
        yield
    return first, last


def _gaps(left: Positions, right: Positions, row_count: int) -> Floats:
    """Return the smallest distance between two terms in each document, or 0 if one term is absent."""
    at = left.searchsorted(right)
    before, after = left.take(at - 1, mode="clip"), left.take(at, mode="clip")
    gaps = np.full(row_count, _APART)
    np.minimum.at(gaps, right >> _ROW_SHIFT, np.minimum(abs(right - before), abs(right - after)))
    return np.where(gaps < _APART, gaps, 0.0)
