"""Random documents and queries, and the replies that a brute-force search gives.

No two documents have the same rank or the same distance from a query's point, so every order is determined.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any

COLORS = ("red", "green", "blue")
WORDS = ("anvil", "rocket", "magnet", "spring", "ladder")
RANKS = 1_000


@dataclass
class Thing:
    key: bytes
    color: str
    rank: int
    words: list[str]
    due_ms: int = 0

    def fields(self) -> list[Any]:
        body = " ".join(self.words)
        return ["color", self.color, "rank", self.rank, "body", body, "point", _point(self.rank)]


@dataclass
class Question:
    """A command, and the function that computes its RESP2 reply from all documents."""

    words: list[Any]
    answer: Callable[[list[Thing]], list[Any]]


def random_question(random: Random) -> Question:
    text, accepts = _filter(random)
    question = random.choice((_page, _nearest, _groups))(random, text)
    words = [*question.words, "DIALECT", 2]
    return Question(words, lambda things: question.answer(list(filter(accepts, things))))


def _filter(random: Random) -> tuple[str, Callable[[Thing], bool]]:
    color, word, low = random.choice(COLORS), random.choice(WORDS), random.randrange(RANKS // 2)
    return random.choice(
        [
            ("*", lambda one: True),
            (f"@color:{{{color}}}", lambda one: one.color == color),
            (f"@rank:[{low} ({low + 500}]", lambda one: low <= one.rank < low + 500),
            (f"@body:{word}", lambda one: word in one.words),
            (f"{word[:3]}* -@color:{{{color}}}", lambda one: word in one.words and one.color != color),
            (f"{word} | @rank:[-inf {low}]", lambda one: word in one.words or one.rank <= low),
        ]
    )


def _page(random: Random, text: str) -> Question:
    offset, count, order = random.randrange(8), random.choice((3, 100)), random.choice(("ASC", "DESC"))

    def answer(things: list[Thing]) -> list[Any]:
        page = sorted(things, key=lambda one: one.rank, reverse=order == "DESC")[offset : offset + count]
        return [len(things), *[part for one in page for part in (one.key, [b"color", one.color.encode()])]]

    options = ["SORTBY", "rank", order, "LIMIT", offset, count, "RETURN", 1, "color"]
    return Question(["FT.SEARCH", "things", text, *options], answer)


def _nearest(random: Random, text: str) -> Question:
    count, position = random.randint(1, 10), random.randrange(RANKS) + 0.25

    def answer(things: list[Thing]) -> list[Any]:
        nearest = sorted(things, key=lambda one: abs(one.rank - position))[:count]
        return [len(nearest), *[one.key for one in nearest]]

    query = f"({text})=>[KNN {count} @point $point AS distance]"
    options = ["NOCONTENT", "SORTBY", "distance", "PARAMS", 2, "point", _point(position)]
    return Question(["FT.SEARCH", "things", query, *options], answer)


def _groups(random: Random, text: str) -> Question:
    name, reduce = random.choice((("SUM", sum), ("MIN", min), ("MAX", max), ("COUNT_DISTINCT", len)))

    def answer(things: list[Thing]) -> list[Any]:
        rows = [
            [b"color", color.encode(), b"count", b"%d" % len(ranks), b"value", b"%d" % reduce(ranks)]
            for color in sorted(COLORS)
            if (ranks := [one.rank for one in things if one.color == color])
        ]
        return [len(rows), *rows]

    steps = f"GROUPBY 1 @color REDUCE COUNT 0 AS count REDUCE {name} 1 @rank AS value SORTBY 2 @color ASC"
    return Question(["FT.AGGREGATE", "things", text, *steps.split()], answer)


def _point(position: float) -> bytes:
    return struct.pack("<2f", position, 1)
