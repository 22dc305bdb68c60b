"""Hide long lists of the dataset from the cyclic garbage collector.

The collector visits each element of a new list once, at up to 0.5 microseconds per element. A table's
directory can reach millions of elements before that visit, because filling it triggers no collection. Python
cannot untrack a list, so only `gc_tracking.pyx` has an effect.
"""

from __future__ import annotations


def untracked[T](items: list[T]) -> list[T]:
    """Untrack the list and return it. The list must never be part of a reference cycle, or it leaks."""
    return items
