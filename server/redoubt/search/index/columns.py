"""Optional objects by document id, with their memory.

A column allocates pages on demand, so an unused column is free and growth copies nothing.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import repeat
from operator import getitem
from sys import getsizeof
from typing import Final

import numpy as np
from numpy.typing import NDArray

from redoubt.data.work import Work

PAGE_ROWS: Final = 512
_EMPTY_PAGE: Final = (None,) * PAGE_ROWS


def allocated_bytes(value: object) -> int:
    """Return the memory of one object, without the objects that it refers to."""
    return (getsizeof(value) + 15) & -16


class Column[V]:
    """A list in which every row starts as None. The length includes the highest row that was ever set."""

    def __init__(self, size_of: Callable[[V], int] = allocated_bytes) -> None:
        self.size_bytes = 0
        self._size_of = size_of
        self._length = 0
        self.by_page: dict[int, list[V | None]] = {}

    def __len__(self) -> int:
        return self._length

    def get(self, row: int) -> V | None:
        page = self.by_page.get(row // PAGE_ROWS)
        return None if page is None else page[row % PAGE_ROWS]

    def many(self, rows: NDArray[np.uint32]) -> list[V | None]:
        """Return the values of ascending rows, without a Python frame for each row.

        `rows` must not be empty. Sparse rows are looked up singly, and dense rows are cut from whole pages.
        """
        first, last = int(rows[0]), int(rows[-1])
        if last - first >= 2 * len(rows):
            pages = map(self.by_page.get, (rows // PAGE_ROWS).tolist(), repeat(_EMPTY_PAGE))
            return list(map(getitem, pages, (rows % PAGE_ROWS).tolist(), strict=False))
        values: list[V | None] = []
        for page in range(first // PAGE_ROWS, last // PAGE_ROWS + 1):
            values += self.by_page.get(page, _EMPTY_PAGE)
        if last - first + 1 == len(rows):
            return values[first % PAGE_ROWS :][: len(rows)]
        return list(map(values.__getitem__, (rows - (first - first % PAGE_ROWS)).tolist()))

    def put(self, row: int, value: V | None) -> None:
        page, at = self.by_page.get(row // PAGE_ROWS), row % PAGE_ROWS
        if page is None:
            if value is None:
                return
            page = self._add_page(row)
        if (old := page[at]) is not None:
            self.size_bytes -= self._size_of(old)
        page[at] = value
        if value is not None:
            self.size_bytes += self._size_of(value)
            if row >= self._length:
                self._length = row + 1

    def extend(self, rows: list[int], values: list[V | None]) -> None:
        """Set ascending rows, which are above all rows so far."""
        pages, size_of, size_bytes, last = self.by_page, self._size_of, 0, self._length - 1
        for row, value in zip(rows, values, strict=True):
            if value is not None:
                (pages.get(row // PAGE_ROWS) or self._add_page(row))[row % PAGE_ROWS] = value
                size_bytes += size_of(value)
                last = row
        self.size_bytes += size_bytes
        self._length = last + 1

    def pages(self) -> list[list[V | None]]:
        """Return the pages, whose objects a compaction of the heap may replace with copies."""
        return list(self.by_page.values())

    def free(self) -> Work[None]:
        """Release the memory in steps."""
        while self.by_page:
            self.by_page.popitem()
            yield

    def _add_page(self, row: int) -> list[V | None]:
        page: list[V | None] = [None] * PAGE_ROWS
        self.by_page[row // PAGE_ROWS] = page
        self.size_bytes += allocated_bytes(page)
        return page
