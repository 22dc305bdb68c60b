"""Find the words of a sorted vocabulary that are within a Levenshtein distance of a target.

Fuzzy terms, FT.SPELLCHECK and FT.SUGGET use this search. Neighboring words share the rows of the distance
table for their common prefix. When a prefix is already too far away, the search skips all of its words.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.work import Work

# The cost of one word is the square of this length.
TARGET_BYTES_MAX: Final = 128
_CELLS_PER_STEP: Final = 600


def words_near(
    first_from: Callable[[bytes], bytes | None], target: bytes, distance_max: int, is_prefix: bool = False
) -> Work[list[tuple[bytes, int]]]:
    """Return words and their distances in characters. With `is_prefix`, a word's best prefix counts.

    `first_from` returns the lowest word that is not below its argument. No word contains a zero byte.
    """
    wanted = target.decode("utf-8", "surrogateescape")
    found: list[tuple[bytes, int]] = []
    rows = [list(range(len(wanted) + 1))]
    prefix = ""
    cells = 0
    word = first_from(b"")
    while word is not None:
        text = word.decode("utf-8", "surrogateescape")
        while not text.startswith(prefix):
            prefix = prefix[:-1]
            rows.pop()
        while len(prefix) < len(text) and min(rows[-1]) <= distance_max:
            prefix = text[: len(prefix) + 1]
            rows.append(_next_row(rows[-1], wanted, prefix[-1]))
            cells += len(wanted)
        distance = min([row[-1] for row in rows]) if is_prefix else rows[-1][-1]
        following = word + b"\x01"
        if distance <= distance_max:
            found.append((word, distance))
        elif min(rows[-1]) > distance_max and prefix.isprintable():
            following = max(following, prefix.encode() + b"\xff")
        cells += 10
        if cells > _CELLS_PER_STEP:
            cells = 0
            yield None
        word = first_from(following)
    return found


def _next_row(above: list[int], wanted: str, character: str) -> list[int]:
    row = [above[0] + 1]
    for column, other in enumerate(wanted):
        row.append(
            above[column] if other == character else 1 + min(above[column], above[column + 1], row[-1])
        )
    return row
