"""The worker threads that fsync files and wait for children. All of them start at startup.

A process limit (`ulimit -u`, or a container's pids limit) also counts threads, and the user's other processes
can exhaust it at any time. A save whose thread could not start would never finish. A server that gets no
thread therefore does not start. Redis starts its background threads early for the same reason (bio.c).
"""

from __future__ import annotations

import logging
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Final

log = logging.getLogger("redoubt")

# One each for AOF fsyncs, finishing a snapshot or rewrite, collapsing huge pages and building vector graphs.
THREADS: Final = 4


class NoThreads(Exception):
    """No worker thread could be started."""


def start_workers(count: int = THREADS) -> ThreadPoolExecutor:
    """Start up to `count` threads. Raise NoThreads if the system allows none."""
    workers = ThreadPoolExecutor(count, "worker")
    started = 0
    release = threading.Event()
    try:
        # The pool starts a thread for each job that finds no idle thread.
        for _ in range(count):
            workers.submit(release.wait)
            started += 1
    except RuntimeError:
        pass
    finally:
        release.set()
    if started == count:
        return workers
    if started == 0:
        raise NoThreads
    log.warning(
        "Started only %d of %d worker threads because the process limit is reached. Increase 'ulimit -u'.",
        started,
        count,
    )
    # A new, smaller pool could fail too, because the kernel counts a joined thread for a little longer.
    workers._max_workers = started
    return workers
