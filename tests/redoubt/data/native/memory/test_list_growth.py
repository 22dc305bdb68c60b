"""Growing lists of the dataset move from the heap into memory mappings, and keep their items."""

import ctypes
import platform
import resource

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.native.memory import list_growth
from redoubt.data.native.memory.list_growth import grown
from redoubt.data.native.sorted_sets.score_index import ScoreIndex
from redoubt.data.storage.hash_table import Table
from redoubt.data.storage.sizes import PACKED
from tests.redoubt.harness import Harness
from tests.redoubt.large_values import run
from tests.redoubt.twins import needs_kernels, needs_system_allocator, twin_of

LONG = 1 << 15
LIBC = ctypes.CDLL(None)
LIBC.malloc.restype = LIBC.sbrk.restype = ctypes.c_size_t
LIBC.free.argtypes = [ctypes.c_size_t]
packed_only = pytest.mark.skipif(
    not PACKED or platform.libc_ver()[0] != "glibc", reason="only the packed form can move a list, in glibc"
)


def is_in_heap(items):
    """Return whether a list's items or an index's rows are in the heap. The fourth word points to them."""
    address = ctypes.c_size_t.from_address(id(items) + 3 * ctypes.sizeof(ctypes.c_void_p)).value
    return address < LIBC.sbrk(ctypes.c_ssize_t(0))


@pytest.fixture(autouse=True)
def roomy_heap():
    """Raise glibc's mmap threshold by freeing one large block, so that the heap behaves as in a server.

    Also empty this thread's cache of small blocks. It can hold blocks from the arena of another thread, such
    as xdist's receiver, and a block that grows from one of those never enters the heap.
    """
    bytes(8 << 20)
    cached = [LIBC.malloc(size) for size in range(512, 1040, 16) for _ in range(16)]
    yield
    for block in cached:
        LIBC.free(block)


def test_a_list_keeps_its_items_through_growing_and_shrinking():
    items = []
    for count in (4 * LONG + 1, 3, LONG, 0, LONG):
        del items[count:]
        while len(items) < count:
            items.append(len(items))
            grown(items)
        assert items == list(range(count))


@packed_only
@needs_system_allocator
def test_the_lists_of_long_values_are_mappings():
    harness = Harness("--list-max-listpack-size", "1", "--stream-node-max-entries", "1")
    run(harness.connect(), [["RPUSH", "list", *range(LONG)], *[["XADD", "stream", "*", 1, 2]] * LONG])
    row, stream = [harness.node.state.keyspaces[0].get(key) for key in (b"list", b"stream")]
    assert not any(map(is_in_heap, (row.chunks, row.counts, stream.packs, stream.node_ids)))
    assert is_in_heap(list(row.chunks))


@packed_only
@needs_system_allocator
def test_a_list_leaves_a_heap_with_a_large_gap_without_touching_the_gap():
    items = [None] * LONG
    *gap, last = sorted(LIBC.malloc(1 << 20) for _ in range(100))
    for block in gap:
        LIBC.free(block)
    assert is_in_heap(items)
    faults = resource.getrusage(resource.RUSAGE_THREAD).ru_minflt
    grown(items)
    faults = resource.getrusage(resource.RUSAGE_THREAD).ru_minflt - faults
    LIBC.free(last)
    assert not is_in_heap(items) and faults * resource.getpagesize() < 4 << 20


@packed_only
def test_a_directory_stays_a_mapping_as_it_grows():
    table = Table()
    for _ in range(LONG + LONG // 2):
        table.split()
    assert not is_in_heap(table.buckets)


@packed_only
@needs_system_allocator
def test_the_rows_of_a_long_order_are_a_mapping_and_keep_their_entries():
    order = ScoreIndex()
    for number in range(LONG):  # Fewer rows would fit into Python's allocator for small blocks.
        order.add(float(number), b"")
    assert is_in_heap(order)
    for number in range(LONG, 80 * LONG):
        order.add(float(number), b"")
    assert not is_in_heap(order)
    assert [order.at(rank)[1] for rank in range(0, order.count, 999)] == list(range(0, 80 * LONG, 999))


@needs_kernels
@settings(max_examples=30)
@given(st.lists(st.sampled_from([0, 1, 2, LONG // 2, LONG - 1, LONG, LONG + 1, 2 * LONG]), max_size=6))
def test_the_kernel_and_its_twin_leave_the_same_list(counts):
    moved, plain = [], []
    for count in counts:
        for module, items in ((list_growth, moved), (twin_of(list_growth), plain)):
            del items[count:]
            items.extend(range(len(items), count))
            assert module.grown(items) is None
        assert moved == plain
