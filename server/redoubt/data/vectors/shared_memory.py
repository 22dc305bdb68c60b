"""Presents the memory of a faiss index to numpy, and returns the memory to the system after the last view.

The worker threads allocate that memory from their own heaps, which the server never trims. A replaced array
would otherwise stay resident. Source: madvise(2).
"""

from __future__ import annotations

import ctypes
import mmap
import weakref
from typing import Any, Final

from redoubt.data.vectors.codecs import faiss

_madvise: Final = ctypes.CDLL(None).madvise
_madvise.argtypes = [ctypes.c_size_t, ctypes.c_size_t, ctypes.c_int]


class SharedMemory:
    """The argument for numpy's asarray. `memory` is a C++ vector of `owner`, and must never move."""

    def __init__(self, owner: Any, memory: Any) -> None:
        view = faiss.rev_swig_ptr(memory.data(), memory.size())
        self.__array_interface__ = view.__array_interface__
        address = self.__array_interface__["data"][0]
        weakref.finalize(self, _drop_pages, owner, address, address + view.nbytes)


def _drop_pages(owner: Any, first: int, past: int) -> None:
    """The reference to `owner` keeps the range allocated until this function returns."""
    first += -first % mmap.PAGESIZE
    past -= past % mmap.PAGESIZE
    if first < past:
        _madvise(first, past - first, mmap.MADV_DONTNEED)
