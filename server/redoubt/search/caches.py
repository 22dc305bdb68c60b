"""The caches of parsed queries and requests, which the memory budget empties first.

The caches belong to the process. A module registers its cache when the module is imported.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.hooks.memory import MemoryHolder

# A typical syntax tree or plan.
ENTRY_BYTES: Final = 4096
_CACHES: Final[list[tuple[Callable[[], int], Callable[[], None]]]] = []


def register(count: Callable[[], int], clear: Callable[[], None]) -> None:
    """Add a cache by the functions that count and remove its entries."""
    _CACHES.append((count, clear))


class Caches(MemoryHolder):
    """All registered caches."""

    def held_bytes(self) -> int:
        return ENTRY_BYTES * sum([count() for count, _ in _CACHES])

    def shed(self, wanted_bytes: int) -> None:
        for _, clear in _CACHES:
            clear()
