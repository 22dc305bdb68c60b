"""A world whose connections also have the faults of a real kernel and of a service mesh.

- `set_lagging` delivers the replication stream to some replicas at half its rate.
- `set_proxies_down` closes every connection of some hosts, and refuses new ones in both directions.
- A power failure loses the bytes that were still in the sender's buffers.
- The servers can read TCP's counters of lost segments, which `cluster/health` needs.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable
from functools import partial
from typing import Final

from redoubt.interfaces import Link
from redoubt.state.server import Session
from testbed.simulator.hosts import End, Host
from testbed.simulator.network import RETRANSMISSION_MS
from testbed.simulator.timed import TimedProcess, TimedWorld

# How often a lagging link delivers the data that is due.
LAG_STEP_MS: Final = 50


class CountingProcess(TimedProcess):
    """A process that can read the counters of its sockets."""

    def __init__(self, world: SocketWorld, host: Host) -> None:
        super().__init__(world, host)
        self.delivered: Counter[object] = Counter()
        self.lost: Counter[object] = Counter()

    def tcp_counters(self, link: Link) -> tuple[int, int, int]:
        delivered, lost = self.delivered[link.handle], self.lost[link.handle]
        return delivered + lost, lost, delivered


class SocketWorld(TimedWorld):
    """Adds lagging replicas, proxies and the counters of TCP."""

    def __init__(self, seed: int, is_full: bool = False) -> None:
        super().__init__(seed, is_full)
        # By the end of a test client: when the server cleared the latest reply for sending.
        self.answered_ms: dict[End, int] = {}
        self._lagging_since_ms: dict[str, int] = {}
        self._backlogs: dict[End, deque[tuple[int, Callable[[], None]]]] = {}
        self._proxies_down: set[str] = set()
        self._unpowered: set[End] = set()
        self._losses_drawn = 0

    def create_process(self, host: Host) -> TimedProcess:
        self.processes[host] = CountingProcess(self, host)
        return self.processes[host]

    # -- faults

    def set_lagging(self, addresses: set[str]) -> None:
        """Let exactly these replicas fall further behind. The others receive their backlog at once."""
        self._lagging_since_ms = {one: self._lagging_since_ms.get(one, self.now_ms) for one in addresses}

    def set_proxies_down(self, addresses: set[str]) -> None:
        """Let exactly these hosts have no proxy."""
        for address in sorted(addresses - self._proxies_down):
            host = self.hosts.get(address)
            if host is not None and host.node is not None:
                for end in [*host.ends, *self.processes[host].unaccepted]:
                    self._reset(end)
        self._proxies_down = addresses

    def power_off(self, address: str) -> None:
        self._unpowered.update(self.hosts[address].ends)
        super().power_off(address)

    def vanish(self, address: str) -> None:
        self._unpowered.update(self.hosts[address].ends)
        super().vanish(address)

    def _reset(self, end: End) -> None:
        """Make each side see the other side close."""
        near, far = end, end.other
        near.other, far.other = _stand_in(far, near), _stand_in(near, far)
        self._end_stream(near.other)
        self._end_stream(far.other)

    # -- delivery

    def _accepts(self, origin: str, target: Host, kind: int) -> bool:
        has_proxies = origin not in self._proxies_down and target.address not in self._proxies_down
        return has_proxies and super()._accepts(origin, target, kind)

    def _send(self, near: End, data: bytes) -> None:
        if near.host is not None and near.other.host is None:
            self.answered_ms[near.other] = self.processes[near.host].checked_ms
        super()._send(near, data)

    def _arrive(self, far: End, data: bytes) -> None:
        if far.other not in self._unpowered:
            super()._arrive(far, data)

    def _retransmission_ms(self, sender: str, receiver: str) -> int:
        """Use the linear timeouts that the servers request."""
        self._losses_drawn = (super()._retransmission_ms(sender, receiver) // RETRANSMISSION_MS).bit_length()
        return self._losses_drawn * RETRANSMISSION_MS

    def _across(self, near: End, far: End, event: Callable[[], None]) -> None:
        is_stream = isinstance(near.link, Session) and near.link.is_replica
        if near not in self._backlogs and is_stream and far.address in self._lagging_since_ms:
            self._backlogs[near] = deque()
            self.after(0, partial(self._drain_backlog, near, far))
        if near in self._backlogs:
            self._backlogs[near].append((self.now_ms, event))
        else:
            self._transmit(near, far, event)

    def _drain_backlog(self, near: End, far: End) -> None:
        backlog, since_ms = self._backlogs[near], self._lagging_since_ms.get(far.address, self.now_ms)
        while backlog and 2 * backlog[0][0] - since_ms <= self.now_ms:
            self._transmit(near, far, backlog.popleft()[1])
        if backlog:
            self.after(LAG_STEP_MS, partial(self._drain_backlog, near, far))
        else:
            del self._backlogs[near]

    def _transmit(self, near: End, far: End, event: Callable[[], None]) -> None:
        super()._across(near, far, event)
        process = None if near.host is None else self.processes[near.host]
        if isinstance(process, CountingProcess):
            is_linked = not self.cuts or self.are_linked(near.address, far.address)
            process.delivered[near] += is_linked
            process.lost[near] += self._losses_drawn if is_linked else 1


def _stand_in(gone: End, peer: End) -> End:
    """Return an end at the address of `gone` that discards what `peer` sends."""
    end = End(None, None)
    end.address, end.other = gone.address, peer
    return end
