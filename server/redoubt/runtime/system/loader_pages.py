"""Takes the pages of shared libraries that only startup needed out of the resident set.

Symbol tables, relocation tables and import-time code take about 10 MB. Unmapped pages stay in the page cache,
where the kernel reclaims them first. A later access maps them again. Sources: madvise(2), proc(5).
"""

from __future__ import annotations

import ctypes
import mmap
import re
from pathlib import Path
from typing import Final

# A library's code in /proc/self/smaps, if no page has a private copy in memory or in swap.
UNMODIFIED_CODE: Final = re.compile(
    rb"^(\w+)-(\w+) r-xp .*\.so.*\n(?:\w+:.*\n)*?Anonymous: +0 kB\n(?:\w+:.*\n)*?Swap: +0 kB$", re.MULTILINE
)


def release_loader_pages() -> None:
    """Unmap the tables and the code of all loaded libraries. Do nothing if /proc is not available."""
    try:
        maps = Path("/proc/self/maps").read_bytes()
        smaps = Path("/proc/self/smaps").read_bytes()
    except OSError:
        return
    madvise = ctypes.CDLL(None).madvise
    for start, end in loader_tables(maps) + unmodified_code(smaps):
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


def unmodified_code(smaps: bytes) -> list[tuple[int, int]]:
    """Return the code segments that equal their files. Unmapping others would undo text relocations."""
    return [(int(start, 16), int(end, 16)) for start, end in UNMODIFIED_CODE.findall(smaps)]
