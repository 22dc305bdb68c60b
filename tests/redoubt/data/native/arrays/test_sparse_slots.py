"""The storage of arrays, compared with its twin and with a dict."""

from __future__ import annotations

import sys
from random import Random

from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.native.arrays import sparse_slots
from redoubt.data.native.arrays.sparse_slots import CALLS, CONTAINS, EQUALS, Slots
from redoubt.data.types.array import INDEX_MAX, ArrayView, SparseArray
from tests.redoubt.twins import twin_of

indexes = st.integers(0, 900) | st.integers(INDEX_MAX - 2, INDEX_MAX)
values = st.one_of(
    st.binary(max_size=9),
    st.integers(-(2**64), 2**64).map(b"%d".__mod__),
    st.floats().map(b"%r".__mod__),
    st.sampled_from(
        [b"-0", b"-", b"01", b"Ab", b"aB" * 99, b"0x1.8p1", b"1e4932", b"1e5000", b"-" + b"9" * 18]
    ),
)


@given(st.lists(st.tuples(indexes, indexes, values), max_size=8))
def test_writes_match_the_twin_and_a_dict(steps: list[tuple[int, int, bytes]]) -> None:
    slots, twin, model = Slots(), twin_of(sparse_slots).Slots(), {}
    for start, end, value in steps:
        if start < end and end % 2:
            assert slots.delete(start, end) == twin.delete(start, end)
            model = {index: old for index, old in model.items() if not start <= index <= end}
        else:
            run = [value] * min(300, INDEX_MAX - start + 2)
            assert slots.put_run(start, run, 1) == twin.put_run(start, run, 1)
            model |= dict(enumerate(run[1:], start))
        assert slots.get(end) == twin.get(end) == model.get(end)
        assert slots.put(end, b"") == twin.put(end, b"") == (end not in model)
        model[end] = b""
        assert slots.scan(start, end, 300) == twin.scan(start, end, 300)
        assert slots.values(start % 999, end % 999) == twin.values(start % 999, end % 999)
        assert (slots.length(), slots.count, slots.slice_count()) == (
            max(model) + 1,
            len(model),
            twin.slice_count(),
        )
    assert not slots.move_slices(0, slots.slice_count()) and not twin.move_slices(0, twin.slice_count())
    clone = slots.copy()
    slots.drop_last(270)
    assert clone.scan(0, INDEX_MAX, 9999) == sorted(model.items())
    assert slots.scan(INDEX_MAX, 0, 9999) == sorted(model.items(), reverse=True)[270:]


@given(st.lists(values, min_size=1, max_size=6), st.booleans(), st.booleans())
def test_searches_and_aggregates_match_the_twin(texts: list[bytes], needs_all: bool, folds: bool) -> None:
    predicates = [(EQUALS, texts[0].lower()), (CONTAINS, texts[-1][1:3].lower()), (CALLS, bytes.isalpha)]
    results = []
    for slots in (Slots(), twin_of(sparse_slots).Slots()):
        slots.put_run(1, texts, 0)
        results.append(
            [slots.aggregate(0, 9, operation) for operation in range(6)]
            + [slots.count_equal(9, 0, wanted) for wanted in (None, bytes(bytearray(texts[0])))]
            + [slots.search(9, 0, 3, predicates[at : at + 2], needs_all, folds) for at in range(3)]
        )
    assert results[0] == results[1]


def test_deleted_elements_release_their_memory() -> None:
    slots, value = Slots(), bytes(100)
    references = sys.getrefcount(value)
    for index in Random(1).choices(range(9000), k=3000):
        slots.put(index, value)
    assert slots.copy().size_bytes > 100 * slots.count
    slots.delete(0, INDEX_MAX)
    assert (slots.size_bytes, sys.getrefcount(value)) == (0, references)


def test_a_view_yields_the_original_elements_while_the_array_changes() -> None:
    for random in map(Random, range(10)):
        array = SparseArray(Slots())
        expected = [(index, b"element %d" % index) for index in sorted(random.sample(range(2000), 500))]
        for index, value in expected:
            array.put(index, value)
        view, found = array.snapshot_view(), []
        assert isinstance(view, ArrayView) and view.is_live
        while (batch := view.next_batch()) is not None:
            found += batch
            array.put_run(random.randrange(2000), [b"new"] * 150, 0)
            array.delete(first := random.randrange(2000), first + 300)
        assert found == expected
