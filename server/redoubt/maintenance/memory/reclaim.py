"""One pass that returns unused memory to the system, in time slices and without losing anything.

The cheapest step comes first:

1. Finish freeing deleted data, dropped indexes and Lua's garbage, and return the pages that hold nothing.
2. Compact the heap, if its gaps are worth a walk over all data.
3. Return the pages that the compaction has emptied.
4. While writers wait, free the rows of removed vectors. These no longer count as data, and the graph builder
   frees them only slowly, and not at all during a script.

`redoubt.maintenance.memory.governor` decides when a pass runs, and what follows if the pass is not enough.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.compaction import Compaction
from redoubt.data.keyspace.memory import release_slice
from redoubt.data.native.memory import heap
from redoubt.data.time_slice import TimeSlice
from redoubt.hooks.memory import UNLIMITED_BYTES
from redoubt.maintenance.memory.levels import Levels

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# Ends a slice in a simulation, whose clock stands still.
STEPS_PER_SLICE_MAX: Final = 4096
# The work between two reads of the clock. Returning the pages of one slab takes up to 20 us.
SLABS_RELEASED: Final = 16
SLABS_VISITED: Final = 1024


class Reclaim:
    """A running pass."""

    def __init__(
        self, state: ServerState, clock_us: Callable[[], int], levels: Levels, is_early: bool
    ) -> None:
        """`is_early` means that pressure has cut short the pause after the previous pass."""
        self.state = state
        self.clock_us = clock_us
        self.levels = levels
        self.is_early = is_early
        self.spent_us = 0
        # Set while values move. Clearing it ends the walk early, which returns the gain so far.
        self.is_compacting = False
        # Set while writers or a command wait for the pass.
        self.is_urgent = False
        self._steps = self._all_steps()

    def run_slice(self) -> bool:
        """Work for one time slice. Return whether more remains."""
        time_slice = TimeSlice(self.clock_us)
        moved_before = heap.moved_bytes()
        has_more = time_slice.advance(self._steps, STEPS_PER_SLICE_MAX)
        self.spent_us += time_slice.used_us()
        self.state.statistics.compacted_bytes += heap.moved_bytes() - moved_before
        return has_more

    def _all_steps(self) -> Iterator[None]:
        self.state.scripting.collect_garbage(self.levels.step)
        while self.is_urgent and self.state.search.free_step():
            yield
        yield from release_steps(self.state, self.clock_us)
        yield from self._compact_heap()
        while self.is_urgent and self.state.graph_builder.hurry_compactions():
            yield

    def _compact_heap(self) -> Iterator[None]:
        """Walk over the data once. Without room for all copies, waiting writers need further walks."""
        sparse_bytes_max = UNLIMITED_BYTES
        while True:
            yield from _for_all_slabs(heap.count_slabs, SLABS_VISITED)
            sparse_bytes = heap.sparse_bytes()
            if not self._gain_bytes_min() <= sparse_bytes < sparse_bytes_max:
                return
            yield from self._empty_sparse_slabs()
            if not self.is_urgent:
                return
            sparse_bytes_max = sparse_bytes - self.levels.step // 2

    def _gain_bytes_min(self) -> int:
        """Return the gain that is worth a walk. Without pressure, new values may still fill the gaps."""
        if self.is_urgent or self._taken_bytes() > self.levels.reclaim:
            return self.levels.step
        return UNLIMITED_BYTES if self.is_early else self.levels.margin

    def _taken_bytes(self) -> int:
        return self.state.process.unreclaimable_bytes() + self.state.memory.reserved_bytes

    def _empty_sparse_slabs(self) -> Iterator[None]:
        room_bytes = max(self.levels.units - self._taken_bytes(), 0)
        yield from _for_all_slabs(partial(heap.choose_sparse, room_bytes), SLABS_VISITED)
        self.is_compacting = True
        keyspaces = self.state.keyspaces + self.state.replication.side_keyspaces()
        compaction = Compaction(
            keyspaces, self.state.search.movable_lists() + self.state.memory.unstored_values
        )
        while self.is_compacting and compaction.step():
            yield
        self.is_compacting = False
        yield from _for_all_slabs(heap.reopen_slabs, SLABS_VISITED)
        yield from _for_all_slabs(heap.release_pages, SLABS_RELEASED)


def release_steps(state: ServerState, clock_us: Callable[[], int]) -> Iterator[None]:
    """Free deleted data and return free pages. This moves nothing, so it may run inside a command."""
    while release_slice(state.keyspaces + state.replication.side_keyspaces(), clock_us):
        yield
    while state.process.release_memory_slice():
        yield


def _for_all_slabs(visit: Callable[[int, int], int], count: int) -> Iterator[None]:
    position = visit(0, count)
    while position:
        yield
        position = visit(position, count)
