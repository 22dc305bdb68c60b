"""A long list or stream is read as it was, wherever it changes between two packs."""

from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.list import TextList
from redoubt.data.types.snapshot_views import PACKS_AT_ONCE
from redoubt.data.types.stream import Stream
from redoubt.data.types.value import open_views_of, snapshot_view_of

COUNT = PACKS_AT_ONCE + 20
# How many packs are read, and then what is changed where.
TURNS = st.lists(st.tuples(st.integers(0, 30), st.integers(0, 4), st.integers(-COUNT, COUNT)), max_size=25)


def read_between(view, turns, change):
    packs, read = view.packs(), []
    for count, how, where in turns:
        read += [pack for _, pack in zip(range(count), packs, strict=False)]
        change(how, where)
    read += packs
    assert view.held_bytes == 0
    return read


def long_list():
    value, limits = TextList(), Limits()
    limits.list_elements = 1
    for number in range(COUNT):
        value.push(b"element %d" % number, False, limits)
    return value, limits


@given(TURNS)
def test_a_list_is_read_as_it_was(turns):
    value, limits = long_list()

    def change(how, where):
        index = where % value.count()
        if how == 0:
            value.push(b"pushed", where < 0, limits)
        elif how == 1:
            value.drop(index // 2, where < 0)
        elif how == 2:
            value.put(index, b"put", limits)
        elif how == 3:
            value.insert_beside(value.at(index), b"inserted", where < 0, limits)
        elif value.count() > 1:
            value.remove_equal(value.at(index), 1)

    expected = [(0, chunk) for chunk in value.chunks]
    assert read_between(snapshot_view_of(value), turns, change) == expected


@given(TURNS)
def test_a_stream_is_read_as_it_was(turns):
    value = Stream()
    for number in range(COUNT):
        value.take_node(number, b"node %d" % number)

    def change(how, where):
        place = where % len(value.packs)
        if how == 0:
            value.take_node(COUNT, b"added")
        elif how == 1:
            value.remove_nodes(0, place)
        elif how == 2:
            value.replace_node(place, b"replaced")
        else:
            value.remove_nodes(place, min(place + how**2, len(value.packs) - 1))

    expected = list(zip(value.node_ids, value.packs, strict=True))
    assert read_between(snapshot_view_of(value), turns, change) == expected


def test_a_snapshot_view_of_a_list_holds_only_changed_chunks():
    value, _ = long_list()
    view, last = snapshot_view_of(value), value.chunks[-1]
    assert view.value is value and open_views_of(value) == [view] and view.held_bytes == 0
    value.pop(False)
    assert view.held_bytes == size_of_bytes(last)
    view.close()
    assert not open_views_of(value) and view.held_bytes == 0
