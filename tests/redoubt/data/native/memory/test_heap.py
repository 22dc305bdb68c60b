"""The heap: blocks keep their content through a compaction, and the guard refuses growth."""

import gc
import os
import threading
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.native.memory import heap
from redoubt.hooks import memory
from tests.redoubt.twins import is_compiled, needs_kernels, needs_system_allocator, twin_of

ALL = 1 << 40
MB = 1 << 20


@pytest.fixture(autouse=True, scope="module")
def slabs():
    assert heap.enable(True) is is_compiled(heap)
    yield
    heap.enable(False)


def close_sparse_slabs(room_bytes=0):
    heap.release_pages(0, ALL)
    heap.count_slabs(0, ALL)
    heap.choose_sparse(room_bytes, 0, ALL)


def reopen():
    heap.reopen_slabs(0, ALL)
    heap.release_pages(0, ALL)


def anonymous_bytes():
    with open("/proc/self/statm") as file:
        pages = file.read().split()
    return (int(pages[1]) - int(pages[2])) * os.sysconf("SC_PAGE_SIZE")


class Owner:
    __slots__ = ("part",)

    def __init__(self, part):
        self.part = part


def make(kind, size, number):
    text = (b"%d," % number * size)[:size]
    return [text, bytearray(text), [text, number << 70], Owner(text), number / 7][kind]


def plain(item):
    return ("owner", item.part) if isinstance(item, Owner) else item


SIZES = st.one_of(st.integers(0, 1100), st.integers(0, 40_000), st.sampled_from([479, 480, 32_735, 32_736]))


@given(st.lists(st.tuples(st.integers(0, 4), SIZES), min_size=1, max_size=4), st.integers(2, 9))
def test_a_compaction_changes_no_content(shapes, step):
    results = []
    for form in (heap, twin_of(heap)):
        items = [
            make(kind, size, number) for kind, size in shapes for number in range(600_000 // (size + 600))
        ]
        items = items[::step]
        close_sparse_slabs()
        with_parts = form.move_items(items, 0, len(items))
        for item in with_parts:
            assert form.has_parts(item)
            if isinstance(item, Owner):
                assert form.move_attribute(item, "part") is item.part
            elif isinstance(item, bytearray):
                form.move_buffer(item)
                item += b"grown"
            else:
                form.move_items(item, -1, 99)
        reopen()
        assert form.is_consistent()
        results.append(([plain(item) for item in items], len(with_parts)))
    assert results[0] == results[1]


@needs_kernels
def test_blocks_of_every_size_stay_apart_while_they_grow_and_shrink():
    random = Random(1)
    buffers = [bytearray() for _ in range(200)]
    for _ in range(20_000):
        number = random.randrange(len(buffers))
        buffer, size = buffers[number], int(2 ** random.uniform(0, 16))
        del buffer[size:]
        buffer += bytes([number]) * (size - len(buffer))
    heap.release_pages(0, ALL)
    assert all(buffer == bytes([number]) * len(buffer) for number, buffer in enumerate(buffers))


@needs_kernels
@pytest.mark.parametrize(("size", "sparse_mb"), [(100, 30), (400, 30), (2000, 6), (20_000, 0.6)])
def test_a_compaction_returns_the_gaps_between_values(size, sparse_mb):
    """Between larger values, most gaps are whole pages, which need no compaction."""
    reopen()
    before, moved_before = anonymous_bytes(), heap.moved_bytes()
    values = [b""] * (40 * MB // size)  # ASan would keep each outgrown buffer of a growing list.
    for number in range(len(values)):
        values[number] = bytes(size) + b"%d" % number
    values = values[::10]
    heap.count_slabs(0, ALL)
    assert heap.sparse_bytes() > sparse_mb * MB
    close_sparse_slabs()
    assert any(heap.is_in_closed_slab(value) for value in values)
    heap.move_items(values, 0, len(values))
    reopen()
    assert heap.moved_bytes() - moved_before > 3 * MB
    assert anonymous_bytes() - before < 12 * MB


@needs_kernels
def test_an_object_with_another_reference_and_an_exported_buffer_stay_where_they_are():
    values = [bytes(700) + b"%d" % number for number in range(9000)][::10]
    buffers = [bytearray(value) for value in values * 10][::10]
    others, views = list(values), [memoryview(buffer) for buffer in buffers]
    close_sparse_slabs()
    heap.move_items(values, 0, len(values))
    for buffer in buffers:
        heap.move_buffer(buffer)
        buffer[0] = 7
    reopen()
    assert all(value is other for value, other in zip(values, others, strict=True))
    assert {view[0] for view in views} == {7}


@needs_kernels
def test_the_garbage_collector_follows_a_moved_container():
    lists = [[number] for number in range(30_000)][::10]
    close_sparse_slabs()
    addresses = [id(one) for one in lists]
    heap.move_items(lists, 0, len(lists))
    reopen()
    gc.collect()
    assert addresses != [id(one) for one in lists]
    assert all(gc.is_tracked(one) for one in lists) and lists[-1] == [29_990]


@needs_kernels
@needs_system_allocator
def test_the_guard_refuses_only_guarded_work_of_its_own_thread():
    assert (heap.UNGUARDED, heap.GUARDED, heap.REFUSED) == (memory.UNGUARDED, memory.GUARDED, memory.REFUSED)
    owner, kept = Owner(heap.UNGUARDED), []
    descriptor = os.open("/proc/self/statm", os.O_RDONLY)
    thread = threading.Thread(target=lambda: kept.append(bytes(64 * MB)))
    try:
        reopen()
        heap.guard(owner, "part", descriptor, anonymous_bytes() + 8 * MB)
        assert len(bytes(64 * MB)) == 64 * MB
        owner.part = heap.GUARDED
        thread.start()
        thread.join()
        assert len(kept) == 1 and len(bytes(MB)) == MB and owner.part == heap.GROWING
        with pytest.raises(MemoryError):
            bytes(64 * MB)
        assert owner.part == heap.REFUSED
        with pytest.raises(MemoryError):
            kept.extend(b"%d" % number for number in range(10**8))
        assert len(kept) < 10**7
    finally:
        owner.part = heap.UNGUARDED
        heap.guard(owner, "part", -1, 0)
        os.close(descriptor)
