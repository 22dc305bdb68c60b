"""Reports the progress of a compilation.

`pip -v` shows these lines, and tools/build-wheel selects them by their prefix.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator, Sequence
from typing import Final

PREFIX: Final = "Redoubt build"
INTERVAL_S: Final = 10
_BEGAN: Final = time.monotonic()


def report(text: str) -> None:
    """Print a line with the elapsed time."""
    minutes, seconds = divmod(int(time.monotonic() - _BEGAN), 60)
    sys.stderr.write(f"{PREFIX} [{minutes}:{seconds:02}] {text}\n")
    sys.stderr.flush()


def counted[T](title: str, items: Sequence[T]) -> Iterator[T]:
    """Yield the items, and report the position at intervals."""
    due = 0.0
    for number, item in enumerate(items, 1):
        if time.monotonic() >= due:
            report(f"{title}: {number} of {len(items)}")
            due = time.monotonic() + INTERVAL_S
        yield item
