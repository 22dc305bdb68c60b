"""Return the pages of a large string while it is being consumed.

A string can only be freed as a whole, so converting one into another structure needs the memory of both.
Source: madvise(2).
"""

from __future__ import annotations

import ctypes
import mmap
import sys
from typing import Final

_DATA_OFFSET: Final = sys.getsizeof(b"") - 1


def release(text: bytes, start: int, end: int) -> None:
    """Return the whole pages inside `text[start:end]`. Their content is then undefined.

    The caller must hold the only reference to `text`.
    """
    address = id(text) + _DATA_OFFSET
    first = -(-(address + start) // mmap.PAGESIZE) * mmap.PAGESIZE
    last = (address + min(end, len(text))) // mmap.PAGESIZE * mmap.PAGESIZE
    if first < last:
        ctypes.CDLL(None).madvise(ctypes.c_void_p(first), ctypes.c_size_t(last - first), mmap.MADV_DONTNEED)
