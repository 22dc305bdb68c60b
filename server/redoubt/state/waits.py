"""The indexes of waiting clients: by reason, by key and by deadline.

Adding or removing a client takes constant time, however many clients are blocked.
`redoubt.clients.holds` and `redoubt.clients.key_waits` maintain them.
"""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Final

from redoubt.state.wait_reasons import REASONS, Reason
from redoubt.statistics.wait_times import WaitTime

# The heap of deadlines is rebuilt when its canceled entries exceed its live entries by this many.
CANCELED_DEADLINES_MAX: Final = 64


class HoldTable[S]:
    """The waiting sessions by reason (see `redoubt.clients.holds`)."""

    def __init__(self) -> None:
        self.active = 0  # the bits of the reasons for which any session waits
        self.times = [WaitTime() for _ in REASONS]
        self._sessions: list[dict[int, S]] = [{} for _ in REASONS]

    def add(self, reason: Reason, session_id: int, ctx: S, now_ms: int) -> None:
        self.times[reason.index].count(1, now_ms)
        self._sessions[reason.index][session_id] = ctx
        self.active |= reason.bit

    def remove(self, reason: Reason, session_id: int, now_ms: int) -> None:
        self.times[reason.index].count(-1, now_ms)
        del self._sessions[reason.index][session_id]
        if not self.times[reason.index].clients:
            self.active &= ~reason.bit

    def sessions(self, reason: Reason) -> list[S]:
        return list(self._sessions[reason.index].values()) if self.active & reason.bit else []


class Place:
    """One client's node in a `WaitQueue`."""

    def __init__(self, queue: WaitQueue, session_id: int) -> None:
        self.queue = queue
        self.session_id = session_id
        self.ahead: Place | None = None
        self.behind: Place | None = None


class WaitQueue:
    """Clients that wait for the same kind of change to one key, oldest first.

    This is a linked list, because finding the first entry of a dictionary skips all removed entries.
    """

    def __init__(self, waits: KeyWaits, name: bytes) -> None:
        self.waits = waits
        self.name = name
        self.first: Place | None = None
        self.last: Place | None = None

    def append(self, session_id: int) -> Place:
        place = Place(self, session_id)
        last = self.last
        if last is None:
            self.first = place
        else:
            last.behind = place
            place.ahead = last
        self.last = place
        return place

    def remove(self, place: Place) -> None:
        ahead, behind = place.ahead, place.behind
        if ahead is None:
            self.first = behind
        else:
            ahead.behind = behind
        if behind is None:
            self.last = ahead
        else:
            behind.ahead = ahead
        place.ahead = place.behind = None


class KeyWaits:
    """The queues of one key, by name."""

    def __init__(self, key: bytes) -> None:
        self.key = key
        self.queues: dict[bytes, WaitQueue] = {}
        self.is_ready = False  # the key is in `Dispatcher.ready_keys`
        self.deletion_count = 0  # the clients that get a reply if the key is deleted


class Deadlines:
    """The timeouts of blocked clients."""

    def __init__(self) -> None:
        self.count = 0
        # A lower bound for all deadlines, or 0. A canceled deadline remains until `take_due` passes it.
        self.earliest_ms = 0
        self._by_deadline: dict[int, dict[int, None]] = {}
        self._heap: list[int] = []

    def add(self, deadline_ms: int, session_id: int) -> None:
        self.count += 1
        due = self._by_deadline.get(deadline_ms)
        if due is not None:
            due[session_id] = None
            return
        self._by_deadline[deadline_ms] = {session_id: None}
        if len(self._heap) > 2 * len(self._by_deadline) + CANCELED_DEADLINES_MAX:
            self._heap = sorted(self._by_deadline)
        else:
            heappush(self._heap, deadline_ms)
        self.earliest_ms = self._heap[0]

    def remove(self, deadline_ms: int, session_id: int) -> None:
        self.count -= 1
        due = self._by_deadline[deadline_ms]
        del due[session_id]
        if not due:
            del self._by_deadline[deadline_ms]

    def take_due(self, now_ms: int) -> list[int]:
        """Return the sessions whose deadline has passed, earliest first. The caller must `remove` each."""
        heap = self._heap
        due: dict[int, None] = {}
        while heap and (heap[0] <= now_ms or heap[0] not in self._by_deadline):
            sessions = self._by_deadline.get(heappop(heap))
            if sessions is not None:
                due.update(sessions)
        self.earliest_ms = heap[0] if heap else 0
        return list(due)
