"""Decides when to return the allocator's free memory to the operating system.

glibc keeps free pages until asked, and releasing them takes 0.1 to 0.3 ms per MB, in time slices. Memory is
therefore released only if the gain is large: promptly after the dataset shrinks, and less urgently after
client buffers shrink or the RSS outgrows the data. Gaps between small values are left alone, because they are
soon reused.

docs/reference/memory.md has the measurements.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.memory import used_memory

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# A release must gain at least this many bytes, and at least this fraction of the peak.
RELEASE_BYTES_MIN: Final = 16 * 1024 * 1024
RELEASE_SHARE_DIVISOR: Final = 8
PERIOD_MS: Final = 5_000
# The pause after a release is this multiple of its duration, which bounds the cost of buffer churn.
PAUSE_FACTOR: Final = 200


class IdleMemory:
    """Tracks the peak memory use since the last release."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.dataset_bytes = 0
        self.buffer_bytes = 0
        self.released_ms = 0
        self.pause_ms = PERIOD_MS
        self.surplus_bytes = 0
        self.measured_ms = 0
        # Whether a release is in progress, and the time that its slices have taken.
        self.is_releasing = False
        self.spent_ms = 0

    def tick(self, now_ms: int, is_shrinking: bool) -> None:
        """Release memory if that is worthwhile. `is_shrinking` means that deletions are still running."""
        dataset = used_memory(self.state.keyspaces)
        buffers = self.state.client_bytes
        self.dataset_bytes = max(self.dataset_bytes, dataset)
        self.buffer_bytes = max(self.buffer_bytes, buffers)
        if self.is_releasing:
            self.release(now_ms, dataset, buffers)
        elif is_worth_releasing(self.dataset_bytes - dataset, self.dataset_bytes):
            # Wait for the deletions to end, but for at most one period.
            if not is_shrinking or now_ms - self.released_ms > PERIOD_MS:
                self.release(now_ms, dataset, buffers)
        elif now_ms - self.released_ms > self.pause_ms and (
            is_worth_releasing(self.buffer_bytes - buffers, self.dataset_bytes + self.buffer_bytes)
            or self.has_surplus_grown(now_ms, dataset + buffers)
        ):
            self.release(now_ms, dataset, buffers)

    def has_surplus_grown(self, now_ms: int, used_bytes: int) -> bool:
        """Return whether unaccounted memory has grown far above its minimum. Checks once per period."""
        if now_ms - self.measured_ms < PERIOD_MS:
            return False
        self.measured_ms = now_ms
        surplus = self.measure_surplus(used_bytes)
        self.surplus_bytes = min(self.surplus_bytes, surplus)
        return is_worth_releasing(surplus - self.surplus_bytes, used_bytes)

    def measure_surplus(self, used_bytes: int) -> int:
        """Return the growth of the RSS that the dataset and the buffers do not explain."""
        process = self.state.process
        return max(process.resident_bytes() - process.startup_bytes() - used_bytes, 0)

    def release(self, now_ms: int, dataset: int, buffers: int) -> None:
        """Run one time slice of a release."""
        process = self.state.process
        if not self.is_releasing:
            self.spent_ms = 0
            self.dataset_bytes = dataset
            self.buffer_bytes = buffers
        begun_ms = process.monotonic_ms()
        self.is_releasing = process.release_memory_slice()
        self.spent_ms += process.monotonic_ms() - begun_ms
        if not self.is_releasing:
            self.pause_ms = max(PERIOD_MS, PAUSE_FACTOR * self.spent_ms)
            self.released_ms = now_ms
            self.surplus_bytes = self.measure_surplus(dataset + buffers)


def is_worth_releasing(gained_bytes: int, total_bytes: int) -> bool:
    """Return whether the gain is large enough, both absolutely and relative to the total."""
    return gained_bytes >= max(RELEASE_BYTES_MIN, total_bytes // RELEASE_SHARE_DIVISOR)
