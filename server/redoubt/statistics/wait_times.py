"""Adds up how long clients wait for one reason, including the waits that have not ended.

The total grows by the number of waiting clients in each millisecond, so a session needs no timestamp.
"""

from __future__ import annotations


class WaitTime:
    """The clients that wait now, and the time that all clients have waited."""

    def __init__(self) -> None:
        self.clients = 0
        self._total_ms = 0
        self._counted_ms = 0

    def count(self, change: int, now_ms: int) -> None:
        """Add or remove waiting clients."""
        if now_ms > self._counted_ms:  # The time of a busy script is older than that of other clients.
            self._total_ms += self.clients * (now_ms - self._counted_ms)
            self._counted_ms = now_ms
        self.clients += change

    def total_ms(self, now_ms: int) -> int:
        self.count(0, now_ms)
        return self._total_ms
