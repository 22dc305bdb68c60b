"""The memory budget: what work may still allocate before the process reaches its hard limit.

`maxmemory` limits the dataset. Everything else shares the memory between the dataset and the hard limit:
snapshots, replication buffers, clients, replies, scripts, queries and graph rebuilds. The budget compares the
limit with the real memory of the process, so work reports only what it is about to allocate, and never what
it has allocated. Without a hard limit, everything fits.

`redoubt.maintenance.memory` implements the budget. Decision 0042 gives the design.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.resp.replies import CommandError, ErrorReply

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
    """The refusal of work that does not fit in the memory limit."""


class AtomicUnit:
    """The running transaction or script. `redoubt.dispatch.atomic_unit` has the rules."""

    def __init__(self) -> None:
        self.is_running = False
        self.has_written = False
        # Whether maxmemory was exceeded at the start of a transaction that contains a script.
        self.began_full = False
        # Whether the budget has refused anything since the latest command began.
        self.was_refused = False
        # The error that has ended the unit.
        self.failure: ErrorReply | None = None
        # The real memory at which a replica abandons the unit. 0 until a kill is imminent.
        self.replay_bytes_max = 0

    def end(self) -> None:
        self.is_running = self.has_written = self.began_full = False
        self.failure = None
        self.replay_bytes_max = 0


@mypyc_attr(allow_interpreted_subclasses=True)
class MemoryHolder:
    """A component with memory outside the dataset that it can give up."""

    def held_bytes(self) -> int:
        """Return the memory that `shed` could free."""
        raise AssertionError

    def shed(self, wanted_bytes: int) -> None:
        """Free about `wanted_bytes`, or all that is held. A command may be waiting for the memory."""
        raise AssertionError

    def trim(self, wanted_bytes: int) -> None:
        """Like `shed`, for memory that nobody is using. Any command may take such memory, even a read."""


@mypyc_attr(allow_interpreted_subclasses=True)
class MemoryBudget:
    """The budget as its users see it. The defaults describe a server without a hard limit."""

    def __init__(self) -> None:
        self.limit_bytes = 0
        # The total of `reserve`: memory that is promised but not yet allocated.
        self.reserved_bytes = 0
        self.holders: list[list[MemoryHolder]] = [[] for _ in range(SHED_BUFFERS + 1)]
        self.unit = AtomicUnit()
        # The latest measurement, and the highest.
        self.real_bytes = 0
        self.peak_bytes = 0
        # Input and growth count down from this amount. The caller that takes it below 0 must call `check`.
        self.unmeasured_bytes_left = UNLIMITED_BYTES
        # Whether the budget was used up at the latest measurement.
        self.is_tight = False
        # Whether real memory was so close to the limit that even small allocations are refused.
        self.is_overfull = False
        # Whether a kill was imminent.
        self.is_critical = False
        # Whether writes must wait until memory has been reclaimed.
        self.holds_writes = False
        # A limit of the dataset below maxmemory, or 0. The hard limit of a replica can impose it too.
        self.dataset_limit_bytes = 0
        # The largest dataset that this server could hold, for its master. 0 if unknown or unlimited.
        self.capacity_bytes = 0
        # Whether the allocator may refuse the running work. See `redoubt.data.native.memory.heap`.
        self.guard_state = UNGUARDED
        self.unstored_values: list[object] = []  # See `compact_with`.

    def note(self, size_bytes: int) -> None:
        """Account for input or output between two commands, and measure if enough has accumulated."""
        self.unmeasured_bytes_left -= size_bytes
        if self.unmeasured_bytes_left < 0:
            self.check()

    def check(self) -> None:
        """Measure real memory and act on it. Values may move, so this must run between commands."""
        self.unmeasured_bytes_left = UNLIMITED_BYTES

    def make_way(self) -> None:
        """Like `check`, for writes that cannot be postponed. This blocks while writes must wait."""

    def before_replay(self, size_bytes: int) -> None:
        """Account for writes that can neither be refused nor postponed, and block while writes must wait."""
        self.unmeasured_bytes_left -= size_bytes
        if self.unmeasured_bytes_left < 0:
            self.make_way()

    def exhausted_container_bytes(self) -> int:
        """Return the container's limit if the kernel is about to enforce that limit, and otherwise 0."""
        return 0

    def prepare_retry(self, attempts: int, must_finish: bool) -> bool:
        """Make room for work that the guard has stopped. Return False if nothing more can be freed.

        Call `update_guard` after the last attempt, because work that `must_finish` gets a higher ceiling.
        """
        return False

    def update_guard(self) -> None:
        """Set the guard to the level of ordinary commands."""

    def apply_dataset_limit(self) -> None:
        """Combine this server's limit of the dataset with the capacity of its replicas."""

    def is_exhausted(self) -> bool:
        """Return whether writes wait at the last level, where nothing but deletions can make room."""
        return False

    def pressure(self) -> int:
        """Return NO_PRESSURE, RECLAIMING or LIMITING."""
        return NO_PRESSURE

    def refusal(self, work: str) -> NoRoom:
        """Count and return the error for work that does not fit."""
        raise AssertionError

    def growth_room(self) -> int:
        """Return by how much the dataset can grow now. The result is negative above the level for writes."""
        return UNLIMITED_BYTES

    def hold_refused_write(self) -> bool:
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

    def require_for_reply(self, size_bytes: int) -> None:
        """Like `require_for_command`, for memory that is freed as the client reads."""

    def fits_growth(self, size_bytes: int, writer_id: int = 0) -> bool:
        """Return whether the dataset can grow by this much, if necessary at the cost of other clients."""
        return True

    def stays_loadable(self, size_bytes: int) -> bool:
        """Return whether a restart could load the dataset after this growth.

        Real memory does not show this: copies share their strings, and a new Bloom filter has no pages yet.
        """
        return True

    def compact_with(self, value: object, wanted_bytes: int) -> None:
        """Try to free this much, including the gaps in a new value that no keyspace holds yet."""

    def survives(self, size_bytes: int) -> bool:
        """Return whether the process can allocate this much without a kill becoming imminent."""
        return True

    def can_continue_replay(self) -> bool:
        """Return whether a replica at the critical level may run the next write of a transaction."""
        return True

    def can_begin_unit(self) -> bool:
        """Return whether a small unit that begins to write now has the room to finish."""
        return True

    def fits_next_write(self, size_bytes: int) -> bool:
        """Return whether the running unit has room for another command of this size."""
        return True

    def fits_propagation(self, size_bytes: int) -> bool:
        """Like `fits_next_write`, for a command that stores nothing."""
        return True

    def reserve(self, size_bytes: int) -> None:
        """Withhold memory for work that allocates it later, as in a thread. A negative size returns it."""
        self.reserved_bytes += size_bytes

    def held_bytes(self) -> int:
        """Return the memory that the holders could give up."""
        return sum([holder.held_bytes() for holders in self.holders for holder in holders])

    def add_holder(self, holder: MemoryHolder, order: int) -> None:
        """Register a holder for the life of the server. `order` is a SHED_* constant."""
        self.holders[order].append(holder)


def request_bytes(argv: list[bytes]) -> int:
    """Return the size of a command in the protocol, approximately."""
    size = 0
    for word in argv:
        size += len(word) + WORD_FRAME_BYTES
    return size
