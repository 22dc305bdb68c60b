"""A map from byte strings to values in key order, for the terms of search indexes.

A dict, and therefore a SortedDict, rehashes all entries at once when it grows, which stalls the server at
millions of terms. This map has only short lists, and a scan can continue after the map has changed.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Final

BLOCK_TERMS_MAX: Final = 256
# The header and the average padding of a bytes object, and two list entries.
_TERM_BYTES: Final = 60


class SortedTerms[V]:
    """The map. `size_bytes` does not include the values."""

    def __init__(self) -> None:
        self.count = 0
        self.size_bytes = 0
        self._terms: list[list[bytes]] = [[]]
        self._values: list[list[V]] = [[]]
        # Entry n is the lower bound of block n + 1.
        self._bounds: list[bytes] = []

    def get(self, term: bytes) -> V | None:
        block = bisect_right(self._bounds, term)
        terms = self._terms[block]
        at = bisect_left(terms, term)
        return self._values[block][at] if at < len(terms) and terms[at] == term else None

    def put(self, term: bytes, value: V) -> bytes:
        """Set a value. Return the stored term, which the caller can share instead of keeping a copy."""
        block = bisect_right(self._bounds, term)
        terms, values = self._terms[block], self._values[block]
        at = bisect_left(terms, term)
        if at < len(terms) and terms[at] == term:
            values[at] = value
            return terms[at]
        terms.insert(at, term)
        values.insert(at, value)
        self.count += 1
        self.size_bytes += _TERM_BYTES + len(term)
        if len(terms) > BLOCK_TERMS_MAX:
            half = len(terms) // 2
            self._terms[block : block + 1] = [terms[:half], terms[half:]]
            self._values[block : block + 1] = [values[:half], values[half:]]
            self._bounds.insert(block, terms[half])
        return term

    def extend(self, terms: list[bytes], values: list[V]) -> None:
        """Add a block of ascending terms, which are above all terms of the map."""
        if self.count:
            self._bounds.append(terms[0])
            self._terms.append(terms)
            self._values.append(values)
        else:
            self._terms, self._values = [terms], [values]
        self.count += len(terms)
        self.size_bytes += _TERM_BYTES * len(terms) + sum(map(len, terms))

    def remove(self, term: bytes) -> None:
        """Remove a term that is in the map."""
        block = bisect_right(self._bounds, term)
        terms = self._terms[block]
        at = bisect_left(terms, term)
        assert terms[at] == term
        del terms[at], self._values[block][at]
        self.count -= 1
        self.size_bytes -= _TERM_BYTES + len(term)
        if not terms and self._bounds:
            del self._terms[block], self._values[block], self._bounds[max(block - 1, 0)]

    def first_from(self, start: bytes) -> bytes | None:
        """Return the lowest term that is not below `start`."""
        block = bisect_right(self._bounds, start)
        terms = self._terms[block]
        at = bisect_left(terms, start)
        if at < len(terms):
            return terms[at]
        return self._terms[block + 1][0] if block < len(self._bounds) else None

    def with_prefix(self, prefix: bytes) -> Iterator[list[tuple[bytes, V]]]:
        """Yield the entries whose terms have a prefix, block by block."""
        stem = prefix.rstrip(b"\xff")
        end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b""
        start = prefix
        is_last = False
        while not is_last:
            block = bisect_right(self._bounds, start)
            terms = self._terms[block]
            first = bisect_left(terms, start)
            past = bisect_left(terms, end) if end else len(terms)
            is_last = past < len(terms) or block == len(self._bounds)
            if not is_last:
                start = self._bounds[block]
            yield list(zip(terms[first:past], self._values[block][first:past], strict=True))

    def copy(self) -> SortedTerms[V]:
        """Return an independent map that shares the terms and the values."""
        clone: SortedTerms[V] = SortedTerms()
        clone.count, clone.size_bytes, clone._bounds = self.count, self.size_bytes, self._bounds.copy()
        clone._terms = [block.copy() for block in self._terms]
        clone._values = [block.copy() for block in self._values]
        return clone

    def free_block(self) -> bool:
        """Release the last block of a map that is no longer used. Return whether other blocks remain."""
        if self._bounds:
            del self._terms[-1], self._values[-1], self._bounds[-1]
        return bool(self._bounds)
