"""Schedules the background work of all vector stores of one server: insertions and compactions.

Insertions run on a worker thread, one batch at a time and in rotation. An idle builder starts at the next
tick, so that single writes accumulate into batches. Compactions run on the event loop, a few steps in each
tick. The builder refers to stores weakly, so a dropped store needs no deregistration. This module imports no
heavy library.
"""

from __future__ import annotations

import logging
import sys
from abc import abstractmethod
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol
from weakref import ref

from redoubt.interfaces import Effect, RunInThread, ThreadJob

log = logging.getLogger("redoubt")

# The pause after a failed batch. The usual cause is a lack of memory.
RETRY_MS: Final = 10_000
# How often work that waits for the memory budget asks again.
MEMORY_POLL_MS: Final = 100
# The copies of one batch, and the temporary memory of faiss.
JOB_BYTES: Final = 4 << 20
# These steps of a compaction take less than a millisecond.
STEPS_PER_TICK: Final = 3


class Budget(Protocol):
    """The part of `redoubt.hooks.memory.MemoryBudget` that vectors use."""

    def available_bytes(self) -> int: ...

    def spare_bytes(self) -> int: ...

    def require(self, size_bytes: int, work: str) -> None: ...

    def reserve(self, size_bytes: int) -> None: ...


class NoLimit:
    """The budget of a store outside a server."""

    def available_bytes(self) -> int:
        return sys.maxsize

    def spare_bytes(self) -> int:
        return sys.maxsize

    def require(self, size_bytes: int, work: str) -> None:
        """Everything fits."""

    def reserve(self, size_bytes: int) -> None:
        """Nothing needs to be withheld."""


class Buildable:
    """The builder's view of a `VectorStore`."""

    __slots__ = ("__weakref__", "builder", "is_compaction_queued", "is_queued", "on_resized")

    def __init__(self) -> None:
        self.builder: GraphBuilder | None = None
        self.on_resized: Callable[[], None] | None = None
        self.is_queued = False
        self.is_compaction_queued = False

    @property
    def budget(self) -> Budget:
        return NoLimit() if self.builder is None else self.builder.budget

    @abstractmethod
    def pending_count(self) -> int:
        """Return the number of vectors that wait for insertion into a graph."""

    @abstractmethod
    def next_job(self, on_done: Callable[[str, int], None]) -> ThreadJob | None:
        """Return a job that inserts some pending vectors, or None if other work must run first."""

    @abstractmethod
    def needs_compaction(self) -> bool:
        """Return whether `compact` has work."""

    @abstractmethod
    def compact(self, steps: int) -> bool:
        """Run up to this many steps of a compaction. Return False if the compaction must wait."""

    def request_building(self) -> None:
        """Join the builder's queues if there is work."""
        if self.builder is None:
            return
        if not self.is_queued and self.pending_count():
            self.is_queued = True
            self.builder.queue.append(ref(self))
        if not self.is_compaction_queued and self.needs_compaction():
            self.is_compaction_queued = True
            self.builder.compactions.append(ref(self))


class GraphBuilder:
    """The queues of the stores that have pending vectors, and of those that have rows to free."""

    def __init__(self, perform: Callable[[Effect], None]) -> None:
        self.perform = perform
        self.budget: Budget = NoLimit()
        self.queue: deque[ref[Buildable]] = deque()
        self.compactions: deque[ref[Buildable]] = deque()
        self.is_busy = False
        self.resume_ms = 0  # when postponed work needs a tick, or 0
        self._retry_ms = 0

    def watch(self, store: Buildable, on_resized: Callable[[], None] | None = None) -> None:
        """Build the store's graphs from now on. Call `on_resized` after each batch, on the event loop."""
        store.builder = self
        store.on_resized = on_resized
        store.request_building()

    def pending_count(self) -> int:
        """Return the number of vectors that wait for insertion, in all stores."""
        return sum(store.pending_count() for entry in self.queue if (store := entry()) is not None)

    def tick(self, now_ms: int) -> None:
        """Continue a compaction, and start the next batch unless one is running."""
        self.resume_ms = 0
        if self.compactions:
            may_continue = self._compact() or len(self.compactions) > 1
            self._resume(now_ms + (1 if may_continue else MEMORY_POLL_MS))
        if self.is_busy or not self.queue:
            return
        if now_ms < self._retry_ms:
            self._resume(self._retry_ms)
        elif self.budget.available_bytes() < JOB_BYTES:
            self._resume(now_ms + MEMORY_POLL_MS)
        else:
            try:
                self._start_job(now_ms)
            except (MemoryError, RuntimeError) as error:
                self._postpone(str(error) or "out of memory", now_ms)

    def hurry_compactions(self) -> bool:
        """Run the steps of a tick now, for writers that wait for memory. Return False if no store can."""
        return any(self._compact() for _ in range(len(self.compactions)))

    def _compact(self) -> bool:
        """Give the next store its turn. Return False if its compaction must wait."""
        if (store := self.compactions.popleft()()) is None:
            return True
        store.is_compaction_queued = False
        has_run = store.compact(STEPS_PER_TICK)
        store.request_building()
        if not store.is_compaction_queued and store.on_resized is not None:
            store.on_resized()
        return has_run

    def _start_job(self, now_ms: int) -> None:
        for _ in range(len(self.queue)):
            entry = self.queue.popleft()
            if (store := entry()) is None:
                continue
            store.is_queued = False
            store.request_building()
            if store.is_queued and (job := store.next_job(partial(self._finish, entry))) is not None:
                self.is_busy = True
                self.budget.reserve(JOB_BYTES)
                self.perform(RunInThread(job))
                return
        if self.queue:
            self._resume(now_ms + 1)

    def _finish(self, entry: ref[Buildable], error: str, now_ms: int) -> None:
        self.is_busy = False
        self.budget.reserve(-JOB_BYTES)
        if error:
            self._postpone(error, now_ms)
        if (store := entry()) is not None:
            store.request_building()
            if store.on_resized is not None:
                store.on_resized()
        self.tick(now_ms)

    def _postpone(self, error: str, now_ms: int) -> None:
        log.warning("Cannot build a vector graph: %s. Searches use brute force until a retry.", error)
        self._retry_ms = now_ms + RETRY_MS
        self._resume(self._retry_ms)

    def _resume(self, when_ms: int) -> None:
        self.resume_ms = min(self.resume_ms or when_ms, when_ms)
