"""Runs pausable computations in time slices, and applies their timeouts.

Jobs take turns, one time slice each, and clients are served between two slices. Queries first wait for their
`admission`. A simulation has no running clock, so the number of steps also ends a slice. Under a hard memory
limit, each query has a `Footprint`, and the memory budget fails the largest queries before it evicts a key.

A step is the work between two yields. A time slice is a run of steps of one job. A round has one turn for the
jobs without admission, such as indexing and merges, and one for each query that a line may run. A flood of
queries therefore cannot starve the indexing that those queries wait for.

A query's timeout applies twice: to its wait in line (TRYAGAIN), and to its run on the clock of
`Scheduler.running_ms` (a timeout error).
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from contextlib import nullcontext
from typing import TYPE_CHECKING, Any, Final

from redoubt.data.time_slice import SLICE_US, TimeSlice
from redoubt.hooks.memory import UNCHECKED_BYTES, MemoryHolder
from redoubt.resp.replies import CommandError, ErrorReply
from redoubt.search.footprint import QUERY, Footprint
from redoubt.search.service.admission import Admission, Line
from redoubt.state.scheduler import Backlog
from redoubt.state.server import ServerState, Session, Waiter

if TYPE_CHECKING:
    from redoubt.data.work import Work
    from redoubt.statistics.accounts import Account

log = logging.getLogger("redoubt")

STEPS_PER_SLICE: Final = 256
# Queries begin inside their commands until they have used this much of one event-loop iteration.
DIRECT_US_MAX: Final = 2 * SLICE_US
# A line skips turns after an overlong slice. Otherwise long first slices would begin more queries than the
# other lines can finish. The limit keeps a stall of the whole process from counting against one line.
SKIPPED_TURNS_MAX: Final = 4
# Each paused query holds some memory that no check has seen. Only this many may wait on a full server.
QUERIES_WITHOUT_BUDGET_MAX: Final = 8
_SHED: Final = b"OOM the query was stopped to stay within the memory limit of %d bytes"
TIMED_OUT: Final = b"Timeout limit was reached"
OVERLOADED: Final = ErrorReply(
    b"TRYAGAIN Too many search queries are waiting on this server. Retry later, or send fewer queries at once"
)
INTERNAL_ERROR: Final = ErrorReply(b"ERR the search command failed unexpectedly. See the server log")


class Job[T]:
    """A computation, and the callback for its result or its error.

    The callback runs at most once. A cancelled job stays in its queue until the scheduler skips it.
    """

    def __init__(
        self, work: Work[T], on_done: Callable[[T | ErrorReply], None], footprint: Footprint | None
    ) -> None:
        self.work = work
        self.footprint = footprint
        self.on_done = on_done
        self.account: Account | None = None  # pays for the time slices
        self.is_done = False
        self.slices = 0
        self.used_us = 0
        self.queued_ms = 0
        self.waited_ms = 0
        self.wait_ms_max = 0
        self.yielded_us = 0  # the time slices of other queries since this query left the waiting line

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
        self._background = state.scheduler.register("search", self.run_slice)
        self.refusal_count = 0
        self.queries: Admission[Job[Any]] = Admission()
        self._jobs: deque[Job[Any]] = deque()  # those that need no admission
        # The turns of one round. None stands for the jobs without admission.
        self._turns: deque[Line[Job[Any]] | None] = deque([None])
        self._turns += [line for line in self.queries.lines for _ in range(line.running_max)]
        self._direct_us = 0
        self._waited_ms = 0  # of the job that runs now

    def new_footprint(self) -> Footprint | None:
        """Return the footprint for a new query, which needs none without a hard limit."""
        return Footprint(self.state) if self.state.memory.limit_bytes else None

    def spawn[T](
        self, work: Work[T], on_done: Callable[[T | ErrorReply], None], footprint: Footprint | None = None
    ) -> Job[T]:
        """Start a job in a later time slice."""
        job = Job(work, on_done, footprint)
        self._jobs.append(job)
        self.wake()
        return job

    def start[T](self, job: Job[T], wait_ms_max: int) -> None:
        """Run the first time slice of a query now, if the event loop has time, and queue the rest.

        Raise StopIteration with an immediate result, or CommandError.
        """
        job.wait_ms_max = wait_ms_max
        # A direct start must not overtake a query that still waits for its first slice.
        is_first = self._direct_us < DIRECT_US_MAX and not self.queries.lines[0].waiting
        if is_first and (not self.state.search.is_behind or self.queries.is_open(job, self.steady_ms())):
            began_us = self.clock_us()
            try:
                self.advance(job.work, job.footprint)
            finally:
                self._direct_us += self._count_slice(job, began_us)
                # Only a time slice shows that the iteration has ended.
                if self._direct_us >= DIRECT_US_MAX:
                    self.wake()
        if not self.queries.enter(job, self.steady_ms()):
            self.refusal_count += 1
            raise CommandError(OVERLOADED.text)
        self.wake()

    def queue[T](self, job: Job[T], wait_ms_max: int) -> None:
        """Start a query in a later time slice. A refusal also reaches the callback only then."""
        job.wait_ms_max = wait_ms_max
        if not self.queries.enter(job, self.steady_ms()):
            self.refusal_count += 1
            job.work = _refused()
            self._jobs.append(job)
        self.wake()

    def wake(self) -> None:
        """Ask the server's scheduler for time slices."""
        self.state.search.is_behind = True
        self.state.wake(self._background)

    def run_slice(self) -> Backlog:
        """Give the next jobs one time slice."""
        time_slice = TimeSlice(self.clock_us)
        self._direct_us = 0
        turns = len(self._jobs) + len(self.queries)
        while turns and self._next_turn() and not time_slice.is_over():
            turns -= 1
        self.state.search.is_behind = bool(self._jobs or self.queries)
        return Backlog.AWAITED if self.state.search.is_behind else Backlog.NONE

    def refuse_overdue(self) -> None:
        """Answer the queries that have waited for as long as their timeout."""
        for job in self.queries.overdue(self.steady_ms()):
            self._refuse(job)

    def advance(self, work: Work[object], footprint: Footprint | None = None) -> None:
        """Run a computation for one time slice. Raise StopIteration with its result when it ends."""
        time_slice = TimeSlice(self.clock_us)
        with footprint or nullcontext():
            for _ in range(STEPS_PER_SLICE):
                next(work)
                if time_slice.is_over():
                    break
        if footprint is not None:
            footprint.check()
            if len(self._jobs) + self.queries.begun_count() > QUERIES_WITHOUT_BUDGET_MAX:
                self.state.memory.require(UNCHECKED_BYTES + 1, QUERY)

    def held_bytes(self) -> int:
        return sum([size_bytes for size_bytes, _ in self._large_queries()])

    def shed(self, wanted_bytes: int) -> None:
        """Fail the largest queries first, so that few clients see an error."""
        for size_bytes, job in sorted(self._large_queries(), key=lambda pair: -pair[0]):
            if wanted_bytes > 0 and not job.is_done:
                wanted_bytes -= size_bytes
                job.cancel()
                job.on_done(ErrorReply(_SHED % self.state.memory.limit_bytes))

    def steady_ms(self) -> int:
        """Read a clock that also advances inside a transaction or a script."""
        return self.clock_us() // 1000 or self.state.now_ms

    def running_ms(self) -> int:
        """Read a clock that stands still while the current job waits in line, or for its turn."""
        return self.steady_ms() - self._waited_ms

    def _large_queries(self) -> list[tuple[int, Job[Any]]]:
        """Return the size in bytes and the job of each query that is worth stopping for its memory."""
        jobs = [job for job in (*self._jobs, *self.queries) if not job.is_done]
        sizes = [(job.footprint.size_bytes(), job) for job in jobs if job.footprint]
        return [pair for pair in sizes if pair[0] > UNCHECKED_BYTES]

    def _next_turn(self) -> bool:
        """Advance one job of the next line that has any. Return False if there is no job."""
        # These rounds use up all skipped turns, so a line is never skipped in favor of idling.
        for _ in range(len(self._turns) * (SKIPPED_TURNS_MAX + 1)):
            line = self._turns[0]
            self._turns.rotate(-1)
            if line is None and self._jobs:
                job = self._jobs.popleft()
                if not self._take_turn(job):
                    self._jobs.append(job)
                return True
            if line is not None and line.turns_to_skip:
                line.turns_to_skip -= 1
            elif line is not None and (query := line.next_query(self.steady_ms())) is not None:
                self._advance_query(line, query)
                return True
        return False

    def _advance_query(self, line: Line[Job[Any]], job: Job[Any]) -> None:
        """Run one time slice. A query that has used the slices of its line moves on, or is refused."""
        began_us = self.clock_us()
        has_ended = self._take_turn(job)
        overrun_us = max(self._count_slice(job, began_us) - SLICE_US, 0)
        line.turns_to_skip = min(overrun_us // SLICE_US, SKIPPED_TURNS_MAX)
        if has_ended:
            return
        if job.slices < line.slices_max:
            line.running.append(job)
        elif not self.queries.enter(job, self.steady_ms()):
            self._refuse(job)

    def _count_slice(self, job: Job[Any], began_us: int) -> int:
        """Account for the time slice of a query that has just run, and return its duration."""
        used_us = self.clock_us() - began_us
        self.queries.count_slice(job, used_us or SLICE_US)  # a simulation has no running clock
        # If this slice counted toward their timeouts, the queries that run together could all time out.
        for line in self.queries.lines:
            for other in line.running:
                other.yielded_us += used_us
        return used_us

    def _refuse(self, job: Job[Any]) -> None:
        """Answer TRYAGAIN, unless the job has ended.

        An earlier job's callback may have cancelled this job.
        """
        if not job.is_done:
            self.refusal_count += 1
            job.cancel()
            job.on_done(OVERLOADED)

    def _take_turn[T](self, job: Job[T]) -> bool:
        """Advance a job, and return whether the job has ended."""
        if job.is_done:
            return True
        result: T | ErrorReply
        self._waited_ms = job.waited_ms + job.yielded_us // 1000
        began_us = self.clock_us()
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
        finally:
            self._waited_ms = 0
            if job.account is not None:
                job.account.charge_cpu(self.clock_us() - began_us, self.state.now_ms)
        job.cancel()  # after a failed check of its footprint, the computation is only paused
        job.on_done(result)
        return True


def _refused() -> Work[Any]:
    """Fail at the first step, so that a refusal reaches its callback like any other error."""
    yield from ()
    raise CommandError(OVERLOADED.text)


def guarded[T](work: Work[T], check: Callable[[], None]) -> Work[T]:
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
