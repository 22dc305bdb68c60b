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

# The available memory without a hard limit.
UNLIMITED_BYTES: Final = 1 << 60
# Smaller work need not ask. The margins below the limit cover it.
UNCHECKED_BYTES: Final = 256 * 1024

# The order in which holders give up memory. Only then does the server evict keys or refuse writes.
SHED_CACHES: Final = 0  # can be recomputed, so no client notices
SHED_READERS: Final = 1  # cursors and queries, which fail
SHED_BUFFERS: Final = 2  # the backlog and observers, which then need a full sync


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

    def require_growth(self, size_bytes: int) -> None:
        """Raise an OOM `CommandError` unless the dataset can grow by this much. Call this before any change.

        The caller must skip the check for replicated and replayed commands, which cannot be refused.
        `Session.require_growth` does that.
        """

    def reserve(self, size_bytes: int) -> None:
        """Withhold memory for work that allocates it later, as in a thread. A negative size returns it."""
        self.reserved_bytes += size_bytes

    def add_holder(self, holder: MemoryHolder, order: int) -> None:
        """Register a holder for the life of the server. `order` is a SHED_* constant."""
        self.holders[order].append(holder)
