"""Compares matches and BM25 scores with a model that reads every document.

A condition is a query and a function that returns a document's score, or None if the document does not match.
"""

from __future__ import annotations

from collections.abc import Callable
from fnmatch import fnmatchcase
from functools import cache
from itertools import cycle, pairwise, product
from math import log
from random import Random
from typing import Any

import pytest

from tests.effort import effort
from tests.redoubt.search.index.indexed import Indexed

SCHEMA = "SCHEMA a TEXT WEIGHT 2 b TEXT g TAG n NUMERIC INDEXMISSING"
WORDS = ["run", "runs", "running", "cat", "cats", "cut", "scat", "çat"]
STEMS = {"runs": "run", "running": "run", "cats": "cat"}
SEEDS = range(effort(test=12, proof=500))
Document = dict[str, Any]
Judge = Callable[[Document], float | None]


@cache
def edit_distance(left: str, right: str) -> int:
    if not left or not right:
        return len(left + right)
    replaced = edit_distance(left[1:], right[1:]) + (left[0] != right[0])
    return min(replaced, edit_distance(left[1:], right) + 1, edit_distance(left, right[1:]) + 1)


def words_in(document: Document, fields: str) -> list[str]:
    return [word for field in fields for word in document.get(field, "").split() if word != "the"]


def any_of(judges: list[Judge]) -> Judge:
    def judge(document: Document) -> float | None:
        scores = [score for each in judges if (score := each(document)) is not None]
        return sum(scores) if scores else None

    return judge


def all_of(judges: list[Judge]) -> Judge:
    return lambda document: None if None in (scores := [each(document) for each in judges]) else sum(scores)


def only_if(holds: Callable[[Document], bool]) -> Judge:
    return lambda document: 0 if holds(document) else None


class Model:
    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.indexed = Indexed(SCHEMA)
        self.documents: dict[str, Document] = {}

    def change(self) -> None:
        random = self.random
        key = f"k{random.randrange(12)}"
        if random.random() < 0.2:
            self.documents.pop(key, None)
            self.indexed.index.remove(key.encode())
            return
        fields = {name: " ".join(random.choices([*WORDS, "the"], k=random.randrange(7))) for name in "ab"}
        fields |= {"g": ",".join(random.choices("xyz", k=2)), "n": random.randrange(-3, 4)}
        self.documents[key] = dict(random.sample(list(fields.items()), random.randint(2, 4)))
        self.indexed.put(key, **self.documents[key])

    def condition(self, depth: int) -> tuple[str, Judge]:
        if not depth:
            return self.random.choice([self._word, self._pattern, self._proximity, self._filter])()
        (left, one), (right, other) = self.condition(depth - 1), self.condition(self.random.randrange(depth))
        return self.random.choice(
            [
                (f"({left} {right})", all_of([one, other])),
                (f"({left} | {right})", any_of([one, other])),
                (f"-{left}", only_if(lambda document: one(document) is None)),
                (f"~{left}", lambda document: one(document) or 0),
                (f"({left} | none)=>{{$weight: 2}}", all_of([one, one])),
            ]
        )

    def _term(self, words: list[str], fields: str = "ab") -> Judge:
        def judge(document: Document) -> float | None:
            if not set(words) & set(words_in(document, fields)):
                return None
            corpus = [words_in(each, "aab") for each in self.documents.values()]
            count = sum(not set(words).isdisjoint(each) for each in corpus)
            own = words_in(document, "aab")
            frequency, length = sum(map(own.count, words)), len(own) * len(corpus) / sum(map(len, corpus))
            idf = log(1 + (len(corpus) - count + 0.5) / (count + 0.5))
            return idf * frequency * 2.2 / (frequency + 1.2 * (0.25 + 0.75 * length))

        return judge

    def _word(self) -> tuple[str, Judge]:
        word, fields = self.random.choice(WORDS), self.random.choice(["a", "b", "ab"])
        stem = STEMS.get(word, word)
        terms = [[each] for each in {word, stem}] + [[each for each in STEMS if STEMS[each] == stem]]
        return f"@{'|'.join(fields)}:{word}", any_of([self._term(each, fields) for each in terms])

    def _pattern(self) -> tuple[str, Judge]:
        if distance := self.random.choice([0, 0, 1, 2, 3]):
            target = "".join(self.random.choices("catsuç", k=3))
            query = "%" * distance + target + "%" * distance
            words = [word for word in WORDS if edit_distance(word, target) <= distance]
        else:
            wild = "".join(self.random.choices("**?ctn", k=3))
            pattern = self.random.choice(["ru*", "*at", "*ca*", wild, wild])
            query = f"w'{pattern}'" if pattern == wild else pattern
            words = [word for word in WORDS if fnmatchcase(word, pattern)]
        return query, any_of([self._term([word]) for word in words])

    def _proximity(self) -> tuple[str, Judge]:
        words = self.random.sample(WORDS, self.random.randint(2, 3))
        slop, is_ordered = self.random.randrange(3), self.random.random() < 0.5

        def is_close(document: Document) -> bool:
            text = words_in(document, "ab")
            return any(
                max(places) - min(places) < slop + len(words)
                and (not is_ordered or all(left < right for left, right in pairwise(places)))
                for places in product(
                    *[[at for at, each in enumerate(text) if each == word] for word in words]
                )
            )

        query = f"({' '.join(map(repr, words))})=>{{$slop: {slop}; $inorder: {is_ordered}}}"
        if is_ordered and not slop:
            query = f'"{" ".join(words)}"'
        return query, all_of([only_if(is_close), *[self._term([word]) for word in words]])

    def _filter(self) -> tuple[str, Judge]:
        tag, low = self.random.choice("xyz"), self.random.randrange(-3, 4)
        return self.random.choice(
            [
                (f"@g:{{{tag} | none}}", only_if(lambda document: tag in document.get("g", ""))),
                (f"@n:[({low} 2]", only_if(lambda document: low < document.get("n", 9) <= 2)),
                (f"@n!={low}", only_if(lambda document: document.get("n") != low)),
                ("ismissing(@n)", only_if(lambda document: "n" not in document)),
            ]
        )

    def expected(self, judge: Judge) -> dict[str, float]:
        return {key: score for key, each in self.documents.items() if (score := judge(each)) is not None}


@pytest.mark.parametrize("seed", SEEDS)
def test_matches_and_scores_equal_the_model(seed: int) -> None:
    model = Model(seed)
    for turn in range(60):
        model.change()
        query, judge = model.condition(turn % 4)
        assert model.indexed.scores(query) == pytest.approx(model.expected(judge)), query


@pytest.mark.parametrize("seed", SEEDS)
def test_each_verdict_of_a_paused_query_is_true_for_some_version_of_the_document(seed: int) -> None:
    model = Model(seed)
    for _ in range(20):
        query, judge = model.condition(3)
        versions = [set(model.expected(judge))]
        work = model.indexed.matching(f"zz* | {query}")
        with model.indexed.index.pinned(), pytest.raises(StopIteration) as stop:
            while True:
                next(work)
                model.change()
                versions.append(set(model.expected(judge)))
        found = {key.decode() for key in map(model.indexed.index.key_of, stop.value.value.ids) if key}
        assert set.intersection(*versions) <= found <= set.union(*versions), query


def test_a_key_that_changes_at_every_pause_never_matches_a_mix_of_versions() -> None:
    indexed = Indexed(SCHEMA, hot={"a": "cat"}, cat={"a": "cat"}, run={"a": "run"})
    work = indexed.matching("ca* ru*")
    with pytest.raises(StopIteration) as stop:
        for text in cycle(["cat", "run"]):
            next(work)
            indexed.put("hot", a=text)
    assert indexed.keys_of(stop.value.value) == []
