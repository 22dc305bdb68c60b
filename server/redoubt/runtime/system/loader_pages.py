"""Takes the symbol and relocation tables of shared libraries out of the resident set, after startup.

Only the dynamic loader reads these tables, which take several megabytes. Unmapped pages stay in the page
cache, where the kernel reclaims them first. A later access maps them again.
"""

from __future__ import annotations

import ctypes
import mmap
from pathlib import Path


def release_loader_pages() -> None:
    """Unmap the tables of all loaded libraries. Do nothing if /proc is not available."""
    try:
        maps = Path("/proc/self/maps").read_bytes()
    except OSError:
        return
    madvise = ctypes.CDLL(None).madvise
    for start, end in loader_tables(maps):
        madvise(ctypes.c_void_p(start), ctypes.c_size_t(end - start), mmap.MADV_DONTNEED)


def loader_tables(maps: bytes) -> list[tuple[int, int]]:
    """Return each library's first segment if it is read-only. Later segments can hold relocated data."""
    ranges = []
    seen: set[bytes] = set()
    for line in maps.splitlines():
        fields = line.split(None, 5)
        path = fields[-1]
        if b".so" in path and path not in seen and fields[1] == b"r--p" and not int(fields[2], 16):
            start, end = fields[0].split(b"-")
            ranges.append((int(start, 16), int(end, 16)))
        seen.add(path)
    return ranges
