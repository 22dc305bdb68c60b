"""Run several Nodes in one process on a simulated network, simulated disks and a fake clock.

The world drives the same interface as the runtime (`Node.accepted`, `opened`, `received`, `closed`, `tick`,
`take_effects` and the dirty lanes), so it tests the product's own code. One seeded `Random` makes every
choice, so a seed reproduces a run exactly. The clock counts whole milliseconds and advances only when no
event is due.

Faults are methods:

- `kill` is SIGKILL. Bytes already sent still arrive, then streams end and new connections are refused.
- `start` restarts a process with the same address and disk. `lose_disk` erases the disk.
- `freeze` and `thaw` are SIGSTOP and SIGCONT. The kernel still accepts data, but the process reads nothing.
- `cut` and `heal` start and end a partition. Bytes are held for retransmission, and dials time out.

The design follows the simulators of FoundationDB and TigerBeetle. The properties are in tests/sim.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable
from functools import partial
from random import Random

from redoubt.config.config import Config
from redoubt.interfaces import (
    LANE_CLIENT,
    LISTEN_BUS,
    LISTEN_CLIENT,
    AppendFile,
    Close,
    CloseFile,
    CloseListener,
    Dial,
    Effect,
    Exit,
    FindFiles,
    Link,
    OpenListener,
    ReadFile,
    RemoveFile,
    RunInThread,
    SaveFile,
    SyncFile,
    WriteFile,
)
from redoubt.node import Node
from testbed.simulator.hosts import End, Host, Stream

CLIENT_PORT = 6379
BUS_PORT = 16379
# One-way latency. Traffic between zones reaches this value.
LATENCY_MS_MAX = 2
LATENCY_BITS = LATENCY_MS_MAX.bit_length()
# The time between two slices of a file, if files are read in slices.
READ_SLICE_MS = 10
DAY_MS = 86_400_000
# The time until a job of the worker thread reports its result.
THREAD_JOB_MS = 10


class NotInTime(AssertionError):
    """A condition did not come true. A client may catch this, but not a violated invariant."""


class World:
    """The hosts, the network between them, and the clock."""

    def __init__(self, seed: int, start_ms: int = 1_700_000_000_000) -> None:
        self.random = Random(seed)
        self.now_ms = start_ms
        self.hosts: dict[str, Host] = {}
        # Every disk that a process could start from, including unmounted disks.
        self.disks: list[dict[str, bytes]] = []
        self.cuts: set[frozenset[str]] = set()
        self.held: list[tuple[frozenset[str], Callable[[], None]]] = []
        # Extra latency by pair of hosts.
        self.delays_ms: dict[frozenset[str], int] = {}
        # If set, files are read in slices of this size, and ticks run between the slices.
        self.read_slice_bytes = 0
        # The number of deliveries so far. Each is a point at which a test can inject a fault.
        self.deliveries = 0
        # Pending events by time, in scheduling order, and a heap of those times.
        self._events: dict[int, deque[Callable[[], None]]] = {}
        self._times_ms: list[int] = []
        # The hosts that ran during the current event. No other host can have changed.
        self.turned: dict[str, Host] = {}
        # Invariant checks, called after every event.
        self.watchers: list[Callable[[World], None]] = []
        # Called before a process is killed, and after it has ended.
        self.kill_listeners: list[Callable[[Host], None]] = []
        self.exit_listeners: list[Callable[[Host], None]] = []

    # -- hosts and faults

    def add(self, address: str, **config: str) -> Host:
        """Create a host and start its process; directive names are given with underscores."""
        host = self.place(address, {name.replace("_", "-"): value for name, value in config.items()}, {})
        self.start(address)
        return host

    def place(self, address: str, directives: dict[str, str], disk: dict[str, bytes]) -> Host:
        """Create a host with a disk, without starting a process."""
        host = Host(address, directives)
        host.disk = disk
        self.hosts[address] = host
        if not any(known is disk for known in self.disks):
            self.disks.append(disk)
        return host

    def discard(self, disk: dict[str, bytes]) -> None:
        """Destroy a disk."""
        self.disks = [known for known in self.disks if known is not disk]

    def start(self, address: str) -> None:
        """Start a host's process from the contents of its disk."""
        host = self.hosts[address]
        assert host.node is None, f"{address} runs already"
        host.incarnation += 1
        host.exit_code = None
        host.is_frozen = False
        config = Config()
        directives = {
            "cluster-enabled": "yes",
            "cluster-announce-ip": address,
            "port": str(CLIENT_PORT),
            "cluster-port": str(BUS_PORT),
            "save": "",
            **self.default_directives(),
            **host.config,
        }
        config.assign([(name, value.split() or [""]) for name, value in directives.items()], is_start=True)
        host.listening = set()
        host.drafts = {}
        host.is_dying = False
        host.node = self.create_node(host, config, Random(self.random.getrandbits(64)))
        host.node.start(host.disk.get(config.cluster_config_file, b""), self.now_ms)
        self._turn(host)
        self._schedule_tick(host)

    def default_directives(self) -> dict[str, str]:
        """Return the directives of all hosts, which a host's own directives override."""
        return {}

    def create_node(self, host: Host, config: Config, random: Random) -> Node:
        """Return a server without memory and CPU time. `testbed.simulator.pods` models both."""
        return Node(config, random, self.now_ms)

    def kill(self, address: str) -> None:
        """Kill the process as SIGKILL does. Unflushed replies are lost, and sent bytes still arrive."""
        host = self.hosts[address]
        for listener in self.kill_listeners:
            listener(host)
        host.node = None
        host.listening = set()
        host.deferred = []
        ends, host.ends = host.ends, {}
        for end in ends:
            self._end_stream(end)
        for listener in self.exit_listeners:
            listener(host)

    def terminate(self, address: str) -> None:
        """Send SIGTERM to the process."""
        host = self.hosts[address]
        incarnation = host.incarnation

        def deliver() -> None:
            if host.node is None or host.incarnation != incarnation:
                return
            if host.is_frozen:
                host.deferred.append(deliver)
                return
            host.node.begin_shutdown(None, False, False, self.now_ms)
            self._turn(host)

        self.after(0, deliver)

    def vanish(self, address: str) -> None:
        """Remove a host with its machine. Peers see no close, no refusal and no reply."""
        host = self.hosts.pop(address)
        host.node = None
        host.listening = set()
        host.ends = {}

    def lose_disk(self, address: str) -> None:
        """Erase a host's files, as when a Pod without a volume is replaced."""
        self.hosts[address].disk.clear()

    def freeze(self, address: str) -> None:
        """Stop the process as SIGSTOP does. Its kernel still accepts connections and data."""
        self.hosts[address].is_frozen = True

    def thaw(self, address: str) -> None:
        """Resume a frozen process, and deliver the events that arrived meanwhile."""
        host = self.hosts[address]
        host.is_frozen = False
        deferred, host.deferred = host.deferred, []
        for event in deferred:
            self.after(0, event)
        if deferred:  # Bytes in the kernel's buffer precede those that are about to arrive.
            self._events[self.now_ms].rotate(len(deferred))
        self._schedule_tick(host)

    def cut(self, first: str, second: str) -> None:
        """Partition two hosts from one another."""
        self.cuts.add(frozenset((first, second)))

    def drop_unsent(self) -> None:
        """Discard the bytes that a partition holds from processes that have ended, as a power loss does."""
        self.held = [(pair, event) for pair, event in self.held if not self._is_orphaned(event)]

    def _is_orphaned(self, event: Callable[[], None]) -> bool:
        return (
            isinstance(event, partial) and event.func == self._arrive and not event.args[0].other.is_alive()
        )

    def heal(self) -> None:
        """End every partition, and deliver the held events."""
        self.cuts.clear()
        held, self.held = self.held, []
        for _pair, event in held:
            self.after(0, event)
        if held:  # Data that is due in this millisecond was sent later, and TCP does not reorder.
            self._events[self.now_ms].rotate(len(held))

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
            self.turned.clear()
            event()
            for watcher in self.watchers:
                watcher(self)
        return True

    def _schedule_tick(self, host: Host, due_ms: int = 0) -> None:
        incarnation = host.incarnation
        host.tickers += 1
        ticker = host.tickers
        host.tick_due_ms = max(due_ms, self.now_ms + 1)

        def tick() -> None:
            if host.node is None or host.incarnation != incarnation or host.is_frozen:
                return
            if host.tickers != ticker:
                return
            host.node.tick(self.now_ms)
            host.tick_due_ms = host.node.next_tick_ms() + DAY_MS  # `_turn` schedules the next tick.
            self._turn(host)

        self.after(host.tick_due_ms - self.now_ms, tick)

    # -- one event-loop iteration of one process

    def _on(self, end: End, event: Callable[[Node, Link], None]) -> None:
        """Deliver an event to this end's process, now or when it thaws, and finish the iteration."""
        host = end.host
        assert host is not None
        if host.is_frozen:
            host.deferred.append(partial(self._hand_over, host, end, event))
        else:
            self._hand_over(host, end, event)

    def _hand_over(self, host: Host, end: End, event: Callable[[Node, Link], None]) -> None:
        # If a frozen process has not accepted the connection yet, the deferred accept runs first.
        if end.is_alive() and host.node is not None and end.link is not None and not end.is_closed:
            event(host.node, end.link)
            self._turn(host)

    def _turn(self, host: Host) -> None:
        """Finish an event-loop iteration as the runtime does: run the effects in order, then flush the
        lanes.
        """
        node = host.node
        if node is None:
            return
        self.turned[host.address] = host
        while effects := node.take_effects():
            for effect in effects:
                self._fulfil(host, node, effect)
        if host.node is not node:
            return
        node.state.replication.before_flush(self.now_ms)
        if node.state.log.is_dirty:
            node.state.log.flush(self.now_ms)
            effects, node.state.effects = node.state.effects, []
            for effect in effects:
                self._fulfil(host, node, effect)
        is_held = node.state.replication.holds_replies()
        self._flush(host, node, is_held)
        if host.exit_code is not None or host.is_dying:
            self.kill(host.address)
            return
        if node.next_tick_ms() < host.tick_due_ms:
            self._schedule_tick(host, node.next_tick_ms())
        if node.state.effects or (node.wants_turn() and not is_held):
            self._after_turn(host)

    def _after_turn(self, host: Host) -> None:
        """Schedule another iteration immediately, unless the process has ended or is frozen by then."""
        incarnation = host.incarnation

        def begin() -> None:
            if host.incarnation == incarnation and not host.is_frozen:
                self._turn(host)

        self.after(0, begin)

    def _flush(self, host: Host, node: Node, is_held: bool) -> None:
        for number, lane in enumerate(node.state.dirty_lanes):
            if not lane or (number == LANE_CLIENT and is_held):
                continue
            links, lane[:] = list(lane), []
            for link in links:
                link.is_dirty = False
                data = b"".join(link.out)
                link.out.clear()
                end = link.handle
                if isinstance(end, End) and not end.is_closed:
                    if data:
                        self._send(end, data)
                    if link.closes_after_flush:
                        self._close(end)

    def _fulfil(self, host: Host, node: Node, effect: Effect) -> None:
        host.page_cache.note(effect, host.disk)
        if isinstance(effect, Dial):
            self._dial(host, effect)
        elif isinstance(effect, SaveFile):
            host.disk[effect.path] = b"".join(effect.chunks)
            effect.job.done("", self.now_ms)
        elif isinstance(effect, WriteFile):
            host.drafts[effect.path] = host.drafts.get(effect.path, b"") + b"".join(effect.chunks)
            if effect.is_last:
                host.disk[effect.path] = host.drafts.pop(effect.path)
                effect.job.done("", self.now_ms)
        elif isinstance(effect, AppendFile):
            host.disk[effect.path] = b"".join((host.disk.get(effect.path, b"")[: effect.at], *effect.chunks))
            effect.job.done("", self.now_ms)
        elif isinstance(effect, (SyncFile, CloseFile)):
            effect.job.done("", self.now_ms)
        elif isinstance(effect, FindFiles):
            start = f"{effect.directory}/{effect.prefix}"
            for path in sorted(path for path in host.disk if path.startswith(start)):
                effect.job.chunk(path.rpartition("/")[2].encode(), self.now_ms)
            effect.job.done("", self.now_ms)
        elif isinstance(effect, RemoveFile):
            host.drafts.pop(effect.path, None)
            if not effect.is_temporary:
                host.disk.pop(effect.path, None)
        elif isinstance(effect, Close):
            if isinstance(effect.link.handle, End):
                self._close(effect.link.handle)
            else:
                effect.link.owner.closed(effect.link, self.now_ms)
        elif isinstance(effect, RunInThread):
            self._compute(host, node, effect)
        elif isinstance(effect, OpenListener):
            host.listening.add(effect.kind)
        elif isinstance(effect, CloseListener):
            host.listening.discard(effect.kind)
        elif isinstance(effect, ReadFile):
            self._read(host, node, effect, host.disk.get(effect.path), 0)
        else:
            assert isinstance(effect, Exit), effect
            host.exit_code = effect.code

    def _compute(self, host: Host, node: Node, effect: RunInThread) -> None:
        """Run a job now and report the result later, so that commands can arrive in between."""

        def report() -> None:
            if host.node is node and host.is_frozen:
                self.after(THREAD_JOB_MS, report)
            elif host.node is node:
                effect.job.done("", self.now_ms)
                self._turn(host)

        effect.job.run()
        self.after(THREAD_JOB_MS, report)

    def _read(self, host: Host, node: Node, effect: ReadFile, data: bytes | None, at: int) -> None:
        """Hand the next slice of a file to its reader, and schedule the slice after it."""
        end = at + (self.read_slice_bytes or len(data or b""))
        if data:
            effect.job.chunk(data[at:end], self.now_ms)
        if data is None or end >= len(data):
            effect.job.done("" if data is not None else "No such file or directory", self.now_ms)
            return

        def go_on() -> None:
            if host.node is node:
                self._read(host, node, effect, data, end)
                self._turn(host)

        self.after(READ_SLICE_MS, go_on)

    # -- the network

    def _latency_ms(self) -> int:
        while (drawn := self.random.getrandbits(LATENCY_BITS)) > LATENCY_MS_MAX:
            pass
        return drawn

    def _across(self, near: End, far: End, event: Callable[[], None]) -> None:
        """Deliver an event to the far end in order, or hold it back while the hosts are partitioned."""
        delay_ms = self.delays_ms.get(self._pair(near, far), 0) if self.delays_ms else 0
        far.deliver_ms = max(far.deliver_ms, self.now_ms + self._latency_ms() + delay_ms)
        self.after(far.deliver_ms - self.now_ms, partial(self._unless_cut, near, far, event))

    def _unless_cut(self, near: End, far: End, event: Callable[[], None]) -> None:
        if self.cuts and (pair := self._pair(near, far)) in self.cuts:
            self.held.append((pair, event))
        else:
            event()

    @staticmethod
    def _pair(near: End, far: End) -> frozenset[str]:
        return frozenset(
            (near.host.address if near.host else "client", far.host.address if far.host else "client")
        )

    def _send(self, near: End, data: bytes) -> None:
        if near.host is None or not self._is_dying(near.host):
            self._across(near, near.other, partial(self._arrive, near.other, data))

    def _arrive(self, far: End, data: bytes) -> None:
        self.deliveries += 1
        if far.host is None:
            far.inbox += data
            if far.on_arrival is not None:
                far.on_arrival()
        elif far.is_alive():
            self._on(far, lambda node, link: node.received(link, data, self.now_ms))

    @staticmethod
    def _is_dying(host: Host) -> bool:
        """Count a socket write, and return whether the process is killed before that write."""
        host.sends += 1
        if host.sends == host.dies_at_send:
            host.is_dying = True
        return host.is_dying

    def _close(self, end: End) -> None:
        """Close one end locally. The owner is notified now, and the peer after the data in flight."""
        if end.is_closed:
            return
        host, link = end.host, end.link
        self._end_stream(end)
        if host is not None and link is not None and end in host.ends:
            del host.ends[end]
        if host is not None and link is not None and host.node is not None and end.is_alive():
            host.node.closed(link, self.now_ms)

    def _end_stream(self, end: End) -> None:
        end.is_closed = True
        far = end.other

        def arrive() -> None:
            if far.is_closed:
                return
            if far.host is None:
                far.is_closed = True
                if far.on_arrival is not None:
                    far.on_arrival()
                return

            def tell(node: Node, link: Link) -> None:
                far.is_closed = True
                if far.host is not None and far in far.host.ends:
                    del far.host.ends[far]
                node.closed(link, self.now_ms)

            self._on(far, tell)

        self._across(end, far, arrive)

    def _dial(self, host: Host, dial: Dial) -> None:
        incarnation = host.incarnation
        target = self.hosts.get(dial.host)
        kind = {CLIENT_PORT: LISTEN_CLIENT, BUS_PORT: LISTEN_BUS}.get(dial.port)
        pair = frozenset((host.address, dial.host))

        def fail(is_refused: bool) -> None:
            if host.node is not None and host.incarnation == incarnation and not dial.link.is_closed:
                dial.link.is_closed = True
                host.node.failed(dial.link, is_refused, self.now_ms)
                self._turn(host)

        def connect() -> None:
            if host.node is None or host.incarnation != incarnation or dial.link.is_closed:
                return
            if target is None or pair in self.cuts:
                self.after(dial.timeout_ms, lambda: fail(False))
            elif kind is None or kind not in target.listening or target.node is None:
                self.after(self._latency_ms(), lambda: fail(True))
            else:
                self._connect(host, target, kind, dial.link)

        self.after(self._latency_ms(), connect)

    def _connect(self, host: Host, target: Host, kind: int, link: Link) -> None:
        near, far = End(host, link), End(target, None)
        Stream(near, far)
        port = 30_000 + self.random.randrange(30_000)
        self._accept(target, far, kind, f"{host.address}:{port}")
        link.peer = f"{target.address}:{CLIENT_PORT if kind == LISTEN_CLIENT else BUS_PORT}"
        link.local = f"{host.address}:{port}"
        link.handle = near
        host.ends[near] = None
        self._on(near, lambda node, dialled: node.opened(dialled, self.now_ms))

    def _accept(self, target: Host, far: End, kind: int, peer: str) -> None:
        def accept() -> None:
            if target.node is None or not far.is_alive():
                return
            local = f"{target.address}:{CLIENT_PORT if kind == LISTEN_CLIENT else BUS_PORT}"
            far.link = target.node.accepted(kind, peer, local, self.now_ms)
            far.link.handle = far
            target.ends[far] = None
            self._turn(target)

        if target.is_frozen:
            target.deferred.append(accept)
        else:
            accept()

    # -- clients of the tests

    def connect(self, address: str, kind: int = LISTEN_CLIENT) -> End | None:
        """Open a client connection to a host. Return None if the host refuses."""
        target = self.hosts.get(address)
        if target is None or target.node is None or LISTEN_CLIENT not in target.listening:
            return None
        near, far = End(None, None), End(target, None)
        Stream(near, far)
        self._accept(target, far, kind, "10.9.9.9:40000")
        return near

    def hang_up(self, client: End) -> None:
        """Close a client's connection."""
        self._close(client)

    def send(self, client: End, data: bytes) -> None:
        """Send bytes on a client's connection."""
        if not client.is_closed:
            self._send(client, data)
