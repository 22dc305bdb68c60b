"""Measures the memory that counts toward a hard limit, and sets up the process for such a limit.

The process's own anonymous memory comes from /proc/self/statm, which is cheap enough to read between
commands. The rest of the cgroup takes ten times as long to read, so that happens once per tick, and when
the socket queues may have changed by much.

Sources: proc(5), getrusage(2).
"""

from __future__ import annotations

import logging
import os
import resource
from typing import TYPE_CHECKING, Final

from redoubt.build import BUILD
from redoubt.data.native.memory import heap
from redoubt.runtime.system.cgroup import Cgroup

if TYPE_CHECKING:
    from redoubt.hooks.memory import MemoryBudget

log = logging.getLogger("redoubt")

PAGE_BYTES: Final = resource.getpagesize()
STATM: Final = "/proc/self/statm"
STATM_BYTES_MAX: Final = 128


def _open_statm() -> int:
    try:
        return os.open(STATM, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return -1


class RealMemory:
    """The memory of this process and of its cgroup."""

    def __init__(self) -> None:
        self.cgroup = Cgroup()
        # The unreclaimable memory of the cgroup beyond this process's own, if the cgroup's limit applies.
        self._others_bytes = 0
        self._counts_cgroup = False
        self._is_governed = False
        self._statm = _open_statm()

    def become_child(self) -> None:
        """Open the files again, because a forked child has closed them and must measure itself."""
        self.cgroup = Cgroup()
        self._statm = _open_statm()

    def resident_set(self) -> tuple[int, int]:
        """Return the RSS and its file-backed part in bytes. Without /proc, return the peak RSS and 0."""
        if self._statm < 0:
            return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024, 0
        pages = os.pread(self._statm, STATM_BYTES_MAX, 0).split()
        return int(pages[1]) * PAGE_BYTES, int(pages[2]) * PAGE_BYTES

    def unreclaimable_bytes(self) -> int:
        return self.resident_and_unreclaimable_bytes()[1]

    def resident_and_unreclaimable_bytes(self) -> tuple[int, int]:
        resident, file_backed = self.resident_set()
        return resident, resident - file_backed + self._others_bytes

    def govern(self, limit_bytes: int, counts_cgroup: bool) -> None:
        """Use the server's own heap while there is a limit, and measure the rest of the cgroup."""
        if (limit_bytes > 0) != self._is_governed:
            self._is_governed = limit_bytes > 0
            if heap.enable(self._is_governed) != self._is_governed and BUILD == "compiled":
                log.warning(
                    "Cannot reserve address space for the heap, so memory cannot be compacted. Remove the "
                    "address space limit ('ulimit -v'), and set vm.overcommit_memory to 1."
                )
        self._counts_cgroup = counts_cgroup
        self.measure_cgroup()

    def charges_sockets(self) -> bool:
        return self._counts_cgroup and self.cgroup.is_version_2

    def measure_cgroup(self) -> None:
        self._others_bytes = 0
        if self._counts_cgroup:
            self._others_bytes = max(self.cgroup.unreclaimable_bytes() - self.unreclaimable_bytes(), 0)

    def guard(self, budget: MemoryBudget, ceiling_bytes: int) -> None:
        is_on = self._is_governed and self._statm >= 0
        heap.guard(
            budget, "guard_state", self._statm, max(ceiling_bytes - self._others_bytes, 1) if is_on else 0
        )
