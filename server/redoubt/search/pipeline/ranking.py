"""Find the first matches of one shard in the order of a score, a distance or a field.

Each function returns entries of a sort key and a document ID. Sort keys are flat tuples of plain values, so
that they can travel between nodes. Ties are in the order of the IDs, which SORTBY DESC reverses, as in Redis.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.search.operation import ShardView
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import ENTRIES_PER_STEP, Best, SortKey, sort_key
from redoubt.search.pipeline.values import Value
from redoubt.search.schema import Field, FieldType

Ranking: TypeAlias = list[tuple[SortKey, int]]

# numpy sorts this many numbers in about 0.1 ms.
NUMBERS_PER_STEP: Final = 2048


class Scores:
    """The scores of the matches, which `numbers` holds in the order of the IDs."""

    def __init__(self, ids: BitMap, numbers: NDArray[np.float64]) -> None:
        self.ids = ids
        self.numbers = numbers

    def of(self, document_id: int) -> float:
        """Return the score of one match."""
        return float(self.numbers[self.ids.rank(document_id) - 1])


def by_score(scores: Scores, count: int) -> Work[Ranking]:
    """Rank the highest score first."""
    return _by_number(scores.ids, lambda start, ids: -scores.numbers[start : start + len(ids)], 1, count)


def by_field(view: ShardView, ids: BitMap, field: Field, is_descending: bool, count: int) -> Work[Ranking]:
    """Rank by a field of the schema. Documents without the field come last."""
    sign = -1 if is_descending else 1
    if field.type is FieldType.NUMERIC:
        return _by_number(ids, lambda _, chunk: sign * view.index.numbers(chunk, field), sign, count)

    def key_of(document_id: int) -> SortKey:
        return (*sort_key(sort_value(view, document_id, field), is_descending), sign * document_id)

    return by_key(ids, key_of, count)


def by_distance(ids: BitMap, distances: dict[int, float], is_descending: bool, count: int) -> Work[Ranking]:
    """Rank by a vector distance. Documents that matched without a distance come last."""
    sign = -1 if is_descending else 1
    return by_key(ids, lambda found: (*sort_key(distances.get(found), is_descending), sign * found), count)


def by_key(ids: BitMap, key_of: Callable[[int], SortKey], count: int) -> Work[Ranking]:
    """Rank by any key."""
    if len(ids) <= ENTRIES_PER_STEP:
        return sorted(zip(map(key_of, ids), ids, strict=True))[:count]
    best, meter = Best[int](count), Meter()
    for document_id in ids:
        if best.offer(key_of(document_id), document_id) and best.is_crowded():
            yield from best.prune()
        if meter.is_due(2):
            yield
    yield from best.prune()
    return best.entries


def sort_value(view: ShardView, document_id: int, field: Field) -> Value:
    """Return the value that the index keeps for sorting, or else the value in the document."""
    if view.index.has_sort_values(field):
        return view.index.sort_value(document_id, field)
    key = view.index.key_of(document_id)
    document = None if key is None else view.document(key)
    return None if document is None else document.get(field.path)


def _by_number(
    ids: BitMap, numbers_of: Callable[[int, BitMap], NDArray[np.float64]], tie_sign: int, count: int
) -> Work[Ranking]:
    """Rank the lowest number first. `numbers_of` gets a chunk of the IDs, and the position of its start."""
    best, meter = Best[int](count), Meter()
    for start in range(0, len(ids), NUMBERS_PER_STEP):
        chunk = ids[start : start + NUMBERS_PER_STEP]
        numbers, chunk_ids = numbers_of(start, chunk)[::tie_sign], chunk.to_array()[::tie_sign]
        for position in numbers.argsort(kind="stable")[:count].tolist():
            document_id = chunk_ids[position]
            if not best.offer((*sort_key(float(numbers[position])), tie_sign * document_id), document_id):
                break
            if meter.is_due(1):
                yield
        if best.is_crowded():
            yield from best.prune()
        if meter.is_due(len(chunk) // 10):
            yield
    yield from best.prune()
    return best.entries
