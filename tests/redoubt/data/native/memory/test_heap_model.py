"""The heap against a model: contents, overlaps, counters and returned pages, in any order of operations."""

import ctypes
import mmap
from itertools import pairwise
from random import Random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from redoubt.data.native.memory import heap
from tests.redoubt.data.native.memory.test_heap import (
    ALL,
    MB,
    anonymous_bytes,
    close_sparse_slabs,
    reopen,
    slabs,  # noqa: F401 - a fixture
)
from tests.redoubt.twins import needs_kernels, needs_system_allocator

pytestmark = needs_kernels

# Contents are slices of noise, so that a shifted or foreign content differs from the model.
NOISE = Random(1).randbytes(3 * MB)
LIMITS = (0, 512, 4096, 32 << 10, MB)
SIZES = st.one_of(
    st.integers(0, 3000),
    st.integers(0, 70_000),
    st.integers(0, 2 * MB),
    st.builds(
        lambda limit, distance: max(limit + distance, 0), st.sampled_from(LIMITS), st.integers(-48, 24)
    ),
)
RANDOMS = st.integers(0, 1000).map(Random)
BATCH_BYTES = 6 * MB
BATCH_BLOCKS = 600


def python_function(name, argument_count):
    return ctypes.PYFUNCTYPE(ctypes.c_size_t, *[ctypes.c_size_t] * argument_count)((name, ctypes.pythonapi))


malloc, calloc = python_function("PyMem_Malloc", 1), python_function("PyMem_Calloc", 2)
realloc, free = python_function("PyMem_Realloc", 2), python_function("PyMem_Free", 1)


def batch_of(size, spread, random):
    count = min(BATCH_BYTES // (size + 1), BATCH_BLOCKS)
    return [min(int(size * random.lognormvariate(0, spread)), 2 * MB) for _ in range(count)]


def content(start, size):
    return NOISE[start : start + size]


class Heap(RuleBasedStateMachine):
    """Raw blocks have known addresses and never move. Values move, and a snapshot pins some of them."""

    def __init__(self):
        super().__init__()
        self.blocks = {}  # (start in NOISE, size) by address
        self.values, self.model = [], []
        self.snapshot = []
        self.position = 0

    @rule(size=SIZES, spread=st.sampled_from([0, 0.02, 0.7]), is_cleared=st.booleans(), random=RANDOMS)
    def allocate(self, size, spread, is_cleared, random):
        for one in batch_of(size, spread, random):
            address = calloc(one, 1) if is_cleared else malloc(one)
            assert not is_cleared or ctypes.string_at(address, one) == bytes(one)
            self.fill(address, random.randrange(MB), one)

    @rule(share=st.floats(0, 1), random=RANDOMS)
    def delete(self, share, random):
        for address in random.sample(list(self.blocks), int(share * len(self.blocks))):
            assert ctypes.string_at(address, self.blocks[address][1]) == content(*self.blocks.pop(address))
            free(address)
        for index in range(len(self.values)):
            if random.random() < share:
                self.values[index], self.model[index] = b"", (0, 0)

    @rule(size=SIZES, is_relative=st.booleans(), random=RANDOMS)
    def resize(self, size, is_relative, random):
        for address in random.sample(list(self.blocks), min(len(self.blocks), 20)):
            start, old = self.blocks.pop(address)
            new = min(max(old + random.randint(-600, 600), 0), 2 * MB) if is_relative else size
            address = realloc(address, new)
            assert ctypes.string_at(address, min(old, new)) == content(start, min(old, new))
            self.fill(address, start, new)

    @rule(size=SIZES, spread=st.sampled_from([0, 0.7]), random=RANDOMS)
    def store(self, size, spread, random):
        for one in batch_of(size, spread, random):
            self.model.append((random.randrange(MB), one))
            self.values.append(random.choice([bytes, bytearray])(content(*self.model[-1])))

    @rule(stride=st.integers(1, 50))
    def take_snapshot(self, stride):
        self.snapshot = list(zip(self.values[::stride], self.model[::stride], strict=True))

    @rule(room_bytes=st.sampled_from([0, ALL]))
    def close(self, room_bytes):
        close_sparse_slabs(room_bytes)

    @rule(share=st.floats(0, 1))
    def move(self, share):
        for buffer in heap.move_items(self.values, 0, int(share * len(self.values))):
            heap.move_buffer(buffer)

    @rule(visit=st.sampled_from(["release_pages", "reopen_slabs"]), count=st.sampled_from([1, 3000, ALL]))
    def visit(self, visit, count):
        self.position = getattr(heap, visit)(self.position, count)

    @rule(is_enabled=st.booleans())
    def enable(self, is_enabled):
        heap.enable(is_enabled)

    @invariant()
    def blocks_are_apart_and_intact(self):
        assert heap.is_consistent()
        assert all(one + self.blocks[one][1] <= other for one, other in pairwise(sorted(self.blocks)))
        assert all(ctypes.string_at(at, known[1]) == content(*known) for at, known in self.blocks.items())
        assert all(value == content(*known) for value, known in zip(self.values, self.model, strict=True))
        assert all(value == content(*known) for value, known in self.snapshot)

    def fill(self, address, start, size):
        assert address and address % 16 == 0 and address not in self.blocks
        ctypes.memmove(address, content(start, size), size)
        self.blocks[address] = (start, size)

    def teardown(self):
        for address in self.blocks:
            free(address)
        heap.enable(True)
        reopen()
        assert heap.is_consistent()


TestHeap = Heap.TestCase
TestHeap.settings = settings(max_examples=50, stateful_step_count=25, deadline=None)


def is_resident(address):
    with open("/proc/self/pagemap", "rb", buffering=0) as pages:
        pages.seek(address // mmap.PAGESIZE * 8)
        return pages.read(8)[7] >= 128


@pytest.mark.parametrize("pages", [4, 15])
def test_the_pages_of_a_freed_block_are_returned_and_those_of_its_neighbors_stay(pages):
    size = pages * mmap.PAGESIZE
    addresses = [malloc(size) for _ in range(100)]
    for address in addresses:
        ctypes.memset(address, 1, size)
    for address in addresses[::2]:
        free(address)
    heap.release_pages(0, ALL)
    resident = [is_resident(address + size // 2) for address in addresses]
    assert all(resident[1::2]) and sum(resident[::2]) <= 5  # This test's own objects can reuse a hole.
    for address in addresses[1::2]:
        assert ctypes.string_at(address, size) == b"\1" * size
        free(address)


def test_a_hole_at_the_start_of_a_page_keeps_its_links():
    """A header before the start of a page has its links in that page."""
    addresses = [malloc(2 * mmap.PAGESIZE) for _ in range(mmap.PAGESIZE // 2)]
    freed = {address for address in addresses if address % mmap.PAGESIZE == 0}
    for address in freed:
        free(address)
    heap.release_pages(0, ALL)
    assert len(freed) > 1 and heap.is_consistent()
    for address in set(addresses) - freed:
        free(address)


@needs_system_allocator
@pytest.mark.parametrize(("typical_bytes", "gap_share"), [(2000, 0.05), (8000, 0.05), (30_000, 0.1)])
def test_values_of_mixed_sizes_turn_over_with_small_gaps_that_need_no_compaction(typical_bytes, gap_share):
    """Fewer values leave fewer holes to choose from. No page is returned here."""
    random, total_bytes = Random(typical_bytes), 100 * MB
    values, used_bytes = [], 0
    reopen()
    heap.count_slabs(0, ALL)
    before, sparse_before = anonymous_bytes(), heap.sparse_bytes()
    for _ in range(3 * total_bytes // typical_bytes):
        values.append(NOISE[: int(typical_bytes * random.lognormvariate(0, 0.7))])
        used_bytes += len(values[-1]) + 57  # the headers, the rounding and the place in the list
        while used_bytes > total_bytes:
            index = random.randrange(len(values))
            used_bytes -= len(values[index]) + 57
            values[index] = values[-1]
            values.pop()
    heap.count_slabs(0, ALL)
    assert anonymous_bytes() - before < (1 + gap_share) * total_bytes
    assert heap.sparse_bytes() - sparse_before < MB


@needs_system_allocator
def test_the_holes_of_temporary_copies_wait_for_values_of_their_size():
    """Each value would otherwise cut the hole that the previous copy has left, and waste the rest."""
    random, values = Random(1), []
    reopen()
    before = anonymous_bytes()
    for _ in range(40_000):
        copy = NOISE[: random.randrange(600, 1600)]
        values.append(NOISE[: random.randrange(600, 1600)])
        del copy
    assert anonymous_bytes() - before < 1.025 * sum(len(value) + 57 for value in values)


@needs_system_allocator
def test_gaps_that_are_too_small_for_any_block_are_closed_only_within_the_room():
    reopen()
    before = anonymous_bytes()
    values = [NOISE[number : number + (600 if number % 2 else 1000)] for number in range(80_000)]
    del values[1::2]
    sizes = []
    for room_bytes in (0, 20 * MB, ALL):
        close_sparse_slabs(room_bytes)
        heap.move_items(values, 0, len(values))
        reopen()
        sizes.append(anonymous_bytes() - before)
    assert sizes[0] > 55 * MB and 45 * MB < sizes[1] < sizes[0] - 4 * MB and sizes[2] < 46 * MB
    assert values == [NOISE[number : number + 1000] for number in range(0, 80_000, 2)]
