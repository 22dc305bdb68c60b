"""Run several Nodes in one process on a simulated network, simulated disks and a fake clock.

The world drives the same interface as the runtime (`Node.accepted`, `opened`, `received`, `closed`, `tick`,
`take_effects` and the dirty lanes), so it tests the product's own code. One seeded `Random` makes every
choice, so a seed reproduces a run exactly. The clock counts whole milliseconds and advances only when no
event is due.

Faults are methods:

- `kill` is SIGKILL. Bytes already sent still arrive, then streams end and new connections are refused.
- `start` restarts a process with the same address and disk. `lose_disk` erases the disk.
- `freeze` and `thaw` are SIGSTOP and SIGCONT. The kernel still accepts data, but the process reads nothing.
- `power_off` ends a process without any notice to its peers, and loses unsynced writes.
- `stall_disk` blocks a process in its next write. `Host.fsync_ms` slows the background fsyncs.
- `Host.clock` can drift, and `network.py` has the faults of the links.

The design follows the simulators of FoundationDB and TigerBeetle. The properties are in tests/sim.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random

from redoubt.config.config import Config
from redoubt.interfaces import (
    LANE_CLIENT,
    LISTEN_BUS,
    LISTEN_CLIENT,
    Close,
    CloseListener,
    Dial,
    Effect,
    Exit,
    Link,
    OpenListener,
    ReadFile,
    RunInThread,
    SyncFile,
)
from redoubt.node import Node
from testbed.simulator import files
from testbed.simulator.hosts import CLIENTS, End, Host, Stream
from testbed.simulator.network import Network
from testbed.simulator.network import NotInTime as NotInTime

CLIENT_PORT = 6379
BUS_PORT = 16379
# The time between two slices of a file, if files are read in slices.
READ_SLICE_MS = 10
# Linux repeats an unanswered SYN after this time, and doubles the wait each time.
SYN_RETRY_MS = 1_000
DAY_MS = 86_400_000
# The time until a job of the worker thread reports its result.
THREAD_JOB_MS = 10


class World(Network):
    """The hosts, the network between them, and the clock."""

    def __init__(self, seed: int, start_ms: int = 1_700_000_000_000) -> None:
        super().__init__(seed, start_ms)
        self.hosts: dict[str, Host] = {}
        # Every disk that a process could start from, including unmounted disks.
        self.disks: list[dict[str, bytes]] = []
        # If set, files are read in slices of this size, and ticks run between the slices.
        self.read_slice_bytes = 0
        # The number of deliveries so far. Each is a point at which a test can inject a fault.
        self.deliveries = 0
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
        for end in host.ends:  # After a power failure, the new kernel resets the old connections.
            self._end_stream(end)
        host.ends = {}
        host.incarnation += 1
        host.exit_code = None
        host.is_frozen = host.is_blocked = host.is_off = False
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
        host.node.start(host.disk.get(config.cluster_config_file, b""), host.clock.read(self.now_ms))
        self._turn(host)
        self._schedule_tick(host)

    def default_directives(self) -> dict[str, str]:
        """Return the directives of all hosts, which a host's own directives override."""
        return {}

    def create_node(self, host: Host, config: Config, random: Random) -> Node:
        """Return a server without memory and CPU time. `testbed.simulator.pods` models both."""
        return Node(config, random, host.clock.read(self.now_ms))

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
            host.node.begin_shutdown(None, False, False, host.clock.read(self.now_ms))
            self._turn(host)

        self.after(0, deliver)

    def vanish(self, address: str) -> None:
        """Remove a host with its machine. Peers see no close, no refusal and no reply."""
        host = self.hosts.pop(address)
        host.node = None
        host.listening = set()
        host.ends = {}

    def power_off(self, address: str) -> None:
        """Stop a machine until `start`. Peers see no close and no refusal until then."""
        host = self.hosts[address]
        host.node, host.is_off = None, True
        host.listening, host.deferred = set(), []
        host.page_cache.lose(host.disk, self.random)
        self.drop_unsent()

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

    def stall_disk(self, address: str) -> None:
        """Block the process in its next write to a file, with its replies unsent, until `resume_disk`."""
        self.hosts[address].is_disk_stalled = True

    def resume_disk(self, address: str) -> None:
        """End a disk stall, and finish the blocked event-loop iteration."""
        host = self.hosts[address]
        host.is_disk_stalled = False
        if host.is_blocked and host.node is not None:
            host.is_blocked = False
            self.thaw(address)
            self._finish_turn(host, host.node)

    def drop_unsent(self) -> None:
        """Discard the bytes that a partition holds from processes that have ended, as a power loss does."""
        self.held = [(pair, event) for pair, event in self.held if not self._is_orphaned(event)]

    def _is_orphaned(self, event: Callable[[], None]) -> bool:
        return (
            isinstance(event, partial) and event.func == self._arrive and not event.args[0].other.is_alive()
        )

    # -- time

    def _handle(self, event: Callable[[], None]) -> None:
        self.turned.clear()
        event()
        for watcher in self.watchers:
            watcher(self)

    def _schedule_tick(self, host: Host, due_ms: int = 0) -> None:
        incarnation = host.incarnation
        host.tickers += 1
        ticker = host.tickers
        host.tick_due_ms = max(due_ms, host.clock.read(self.now_ms) + 1)

        def tick() -> None:
            if host.node is None or host.incarnation != incarnation or host.is_frozen:
                return
            if host.tickers != ticker:
                return
            host.node.tick(host.clock.read(self.now_ms))
            host.tick_due_ms = host.node.next_tick_ms() + DAY_MS  # `_turn` schedules the next tick.
            self._turn(host)

        self.after(host.clock.wait_ms(host.tick_due_ms, self.now_ms), tick)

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
        if node is None or host.is_blocked:
            return
        self.turned[host.address] = host
        while effects := node.take_effects():
            for effect in effects:
                self._fulfil(host, node, effect)
        if host.node is not node:
            return
        node.state.replication.before_flush(host.clock.read(self.now_ms))
        if node.state.log.is_dirty:
            node.state.log.flush(host.clock.read(self.now_ms))
            effects, node.state.effects = node.state.effects, []
            for effect in effects:
                self._fulfil(host, node, effect)
        if not host.is_blocked:
            self._finish_turn(host, node)

    def _finish_turn(self, host: Host, node: Node) -> None:
        is_held = node.state.replication.holds_replies()
        if node.state.cluster is not None:
            node.state.cluster.hold_late_replies(host.clock.read(self.now_ms))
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
            if lane and not (number == LANE_CLIENT and is_held):
                self._flush_lane(lane)

    def _flush_lane(self, lane: list[Link]) -> None:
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
        if isinstance(effect, Dial):
            self._dial(host, effect)
        elif isinstance(effect, Close):
            if isinstance(effect.link.handle, End):
                self._close(effect.link.handle)
            else:
                effect.link.owner.closed(effect.link, host.clock.read(self.now_ms))
        elif isinstance(effect, RunInThread):
            self._compute(host, node, effect)
        elif isinstance(effect, OpenListener):
            host.listening.add(effect.kind)
        elif isinstance(effect, CloseListener):
            host.listening.discard(effect.kind)
        elif isinstance(effect, ReadFile):
            self._read(host, node, effect, host.disk.get(effect.path), 0)
        elif isinstance(effect, Exit):
            host.exit_code = effect.code
        elif isinstance(effect, SyncFile) and (host.fsync_ms or host.is_disk_stalled):
            self.after(host.fsync_ms, partial(self._end_fsync, host, node, effect))
        else:
            files.perform(host, effect, host.clock.read(self.now_ms))
            if host.is_disk_stalled and isinstance(effect, files.BLOCKING):
                host.is_blocked = host.is_frozen = True

    def _end_fsync(self, host: Host, node: Node, effect: SyncFile) -> None:
        if host.node is node and (host.is_frozen or host.is_disk_stalled):
            self.after(THREAD_JOB_MS, partial(self._end_fsync, host, node, effect))
        elif host.node is node:
            files.perform(host, effect, host.clock.read(self.now_ms))
            self._turn(host)

    def _compute(self, host: Host, node: Node, effect: RunInThread) -> None:
        """Run a job now and report the result later, so that commands can arrive in between."""

        def report() -> None:
            if host.node is node and host.is_frozen:
                self.after(THREAD_JOB_MS, report)
            elif host.node is node:
                effect.job.done("", host.clock.read(self.now_ms))
                self._turn(host)

        effect.job.run()
        self.after(THREAD_JOB_MS, report)

    def _read(self, host: Host, node: Node, effect: ReadFile, data: bytes | None, at: int) -> None:
        """Hand the next slice of a file to its reader, and schedule the slice after it."""
        end = at + (self.read_slice_bytes or len(data or b""))
        if data:
            effect.job.chunk(data[at:end], host.clock.read(self.now_ms))
        if data is None or end >= len(data):
            effect.job.done(
                "" if data is not None else "No such file or directory", host.clock.read(self.now_ms)
            )
            return

        def go_on() -> None:
            if host.node is node:
                self._read(host, node, effect, data, end)
                self._turn(host)

        self.after(READ_SLICE_MS, go_on)

    # -- the network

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
            host = far.host
            self._on(far, lambda node, link: node.received(link, data, host.clock.read(self.now_ms)))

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
            host.node.closed(link, host.clock.read(self.now_ms))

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

            host = far.host

            def tell(node: Node, link: Link) -> None:
                far.is_closed = True
                if far.host is not None and far in far.host.ends:
                    del far.host.ends[far]
                node.closed(link, host.clock.read(self.now_ms))

            self._on(far, tell)

        self._across(end, far, arrive)

    def _dial(self, host: Host, dial: Dial) -> None:
        incarnation = host.incarnation
        target = self.hosts.get(dial.host)
        kind = {CLIENT_PORT: LISTEN_CLIENT, BUS_PORT: LISTEN_BUS}.get(dial.port)

        def fail(is_refused: bool) -> None:
            if host.incarnation == incarnation:
                self._fail_dial(host, dial.link, is_refused)

        def connect(waited_ms: int = 0) -> None:
            if host.node is None or host.incarnation != incarnation or dial.link.is_closed:
                return
            if target is None or target.is_off or not self.are_linked(host.address, dial.host):
                retry_ms = 2 * waited_ms + SYN_RETRY_MS
                event = partial(connect, retry_ms) if retry_ms < dial.timeout_ms else partial(fail, False)
                self.after(min(retry_ms, dial.timeout_ms) - waited_ms, event)
            elif kind is None or not self._accepts(host.address, target, kind):
                self.after(self._latency_ms(), lambda: fail(True))
            else:
                self._connect(host, target, kind, dial.link)

        self.after(self._latency_ms() + self._retransmission_ms(host.address, dial.host), connect)

    def _accepts(self, origin: str, target: Host, kind: int) -> bool:
        return target.node is not None and kind in target.listening

    def _fail_dial(self, host: Host, link: Link, is_refused: bool) -> None:
        if host.node is not None and not link.is_closed:
            link.is_closed = True
            host.node.failed(link, is_refused, host.clock.read(self.now_ms))
            self._turn(host)

    def _connect(self, host: Host, target: Host, kind: int, link: Link) -> None:
        near, far = End(host, link), End(target, None)
        Stream(near, far)
        port = 30_000 + self.random.randrange(30_000)
        self._accept(target, far, kind, f"{host.address}:{port}")
        link.peer = f"{target.address}:{CLIENT_PORT if kind == LISTEN_CLIENT else BUS_PORT}"
        link.local = f"{host.address}:{port}"
        link.handle = near
        host.ends[near] = None
        self._on(near, lambda node, dialled: node.opened(dialled, host.clock.read(self.now_ms)))

    def _accept(self, target: Host, far: End, kind: int, peer: str) -> None:
        def accept() -> None:
            if target.node is None or not far.is_alive():
                return
            local = f"{target.address}:{CLIENT_PORT if kind == LISTEN_CLIENT else BUS_PORT}"
            far.link = target.node.accepted(kind, peer, local, target.clock.read(self.now_ms))
            far.link.handle = far
            target.ends[far] = None
            self._turn(target)

        if target.is_frozen:
            target.deferred.append(accept)
        else:
            accept()

    # -- clients of the tests

    def connect(self, address: str, kind: int = LISTEN_CLIENT, origin: str = CLIENTS) -> End | None:
        """Open a client connection to a host. Return None if the host refuses. Cuts apply to `origin`."""
        target = self.hosts.get(address)
        if target is None or not self._accepts(origin, target, LISTEN_CLIENT):
            return None
        near, far = End(None, None), End(target, None)
        near.address = origin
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
