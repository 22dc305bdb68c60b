"""Implements the memory budget by comparing the real memory of the process with its hard limit."""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.hooks.memory import UNCHECKED_BYTES, UNLIMITED_BYTES, MemoryBudget
from redoubt.maintenance.memory.levels import Levels
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.state.server import ServerState


class Governor(MemoryBudget):
    """The memory budget of one server."""

    def __init__(self, state: ServerState) -> None:
        super().__init__()
        self.state = state
        self.levels = Levels(0)
        state.config.on_change("memory-limit", self.follow_limit)
        self.follow_limit()

    def follow_limit(self) -> str:
        """Adopt the lower of the directive and the cgroup's limit."""
        limits = [self.state.config.memory_limit, self.state.process.container_limit_bytes()]
        self.limit_bytes = min([limit for limit in limits if limit], default=0)
        self.levels = Levels(self.limit_bytes)
        return ""

    def available_bytes(self) -> int:
        if not self.limit_bytes:
            return UNLIMITED_BYTES
        return max(0, self.levels.work - self.state.process.unreclaimable_bytes() - self.reserved_bytes)

    def spare_bytes(self) -> int:
        if not self.limit_bytes:
            return UNLIMITED_BYTES
        dataset = self.state.config.maxmemory or self.limit_bytes // 2
        return max(self.levels.margin, self.levels.work - dataset - self.state.process.startup_bytes())

    def require(self, size_bytes: int, work: str) -> None:
        if size_bytes > UNCHECKED_BYTES and size_bytes > self.available_bytes():
            raise self.refusal(size_bytes, work)

    def require_growth(self, size_bytes: int) -> None:
        if size_bytes > UNCHECKED_BYTES and size_bytes > self.available_bytes() + self.levels.margin:
            raise self.refusal(size_bytes, "the command")

    def refusal(self, size_bytes: int, work: str) -> CommandError:
        text = f"OOM {work} needs {size_bytes} bytes, which exceeds the memory limit of {self.limit_bytes}"
        return CommandError(text.encode())
