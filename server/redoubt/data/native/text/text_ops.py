"""The inner loops of text queries: gathering documents, finding words in them, and adding up scores.

`redoubt.search.query` is the only caller. `text_ops.pyx` is the compiled version. Ids and words are buffers
of 32-bit unsigned integers, and scores are buffers of doubles.
"""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from operator import length_hint
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

type Integers = NDArray[np.uint32] | array[int]
type Pages = dict[int, list[Any]]
# A position has the row of its document above this many bits.
ROW_SHIFT: Final = 40
_COMPARISONS_MAX: Final = 12


def joined(columns: list[Pages], page_rows: int, ids: Integers) -> tuple[bytes, bytes]:
    """Join the bytes that paged columns have for each id. Also return each id's first word, as int64."""
    places, empty = [divmod(one, page_rows) for one in ids.tolist()], [None] * page_rows
    parts = [pages.get(page, empty)[at] for page, at in places for pages in columns]
    sizes = np.fromiter(map(length_hint, parts), np.int64, len(parts))  # 0 for None
    return b"".join(filter(None, parts)), ((sizes.cumsum() - sizes)[:: len(columns)] // 4).tobytes()


def positions(words: bytes, starts: bytes, wanted: Integers, boundary_gap: int) -> bytes:
    """Return the positions of some ascending words, as int64. Each word 0 moves later words on by a gap."""
    numbers = np.frombuffer(words, np.uint32)
    if len(wanted) > _COMPARISONS_MAX:
        is_wanted = np.isin(numbers, wanted)
    else:
        is_wanted = np.zeros(len(numbers), np.bool_)
        for number in wanted:
            is_wanted |= numbers == number
    places = np.flatnonzero(is_wanted)
    rows = np.frombuffer(starts, np.int64).searchsorted(places, "right") - 1
    gaps = boundary_gap * np.flatnonzero(numbers == 0).searchsorted(places)
    return np.asarray(places + gaps + (rows << ROW_SHIFT), np.int64).tobytes()


class Block:
    """At least one and at most 65,535 ascending ids, each of which has a row in the arrays of scores."""

    def __init__(self, ids: Integers) -> None:
        self._ids = np.asarray(ids, np.intp)
        span = int(self._ids[-1] - self._ids[0]) + 1
        self._rows: NDArray[np.uint16] | None = None
        if span < 32 * len(ids):
            self._rows = np.zeros(span, np.uint16)
            self._rows[self._ids - self._ids[0]] = np.arange(len(ids))

    def add(
        self,
        scores: NDArray[np.float64],
        holders: Integers,
        frequency: float,
        further: Sequence[tuple[Integers, float]],
        factor: float,
        norms: NDArray[np.float64] | None,
    ) -> None:
        """Add factor * f / (f + norm) to the score of each holder, or factor * f without norms.

        f is `frequency`, plus the number of each pair in `further` whose ids include the holder. Ids that are
        not in the block are ignored.
        """
        rows = self._rows_of(holders)
        found: Any = frequency
        if further:
            found = np.full(len(self._ids), frequency)
            for ids, count in further:
                found[self._rows_of(ids)] += count
            found = found[rows]
        scores[rows] += factor * (found if norms is None else found / (found + norms[rows]))

    def _rows_of(self, ids: Integers) -> NDArray[np.intp]:
        wanted = np.asarray(ids, np.intp)
        if self._rows is None:
            rows = self._ids[:-1].searchsorted(wanted)
        else:
            rows = self._rows.take(wanted - self._ids[0], mode="clip").astype(np.intp)
        is_known = self._ids.take(rows) == wanted
        return rows if is_known.all() else rows[is_known]
