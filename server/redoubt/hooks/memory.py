"""The memory budget: what work may still allocate before the process reaches its hard limit.

`maxmemory` limits the dataset. Everything else shares the memory between the dataset and the hard limit:
snapshots, replication buffers, clients, replies, scripts, queries and graph rebuilds. The budget compares the
limit with the real memory of the process, so work reports only what it is about to allocate, and never what
it has allocated. Without a hard limit, everything fits.

`redoubt.maintenance.memory` implements the budget. Decision 0042 gives the design.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.resp.replies import CommandError

# The available memory without a hard limit.
UNLIMITED_BYTES: Final = 1 << 60
# Smaller work need not ask. The margins below the limit cover it.
UNCHECKED_BYTES: Final = 256 * 1024
# The header and the line endings of an argument.
WORD_FRAME_BYTES: Final = 8

# The order in which holders give up memory. Only then does the server evict keys or refuse writes.
SHED_CACHES: Final = 0  # can be recomputed, so no client notices
SHED_READERS: Final = 1  # cursors and queries, which fail
SHED_BUFFERS: Final = 2  # the backlog and observers, which then need a full sync

# The results of `MemoryBudget.pressure`, which are also the values of a metric.
NO_PRESSURE: Final = 0
RECLAIMING: Final = 1
LIMITING: Final = 2

# Values of `MemoryBudget.guard_state`. They equal those in `redoubt.data.native.memory.heap`.
UNGUARDED: Final = 0
GUARDED: Final = 1
REFUSED: Final = 3


class NoRoom(CommandError):
    """The refusal of work that would fit if `missing_bytes` were freed."""

    def __init__(self, text: bytes, missing_bytes: int) -> None:
        super().__init__(text)
        self.missing_bytes = missing_bytes


@mypyc_attr(allow_interpreted_subclasses=True)
class MemoryHolder:
    """A component with memory outside the dataset that it can give up."""

    def held_bytes(self) -> int:
        """Return the memory that `shed` could free."""
        raise AssertionError

    def shed(self, wanted_bytes: int) -> None:
        """Free about `wanted_bytes`, or all that is held. This runs between commands."""
        raise AssertionError


@mypyc_attr(allow_interpreted_subclasses=True)
class MemoryBudget:
    """The budget as its users see it. The defaults describe a server without a hard limit."""

    def __init__(self) -> None:
        self.limit_bytes = 0
        # The total of `reserve`: memory that is promised but not yet allocated.
        self.reserved_bytes = 0
        self.holders: list[list[MemoryHolder]] = [[] for _ in range(SHED_BUFFERS + 1)]
        # The part of the reservations for the copies that writing this iteration's replies can make.
        self.unwritten_bytes = 0
        # The latest measurement, and the highest.
        self.real_bytes = 0
        self.peak_bytes = 0
        # Input and growth count down from this amount. The caller that takes it below 0 must call `check`.
        self.unmeasured_bytes_left = UNLIMITED_BYTES
        # Whether the budget was used up at the latest measurement.
        self.is_tight = False
        # Whether real memory was so close to the limit that even small allocations are refused.
        self.is_overfull = False
        # Whether writes must wait until memory has been reclaimed.
        self.holds_writes = False
        # A limit of the dataset below maxmemory, or 0. The hard limit of a replica can impose it too.
        self.dataset_limit_bytes = 0
        # The largest dataset that this server could hold, for its master. 0 if unknown or unlimited.
        self.capacity_bytes = 0
        # Whether the allocator may refuse the running work. See `redoubt.data.native.memory.heap`.
        self.guard_state = UNGUARDED

    def note(self, size_bytes: int) -> None:
        """Account for input or output between two commands, and measure if enough has accumulated."""
        self.unmeasured_bytes_left -= size_bytes
        if self.unmeasured_bytes_left < 0:
            self.check()

    def check(self) -> None:
        """Measure real memory and act on it. Values may move, so this must run between commands."""
        self.unmeasured_bytes_left = UNLIMITED_BYTES

    def make_way(self, keep_alive: Callable[[], object] | None) -> bool:
        """Like `check`, for a script, which cannot be postponed. Return whether the script may write.

        This blocks while writes must wait, and calls `keep_alive` between the time slices.
        """
        return True

    def before_replay(self, size_bytes: int) -> None:
        """Account for writes that can neither be refused nor postponed, and block while writes must wait."""
        self.unmeasured_bytes_left -= size_bytes
        if self.unmeasured_bytes_left < 0:
            self.make_way(None)

    def reclaim_now(self) -> None:
        """Reclaim memory for a command that does not fit, and block the server meanwhile."""

    def apply_dataset_limit(self) -> None:
        """Combine this server's limit of the dataset with the capacity of its replicas."""

    def pressure(self) -> int:
        """Return NO_PRESSURE, RECLAIMING or LIMITING."""
        return NO_PRESSURE

    def refusal(self, work: str) -> CommandError:
        """Count and return the error for work that does not fit."""
        raise AssertionError

    def growth_room(self) -> int:
        """Return by how much the dataset can grow now. The result is negative above the level for writes."""
        return UNLIMITED_BYTES

    def growth_refusal(self, size_bytes: int) -> NoRoom:
        """Count and return the error for a write that `fits_growth` has rejected."""
        return NoRoom(self.refusal("the command").text, size_bytes - self.growth_room())

    def shed_for(self, missing_bytes: int, writer_id: int) -> bool:
        """Disconnect other clients if that makes room for a write. Return whether memory is being freed."""
        return False

    def hold_for(self, missing_bytes: int, writer_id: int) -> bool:
        """Make writes wait, and withdraw the refusal of one, if it may fit soon. Return whether they wait."""
        return False

    def available_bytes(self) -> int:
        """Return what work outside the dataset may allocate now. Measuring takes a few microseconds."""
        return UNLIMITED_BYTES

    def spare_bytes(self) -> int:
        """Return the size of the whole budget when the dataset has reached maxmemory.

        This value changes only with the configuration, so long-lived buffers are sized as a share of it.
        """
        return UNLIMITED_BYTES

    def require(self, size_bytes: int, work: str) -> None:
        """Raise an OOM `CommandError` that names the limit and `work`, unless the work fits."""

    def require_for_command(self, size_bytes: int, work: str) -> None:
        """Like `require`, but first block for a compaction if necessary. Not for work in time slices."""

    def require_growth(self, size_bytes: int) -> None:
        """Raise an OOM `CommandError` unless the dataset can grow by this much. Call this before any change.

        The caller must skip the check for replicated and replayed commands, which cannot be refused.
        `Session.require_growth` does that.
        """

    def fits_growth(self, size_bytes: int) -> bool:
        """Return whether `require_growth` would succeed."""
        return True

    def reserve(self, size_bytes: int) -> None:
        """Withhold memory for work that allocates it later, as in a thread. A negative size returns it."""
        self.reserved_bytes += size_bytes

    def expect_output(self, size_bytes: int) -> None:
        """Reserve memory for writing a large reply, until `output_written`."""
        self.unwritten_bytes += size_bytes
        self.reserve(size_bytes)

    def output_written(self) -> None:
        self.reserve(-self.unwritten_bytes)
        self.unwritten_bytes = 0

    def fits_copy(self, size_bytes: int) -> bool:
        """Return whether output of this size may be copied into a socket's buffer."""
        return True

    def add_holder(self, holder: MemoryHolder, order: int) -> None:
        """Register a holder for the life of the server. `order` is a SHED_* constant."""
        self.holders[order].append(holder)


def request_bytes(argv: list[bytes]) -> int:
    """Return the size of a command in the protocol, approximately."""
    size = 0
    for word in argv:
        size += len(word) + WORD_FRAME_BYTES
    return size
