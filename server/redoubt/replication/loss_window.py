"""Measure the writes that a failover has left behind, and compare them with the normal window.

Asynchronous replication cannot avoid two losses. A partitioned master accepts writes until it notices the
partition. A master that loses power has writes in its files that were still on their way to the replicas.
The operator lets neither delay maintenance. Every larger loss needs a person.
"""

from __future__ import annotations

from typing import Final

from redoubt.replication.history import History, Point, Verdict

# A partitioned master stops accepting writes after one node timeout.
WINDOW_NODE_TIMEOUTS: Final = 2
SAMPLES_MAX: Final = 1_000  # One for each tick. This shortens the window only for very long node timeouts.
# Writes from a file or from another master have no times. They count as in transit only if
# `unreplicated_write.py` knows no older write, and if they fit into the buffers of a link.
IN_FLIGHT_BYTES_MAX: Final = 1 << 20


class LossWindow:
    """The offsets of this server's last seconds of writes."""

    def __init__(self) -> None:
        self._samples: list[tuple[int, int]] = []  # A time, and the end of the last write before it.
        self._written_offset = 0

    def tick(self, written_offset: int, node_timeout_ms: int, now_ms: int) -> None:
        """Move the window, which ends at the last write."""
        if written_offset == self._written_offset:
            return
        samples, start_ms = self._samples, now_ms - WINDOW_NODE_TIMEOUTS * node_timeout_ms
        samples.append((now_ms, min(self._written_offset, written_offset)))
        self._written_offset = written_offset
        while samples[0][0] < start_ms or len(samples) > SAMPLES_MAX:
            del samples[0]

    def written_by(self, at_ms: int) -> int:
        """Return the end of the last write before a recent time."""
        for sampled_ms, offset_before in self._samples:
            if sampled_ms > at_ms:
                return offset_before
        return self._written_offset

    def covers(self, own: History, offered: History, own_offset: int) -> bool:
        """Return whether a dataset has every write before the window. Own writes begin at `own_offset`."""
        if not self._samples:
            return False
        return offered.judge(own.locate(max(self._samples[0][1], own_offset))) is Verdict.CONTAINS


def missing_bytes(offered: History, write: Point) -> int:
    """Return how far a dataset ends before a write, or 0 if the dataset has never had that stream."""
    ends = [one.offset for one in offered.ends if one.stream == write.stream]
    return max(0, write.offset - max(ends)) if ends else 0
