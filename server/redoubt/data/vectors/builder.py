"""Schedules the graph building of all vector stores of one server, one batch at a time and in rotation.

An idle builder starts at the next tick, so that single writes accumulate into batches. The builder refers to
stores weakly, so a dropped store needs no deregistration. This module imports no heavy library.
"""

from __future__ import annotations

import logging
from abc import abstractmethod
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final
from weakref import ref

from redoubt.interfaces import Effect, RunInThread, ThreadJob

log = logging.getLogger("redoubt")

# The pause after a failed batch. The usual cause is a lack of memory.
RETRY_MS: Final = 10_000


class Buildable:
    """The builder's view of a `VectorStore`."""

    __slots__ = ("__weakref__", "builder", "is_queued", "on_resized")

    def __init__(self) -> None:
        self.builder: GraphBuilder | None = None
        self.on_resized: Callable[[], None] | None = None
        self.is_queued = False

    @abstractmethod
    def pending_count(self) -> int:
        """Return the number of vectors that wait for insertion into a graph."""

    @abstractmethod
    def next_job(self, on_done: Callable[[str, int], None]) -> ThreadJob | None:
        """Return a job that inserts some pending vectors, or None if a waiting query must run first."""

    def request_building(self) -> None:
        """Join the builder's queue if vectors are pending."""
        if self.builder is not None and not self.is_queued and self.pending_count():
            self.is_queued = True
            self.builder.queue.append(ref(self))


class GraphBuilder:
    """The queue of stores that have pending vectors."""

    def __init__(self, perform: Callable[[Effect], None]) -> None:
        self.perform = perform
        self.queue: deque[ref[Buildable]] = deque()
        self.is_busy = False
        self.resume_ms = 0  # when postponed work needs a tick, or 0

    def watch(self, store: Buildable, on_resized: Callable[[], None] | None = None) -> None:
        """Build the store's graphs from now on. Call `on_resized` after each batch, on the event loop."""
        store.builder = self
        store.on_resized = on_resized
        store.request_building()

    def pending_count(self) -> int:
        """Return the number of vectors that wait for insertion, in all stores."""
        return sum(store.pending_count() for entry in self.queue if (store := entry()) is not None)

    def tick(self, now_ms: int) -> None:
        """Start the next batch, unless one is running."""
        if self.is_busy or now_ms < self.resume_ms:
            return
        self.resume_ms = 0
        for _ in range(len(self.queue)):
            entry = self.queue.popleft()
            if (store := entry()) is None:
                continue
            store.is_queued = False
            store.request_building()
            if store.is_queued and (job := store.next_job(partial(self._finish, entry))) is not None:
                self.is_busy = True
                self.perform(RunInThread(job))
                return
        if self.queue:
            self.resume_ms = now_ms + 1

    def _finish(self, entry: ref[Buildable], error: str, now_ms: int) -> None:
        self.is_busy = False
        if error:
            log.warning("Cannot build a vector graph: %s. Searches use brute force until a retry.", error)
            self.resume_ms = now_ms + RETRY_MS
        if (store := entry()) is not None and store.on_resized is not None:
            store.on_resized()
        self.tick(now_ms)
