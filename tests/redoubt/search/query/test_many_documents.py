"""Positions, scores and rankings of many documents equal those of a model that reads one document at a time.

The queries work on blocks of documents, so these indexes have several blocks, dense and sparse.
"""

from __future__ import annotations

from collections import Counter
from itertools import pairwise, product
from math import isqrt
from random import Random

import pytest

from redoubt.search.query import matching, positions
from tests.redoubt.search.index.indexed import Indexed

WORDS = ["ant", "bee", "cow", "dog", "eel", "fox"]
ARRAY_GAP = 99


def places_of(document: dict, word: str) -> list[int]:
    found, at = [], 0
    for field in (document["a"], document["b"]):
        for number, text in enumerate(field):
            at += ARRAY_GAP * (number > 0)
            found += [at + offset for offset, each in enumerate(text.split()) if each == word]
            at += len(text.split())
    return found


def counts_of(document: dict) -> Counter:
    return Counter(" ".join(3 * document["a"] + document["b"]).split())


@pytest.fixture(scope="module")
def corpus() -> tuple[Indexed, dict[str, dict]]:
    random, documents = Random(1), {}
    indexed = Indexed("ON JSON SCHEMA $.a AS a TEXT WEIGHT 3 $.b AS b TEXT")

    def texts() -> list[str]:
        lengths = random.choices(range(1, 7), k=random.randrange(3))
        return [" ".join(random.choices(WORDS, [9, 7, 5, 3, 1, 0.2], k=length)) for length in lengths]

    for number in [*range(500), *range(0, 500, 3)]:
        key = f"k{number}"
        documents[key] = {"a": documents[key]["a"] if key in documents else texts(), "b": texts()}
        indexed.put(key, **documents[key])
    return indexed, documents


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matching, "SCORES_PER_BLOCK", 64)
    monkeypatch.setattr(positions, "WORDS_PER_STEP", 300)


@pytest.mark.parametrize("terms", ["ant bee", "cow ant ant", "ant ~eel bee", "~fox dog ~eel cow"])
@pytest.mark.parametrize(("slop", "is_ordered"), [*product([0, 2, 99], [False, True])])
def test_proximity(corpus: tuple, terms: str, slop: int, is_ordered: bool) -> None:
    indexed, documents = corpus

    def is_close(document: dict) -> bool:
        if not all(term[0] == "~" or places_of(document, term) for term in terms.split()):
            return False
        present = [places for term in terms.split() if (places := places_of(document, term.lstrip("~")))]
        return any(
            max(places) - min(places) < slop + len(places)
            and (not is_ordered or all(left < right for left, right in pairwise(places)))
            for places in product(*present)
        )

    expected = " ".join(sorted(key for key, document in documents.items() if is_close(document)))
    assert expected and indexed.find(terms, slop=slop, inorder=is_ordered) == expected


@pytest.mark.parametrize("query", ["ant", "fox", "ant bee", "cow|eel|ant|dog"])
def test_tf_idf(corpus: tuple, query: str) -> None:
    indexed, documents = corpus
    words, expected = query.replace("|", " ").split(), {}
    holders = Counter(word for document in documents.values() for word in counts_of(document))
    for key, document in documents.items():
        counts = counts_of(document)
        if (all if " " in query else any)(counts[word] for word in words):
            total = sum(counts[word] * ((1 + 501 // holders[word]).bit_length() - 1) for word in words)
            present = [places_of(document, word) for word in words if counts[word]]
            gaps = [min(abs(a - b) for a, b in product(*pair)) for pair in pairwise(present)]
            expected[key] = total / (isqrt(sum(gap**2 for gap in gaps)) or 1) / max(counts.values())
    assert indexed.scores(query, scorer=b"TFIDF") == pytest.approx(expected)
