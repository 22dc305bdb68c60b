"""Reports why clients wait, and how much time background work takes: INFO waits and its metrics.

The labels are the rows of `redoubt.state.wait_reasons` and the jobs of `redoubt.state.scheduler`.
"""

from __future__ import annotations

from typing import Final

from redoubt.reports import info, metrics
from redoubt.reports.info import Fields
from redoubt.reports.metrics import Sample, counter, gauge
from redoubt.state.server import ServerState
from redoubt.state.wait_reasons import REASONS

WAITING: Final = gauge("redoubt_waiting_clients", "Number of clients that wait now, by cause (label reason).")
WAITED: Final = counter(
    "redoubt_client_wait_seconds_total",
    "Seconds that all clients together have waited, by cause (label reason).",
)
BACKGROUND: Final = counter(
    "redoubt_background_seconds_total",
    "Seconds of the event loop that background work has taken (label work).",
)


def fields(state: ServerState) -> Fields:
    """Return one field for each reason and for each job."""
    found: Fields = []
    for reason in REASONS:
        time = state.holds.times[reason.index]
        found.append((f"wait_{reason.name}", f"clients={time.clients},ms={time.total_ms(state.now_ms)}"))
    for job in state.scheduler.jobs:
        found.append(
            (f"background_{job.name}", f"backlog={job.backlog.name.lower()},ms={job.used_us // 1000}")
        )
    return found


def samples(state: ServerState) -> list[Sample]:
    """Collect all counters from the start, because `rate` misses the first increase of a new series."""
    times = [(f'reason="{reason.name}"', state.holds.times[reason.index]) for reason in REASONS]
    return [
        *[WAITING.sample(time.clients, label) for label, time in times if time.clients],
        *[WAITED.sample(time.total_ms(state.now_ms) / 1000, label) for label, time in times],
        *[BACKGROUND.sample(job.used_us / 1e6, f'work="{job.name}"') for job in state.scheduler.jobs],
    ]


info.register("waits", fields)
metrics.register(samples, [WAITING, WAITED, BACKGROUND])
