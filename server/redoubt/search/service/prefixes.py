"""Finds the indexes that cover a key, at a cost that does not depend on the number of indexes.

Every write to a database with an index asks this table, and applications can have an index for each tenant.
"""

from __future__ import annotations

from collections.abc import Iterable


class PrefixTable[T]:
    """Items by their key prefixes. A lookup tries each distinct length of a prefix."""

    def __init__(self) -> None:
        self._by_length: dict[int, dict[bytes, list[T]]] = {}

    def add(self, item: T, prefixes: Iterable[bytes]) -> None:
        for prefix in _shortest(prefixes):
            self._by_length.setdefault(len(prefix), {}).setdefault(prefix, []).append(item)

    def remove(self, item: T, prefixes: Iterable[bytes]) -> None:
        for prefix in _shortest(prefixes):
            table = self._by_length[len(prefix)]
            table[prefix].remove(item)
            if not table[prefix]:
                del table[prefix]
            if not table:
                del self._by_length[len(prefix)]

    def covering(self, key: bytes) -> list[T]:
        """Return each item that has a prefix of the key, once."""
        found: list[T] = []
        for length, table in self._by_length.items():
            found += table.get(key[:length], ())
        return found


def _shortest(prefixes: Iterable[bytes]) -> list[bytes]:
    """Drop the prefixes that another prefix covers."""
    kept: list[bytes] = []
    for prefix in sorted(prefixes):
        if not (kept and prefix.startswith(kept[-1])):
            kept.append(prefix)
    return kept
