"""The simulated time, and the links on which events travel. `world` adds the hosts.

- `cut` and `cut_one_way` start a partition. Bytes are held for retransmission, and dials time out.
- `lose_packets` delays data as TCP's retransmissions do.
- `heal` ends all of these faults.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable
from functools import partial
from random import Random

from testbed.simulator.hosts import End

# One-way latency. Traffic between zones reaches this value.
LATENCY_MS_MAX = 2
LATENCY_BITS = LATENCY_MS_MAX.bit_length()
# Linux waits at least this long before it retransmits, and doubles the wait after each further loss.
RETRANSMISSION_MS = 200


class NotInTime(AssertionError):
    """A condition did not come true. A client may catch this, but not a violated invariant."""


class Network:
    """A queue of timed events, and the faults that delay them."""

    def __init__(self, seed: int, start_ms: int) -> None:
        self.random = Random(seed)
        self.now_ms = start_ms
        # Both are keyed by the sender and the receiver.
        self.cuts: set[tuple[str, str]] = set()
        self.held: list[tuple[tuple[str, str], Callable[[], None]]] = []
        # Extra latency by pair of hosts.
        self.delays_ms: dict[frozenset[str], int] = {}
        # The share of lost packets, by host.
        self.losses: dict[str, float] = {}
        # Pending events by time, in scheduling order, and a heap of those times.
        self._events: dict[int, deque[Callable[[], None]]] = {}
        self._times_ms: list[int] = []

    # -- faults

    def cut(self, first: str, second: str) -> None:
        """Partition two hosts from one another."""
        self.cuts |= {(first, second), (second, first)}

    def cut_one_way(self, sender: str, receiver: str) -> None:
        """Drop one direction. Open connections still deliver the other direction, but no dial succeeds."""
        self.cuts.add((sender, receiver))

    def lose_packets(self, address: str, share: float) -> None:
        """Lose a share of the packets from and to a host."""
        assert 0 <= share < 1, "use `cut` to lose every packet"
        self.losses[address] = share

    def are_linked(self, first: str, second: str) -> bool:
        """Return whether packets pass in both directions."""
        return (first, second) not in self.cuts and (second, first) not in self.cuts

    def heal(self) -> None:
        """End every partition and all packet loss, and deliver the held events."""
        self.losses.clear()
        self.set_cuts(set())

    def set_cuts(self, cuts: set[tuple[str, str]]) -> None:
        """Replace the partitions, and deliver the events that no partition holds any longer."""
        self.cuts = cuts
        released = [event for pair, event in self.held if pair not in cuts]
        self.held = [(pair, event) for pair, event in self.held if pair in cuts]
        for event in released:
            self.after(0, event)
        if released:  # Data that is due in this millisecond was sent later, and TCP does not reorder.
            self._events[self.now_ms].rotate(len(released))

    # -- time

    def after(self, delay_ms: int, event: Callable[[], None]) -> None:
        """Schedule an event."""
        at_ms = self.now_ms + delay_ms
        if at_ms not in self._events:
            self._events[at_ms] = deque()
            heapq.heappush(self._times_ms, at_ms)
        self._events[at_ms].append(event)

    def run(self, duration_ms: int) -> None:
        """Run the simulation for this long."""
        self._run_until_ms(self.now_ms + duration_ms, lambda: False)

    def run_until(self, condition: Callable[[], bool], limit_ms: int, what: str = "") -> int:
        """Run the simulation until the condition holds, and return the elapsed milliseconds."""
        began_ms = self.now_ms
        if not self._run_until_ms(self.now_ms + limit_ms, condition):
            raise NotInTime(f"not within {limit_ms} ms: {what or condition}")
        return self.now_ms - began_ms

    def _run_until_ms(self, end_ms: int, condition: Callable[[], bool]) -> bool:
        while not condition():
            if not self._times_ms or self._times_ms[0] > end_ms:
                self.now_ms = end_ms
                return condition()
            self.now_ms = self._times_ms[0]
            events = self._events[self.now_ms]
            event = events.popleft()
            if not events:
                del self._events[heapq.heappop(self._times_ms)]
            self._handle(event)
        return True

    def _handle(self, event: Callable[[], None]) -> None:
        event()

    # -- delivery

    def _latency_ms(self) -> int:
        while (drawn := self.random.getrandbits(LATENCY_BITS)) > LATENCY_MS_MAX:
            pass
        return drawn

    def _retransmission_ms(self, sender: str, receiver: str) -> int:
        share = max(self.losses.get(sender, 0.0), self.losses.get(receiver, 0.0)) if self.losses else 0.0
        delay_ms = 0
        while share and self.random.random() < share:
            delay_ms = 2 * delay_ms + RETRANSMISSION_MS
        return delay_ms

    def _across(self, near: End, far: End, event: Callable[[], None]) -> None:
        """Deliver an event to the far end in order, or hold it back while the hosts are partitioned."""
        delay_ms = self.delays_ms.get(frozenset((near.address, far.address)), 0) if self.delays_ms else 0
        delay_ms += self._retransmission_ms(near.address, far.address)
        far.deliver_ms = max(far.deliver_ms, self.now_ms + self._latency_ms() + delay_ms)
        self.after(far.deliver_ms - self.now_ms, partial(self._unless_cut, near, far, event))

    def _unless_cut(self, near: End, far: End, event: Callable[[], None]) -> None:
        if self.cuts and (pair := (near.address, far.address)) in self.cuts:
            self.held.append((pair, event))
        else:
            event()
