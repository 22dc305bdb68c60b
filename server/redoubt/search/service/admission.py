"""Decides which queries may use the next time slices, and which queries are refused.

If all queries shared the CPU, an overload would make all of them time out. Queries therefore wait in line,
and only the first in line run. The cost of a query is unknown until the query has run, so there are three
lines: for the first time slice, for a few more, and for the rest. The lines take turns, so a short query
passes the long queries.

A line refuses a query if its oldest query has already waited long. The time that a refused query has used
is wasted. When the waste exceeds 5% of all query time, the line before refuses queries too, which wastes
less. Waste is measured in time, because a first slice plans its query and can be as long as five others.

Debt needs no timer, because its clock is the total time of all queries. Refusing a query that has run for 8
ms moves its line's `paid_at_us` 160 ms further ahead of that clock.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Iterator
from typing import Final, Protocol

# For each line, the number of slices after which a query moves on, and how many queries run at once.
LINES: Final = ((1, 1), (16, 1), (sys.maxsize, 2))
# A line is congested for a query when its oldest query has waited for this share of that query's timeout.
CONGESTED_SHARE: Final = 1 / 4
# Queries that have begun hold memory, and dozens of them slow the others with page faults and cache misses.
# For RECOVERY_MS after a congestion, their line therefore accepts only a fraction of the usual wait. Those
# refusals do not prolong the period, because they could sustain themselves under a bearable load.
RECOVERY_MS: Final = 2000
RECOVERY_SHARE: Final = 1 / 8
RECOVERY_WAITING_MIN: Final = 4
# Wasted time is paid off by this multiple of query time.
DEBT_PER_WASTE: Final = 20
# A line can owe this much time before the line before it refuses queries.
DEBT_US_MAX: Final = 256_000


class Query(Protocol):
    """A job that waits in line. A `wait_ms_max` of 0 means that the query is never refused."""

    is_done: bool
    slices: int
    used_us: int
    queued_ms: int
    waited_ms: int
    wait_ms_max: int


class Line[Q: Query]:
    """The queries that have used a similar number of slices."""

    def __init__(self, slices_max: int, running_max: int) -> None:
        self.slices_max = slices_max
        self.running_max = running_max
        self.running: deque[Q] = deque()
        self.waiting: deque[Q] = deque()
        self.turns_to_skip = 0
        self.paid_at_us = 0  # the total query time at which the debt is paid
        self.recovered_at_ms = 0
        self.congested_wait_ms = 0  # the wait that began the recovery

    def is_congested(self, query: Q, now_ms: int) -> bool:
        """Return whether the oldest waiting query predicts too long a wait for this query's timeout."""
        while self.waiting and self.waiting[0].is_done:
            self.waiting.popleft()
        waited_ms = now_ms - self.waiting[0].queued_ms if self.waiting else 0
        limit_ms = CONGESTED_SHARE * query.wait_ms_max
        if 0 < limit_ms < waited_ms:
            self.recovered_at_ms, self.congested_wait_ms = now_ms + RECOVERY_MS, waited_ms
            return True
        # A congestion for another query's short timeout does not concern this query.
        is_recovering = now_ms < self.recovered_at_ms and 0 < limit_ms < self.congested_wait_ms
        holds_memory = len(self.waiting) >= RECOVERY_WAITING_MIN and self.waiting[0].slices > 0
        return is_recovering and holds_memory and RECOVERY_SHARE * limit_ms < waited_ms

    def next_query(self, now_ms: int) -> Q | None:
        """Remove and return the query whose turn it is.

        The caller appends the query to `running` again if the query stays in this line.
        """
        while self.waiting and len(self.running) < self.running_max:
            query = self.waiting.popleft()
            if not query.is_done:
                query.waited_ms += now_ms - query.queued_ms
                self.running.append(query)
        return self.running.popleft() if self.running else None


class Admission[Q: Query]:
    """The lines of one server."""

    def __init__(self) -> None:
        self.lines = [Line[Q](*limits) for limits in LINES]
        self._used_us = 0

    def __len__(self) -> int:
        return sum([len(line.running) + len(line.waiting) for line in self.lines])

    def __iter__(self) -> Iterator[Q]:
        return (query for line in self.lines for queue in (line.running, line.waiting) for query in queue)

    def begun_count(self) -> int:
        """Return the number of queries that have run, and therefore hold memory."""
        return len(self) - len(self.lines[0].waiting)

    def count_slice(self, query: Q, used_us: int) -> None:
        """Charge a time slice to a query. The same time pays off the debt of every line."""
        query.slices += 1
        query.used_us += used_us
        self._used_us += used_us

    def is_open(self, query: Q, now_ms: int) -> bool:
        """Return whether a query may have its next slices. A refusal adds its wasted time to the debt."""
        own, *following = [line for line in self.lines if query.slices < line.slices_max]
        if own.is_congested(query, now_ms) or self._is_closed(following, query, now_ms):
            own.paid_at_us = max(own.paid_at_us, self._used_us) + DEBT_PER_WASTE * query.used_us
            return False
        return True

    def enter(self, query: Q, now_ms: int) -> bool:
        """Put a query at the end of its line. Return False if the query is refused."""
        if not self.is_open(query, now_ms):
            return False
        query.queued_ms = now_ms
        next(line for line in self.lines if query.slices < line.slices_max).waiting.append(query)
        return True

    def overdue(self, now_ms: int) -> list[Q]:
        """Return the queries that have waited for too long."""
        waiting = (query for line in self.lines for query in line.waiting if not query.is_done)
        return [
            query for query in waiting if 0 < query.wait_ms_max < query.waited_ms + now_ms - query.queued_ms
        ]

    def _is_closed(self, following: list[Line[Q]], query: Q, now_ms: int) -> bool:
        """Return whether a later line would refuse a query, and the lines up to that line are in debt."""
        for line in following:
            if line.paid_at_us - self._used_us <= DEBT_US_MAX:
                return False
            if line.is_congested(query, now_ms):
                return True
        return False
