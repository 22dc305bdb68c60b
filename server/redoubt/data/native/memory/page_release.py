"""Return the pages of a large string to the operating system in steps, before the string is freed.

A large string has its own memory mapping, and unmapping resident pages takes 0.1 ms per megabyte.
`page_release.pyx` spreads that cost with madvise(2). This twin releases nothing, so the caller frees the
whole string at once.

The other functions move a string to a new block page by page, so that the string is never in memory twice.
"""

from __future__ import annotations

# Whether this build can move a string without holding it twice.
MOVES_PAGES = False


def drop_pages(strings: list[bytes | bytearray], first: int, size: int) -> bool:
    """Release `size` bytes of the last string, starting at offset `first`. Return False if none remained.

    Released pages read as zeros, so a string with any reference outside this list is left unchanged.
    """
    return False


def move_pages(strings: list[bytes]) -> bytearray | None:
    """Remove the last string and return its content, releasing each page as soon as it is copied.

    Return None and change nothing if the string has any other reference, or if the allocation fails.
    """
    return None


def take_bytes(buffer: bytearray) -> bytes:
    """Empty a buffer and return its content."""
    string = bytes(buffer)
    buffer.clear()
    return string


def with_capacity(buffer: bytearray, length: int) -> bytearray:
    """Return the buffer, or its replacement, prepared to grow to `length` without a second copy.

    realloc(3) remaps a block that has its own mapping. It copies a block in the heap and keeps its pages.
    """
    return buffer
