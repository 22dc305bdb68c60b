"""Shares the event loop's time between the clients and all background work.

A component registers a function that works for one time slice (`redoubt.data.time_slice`) and returns its
backlog. The component wakes the job when there is work, and the job sleeps again when it reports none. The
node calls `run` at each tick, and asks for early ticks while any job is awake.

In each round, a job gets at least one slice. It gets further slices up to its share of the time that has
passed since the previous round. A job therefore keeps up with any number of clients, which a fixed amount of
work per round would not. Without clients, the rounds follow each other at once.

Decision 0048 gives the reasons.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Final

from redoubt.data.time_slice import SLICE_US, TimeSlice
from redoubt.statistics.counters import Statistics
from redoubt.statistics.faults import Faults

# The most time that all jobs together take from clients at once.
ROUND_US_MAX: Final = 8_000
# The pause between two rounds, for work that can wait or has to.
PAUSE_MS: Final = 1


class Backlog(Enum):
    """The work that a job has left. The value is the job's time as a percentage of the clients' time."""

    NONE = 0
    # The job waits for a disk or a peer, and is asked again after the pause.
    STALLED = 1
    # The work costs nothing while it waits, so active clients get a pause after each round.
    SMALL = 25
    # Some clients wait for the result.
    AWAITED = 50
    # The work holds memory, and clients add to the work.
    GROWING = 100
    # Writes have outrun the job, or are held until it ends.
    CRITICAL = 400


class BackgroundJob:
    """One kind of background work."""

    def __init__(self, name: str, run_slice: Callable[[], Backlog]) -> None:
        self.name = name  # in INFO and in metrics
        self.run_slice = run_slice
        self.backlog = Backlog.NONE
        self.is_awake = False
        self.used_us = 0

    def percent(self) -> int:
        """Return the job's share of the time. Reading `Enum.value` costs more than an idle job."""
        return 0 if self.backlog is Backlog.NONE else self.backlog.value


class Scheduler:
    """The background jobs of one server."""

    def __init__(self, statistics: Statistics, faults: Faults) -> None:
        self.jobs: list[BackgroundJob] = []
        self.due_ms = 0  # the time of the next round, or 0 while all jobs sleep
        self._statistics = statistics
        self._faults = faults
        self._commands = 0  # the command count at the previous round
        self._ended_us = 0

    def register(self, name: str, run_slice: Callable[[], Backlog]) -> BackgroundJob:
        """Add a sleeping job. Jobs run in the order of their registration."""
        job = BackgroundJob(name, run_slice)
        self.jobs.append(job)
        return job

    def wake(self, job: BackgroundJob, now_ms: int) -> None:
        """Run a job from the next round on."""
        if not job.is_awake:
            job.is_awake = True
            self.due_ms = now_ms

    def run(self, now_ms: int, clock_us: Callable[[], int]) -> None:
        """Run one round."""
        others_us = clock_us() - self._ended_us
        total_percent = sum([job.percent() for job in self.jobs if job.is_awake])
        others_us = min(others_us, ROUND_US_MAX * 100 // max(total_percent, 1))
        self.due_ms = 0
        for job in self.jobs:
            if job.is_awake:
                self._run_job(job, TimeSlice(clock_us), others_us * job.percent() // 100)
        self._ended_us = clock_us()
        has_clients = self._statistics.commands_processed != self._commands
        self._commands = self._statistics.commands_processed
        for job in self.jobs:
            if job.is_awake and self.due_ms != now_ms:
                pauses = job.backlog is Backlog.STALLED or (job.backlog is Backlog.SMALL and has_clients)
                self.due_ms = now_ms + PAUSE_MS if pauses else now_ms

    def _run_job(self, job: BackgroundJob, turn: TimeSlice, share_us: int) -> None:
        """Run a job's slices. After an internal error, the job sleeps until its owner's next tick."""
        used_us = 0
        while True:
            job.is_awake = False
            try:
                job.backlog = job.run_slice()
            except Exception:
                job.backlog = Backlog.NONE
                self._faults.report(f"running the background job {job.name}")
            before_us, used_us = used_us, turn.used_us()
            has_time = before_us < used_us < share_us - SLICE_US // 2  # The clock stands still in unit tests.
            if not has_time or job.backlog is Backlog.NONE or job.backlog is Backlog.STALLED:
                break
        job.used_us += used_us
        if job.backlog is not Backlog.NONE:
            job.is_awake = True


def sooner(first_ms: int, second_ms: int) -> int:
    """Return the earlier of two times at which a tick is due. 0 means that no tick is due."""
    return second_ms if second_ms > 0 and (second_ms < first_ms or first_ms <= 0) else first_ms
