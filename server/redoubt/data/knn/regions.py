"""Memory for vectors and links that grows without a copy, and that the system gets back when it shrinks.

A C++ vector grows by copying itself, and glibc keeps what a worker thread frees. A large `Region` is
therefore a mapping of its own, and faiss borrows that mapping instead of allocating.

Sources: mremap(2), madvise(2).
"""

from __future__ import annotations

import ctypes
import mmap
import sys
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

# A smaller region is on the heap, because a process can have only about 65,000 mappings.
MAPPED_BYTES_MIN: Final = 512 << 10 if sys.platform == "linux" else sys.maxsize
# A mapping keeps up to this many unused bytes resident, so that not every removal is a system call.
SLACK_BYTES: Final = 16 << 10

# The start of faiss's MaybeOwnedVector: a flag, and the three pointers of a std::vector.
_Words: Final = ctypes.c_size_t * 4
_POINTERS: Final = slice(1, 4)


class Region:
    """The first `size` bytes of `memory`. Drop all views before `resize`. New bytes have any value."""

    __slots__ = ("_touched", "memory", "size")

    def __init__(self, size: int = 0) -> None:
        self.memory: bytearray | mmap.mmap = bytearray()
        self.size = 0
        self._touched = 0
        self.resize(size)

    def view(self, dtype: type) -> NDArray[Any]:
        return np.frombuffer(self.memory, dtype, self.size // np.dtype(dtype).itemsize)

    def resize(self, size: int) -> None:
        """Keep the content up to the new size. Raise MemoryError before any change."""
        memory = self.memory
        try:
            if isinstance(memory, bytearray):
                self._resize_on_heap(memory, size)
            elif size < MAPPED_BYTES_MIN // 2:
                self.memory = bytearray(memory[:size])
            else:
                self._resize_mapping(memory, size)
        except OSError as error:
            raise MemoryError(str(error)) from None
        self.size = size

    def size_bytes(self) -> int:
        """Return the memory in use."""
        return sys.getsizeof(self.memory) if isinstance(self.memory, bytearray) else self.size

    def _resize_on_heap(self, memory: bytearray, size: int) -> None:
        if size >= MAPPED_BYTES_MIN:
            self.memory = mmap.mmap(-1, size, mmap.MAP_PRIVATE)
            self.memory[: len(memory)] = memory
            self._touched = size
        elif size > len(memory):
            memory += bytes(size - len(memory))
        else:
            del memory[size:]

    def _resize_mapping(self, memory: mmap.mmap, size: int) -> None:
        if not size <= len(memory) <= 2 * size:
            memory.resize(size + size // 4)  # pages take memory only when they are written
        self._touched = min(max(self._touched, size), len(memory))
        first = size + -size % mmap.PAGESIZE
        if self._touched - first > SLACK_BYTES:
            memory.madvise(mmap.MADV_DONTNEED, first, self._touched - first)
            self._touched = first


class Loan:
    """A region that an empty vector of a faiss index uses as its storage.

    faiss would pass the region to `free` if the vector outgrew the region or was destroyed. Call `reserve`
    before faiss appends. The loan keeps the index alive, and ends before the index is destroyed.
    """

    def __init__(self, index: Any, vector: Any, dtype: type) -> None:
        self.region = Region()
        self._index = index
        self._vector = vector
        self._dtype = dtype
        self._item_bytes = np.dtype(dtype).itemsize
        self._words: Any = None
        _empty(vector)
        words = _Words.from_address(int(vector.this))
        vector.resize(1)
        first = int(vector.data())
        if words[_POINTERS] != [first, first + self._item_bytes, first + self._item_bytes]:
            raise RuntimeError("this build of faiss has an unknown memory layout")
        _empty(vector)
        self._words = words

    def __del__(self) -> None:
        if self._words is not None:
            self._words[_POINTERS] = [0, 0, 0]

    def view(self) -> NDArray[Any]:
        """Return the items, and any reserved room after them."""
        return self.region.view(self._dtype)

    def reserve(self, count: int) -> None:
        """Leave room for exactly `count` more items."""
        used = self._vector.size()
        self.region.resize((used + count) * self._item_bytes)
        self._lend(used)

    def truncate(self, count: int) -> None:
        self.region.resize(count * self._item_bytes)
        self._lend(count)

    def exchange(self, region: Region) -> Region:
        """Replace all items with those of another region, and return the previous region."""
        previous, self.region = self.region, region
        self._lend(region.size // self._item_bytes)
        return previous

    def _lend(self, used: int) -> None:
        first = self.view().ctypes.data if self.region.size else 0
        self._words[_POINTERS] = [first, first + used * self._item_bytes, first + self.region.size]
        self._vector.resize(used)  # updates faiss's own copy of the address and the size


def _empty(vector: Any) -> None:
    """Free the storage of a C++ vector, which `clear` would keep."""
    vector.swap(type(vector)())
