"""Lists in chunks of every size against a plain list."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.encodings import listpack
from redoubt.data.encodings.list_chunk import compressed, is_compressed, plain
from redoubt.data.native.listpacks.list_ops import texts_at
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.list import CHUNKS_MOVED_MAX, TextList
from redoubt.data.types.snapshot_views import ChunkView

TEXTS = st.one_of(
    st.integers(0, 5).map(lambda number: b"%d" % number),
    st.binary(max_size=12),
    st.sampled_from([b"x" * 60, b"ab" * 40]),
)
INDEXES = st.integers(-30, 30)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("push"), TEXTS, st.booleans()),
        st.tuples(st.just("push"), TEXTS, st.booleans()),
        st.tuples(st.just("push many"), st.lists(TEXTS, max_size=9), st.booleans()),
        st.tuples(st.just("pop"), st.just(b""), st.booleans()),
        st.tuples(st.just("pop many"), st.integers(0, 9), st.booleans()),
        st.tuples(st.just("put"), TEXTS, st.integers(0, 50)),
        st.tuples(st.just("insert"), st.tuples(TEXTS, TEXTS), st.booleans()),
        st.tuples(st.just("remove"), TEXTS, st.integers(-3, 3)),
        st.tuples(st.just("trim"), st.integers(0, 5), st.integers(0, 5)),
        st.tuples(st.just("depth"), st.integers(0, 3), st.none()),
    ),
    max_size=80,
)


def limits_of(elements: int, size: int) -> Limits:
    limits = Limits()
    limits.list_elements, limits.list_bytes = elements, size
    return limits


def step(
    target: TextList, model: list[bytes], what: str, first: object, second: object, limits: Limits
) -> None:
    """Do the same to both, and compare what comes back."""
    if what == "push" and isinstance(first, bytes):
        target.push(first, bool(second), limits)
        model.insert(0 if second else len(model), first)
    elif what == "push many" and isinstance(first, list):
        one_by_one = target.copy()
        target.push_many(first, bool(second), limits)
        for text in first:
            step(one_by_one, model, "push", text, second, limits)
        assert list(map(plain, target.chunks[target.head :])) == list(
            map(plain, one_by_one.chunks[one_by_one.head :])
        )
    elif what == "pop" and model:
        assert target.pop(bool(second)) == model.pop(0 if second else -1)
    elif what == "pop many" and isinstance(first, int):
        count = min(first, len(model))
        taken = [model.pop(0 if second else -1) for _ in range(count)]
        assert pop_many(target, count, bool(second)) == taken
    elif what == "put" and model and isinstance(first, bytes) and isinstance(second, int):
        target.put(second % len(model), first, limits)
        model[second % len(model)] = first
    elif what == "insert" and isinstance(first, tuple):
        pivot, text = first
        assert target.insert_beside(pivot, text, bool(second), limits) == (pivot in model)
        if pivot in model:
            model.insert(model.index(pivot) + (0 if second else 1), text)
    elif what == "remove" and isinstance(first, bytes) and isinstance(second, int):
        assert target.remove_equal(first, second) == remove_from(model, first, second)
    elif what == "trim" and isinstance(first, int) and isinstance(second, int):
        past = max(first, len(model) - second)
        if first < past <= len(model):
            target.trim(first, past)
            model[:] = model[first:past]
    elif what == "depth" and isinstance(first, int):
        limits.list_depth = first


def remove_from(model: list[bytes], text: bytes, count: int) -> int:
    places = [place for place, one in enumerate(model) if one == text]
    chosen = places if count == 0 else places[:count] if count > 0 else places[count:]
    for place in reversed(chosen):
        del model[place]
    return len(chosen)


@given(STEPS, st.sampled_from([(0, 20), (0, 60), (1, 0), (3, 0), (0, 8192)]))
def test_a_list_is_a_list_in_chunks_of_any_size(
    steps: list[tuple[str, object, object]], size: tuple[int, int]
) -> None:
    limits, target, model = limits_of(*size), TextList(), list[bytes]()
    for what, first, second in steps:
        step(target, model, what, first, second, limits)
        assert target.total == len(model)
    assert target.slice(0, target.total) == model
    assert [target.at(index) for index in range(len(model))] == model
    assert [target.at(-1 - index) for index in range(len(model))] == model[::-1]
    assert target.at(len(model)) is None and target.at(-len(model) - 1) is None
    assert all(target.counts)
    assert target.counts == [listpack.length(plain(chunk)) for chunk in target.chunks]
    assert target.bytes_of_chunks == sum(size_of_bytes(chunk) for chunk in target.chunks)
    for first in range(len(model) + 1):
        assert target.slice(first, len(model)) == model[first:]
        assert target.slice(0, first) == model[:first]


@given(
    st.lists(TEXTS, max_size=20),
    TEXTS,
    st.sampled_from([1, 2, 3, -1, -2]),
    st.integers(0, 4),
    st.integers(0, 9),
)
def test_positions_match_a_python_list(
    texts: list[bytes], text: bytes, rank: int, count: int, looked_max: int
) -> None:
    target, limits = TextList(), limits_of(3, 0)
    for one in texts:
        target.push(one, False, limits)
    order = list(enumerate(texts)) if rank > 0 else list(enumerate(texts))[::-1]
    seen = order[:looked_max] if looked_max else order
    matches = [index for index, one in seen if one == text][abs(rank) - 1 :]
    assert target.positions(text, rank, count, looked_max) == (matches[:count] if count else matches)


def test_a_copy_shares_nothing_that_changes() -> None:
    target, limits = TextList(), limits_of(2, 0)
    for number in range(7):
        target.push(b"%d" % number, False, limits)
    clone = target.copy()
    target.pop(True)
    target.put(3, b"x", limits)
    assert isinstance(clone, TextList)
    assert clone.slice(0, clone.total) == [b"%d" % number for number in range(7)]


def test_many_elements_lie_in_few_bytes() -> None:
    target, limits = TextList(), Limits()
    for number in range(20_000):
        target.push(b"element:%d" % number, number % 2 == 0, limits)
    assert target.size_bytes() < 20_000 * 17
    assert len(target.chunks) < 50


@given(STEPS.filter(lambda steps: all(what != "depth" for what, _, _ in steps)), st.integers(1, 3))
def test_all_chunks_but_the_outermost_are_compressed(
    steps: list[tuple[str, object, object]], depth: int
) -> None:
    limits, target, model = limits_of(2, 0), TextList(), list[bytes]()
    limits.list_depth = depth
    for number in range(20):
        step(target, model, "push", b"%d" % number * 40, number % 2 == 0, limits)
    for what, first, second in steps:
        step(target, model, what, first, second, limits)
        for place, chunk in enumerate(target.chunks):
            is_inside = depth <= place < len(target.chunks) - depth
            assert chunk == (compressed(plain(chunk)) if is_inside else plain(chunk))
    assert target.slice(0, target.total) == model


def test_a_chunk_is_compressed_where_that_saves_more_than_eight_bytes() -> None:
    for size in range(200):
        chunk = listpack.build([b"x" * size])
        packed = compressed(chunk)
        assert is_compressed(packed) == (len(chunk) >= 48)
        assert plain(packed) == chunk
    noise = listpack.build([Random(1).randbytes(500)])
    assert compressed(noise) is noise


def test_a_list_of_before_is_compressed_as_its_chunks_come_to_lie_inside() -> None:
    target, limits = TextList(), limits_of(1, 0)
    for _ in range(5):
        target.push(b"x" * 100, False, limits)
    limits.list_depth = 1
    target.pop(True)
    assert not any(map(is_compressed, target.chunks))
    target.push(b"x" * 100, False, limits)
    assert [is_compressed(chunk) for chunk in target.chunks] == [False, False, False, True, False]
    limits.list_depth = 0
    target.push(b"x" * 100, False, limits)
    assert [is_compressed(chunk) for chunk in target.chunks] == [False, False, False, True, False, False]
    assert pop_many(target, 6, True) == [b"x" * 100] * 6


def long_list(chunk_count: int, limits: Limits) -> tuple[TextList, list[bytes]]:
    """Return a list with one compressible element in each chunk, and its elements."""
    target, model = TextList(), [b"%d" % (number % 7) * 60 for number in range(chunk_count)]
    target.push_many(model, False, limits)
    return target, model


@pytest.mark.parametrize("depth", [0, 2])
def test_a_list_with_spare_slots_matches_its_model_and_its_views(depth: int) -> None:
    random, limits = Random(depth), limits_of(1, 0)
    limits.list_depth = depth
    target, model = long_list(CHUNKS_MOVED_MAX + 300, limits)
    views, heads = [], set()
    for turn in range(600):
        if turn % 100 == 0:
            view = target.snapshot_view()
            assert isinstance(view, ChunkView)
            views.append((view.packs(), [], list(model)))
        text, is_first = b"%d" % random.randrange(7) * 60, random.random() < 0.7
        what, first, second = random.choice(
            [
                ("push", text, is_first),
                ("push many", [text] * 9, is_first),
                ("pop", b"", is_first),
                ("pop many", 9, is_first),
                ("put", text, random.randrange(3)),
                ("insert", (model[0], text), is_first),
                ("remove", text, random.choice([1, 3, -3])),
                ("trim", random.randrange(4), random.randrange(2)),
            ]
        )
        step(target, model, what, first, second, limits)
        heads.add(target.head)
        assert (target.total, target.at(0), target.at(-1)) == (len(model), model[0], model[-1])
        assert target.positions(model[3], 1, 1, 0) == [model.index(model[3])]
        for packs, read, _ in views:
            read.append(next(packs)[1])
    assert len(heads) > 20
    assert target.slice(0, target.total) == model
    chunks = target.chunks[target.head :]
    assert target.bytes_of_chunks == sum(map(size_of_bytes, chunks))
    assert list(map(is_compressed, chunks)) == [
        0 < depth <= at < len(chunks) - depth for at in range(len(chunks))
    ]
    for packs, read, expected in views:
        read += [chunk for _, chunk in packs]
        assert list(map(plain, read)) == [listpack.build([text]) for text in expected]
    target.trim(target.total - 1, target.total)
    assert target.chunks == [listpack.build(model[-1:])]


@pytest.mark.parametrize("is_push", [True, False])
def test_changes_at_the_head_of_a_long_list_rarely_move_the_other_chunks(is_push: bool) -> None:
    limits = limits_of(1, 0)
    target, _ = long_list(10_000, limits)
    moves = 0
    for _ in range(1000):
        tail_index = len(target.chunks) - 1
        if is_push:
            target.push(b"new", True, limits)
        else:
            target.pop(True)
        moves += len(target.chunks) - 1 != tail_index
    assert 1 <= moves <= 4
    assert len(target.chunks) <= 1.07 * target.total


def pop_many(target, count, is_first):
    """Read and drop the outermost elements, as LPOP does with a count."""
    first = 0 if is_first else target.total - count
    spans = target.spans(first, first + count, not is_first) if count else []
    taken = [text for span in spans for text in texts_at(*span)[:: 1 if is_first else -1]]
    target.drop(count, is_first)
    return taken
