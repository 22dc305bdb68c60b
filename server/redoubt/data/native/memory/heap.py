"""An allocator for all of Python's objects, whose sparse pages can be emptied and returned.

Neither CPython's allocator nor glibc can tell which pages are sparse, so neither can be compacted. A server
with a hard memory limit therefore enables this heap.

    size             place    layout
    up to 512 bytes  slab     32 KiB with blocks of one size
    up to 1 MiB      region   4 MiB with blocks of any size, which merge when they are freed
    larger           glibc    `redoubt.runtime.system.free_pages` returns the gaps, which are whole pages

A compaction has four steps, each of which runs in time slices. The functions treat regions like slabs.

1. `release_pages` returns the pages without a live block, and `count_slabs` counts how full the slabs are.
2. `choose_sparse` closes as many of the sparsest slabs as the gaps in the other slabs can take in.
3. The owners of the data call the `move_*` functions, which move blocks of up to 32 KiB out of closed slabs.
4. `reopen_slabs` reopens the closed slabs that still hold something, and `release_pages` runs again.

An object moves only if its owner has the sole reference, so nothing can observe the new address.

`heap.pyx` implements the heap. This twin cannot replace Python's allocator, so it moves and releases nothing.
"""

from __future__ import annotations

from typing import Any, Final

# The values of the attribute that `guard` watches. The heap writes the last two.
UNGUARDED: Final = 0
GUARDED: Final = 1
GROWING: Final = 2
REFUSED: Final = 3


def enable(is_enabled: bool) -> bool:
    """Allocate new objects from the heap, or stop doing so. Return whether the heap is now in use."""
    return False


def release_pages(position: int, count: int) -> int:
    """Return the free pages of up to `count` slabs. Return the next position, or 0 at the end."""
    return 0


def count_slabs(position: int, count: int) -> int:
    """Add up to `count` slabs to the census. Position 0 starts a new census."""
    return 0


def choose_sparse(room_bytes: int, position: int, count: int) -> int:
    """Close those of up to `count` slabs that the census has found to be superfluous.

    The gaps of a region can be too small for any block. Copies may then take `room_bytes` of new memory.
    """
    return 0


def reopen_slabs(position: int, count: int) -> int:
    """Reopen the closed slabs among up to `count` slabs."""
    return 0


def sparse_bytes() -> int:
    """Return the memory that a compaction would free according to the census, if every block can move."""
    return 0


def moved_bytes() -> int:
    """Return the total size of the blocks that have moved."""
    return 0


def is_consistent() -> bool:
    """Return whether the headers of all regions agree with the counters and the lists. This is for tests."""
    return True


def is_in_closed_slab(instance: object) -> bool:
    """Return whether an object would move if it had only one reference."""
    return False


def move_attribute(owner: object, name: str) -> object:
    """Move the value of an attribute, and return the value."""
    return getattr(owner, name)


def move_items(items: list[Any], first: int, past: int) -> list[object]:
    """Move a list's array and the items in a range. Return those of the items that may own more blocks."""
    return [item for item in items[first:past] if has_parts(item)]


def move_buffer(buffer: bytearray) -> None:
    """Move the content of a bytearray, unless the content is exported."""


def has_parts(instance: object) -> bool:
    """Return whether an object may own more blocks."""
    return instance is not None and type(instance) not in (bytes, int, float)


def guard(owner: object, name: str, descriptor: int, ceiling_bytes: int) -> None:
    """Refuse allocations that would take this process's anonymous memory above a ceiling.

    The guard applies to the calling thread while the integer attribute `name` of `owner` is not UNGUARDED,
    and only after that work has allocated 256 KiB. A refusal raises MemoryError and sets the attribute to
    REFUSED. `descriptor` is an open /proc/self/statm. A ceiling of 0 removes the guard.
    """
