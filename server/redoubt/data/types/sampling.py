"""Draw random indexes for SRANDMEMBER, SPOP, HRANDFIELD and ZRANDMEMBER.

`Random.sample` would be slower, because it runs as interpreted Python.
"""

from __future__ import annotations

from random import Random
from typing import Final

# A sample up to this size is always drawn, and has a random order.
DRAWN_MAX: Final = 1024
# Passing over this many elements takes about as long as one draw.
PASSED_PER_DRAW_MAX: Final = 8


class Selection:
    """Chooses `count` of `total` elements as they pass by, without any memory (Knuth's algorithm S)."""

    def __init__(self, random: Random, total: int, count: int) -> None:
        self._random = random
        self._unseen = total
        self._wanted = count

    def takes_next(self) -> bool:
        is_taken = self._wanted >= self._unseen or int(self._random.random() * self._unseen) < self._wanted
        self._unseen -= 1
        self._wanted -= is_taken
        return is_taken


def is_large_sample(total: int, count: int) -> bool:
    """Return whether a `Selection` is better than remembering the drawn elements, at 150 bytes each."""
    return count > DRAWN_MAX and count * PASSED_PER_DRAW_MAX > total


def distinct_indexes(random: Random, total: int, count: int) -> list[int]:
    """Return `count` distinct indexes below `total` in random order, in O(count).

    This is the start of a Fisher-Yates shuffle of all indexes, which stores only the indexes that moved.
    """
    moved: dict[int, int] = {}
    drawn: list[int] = []
    for place in range(count):
        other = place + int(random.random() * (total - place))
        drawn.append(moved.get(other, other))
        moved[other] = moved.get(place, place)
    return drawn
