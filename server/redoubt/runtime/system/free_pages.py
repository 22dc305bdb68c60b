"""Returns the free pages of glibc's heap to the system in time slices.

glibc has two mechanisms, and both release everything at once, at 0.1 to 0.3 ms per megabyte: `malloc_trim`,
and a `free` that joins a large free block to the end of the heap. This module disables the second. In place
of the first, it allocates the free blocks with `malloc`, largest first. Nothing else can use those blocks, so
their pages can be dropped gradually. Finally, all blocks are freed again.

The server's own heap (`redoubt.data.native.memory.heap`) returns its free pages first. Python's arenas and
other C libraries release their own memory. Sources: mallopt(3), malloc_trim(3), madvise(2), proc(5).
"""

from __future__ import annotations

import ctypes
import mmap
import sys
from collections.abc import Iterator
from typing import Final

from redoubt.data.keyspace.lazy_free import LONG_STRING_BYTES
from redoubt.data.native.memory import heap
from redoubt.data.time_slice import TimeSlice
from redoubt.runtime.monotonic import clock_us

M_TRIM_THRESHOLD: Final = -1
M_MMAP_THRESHOLD: Final = -3
# A block of this size gets its own mapping. glibc adapts the threshold only while automatic trimming is on,
# and the initial 128 KiB would make every large reply wait for new pages.
MAPPED_BYTES_MIN: Final = LONG_STRING_BYTES
BORROWED_BYTES: Final = [64 << 20, 8 << 20, 1 << 20, 128 << 10, 32 << 10, 12 << 10]
BLOCK_HEADER_BYTES: Final = 16
# One huge page, which then need not be split.
DROPPED_BYTES_MAX: Final = 2 << 20
# Splits a huge page now, instead of in a page fault at the cgroup's limit. See `heap_space.pxi`.
MADV_COLD: Final = 20
SLABS_RELEASED: Final = 8
SLICE_US: Final = 200
# The index of start_brk in /proc/self/stat, counted after the process name.
HEAP_START_FIELD: Final = 44


class FreePages:
    """The free pages in this process's heap."""

    def __init__(self) -> None:
        self._system = ctypes.CDLL(None)
        self.is_possible = hasattr(self._system, "malloc_trim")
        self._steps: Iterator[None] | None = None
        self._heap_start = _heap_start() if self.is_possible else 0
        if self._heap_start:
            self._system.malloc.restype = self._system.sbrk.restype = ctypes.c_size_t
            self._system.malloc.argtypes = self._system.sbrk.argtypes = [ctypes.c_size_t]
            self._system.free.argtypes = [ctypes.c_size_t]
            self._system.madvise.argtypes = [ctypes.c_size_t, ctypes.c_size_t, ctypes.c_int]
            self._system.mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES_MIN)
            self._system.mallopt(M_TRIM_THRESHOLD, -1)

    def give_all(self) -> None:
        """Release all free pages now, however long that takes."""
        while self._steps is not None:
            self.give_some()
        heap.release_pages(0, sys.maxsize)
        if self.is_possible:
            self._system.malloc_trim(0)

    def give_some(self) -> bool:
        """Release pages for one time slice. Return whether more remain."""
        if not self._heap_start:
            self.give_all()
            return False
        steps = self._steps = self._steps or self._borrow_and_drop()
        if TimeSlice(clock_us, SLICE_US).advance(steps):
            return True
        self._steps = None
        return False

    def _borrow_and_drop(self) -> Iterator[None]:
        position = heap.release_pages(0, SLABS_RELEASED)
        while position:
            yield
            position = heap.release_pages(position, SLABS_RELEASED)
        system = self._system
        heap_end: int = system.sbrk(0)
        borrowed: list[int] = []
        index = run_bytes = 0
        while index < len(BORROWED_BYTES):
            size = BORROWED_BYTES[index]
            address: int = system.malloc(size)
            if not self._heap_start <= address <= heap_end - size:
                system.free(address)  # This is new memory, so no free block of this size is left.
                index, run_bytes = index + 1, 0
                continue
            is_adjacent = run_bytes > 0 and 0 < address - borrowed[-1] - size <= BLOCK_HEADER_BYTES
            run_bytes = run_bytes + size if is_adjacent else size
            borrowed.append(address)
            yield from self._drop(address, address + size)
            # A larger block was freed between two time slices. Each piece that is cut from it gets a header,
            # so small pieces would make up to a third of its pages resident.
            if index and run_bytes > BORROWED_BYTES[index - 1]:
                index = run_bytes = 0
        while borrowed:
            system.free(borrowed.pop())
            yield

    def _drop(self, first: int, past: int) -> Iterator[None]:
        """Drop the whole pages between two addresses."""
        first += -first % mmap.PAGESIZE
        past -= past % mmap.PAGESIZE
        yield
        while first < past:
            size = min(past - first, DROPPED_BYTES_MAX - first % DROPPED_BYTES_MAX)
            if size < DROPPED_BYTES_MAX:
                self._system.madvise(first, mmap.PAGESIZE, MADV_COLD)
            self._system.madvise(first, size, mmap.MADV_DONTNEED)
            first += size
            yield


def _heap_start() -> int:
    """Return the heap's start address. If it is unknown, return 0, which leaves glibc's defaults in
    effect.
    """
    try:
        with open("/proc/self/stat", "rb") as file:
            return int(file.read().rpartition(b")")[2].split()[HEAP_START_FIELD])
    except OSError, IndexError:
        return 0
