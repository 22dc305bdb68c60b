"""Find the first matches of one shard in the order of a score, a distance or a field.

Each function returns entries of a sort key and a document ID. Sort keys are flat tuples of plain values, so
that they can travel between nodes. Ties are in the order of the IDs, which SORTBY DESC reverses, as in Redis.

Building a tuple for every match would dominate a large query. Numbers and texts are therefore filtered a
chunk at a time, and only a chunk's first `count` documents reach `Best`. Chunks come in the order of ties, so
a value that only equals the cutoff can be dropped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import compress, islice, repeat
from operator import gt, is_, lt
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.search.index.columns import Column
from redoubt.search.index.postings import as_array, part_of
from redoubt.search.operation import ShardView
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import ENTRIES_PER_STEP, Best, SortKey, sort_key
from redoubt.search.pipeline.values import Value
from redoubt.search.schema import Field, FieldType

type Ranking = list[tuple[SortKey, int]]

# numpy sorts the first number of values in about 0.1 ms, and selects a short page from the second.
SORTED_PER_STEP: Final = 2048
SELECTED_PER_STEP: Final = 16384
TEXTS_PER_STEP: Final = 4096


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
    if view.index.has_sort_values(field):
        return _by_text(ids, view.index.fields[field.name].sort_texts, is_descending, count)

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
    """Rank the lowest number first. `numbers_of` gets a chunk of the IDs, and the position of its start.

    A `tie_sign` of 1 puts the lowest ID first among equal numbers, and -1 the highest. Each chunk is read in
    that direction, and the stable sort preserves it. NaN stands for a missing value.
    """
    best = Best[int](count)
    step = SELECTED_PER_STEP if count <= ENTRIES_PER_STEP else SORTED_PER_STEP
    for start, chunk in _chunks(ids, step, tie_sign):
        numbers = numbers_of(start, chunk)[::tie_sign]
        places = np.arange(len(numbers)) if best.cutoff is None else _places_before(numbers, best.cutoff)
        if len(places) > max(count, ENTRIES_PER_STEP):
            # Narrow the chunk in linear time. All ties at the boundary stay, for the stable sort to decide.
            found = numbers[places]
            places = places[~(found > np.partition(found, count - 1)[count - 1])]  # NaN sorts last
        places = places[numbers[places].argsort(kind="stable")[:count]]
        chosen, keys = as_array(chunk)[::tie_sign][places].tolist(), map(sort_key, numbers[places].tolist())
        if len(ids) <= step and count <= ENTRIES_PER_STEP:  # the only chunk is already in order
            return [((*key, tie_sign * found), found) for key, found in zip(keys, chosen, strict=True)]
        yield from _offer(best, keys, chosen, tie_sign)
        if len(ids) > step:
            yield
    yield from best.prune()
    return best.entries


def _places_before(numbers: NDArray[np.float64], cutoff: SortKey) -> NDArray[np.intp]:
    """Return the places of the numbers that beat the cutoff. Every number beats a missing value."""
    return np.flatnonzero(~np.isnan(numbers) if cutoff[:2] == sort_key(None) else numbers < cutoff[1])


def _by_text(ids: BitMap, column: Column[bytes], is_descending: bool, count: int) -> Work[Ranking]:
    """Rank by a column. Only the texts that beat a full page of an earlier part are sorted."""
    best, sign = Best[int](count), -1 if is_descending else 1
    beats = gt if is_descending else lt
    # The last text of the best page that a single chunk has filled. Later texts must beat it.
    last: bytes | None = None
    step = TEXTS_PER_STEP if count <= ENTRIES_PER_STEP else TEXTS_PER_STEP // 4
    for _, chunk in _chunks(ids, step, sign):
        rows = as_array(chunk)
        values: list[Any] = column.many(rows)[::sign]
        texts = set(values)  # A tag has few distinct values, which a set finds without comparing them.
        places, has_missing = range(len(values)), None in texts
        texts.discard(None)
        better = texts if last is None else compress(texts, map(beats, texts, repeat(last)))
        leading = set(sorted(better, reverse=is_descending)[:count])
        present = compress(places, map(leading.__contains__, values)) if leading else ()
        chosen = sorted(present, key=values.__getitem__, reverse=is_descending)[:count]
        if len(chosen) == count > 0:
            last = values[chosen[-1]]
        elif has_missing and last is None:
            chosen += islice(compress(places, map(is_, values, repeat(None))), count - len(chosen))
        keys = (sort_key(values[place], is_descending) for place in chosen)
        yield from _offer(best, keys, rows[::sign][chosen].tolist(), sign)
        if len(ids) > step:
            yield
    yield from best.prune()
    return best.entries


def _chunks(ids: BitMap, size: int, tie_sign: int) -> Iterator[tuple[int, BitMap]]:
    """Split the IDs, each part with its start. A later part loses every tie against an earlier part."""
    for start in range(0, len(ids), size)[::tie_sign]:
        yield start, part_of(ids, start, size)


def _offer(best: Best[int], keys: Iterator[SortKey], ids: list[int], tie_sign: int) -> Work[None]:
    """Offer documents in the order of their keys."""
    for done, (key, document_id) in enumerate(zip(keys, ids, strict=True), 1):
        if not best.offer((*key, tie_sign * document_id), document_id):
            break
        if not done % ENTRIES_PER_STEP:
            yield
    # A short page is cheap to sort, so prune as soon as that sets or tightens the cutoff for the next chunk.
    if best.is_crowded() or best.count < len(best.entries) + (best.cutoff is None) <= ENTRIES_PER_STEP:
        yield from best.prune()
