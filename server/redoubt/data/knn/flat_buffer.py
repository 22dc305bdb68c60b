"""The flat buffer of a store: the segment for the vectors that are in no HNSW graph.

The buffer keeps codes in numbered rows, and belongs to the event loop. Drop every view of the buffer before
the next pause or change.
"""

from __future__ import annotations

import sys
from array import array
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.knn.codecs import Codes
from redoubt.data.knn.regions import Region


class Buffer:
    """Vectors without links, in rows without gaps."""

    __slots__ = ("code_bytes", "data", "ids", "members")

    def __init__(self, code_bytes: int) -> None:
        self.code_bytes = code_bytes
        self.data = Region()
        self.ids = array("I")  # by row
        self.members = BitMap()

    @property
    def codes(self) -> Codes:
        return self.data.view(np.uint8).reshape(-1, self.code_bytes)

    def append(self, vector_id: int, code: bytes) -> int:
        """Add a vector and return its row."""
        end = self.data.size
        self.data.resize(end + len(code))
        self.data.memory[end : end + len(code)] = code
        self.ids.append(vector_id)
        self.members.add(vector_id)
        return len(self.ids) - 1

    def extend(self, ids: list[int], codes: Codes) -> int:
        """Add vectors and return the first of their rows."""
        first = len(self.ids)
        self.data.resize(self.data.size + codes.size)
        self.codes[first:] = codes
        self.ids.fromlist(ids)
        self.members.update(ids)
        return first

    def remove_all(self, rows: NDArray[Any]) -> tuple[NDArray[Any], NDArray[Any]]:
        """Replace distinct rows with the last rows. Return the IDs that moved, and their new rows."""
        count = len(self.ids) - len(rows)
        is_kept = np.ones(len(rows), np.bool_)
        is_kept[rows[rows >= count] - count] = False
        gaps, last_rows = rows[rows < count], count + is_kept.nonzero()[0]
        moved_codes, moved_ids = self.codes[last_rows], np.frombuffer(self.ids, np.uint32)[last_rows]
        self.data.resize(count * self.code_bytes)  # the last allocation that can fail
        self.members -= BitMap(np.frombuffer(self.ids, np.uint32)[rows].tolist())
        self.codes[gaps], np.frombuffer(self.ids, np.uint32)[gaps] = moved_codes, moved_ids
        del self.ids[count:]
        return moved_ids, gaps

    def remove(self, row: int) -> int:
        """Replace a row with the last row, and return the ID of the vector that moved."""
        size, memory, end = self.code_bytes, self.data.memory, self.data.size
        self.members.remove(self.ids[row])
        moved_id = self.ids[row] = self.ids[-1]
        memory[row * size : (row + 1) * size] = memory[end - size : end]
        self.data.resize(end - size)
        del self.ids[-1]
        if not self.ids:
            self.ids = array("I")
        return moved_id

    def size_bytes(self) -> int:
        return self.data.size_bytes() + sys.getsizeof(self.ids)
