"""A deduplicating work queue of clusters, modelled on the work queues of Kubernetes controllers.

A key that is added ten times is reconciled once. A key that is added during its reconcile is reconciled once
more afterwards. A key is never processed by two workers at once. There are four lanes:

- The master lane is for a report of a serving master. One reconcile saves a master that has lost its
  witnesses, and a shard without a master must wait for that master's lease anyway.
- The fast lane is for a dead server and its failover, when every millisecond is downtime.
- The ordinary lane is for changes and for work in progress. Changes come in bursts, so they settle briefly.
- The routine lane is for periodic reconciles, so that a thousand of them do not delay a change.

A reconcile needs no worker while it reads the servers' state, because a failed zone would otherwise occupy
every worker. The clusters of one namespace never occupy all workers, because a tenant can delay any command.

`Schedule` holds the pure rules, with an explicit clock. `Workqueue` runs the workers.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from sortedcontainers import SortedList

from redoubt_operator.model.names import Key

log = logging.getLogger(__name__)

# Creating a Pod causes four events within a few tens of milliseconds.
SETTLE_S: Final = 0.05
# The backoff after errors is 0.2, 0.4, ... 30 s. The first retry is quick because most errors are conflicts.
BACKOFF_FIRST_S: Final = 0.2
BACKOFF_MAX_S: Final = 30.0
# More doublings would exceed the maximum anyway, and 2 ** 1000 would overflow a float.
BACKOFF_DOUBLINGS_MAX: Final = 8
# An operator manages hundreds or thousands of clusters. More keys than this mean that the watches are broken.
KEYS_MAX: Final = 100_000
# A requeue with at least this delay goes into the routine lane.
ROUTINE_FROM_S: Final = 30.0
# A routine key that has waited this much longer than the ordinary keys goes first, to prevent starvation.
ROUTINE_HANDICAP_S: Final = 120.0
# Reconciles share one CPU. While a fast or ordinary key is being processed, a routine key starts only if
# fewer than this many are running.
ROUTINE_WHILE_BUSY_MAX: Final = 2
# The share of the workers that the clusters of one namespace may occupy.
NAMESPACE_SHARE: Final = 0.75


class Lane(IntEnum):
    """The priority of a key, the highest first."""

    MASTER = 0
    FAST = 1
    ORDINARY = 2
    ROUTINE = 3


URGENT_LANES: Final = (Lane.MASTER, Lane.FAST)


@dataclass(slots=True)
class _Due:
    """When and in which lane a waiting key is due."""

    at_s: float
    order: int
    lane: Lane


class Schedule:
    """Decides which key is processed next and when.

    `now_s` is any monotonic clock.
    """

    def __init__(self, settle_s: float = SETTLE_S, working_per_namespace_max: int = KEYS_MAX) -> None:
        self._working_per_namespace_max = working_per_namespace_max
        self._settle_s = settle_s
        self._order = 0
        self._due: dict[Key, _Due] = {}
        # The due keys of each lane, in processing order.
        self._lanes: list[SortedList[tuple[float, int, Key]]] = [SortedList() for _ in Lane]
        # The keys being processed, each with any request that arrived meanwhile.
        self._working: dict[Key, _Due | None] = {}
        self._working_routine: set[Key] = set()
        # Those of the keys being processed that occupy a worker.
        self.occupying: set[Key] = set()
        self._failures: dict[Key, int] = {}
        self._took_overdue = False

    def __len__(self) -> int:
        return len(self._due)

    def __contains__(self, key: Key) -> bool:
        return key in self._due or key in self._working

    @property
    def working(self) -> int:
        """The number of keys being processed."""
        return len(self._working)

    def ready(self, now_s: float, lanes: Iterable[Lane] = Lane) -> int:
        """Return the number of keys in these lanes that are due and wait for a worker."""
        after_now = (now_s, self._order + 1)
        return sum(self._lanes[lane].bisect_left(after_now) for lane in lanes)

    def add(self, key: Key, now_s: float, *, is_fast: bool = False) -> None:
        """Queue a key after the settle time, or immediately in the fast lane. An earlier due time stays."""
        self._request(
            key, now_s if is_fast else now_s + self._settle_s, Lane.FAST if is_fast else Lane.ORDINARY
        )

    def add_routine(self, key: Key, now_s: float) -> None:
        """Queue a key in the routine lane."""
        self._request(key, now_s + self._settle_s, Lane.ROUTINE)

    def add_at(self, key: Key, at_s: float, lane: Lane = Lane.ORDINARY) -> None:
        """Queue a key for a future time, unless the key is due earlier."""
        self._request(key, at_s, lane)

    def _request(self, key: Key, at_s: float, lane: Lane) -> None:
        in_work = key in self._working
        due = self._working[key] if in_work else self._due.get(key)
        if due is None:
            assert len(self._due) < KEYS_MAX, "the work queue exceeds its maximum number of clusters"
            self._order += 1
            due = _Due(at_s, self._order, lane)
        elif not in_work:
            self._withdraw(key)
        due.at_s = min(due.at_s, at_s)
        due.lane = min(due.lane, lane)
        if in_work:
            self._working[key] = due
        else:
            self._enter(key, due)

    def _enter(self, key: Key, due: _Due) -> None:
        self._due[key] = due
        self._lanes[due.lane].add((due.at_s, due.order, key))

    def _withdraw(self, key: Key) -> None:
        if due := self._due.pop(key, None):
            self._lanes[due.lane].remove((due.at_s, due.order, key))

    def take(self, now_s: float) -> Key | None:
        """Take the next due key: by lane, then by due time, then by order of arrival."""
        for lane in self._open_lanes(now_s):
            key = self._first_with_room(lane)
            if key is not None and self._due[key].at_s <= now_s:
                self._withdraw(key)
                self._working[key] = None
                self.occupying.add(key)
                self._took_overdue = lane is Lane.ROUTINE and self._is_routine_overdue(now_s)
                if lane is Lane.ROUTINE:
                    self._working_routine.add(key)
                return key
        return None

    def occupy(self, key: Key) -> None:
        """Count a key's worker again, unless its reconcile has failed in another task meanwhile."""
        if key in self._working:
            self.occupying.add(key)

    def _first_with_room(self, lane: Lane) -> Key | None:
        """Return the first key of a lane whose namespace may have another worker."""
        working = Counter(key.namespace for key in self.occupying)
        full = {name for name, count in working.items() if count >= self._working_per_namespace_max}
        return next((key for _, _, key in self._lanes[lane] if key.namespace not in full), None)

    def _open_lanes(self, now_s: float) -> tuple[Lane, ...]:
        """Return the lanes from which a key may be taken, in priority order."""
        if not self._is_routine_overdue(now_s):
            return self._lanes_with_room()
        # An overloaded operator never catches up, so the lanes alternate. Otherwise, every change would wait
        # for the whole backlog.
        return tuple(Lane) if self._took_overdue else (*URGENT_LANES, Lane.ROUTINE, Lane.ORDINARY)

    def _is_routine_overdue(self, now_s: float) -> bool:
        *_, ordinary, routine = self._lanes
        ordinary_s = min(ordinary[0][0], now_s) if ordinary else now_s
        return bool(routine and routine[0][0] + ROUTINE_HANDICAP_S < ordinary_s)

    def _lanes_with_room(self) -> tuple[Lane, ...]:
        is_crowded = ROUTINE_WHILE_BUSY_MAX <= len(self._working_routine) < len(self._working)
        return (*URGENT_LANES, Lane.ORDINARY) if is_crowded else tuple(Lane)

    def done(self, key: Key, now_s: float, requeue_after_s: float | None = None) -> None:
        """Release a key after a successful reconcile, and requeue it if requested."""
        self._failures.pop(key, None)
        self._release(key)
        if requeue_after_s is not None:
            lane = Lane.ROUTINE if requeue_after_s >= ROUTINE_FROM_S else Lane.ORDINARY
            self.add_at(key, now_s + requeue_after_s, lane)

    def failed(self, key: Key, now_s: float) -> float:
        """Release a key after an error. Return the backoff in seconds.

        Ordinary requests that arrived meanwhile also wait for the backoff, because watch events must not
        increase the load on a failing API server. A fast request does not wait.
        """
        count = self._failures.get(key, 0)
        self._failures[key] = count + 1
        pause_s = min(BACKOFF_FIRST_S * 2.0 ** min(count, BACKOFF_DOUBLINGS_MAX), BACKOFF_MAX_S)
        self._release(key)
        due = self._due.get(key)
        if due is None or due.lane not in URGENT_LANES:
            self._withdraw(key)
            self.add_at(key, now_s + pause_s)
        return pause_s

    def _release(self, key: Key) -> None:
        asked = self._working.pop(key)
        self._working_routine.discard(key)
        self.occupying.discard(key)
        if asked is not None:
            self._enter(key, asked)

    def next_due_s(self) -> float | None:
        """Return when `take` will next return a key, unless a key is added or released before then."""
        firsts = map(self._first_with_room, self._lanes_with_room())
        return min((self._due[key].at_s for key in firsts if key is not None), default=None)


# Reconciles one key. Returns the requeue delay in seconds, or None for no requeue.
Work = Callable[[Key], Awaitable[float | None]]


class Workqueue:
    """Runs `work` for due keys, while fewer than `workers` keys occupy a worker."""

    def __init__(self, work: Work, workers: int, schedule: Schedule | None = None) -> None:
        self._work = work
        self._workers = workers
        share = max(1, int(workers * NAMESPACE_SHARE))
        self._schedule = Schedule(working_per_namespace_max=share) if schedule is None else schedule
        self._loop = asyncio.get_running_loop()
        self._woken = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def __contains__(self, key: Key) -> bool:
        """Return whether a key is queued or being processed."""
        return key in self._schedule

    @property
    def depth(self) -> int:
        """The number of due keys that wait for a worker."""
        return self._schedule.ready(self._loop.time())

    @property
    def working(self) -> int:
        """The number of keys being processed."""
        return self._schedule.working

    def has_urgent_backlog(self) -> bool:
        """Return whether a key of the master lane or the fast lane waits for a worker."""
        return self._schedule.ready(self._loop.time(), URGENT_LANES) > 0

    def add(self, key: Key, *, is_fast: bool = False) -> None:
        """Queue a reconcile of `key`."""
        self._schedule.add(key, self._loop.time(), is_fast=is_fast)
        self._woken.set()

    def add_in(self, lane: Lane, key: Key, after_s: float = 0.0) -> None:
        """Queue a reconcile of `key` in a lane."""
        self._schedule.add_at(key, self._loop.time() + after_s, lane)
        self._woken.set()

    def add_routine(self, key: Key) -> None:
        """Queue a reconcile of `key` at the lowest priority."""
        self._schedule.add_routine(key, self._loop.time())
        self._woken.set()

    @contextmanager
    def without_worker(self, key: Key) -> Iterator[None]:
        """Lend the worker of a running reconcile to other keys.

        The reconcile then continues at once, even above the limit, so that its observation does not age.
        """
        self._schedule.occupying.discard(key)
        self._woken.set()
        try:
            yield
        finally:
            self._schedule.occupy(key)

    def start(self) -> None:
        """Start the reconciles, which run until `stop`."""
        assert self._task is None, "the queue is already running"
        self._task = asyncio.create_task(self._run(), name="workqueue")

    async def stop(self) -> None:
        """Cancel the running reconciles, and wait for them to end."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
            self._task = None

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as reconciles:
            while True:
                if len(self._schedule.occupying) >= self._workers:
                    await self._wait(None)
                elif (key := self._schedule.take(self._loop.time())) is None:
                    await self._wait(self._schedule.next_due_s())
                else:
                    reconciles.create_task(self._reconcile(key), name=f"reconcile-{key}")

    async def _wait(self, until_s: float | None) -> None:
        self._woken.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout_at(until_s):
                await self._woken.wait()

    async def _reconcile(self, key: Key) -> None:
        try:
            requeue_after_s = await self._work(key)
        except asyncio.CancelledError:
            raise
        except Exception as error:  # A failed reconcile must not end the operator.
            pause_s = self._schedule.failed(key, self._loop.time())
            log.exception(
                "Reconcile failed",
                extra={"cluster": str(key), "error": str(error), "retry_in_s": round(pause_s, 1)},
            )
        else:
            self._schedule.done(key, self._loop.time(), requeue_after_s)
        self._woken.set()
