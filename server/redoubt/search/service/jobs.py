"""Runs pausable computations in time slices, and applies their timeouts.

Jobs take turns, one time slice each, and clients are served between two slices. A simulation has no running
clock, so the number of steps also ends a slice. Under a hard memory limit, each query has a `Footprint`, and
the memory budget fails the largest queries before it evicts a key.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from contextlib import nullcontext
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from redoubt.hooks.memory import UNCHECKED_BYTES, MemoryHolder
from redoubt.resp.replies import CommandError, ErrorReply
from redoubt.search.footprint import QUERY, Footprint
from redoubt.state.server import ServerState, Session, Waiter

if TYPE_CHECKING:
    from redoubt.data.work import Work

log = logging.getLogger("redoubt")
T = TypeVar("T")

# With one more step of 0.2 ms, another client waits for less than a millisecond.
SLICE_US: Final = 500
STEPS_PER_SLICE: Final = 256
# Each paused query holds some memory that no check has seen. Only this many may wait on a full server.
QUERIES_WITHOUT_BUDGET_MAX: Final = 8
_SHED: Final = b"OOM the query was stopped to stay within the memory limit of %d bytes"
TIMED_OUT: Final = b"Timeout limit was reached"
INTERNAL_ERROR: Final = ErrorReply(b"ERR the search command failed unexpectedly. See the server log")


class Job(Generic[T]):
    """A computation, and the callback for its result or its error."""

    def __init__(
        self, work: Work[T], on_done: Callable[[T | ErrorReply], None], footprint: Footprint | None
    ) -> None:
        self.work = work
        self.footprint = footprint
        self.on_done = on_done
        self.is_done = False

    def cancel(self) -> None:
        """End the job without calling its callback."""
        self.is_done = True
        self.work.close()


class JobWaiter(Waiter):
    """A client that waits for a job. The job ends with the wait."""

    def __init__(self, cancel: Callable[[], None]) -> None:
        super().__init__(0)
        self.cancel = cancel

    def forget(self, ctx: Session) -> None:
        self.cancel()

    def timed_out(self, ctx: Session) -> ErrorReply:
        return ErrorReply(TIMED_OUT)


class Scheduler(MemoryHolder):
    """The unfinished jobs of one server."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.clock_us = state.latency.clock_us
        self._jobs: deque[Job[Any]] = deque()

    def new_footprint(self) -> Footprint | None:
        """Return the footprint for a new query, which needs none without a hard limit."""
        return Footprint(self.state) if self.state.memory.limit_bytes else None

    def spawn(
        self, work: Work[T], on_done: Callable[[T | ErrorReply], None], footprint: Footprint | None = None
    ) -> Job[T]:
        """Start a job in a later time slice."""
        job = Job(work, on_done, footprint)
        self._jobs.append(job)
        self.state.search.is_behind = True
        return job

    def run_slice(self) -> None:
        """Give the next jobs one time slice."""
        until_us = self.clock_us() + SLICE_US
        for _ in range(len(self._jobs)):
            job = self._jobs.popleft()
            if not self._take_turn(job):
                self._jobs.append(job)
            if self.clock_us() >= until_us:
                break
        self.state.search.is_behind = bool(self._jobs)

    def advance(self, work: Work[object], footprint: Footprint | None = None) -> None:
        """Run a computation for one time slice. Raise StopIteration with its result when it ends."""
        until_us = self.clock_us() + SLICE_US
        with footprint or nullcontext():
            for _ in range(STEPS_PER_SLICE):
                next(work)
                if self.clock_us() >= until_us:
                    break
        if footprint is not None:
            footprint.check()
            if len(self._jobs) > QUERIES_WITHOUT_BUDGET_MAX:
                self.state.memory.require(UNCHECKED_BYTES + 1, QUERY)

    def held_bytes(self) -> int:
        return sum([size_bytes for size_bytes, _ in self._large_queries()])

    def shed(self, wanted_bytes: int) -> None:
        for size_bytes, job in sorted(self._large_queries(), key=lambda pair: -pair[0]):
            if wanted_bytes > 0 and not job.is_done:
                wanted_bytes -= size_bytes
                job.cancel()
                job.on_done(ErrorReply(_SHED % self.state.memory.limit_bytes))

    def steady_ms(self) -> int:
        """Read a clock that also advances inside a transaction or a script."""
        return self.clock_us() // 1000 or self.state.now_ms

    def _large_queries(self) -> list[tuple[int, Job[Any]]]:
        sizes = [(job.footprint.size_bytes(), job) for job in self._jobs if job.footprint and not job.is_done]
        return [pair for pair in sizes if pair[0] > UNCHECKED_BYTES]

    def _take_turn(self, job: Job[T]) -> bool:
        """Advance a job, and return whether the job has ended."""
        if job.is_done:
            return True
        result: T | ErrorReply
        try:
            self.advance(job.work, job.footprint)
            return False
        except StopIteration as stop:
            result = stop.value
        except CommandError as error:
            result = ErrorReply(error.text)
        except Exception:
            log.exception("A search job raised an exception")
            result = INTERNAL_ERROR
        job.cancel()  # after a failed check of its footprint, the computation is only paused
        job.on_done(result)
        return True


def guarded(work: Work[T], check: Callable[[], None]) -> Work[T]:
    """Call `check` after each pause of a computation. `check` raises CommandError to end the computation."""
    try:
        while True:
            yield next(work)
            check()
    except StopIteration as stop:
        result: T = stop.value
        return result
    finally:
        work.close()
