"""Runs pausable computations in time slices, and applies their timeouts.

Jobs take turns, one time slice each, and clients are served between two slices. A simulation has no running
clock, so the number of steps also ends a slice.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Generic, TypeVar

from redoubt.resp.replies import CommandError, ErrorReply
from redoubt.state.server import ServerState, Session, Waiter

if TYPE_CHECKING:
    from redoubt.data.work import Work

log = logging.getLogger("redoubt")
T = TypeVar("T")

# With one more step of 0.2 ms, another client waits for less than a millisecond.
SLICE_US: Final = 500
STEPS_PER_SLICE: Final = 256
TIMED_OUT: Final = b"Timeout limit was reached"
INTERNAL_ERROR: Final = ErrorReply(b"ERR the search command failed unexpectedly. See the server log")


class Job(Generic[T]):
    """A computation, and the callback for its result or its error."""

    def __init__(self, work: Work[T], on_done: Callable[[T | ErrorReply], None]) -> None:
        self.work = work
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


class Scheduler:
    """The unfinished jobs of one server."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.clock_us = state.latency.clock_us
        self._turns: deque[Callable[[], bool]] = deque()

    def spawn(self, work: Work[T], on_done: Callable[[T | ErrorReply], None]) -> Job[T]:
        """Start a job in a later time slice."""
        job = Job(work, on_done)
        self._turns.append(lambda: self._take_turn(job))
        self.state.search.is_behind = True
        return job

    def run_slice(self) -> None:
        """Give the next jobs one time slice."""
        until_us = self.clock_us() + SLICE_US
        for _ in range(len(self._turns)):
            take_turn = self._turns.popleft()
            if not take_turn():
                self._turns.append(take_turn)
            if self.clock_us() >= until_us:
                break
        self.state.search.is_behind = bool(self._turns)

    def advance(self, work: Work[object]) -> None:
        """Run a computation for one time slice. Raise StopIteration with its result when it ends."""
        until_us = self.clock_us() + SLICE_US
        for _ in range(STEPS_PER_SLICE):
            next(work)
            if self.clock_us() >= until_us:
                return

    def steady_ms(self) -> int:
        """Read a clock that also advances inside a transaction or a script."""
        return self.clock_us() // 1000 or self.state.now_ms

    def _take_turn(self, job: Job[T]) -> bool:
        """Advance a job, and return whether the job has ended."""
        if job.is_done:
            return True
        result: T | ErrorReply
        try:
            self.advance(job.work)
            return False
        except StopIteration as stop:
            result = stop.value
        except CommandError as error:
            result = ErrorReply(error.text)
        except Exception:
            log.exception("A search job raised an exception")
            result = INTERNAL_ERROR
        job.is_done = True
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
