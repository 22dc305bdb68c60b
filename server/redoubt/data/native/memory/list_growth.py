"""Let long lists of the dataset grow without being copied.

A list grows by `realloc`. In the heap, that copies the block to new pages at 0.5 ms per megabyte. A block in
its own memory mapping only needs new page tables. glibc switches to a mapping at 8 MiB
(`redoubt.runtime.system.free_pages`), which is too late. Python cannot control where a list is allocated, so
only `list_growth.pyx` has an effect. Under a hard limit, a list first outgrows the blocks of `heap.py`.
See mallopt(3) and mremap(2).
"""

from __future__ import annotations

from typing import Any


def grown(items: list[Any]) -> None:
    """Move a long list into its own memory mapping. Call this after each append."""
