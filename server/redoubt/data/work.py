"""Computations that can pause, so that the event loop serves other clients between their steps.

A `Work` is a generator that yields after about 0.2 ms of counted work and returns its result. Data can change
at every yield. Search queries, index backfills and vector searches are written this way.
"""

from __future__ import annotations

from collections.abc import Generator

type Work[T] = Generator[None, None, T]


def finish[T](work: Work[T]) -> T:
    """Run all remaining steps without a pause, and return the result."""
    try:
        while True:
            next(work)
    except StopIteration as stop:
        result: T = stop.value
        return result
