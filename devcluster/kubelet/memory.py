"""Enforce memory limits by killing containers that exceed them.

The RSS of a container's processes is summed every 100 ms. That sum counts pages shared after fork twice, so
PSS decides before a kill. PSS is too expensive for every check. Unlike a cgroup, this lets a program exceed
its limit between two checks.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import Final

from devcluster.kubelet.process import ContainerProcess

INTERVAL_S: Final = 0.1
TREE_EVERY: Final = 5  # Checks between two searches for child processes.
PAGE: Final = os.sysconf("SC_PAGE_SIZE")


class MemoryWatch:
    """The containers that have a memory limit."""

    def __init__(self) -> None:
        self._watched: dict[ContainerProcess, tuple[int, Callable[[int], None], list[int]]] = {}
        self._turn = 0

    def add(self, process: ContainerProcess, limit_bytes: int, exceeded: Callable[[int], None]) -> None:
        """Call `exceeded(bytes)` when the container's memory passes its limit."""
        self._watched[process] = (limit_bytes, exceeded, [process.pid])

    def resize(self, process: ContainerProcess, limit_bytes: int) -> None:
        """Change the limit of a watched container."""
        if process in self._watched:
            _, exceeded, pids = self._watched[process]
            self._watched[process] = (limit_bytes, exceeded, pids)

    async def run(self) -> None:
        """Check all containers until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            self._turn += 1
            for process, (limit, exceeded, pids) in list(self._watched.items()):
                if not process.is_running:
                    del self._watched[process]
                    continue
                if self._turn % TREE_EVERY == 0:
                    pids[:] = process.tree()
                if sum(map(resident_bytes, pids)) > limit:
                    used = sum(map(proportional_bytes, process.tree()))
                    if used > limit:
                        del self._watched[process]
                        exceeded(used)


def resident_bytes(pid: int) -> int:
    """Return a process's RSS, or 0 if it has exited."""
    try:
        with open(f"/proc/{pid}/statm", "rb", buffering=0) as file:
            return int(file.read(128).split()[1]) * PAGE
    except OSError, IndexError:
        return 0


def proportional_bytes(pid: int) -> int:
    """Return a process's PSS, or its RSS if the kernel does not report PSS."""
    try:
        with open(f"/proc/{pid}/smaps_rollup") as file:
            for line in file:
                if line.startswith("Pss:"):
                    return int(line.split()[1]) * 1024
    except OSError, IndexError:
        pass
    return resident_bytes(pid)
