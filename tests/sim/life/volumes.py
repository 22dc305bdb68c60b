"""A world whose volumes have a size. A write that does not fit fails with ENOSPC, and changes no file."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.interfaces import AppendFile, Effect, SaveFile, WriteFile
from redoubt.node import Node
from testbed.simulator.hosts import Host
from testbed.simulator.sockets import CountingProcess, SocketWorld

NO_SPACE: Final = "No space left on device"
UNKNOWN: Final = -1
# The free space of a disk that never fills. Without a number, the operator would assume an older server.
AMPLE_BYTES: Final = 1 << 40


class MountingProcess(CountingProcess):
    """A process that can read the free space of its volume."""

    def disk_free_bytes(self) -> int:
        assert isinstance(self.world, SizedWorld)
        free_bytes = self.world.free_bytes(self.host)
        return AMPLE_BYTES if free_bytes == UNKNOWN else free_bytes


class SizedWorld(SocketWorld):
    """`size_of` returns the size of a host's volume, or `UNKNOWN` for a disk that never fills."""

    def __init__(self, seed: int, is_full: bool = False) -> None:
        super().__init__(seed, is_full)
        self.size_of: Callable[[Host], int] = lambda host: UNKNOWN
        self._failed: list[object] = []  # The jobs whose further effects are dropped.

    def create_process(self, host: Host) -> MountingProcess:
        self.processes[host] = process = MountingProcess(self, host)
        return process

    def free_bytes(self, host: Host) -> int:
        if (size := self.size_of(host)) == UNKNOWN:
            return UNKNOWN
        return max(0, size - sum(map(len, (*host.disk.values(), *host.drafts.values()))))

    def _fulfil(self, host: Host, node: Node, effect: Effect) -> None:
        if isinstance(effect, WriteFile) and any(effect.job is one for one in self._failed):
            return
        if isinstance(effect, WriteFile | AppendFile | SaveFile) and not self._fits(host, effect):
            if isinstance(effect, WriteFile):
                self._failed.append(effect.job)
                host.drafts.pop(effect.path, None)
            effect.job.done(NO_SPACE, host.clock.read(self.now_ms))
        else:
            super()._fulfil(host, node, effect)

    def _fits(self, host: Host, effect: WriteFile | AppendFile | SaveFile) -> bool:
        if (free_bytes := self.free_bytes(host)) == UNKNOWN:
            return True
        effect.chunks = list(effect.chunks)
        return sum(map(len, effect.chunks)) <= free_bytes
