"""Performs `RunInThread`: runs a job on a worker thread, and reports the result on the event loop.

A forked child has no worker threads, and would inherit a job's data in the middle of a change. The event loop
therefore stops all jobs before it forks.
"""

from __future__ import annotations

import logging
import threading
from typing import Final

from redoubt.interfaces import ThreadJob
from redoubt.runtime.reactor import Reactor

log = logging.getLogger("redoubt")

STOP_POLL_S: Final = 1.0


class ThreadJobs:
    """The jobs whose results are not yet reported."""

    def __init__(self, reactor: Reactor) -> None:
        self.reactor = reactor
        self.running: list[ThreadJob] = []

    def begin(self, job: ThreadJob) -> None:
        returned = threading.Event()
        # Submit now and not in a task, because the event loop may wait for the job before any task runs.
        self.reactor.loop.run_in_executor(None, self._run, job, returned)
        job.wait = returned.wait
        self.running.append(job)

    def stop_all(self) -> None:
        """Interrupt all jobs, and wait until they have returned."""
        for job in self.running:
            while not job.interrupt(STOP_POLL_S):
                log.info("Waiting for a background computation to stop")

    def _run(self, job: ThreadJob, returned: threading.Event) -> None:
        error = ""
        try:
            job.run()
        except MemoryError:
            error = "out of memory"
        except Exception as fault:
            log.exception("Unexpected error in a background computation")
            error = f"internal error ({type(fault).__name__})"
        try:
            self.reactor.loop.call_soon_threadsafe(self._report, job, error)
        finally:
            returned.set()

    def _report(self, job: ThreadJob, error: str) -> None:
        self.running.remove(job)
        job.done(error, self.reactor.begin_iteration())
