"""Sets of document ids in the smallest form for their size.

Most terms occur in one document or in a few, and an almost empty bitmap takes about 200 bytes. A posting
list is therefore None, one id, a short array or a bitmap. A change returns the form to store.

Arrays are sorted and have at least two ids. Arrays and bitmaps change in place, so a reader must not rely on
their content across a pause.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

type Postings = int | array[int] | BitMap | None
type Floats = NDArray[np.float64]
ARRAY_IDS_MAX: Final = 128
# An id takes 4 bytes in an array and at most 2 in a bitmap, plus spare capacity.
POSTING_BYTES: Final = 4


def added(postings: Postings, document_id: int) -> Postings:
    """Add an id that is not in the set."""
    if postings is None:
        return document_id
    if isinstance(postings, BitMap):
        postings.add(document_id)
        return postings
    if isinstance(postings, int):
        return array("I", sorted((postings, document_id)))
    postings.insert(bisect_left(postings, document_id), document_id)
    return postings if len(postings) <= ARRAY_IDS_MAX else BitMap(postings, optimize=False)


def extended(postings: Postings, ids: list[int]) -> Postings:
    """Add one or more ascending ids, which are above all ids of the set."""
    if isinstance(postings, BitMap):
        postings.update(ids)
        return postings
    if postings is None and len(ids) == 1:
        return ids[0]
    before = (postings,) if isinstance(postings, int) else postings or ()
    joined = array("I", [*before, *ids])
    return joined if len(joined) <= ARRAY_IDS_MAX else BitMap(joined, optimize=False)


def removed(postings: Postings, document_id: int) -> Postings:
    """Remove an id that is in the set."""
    if postings is None or isinstance(postings, int):
        return None
    postings.remove(document_id)
    count = len(postings)
    if count == 1:
        return postings[0]
    # A bitmap converts back only at half the limit, so that a set near the limit does not convert each time.
    return array("I", postings) if count == ARRAY_IDS_MAX // 2 else postings


def contains(postings: Postings, document_id: int) -> bool:
    """Return whether an id is in the set."""
    if postings is None or isinstance(postings, int):
        return postings == document_id
    if isinstance(postings, BitMap):
        return document_id in postings
    # Below the first id, the index is -1 and selects the highest id, which also differs.
    return postings[bisect_right(postings, document_id) - 1] == document_id


def as_bitmap(postings: Postings) -> BitMap:
    """Return the ids for reading. The result can be the live set."""
    if isinstance(postings, BitMap):
        return postings
    return BitMap((postings,) if isinstance(postings, int) else postings)


def as_array(ids: BitMap) -> NDArray[np.uint32]:
    """Return the ids in ascending order."""
    return np.frombuffer(ids.to_array(), np.uint32)


def blocks(ids: BitMap, size: int) -> Iterator[BitMap]:
    """Split a copy of the ids into ascending parts, so that the original can change in between."""
    ids = ids.copy()
    for first in range(0, len(ids), size):
        yield part_of(ids, first, size)


def part_of(ids: BitMap, first: int, size: int) -> BitMap:
    """Return the ids from a rank on, for reading. A slice of a bitmap takes time for each id."""
    count = len(ids)
    if not first and count <= size:
        return ids
    span = BitMap()
    span.add_range(ids[first], ids[min(first + size, count) - 1] + 1)
    return ids & span


def as_ids(postings: int | array[int] | BitMap, within: BitMap) -> array[int]:
    """Return at least the ids that are also in a bitmap, for reading.

    The scoring kernel skips ids outside its block, so only a bitmap is large enough to be worth filtering.
    """
    if isinstance(postings, BitMap):
        return (postings & within).to_array()
    return array("I", [postings]) if isinstance(postings, int) else postings


def pad(column: array[Any], length: int, value: float = 0) -> None:
    """Extend an array to a length."""
    column += array(column.typecode, [value]) * (length - len(column))


def gathered(column: array[float], ids: BitMap | NDArray[Any]) -> Floats:
    """Return a copy of some rows of an array of doubles.

    A document that is still being added has no row yet and gets any value. A query checks it again later.
    """
    rows = as_array(ids) if isinstance(ids, BitMap) else ids
    return np.frombuffer(column, np.float64).take(rows, mode="clip") if column else np.zeros(len(rows))
