"""Run a query against an index.

Documents can change while a query pauses, and one clause could then see another version than the next. The
query therefore runs again for the documents that changed, until a run sees no change of its candidates.
"""

from __future__ import annotations

from functools import cached_property
from typing import Any, Final

import numpy as np
from pyroaring import BitMap

from redoubt.data.work import Work, finish
from redoubt.search.index.corpus_statistics import Statistics
from redoubt.search.index.index import Index
from redoubt.search.index.postings import Floats, blocks, gathered
from redoubt.search.query.clauses import CLAUSES_PER_STEP, Clause, Negation, Wildcard, enclosed
from redoubt.search.query.field_clauses import AnyTag
from redoubt.search.query.options import MatchOptions
from redoubt.search.query.planner import Planner
from redoubt.search.query.scoring import NORMALIZED, Scorer, scorer_named
from redoubt.search.query.syntax import Query
from redoubt.search.query.text_clauses import Words

# A key that changes all the time must not keep a query running. The run after these does not pause.
PAUSING_RERUNS_MAX: Final = 3
# A scorer numbers its rows with 16 bits.
SCORES_PER_BLOCK: Final = 32768


class Matches:
    """The result of a query. `distances` holds the vector distances by name and by id."""

    def __init__(self, index: Index, root: Clause, options: MatchOptions, language: bytes) -> None:
        self.index = index
        self.root = root
        self.language = language
        self.ids = BitMap()
        self.distances: dict[bytes, dict[int, float]] = {}
        self.knn_count: int | None = None
        self.knn_name: bytes | None = None
        self.neighbors: dict[int, float] = {}  # The distances of KNN, nearest first.
        self._options = options
        self._scorer = scorer_named(options.scorer)
        self._best_score: float | None = None

    def scores(self, ids: BitMap | None = None) -> Work[Floats]:
        """Return the scores of all matches or of some, in ascending order of the ids."""
        scores = yield from self._plain_scores(self.ids if ids is None else ids)
        if self._options.scorer.upper() != NORMALIZED:
            return scores
        if self._best_score is None:
            self._best_score = float((yield from self._plain_scores(self.ids)).max(initial=0))
        return scores / (self._best_score or 1)

    @cached_property
    def searched_words(self) -> set[bytes]:
        """The words that the terms of the query expanded to."""
        leaves = [leaf for leaf in self.root.leaves() if isinstance(leaf, Words)]
        return {entry.word for leaf in leaves for each in leaf.expansions.values() for entry in each.searched}

    def matched_terms(self, document_id: int) -> list[bytes]:
        """Return the words, stems and tags of the query that a document has."""
        terms = []
        for leaf in self.root.leaves():
            if isinstance(leaf, Words):
                terms += [text for text, each in leaf.expansions.items() if document_id in each.matched]
            elif isinstance(leaf, AnyTag):
                terms += leaf.tags_of(document_id)
        return terms

    def explain_score(self, document_id: int) -> list[Any]:
        """Return the share of each clause in a score, as nested pairs of a text and its details."""
        scorer = self._scorer(self.index, self._options, BitMap([document_id]))
        heading = b"Final %b : %.2f" % (self._options.scorer.upper(), finish(self.scores(scorer.ids))[0])
        return [heading, [_shares(scorer, self.root)]]

    def _has_text(self) -> bool:
        """Return whether any clause adds to a BM25 score. `*` does, unless it only stands before KNN."""
        if isinstance(self.root, Wildcard):
            return self.knn_count is None
        return any(isinstance(leaf, Words | Wildcard) for leaf in self.root.leaves())

    def _plain_scores(self, ids: BitMap) -> Work[Floats]:
        scores = np.zeros(len(ids))
        if self._options.scorer == b"BM25STD" and not self._has_text():
            return scores
        first = 0
        for block in blocks(ids, SCORES_PER_BLOCK):
            if first:
                yield
            scorer = self._scorer(self.index, self._options, block)
            scores[first : first + len(block)] = yield from scorer.scores(self.root)
            first += len(block)
        return scores


def match(index: Index, query: Query, options: MatchOptions, allowed: BitMap | None = None) -> Work[Matches]:
    """Find the allowed documents that match a query. The caller keeps the index pinned."""
    planner = Planner(index, query, options)
    root = yield from planner.root()
    knn = planner.knn()
    matches = Matches(index, root, options, planner.language)
    yield from index.settle()
    # KNN searches among the matches of the filter. For `*`, no set of all ids is needed.
    if knn is None or not isinstance(root, Wildcard):
        allowed = matches.ids = yield from _consistent_result(index, root, allowed)
    if knn is not None:
        distances = matches.distances[knn.name] = yield from knn.search(allowed)
        yield from index.settle()
        matches.ids = BitMap(distances) & index.ids
        matches.knn_count, matches.knn_name, matches.neighbors = knn.count, knn.name, distances
    for clause in planner.vector_ranges:
        assert clause.alias is not None
        matches.distances[clause.alias] = clause.distances
    return matches


def count_terms(
    index: Index, query: Query, options: MatchOptions, allowed: BitMap | None
) -> Work[Statistics]:
    """Return the statistics of the allowed documents for the terms of a query.

    During a slot migration, two nodes index the same documents. `allowed` keeps those from counting twice.
    """
    root = yield from Planner(index, query, options).root()
    counted = Statistics(len(index), index.corpus.total_length)
    for ids in () if allowed is None else blocks(index.ids - allowed, SCORES_PER_BLOCK):
        counted.document_count -= len(ids)
        counted.total_length -= int(gathered(index.corpus.lengths, ids).sum())
        yield
    for leaf in root.leaves():
        expansions = (yield from leaf.expand_for_statistics()) if isinstance(leaf, Words) else ()
        for count, each in enumerate(expansions, 1):
            if holders := each.document_count if allowed is None else len(each.holders() & allowed):
                counted.holders[each.text] = holders
            if not count % CLAUSES_PER_STEP:
                yield
        yield
    return counted


def explain(index: Index, query: Query, options: MatchOptions) -> bytes:
    """Return the reply of FT.EXPLAIN."""
    planner = Planner(index, query, options)
    root = finish(planner.root())
    lines = root.lines()
    if (knn := planner.knn()) is not None:
        lines = [b"VECTOR"] if isinstance(root, Wildcard) else enclosed(b"VECTOR ", lines)
        lines[-1] += (b" " if len(lines) == 1 else b" => ") + knn.label()
    return b"\n".join(lines) + b"\n"


def _consistent_result(index: Index, root: Clause, allowed: BitMap | None) -> Work[BitMap]:
    """Return the matches, each judged on a single version of its document. The caller owns the set.

    The result is not a snapshot, because different documents can be judged at different times. The doubtful
    set only shrinks: a document that was stable during one run keeps that verdict.
    """
    with index.pinned() as changed:
        found = yield from root.run(index.ids if allowed is None else allowed & index.ids)
        doubtful = changed.copy() if allowed is None else changed & allowed
    # A clause can return a live set, such as the ids of the index.
    found = found.copy()
    reruns = 0
    while doubtful:
        yield from index.settle()
        reruns += 1
        with index.pinned() as changed:
            rerun = root.run(doubtful & index.ids)
            found -= doubtful
            found |= (yield from rerun) if reruns <= PAUSING_RERUNS_MAX else finish(rerun)
            doubtful &= changed
    return found


def _shares(scorer: Scorer, clause: Clause) -> Any:
    """Return one clause's part of EXPLAINSCORE. The scorer's block must be a single document."""
    total = finish(scorer.total(clause))[0]
    details: list[Any] = []
    if isinstance(clause, Words):
        for each in clause.expansions.values():
            if each.matched & scorer.ids:
                frequency, holders = scorer.frequencies(each)[0], scorer.holder_count(each)
                details.append(b"%b: frequency %d, in %d documents" % (each.text, frequency, holders))
    elif not isinstance(clause, Negation):
        details = [_shares(scorer, child) for child in clause.children if child.matched & scorer.ids]
    heading = b"(%b %.2f, weight %.2f)" % (clause.lines()[0].rstrip(b" {"), total, clause.weight)
    return [heading, details] if details else heading
