"""A world in which time passes inside an event-loop iteration.

- `DECRBY key N` takes N milliseconds, on a master and again on each replica that applies the command. In a
  script or a transaction, the server decides whether it serves its sockets meanwhile, as `runtime/busy` does.
- `freeze` stops a process at one of the `POINTS` of an iteration that writes.
- A stalled or slow disk blocks the process inside the write, so the server measures the wait.

Use the world in a `with` block, which installs the cost of the commands and ends the suspended events.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from threading import Thread, current_thread
from typing import Final, Self

from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.model.nodes import BusLink
from redoubt.command_table.declare import Row, all_rows
from redoubt.command_table.gates import GATE_LOADING
from redoubt.interfaces import (
    LANE_BUS,
    LANE_CLIENT,
    LANE_REPLICA,
    LISTEN_CLIENT,
    AppendFile,
    Effect,
    Link,
    SaveFile,
)
from redoubt.node import Node
from redoubt.resp.replies import Reply
from redoubt.runtime.busy.heartbeat import is_config_write, is_readable_bus_link
from redoubt.state.server import Session
from testbed.simulator import files
from testbed.simulator.hosts import End, Host
from testbed.simulator.pods import PodProcess, PodWorld
from testbed.simulator.suspension import Suspender
from testbed.simulator.world import CLIENT_PORT

SLOW_COMMAND: Final = "decrby"
# Each point is named after the work that comes next. `idle` is between two iterations, `command` is after the
# admission of an APPEND, `check` decides whether the replies may leave, and `replies` sends them.
POINTS: Final = ("idle", "command", "aof", "replicas", "check", "replies")
# A process that gets no write for this long freezes between two iterations.
POINT_WAIT_MS: Final = 300
# The duration of a synchronous write to a disk with a slow fsync.
SLOW_WRITE_MS: Final = 250

Handler = Callable[[Session, list[bytes]], Reply]


class TimedProcess(PodProcess):
    """One server's clock, its unread sockets, and the place at which it waits."""

    def __init__(self, world: TimedWorld, host: Host) -> None:
        super().__init__(world, host)
        self.timed = world
        self.is_stopped = False  # by SIGSTOP
        self.stops_at = ""
        self.changes = 0  # The dataset's counter of changes at the end of the last iteration.
        self.has_waited = False  # in the current iteration
        self.resume: Callable[[], None] | None = None
        self.checked_ms = 0  # When the server last decided that replies may leave.
        self.unread: dict[End, bytes] = {}
        self.unaccepted: dict[End, tuple[int, str]] = {}  # with the listener and the peer

    def clock_us(self) -> int:
        return super().clock_us() if self.world.is_full else self.monotonic_ms() * 1000

    def monotonic_ms(self) -> int:
        return self.host.clock.read(self.world.now_ms)

    def sleep(self, duration_us: int) -> None:
        self.timed.wait(self, duration_us // 1000)

    def send_heartbeat(self) -> None:
        self.timed.serve_bus(self)

    def serve_others(self, caller: Link) -> None:
        self.timed.serve_clients(self, caller)

    def long_work_ended(self) -> None:
        self.timed.catch_up(self)


class TimedWorld(PodWorld):
    """Suspends processes in the middle of their work."""

    def __init__(self, seed: int, is_full: bool = False) -> None:
        super().__init__(seed, steps_clocks=is_full, is_full=is_full)
        self.processes: dict[Host, TimedProcess] = {}
        self._suspender = Suspender()
        self._waiting: dict[Thread, TimedProcess] = {}
        self._handlers: list[tuple[Row, Handler, bool]] = []
        self._is_starting = False

    def __enter__(self) -> Self:
        for row in all_rows():
            if row.name in (SLOW_COMMAND, "append"):
                self._handlers.append((row, row.run, row.is_timed))
                row.run = partial(self._run_command, row.run, row.name == SLOW_COMMAND)
                row.is_timed |= row.name == SLOW_COMMAND  # as for each command whose work can grow
        return self

    def __exit__(self, *_: object) -> None:
        self._suspender.close()
        for row, handler, is_timed in self._handlers:
            row.run, row.is_timed = handler, is_timed

    def create_process(self, host: Host) -> TimedProcess:
        self.processes[host] = TimedProcess(self, host)
        return self.processes[host]

    def start(self, address: str) -> None:
        self._is_starting = True  # The caller is a kubelet, which must not wait with the process.
        super().start(address)
        self._is_starting = False

    # -- faults

    def kill(self, address: str) -> None:
        self._adopt_unaccepted(self.hosts[address])
        super().kill(address)

    def power_off(self, address: str) -> None:
        self._adopt_unaccepted(self.hosts[address])
        super().power_off(address)

    def _adopt_unaccepted(self, host: Host) -> None:
        """The kernel also resets the connections that the process has not accepted yet."""
        unaccepted = self.processes[host].unaccepted
        host.ends |= dict.fromkeys(unaccepted)
        unaccepted.clear()

    def freeze(self, address: str, point: str = "idle") -> None:
        """Stop the process at a point of its next write, or at once if it is already waiting."""
        process = self.processes[self.hosts[address]]
        if point == "idle" or process.has_waited:
            process.is_stopped = process.host.is_frozen = True
            process.stops_at = ""
            return

        def give_up() -> None:
            if process.stops_at and self._is_alive(process):
                self.freeze(address)

        process.stops_at = point
        self.after(POINT_WAIT_MS, give_up)

    def thaw(self, address: str) -> None:
        process = self.processes[self.hosts[address]]
        was_stopped, process.is_stopped, process.stops_at = process.is_stopped, False, ""
        if process.has_waited:
            self._wake(process)
        elif was_stopped:
            super().thaw(address)

    def resume_disk(self, address: str) -> None:
        host = self.hosts[address]
        host.is_disk_stalled = False
        self._wake(self.processes[host])

    # -- waiting

    def wait(self, process: TimedProcess, duration_ms: int = 0, needs_disk: bool = False) -> None:
        """Suspend the running process for a duration, and for as long as SIGSTOP or its disk stops it."""
        host = process.host
        host.is_frozen = True
        process.has_waited = True
        self._waiting[current_thread()] = process

        def plan(delay_ms: int, resume: Callable[[], None]) -> None:
            process.resume = resume
            if delay_ms:
                process.resume = None
                self.after(delay_ms, lambda: resume() if self._is_alive(process) else None)

        if duration_ms:
            self._suspender.suspend(partial(plan, duration_ms))
        while process.is_stopped or (needs_disk and host.is_disk_stalled):
            self._suspender.suspend(partial(plan, 0))

    def _wake(self, process: TimedProcess) -> None:
        resume, process.resume = process.resume, None
        if resume is not None:
            self.after(0, lambda: resume() if self._is_alive(process) else None)

    def _is_alive(self, process: TimedProcess) -> bool:
        return process.host.node is not None and self.processes[process.host] is process

    def _reach(self, process: TimedProcess, node: Node, point: str) -> None:
        if process.stops_at == point and (point == "command" or _changes(node) != process.changes):
            process.is_stopped, process.stops_at = True, ""
            self.wait(process)

    def _run_command(self, handler: Handler, is_slow: bool, ctx: Session, argv: list[bytes]) -> Reply:
        process = ctx.state.process
        if isinstance(process, TimedProcess) and process.host.node and not ctx.state.gates & GATE_LOADING:
            self._reach(process, process.host.node, "command")
            if is_slow:
                self.wait(process, int(argv[2]))
        return handler(ctx, argv)

    def _run_until_ms(self, end_ms: int, condition: Callable[[], bool]) -> bool:
        return self._suspender.run(partial(super()._run_until_ms, end_ms, condition))

    def _handle(self, event: Callable[[], None]) -> None:
        super()._handle(event)
        if self._waiting and (process := self._waiting.pop(current_thread(), None)):
            process.has_waited = False
            if self._is_alive(process):
                super().thaw(process.host.address)
            self._suspender.end_event()

    # -- one event-loop iteration

    def _turn(self, host: Host) -> None:
        if host.node is not None:
            self._reach(self.processes[host], host.node, "aof")
        super()._turn(host)

    def _fulfil(self, host: Host, node: Node, effect: Effect) -> None:
        if isinstance(effect, (AppendFile, SaveFile)) and (host.is_disk_stalled or host.fsync_ms):
            delay_ms = SLOW_WRITE_MS if host.fsync_ms and effect.is_synced else 0
            if not self._is_starting and (delay_ms or host.is_disk_stalled):
                self.wait(self.processes[host], delay_ms, needs_disk=True)
            files.perform(host, effect, host.clock.read(self.now_ms))
        else:
            super()._fulfil(host, node, effect)

    def _finish_turn(self, host: Host, node: Node) -> None:
        process = self.processes[host]
        if process.stops_at:
            self._reach(process, node, "replicas")
            super()._flush(host, node, True)
            self._reach(process, node, "check")
        process.checked_ms = self.now_ms
        super()._finish_turn(host, node)
        process.changes = _changes(node)

    def _flush(self, host: Host, node: Node, is_held: bool) -> None:
        self._reach(self.processes[host], node, "replies")
        super()._flush(host, node, is_held)

    # -- the sockets of a process that waits

    def _arrive(self, far: End, data: bytes) -> None:
        host = far.host
        # New bytes queue behind those that a process has not read since its thaw.
        if host is None or not far.is_alive() or not (host.is_frozen or far in self.processes[host].unread):
            super()._arrive(far, data)
            return
        unread = self.processes[host].unread

        def read(node: Node, link: Link) -> None:
            if far in unread:
                node.received(link, unread.pop(far), host.clock.read(self.now_ms))

        unread[far] = unread.get(far, b"") + data
        self._on(far, read)

    def _hand_over(self, host: Host, end: End, event: Callable[[Node, Link], None]) -> None:
        if host.is_frozen:  # An earlier event of the same backlog has suspended the process again.
            self._on(end, event)
        else:
            super()._hand_over(host, end, event)

    def _fail_dial(self, host: Host, link: Link, is_refused: bool) -> None:
        if host.is_frozen:
            host.deferred.append(partial(self._fail_dial, host, link, is_refused))
        else:
            super()._fail_dial(host, link, is_refused)

    def _accept(self, target: Host, far: End, kind: int, peer: str) -> None:
        """Accept in an event of its own, so that a suspension of the server does not stop its peer."""
        process, accept_now = self.processes[target], super()._accept

        def accept() -> None:
            if target.is_frozen:
                target.deferred.append(accept)
            elif far.link is None:
                process.unaccepted.pop(far, None)
                accept_now(target, far, kind, peer)

        process.unaccepted[far] = (kind, peer)
        self.after(0, accept)

    # -- the counterpart of `redoubt.runtime.busy`

    def serve_bus(self, process: TimedProcess) -> None:
        """Serve the cluster bus from inside a command."""
        node = process.host.node
        if node is None or not self._is_alive(process):
            return
        for end in [one for one in process.unread if is_readable_bus_link(one.link)]:
            assert isinstance(end.link, BusLink) and isinstance(end.link.owner, Bus)
            end.link.owner.received_while_busy(end.link, process.unread.pop(end), process.monotonic_ms())
        if node.state.dirty_lanes[LANE_BUS]:
            promises = [one for one in node.state.effects if is_config_write(one)]
            node.state.effects = [one for one in node.state.effects if not is_config_write(one)]
            for effect in promises:
                self._fulfil(process.host, node, effect)
            self._flush_lane(node.state.dirty_lanes[LANE_BUS])

    def catch_up(self, process: TimedProcess) -> None:
        """Schedule the bus messages that the server has postponed."""
        for end in list(process.host.ends):
            if isinstance(end.link, BusLink) and end.link.postponed:
                self._on(end, lambda _, link: link.owner.received(link, b"", process.monotonic_ms()))

    def serve_clients(self, process: TimedProcess, caller: Link) -> None:
        """Serve all clients except the caller from inside a script."""
        host, node = process.host, process.host.node
        if node is None or not self._is_alive(process):
            return
        state = node.state
        current, now_ms, state.busy_caller = state.current, state.now_ms, caller
        for end in [one for one, (kind, _) in process.unaccepted.items() if kind == LISTEN_CLIENT]:
            _, peer = process.unaccepted.pop(end)
            local = f"{host.address}:{CLIENT_PORT}"
            end.link = node.accepted(LISTEN_CLIENT, peer, local, process.monotonic_ms())
            end.link.handle = end
            host.ends[end] = None
        for end in list(process.unread):
            if isinstance(end.link, Session) and end.link is not caller and not end.link.is_master_link:
                node.received(end.link, process.unread.pop(end), process.monotonic_ms())
        self._perform_pending(host, node)
        state.replication.before_flush(state.now_ms)
        if state.log.is_dirty:
            state.log.flush(state.now_ms)
            self._perform_pending(host, node)
        self._flush_lane(state.dirty_lanes[LANE_REPLICA])
        is_held = state.replication.holds_replies()
        if state.cluster is not None:
            state.cluster.hold_late_replies(process.monotonic_ms())
        if not is_held:
            process.checked_ms = self.now_ms
            lane = state.dirty_lanes[LANE_CLIENT]
            others = [link for link in lane if link is not caller]
            lane[:] = [link for link in lane if link is caller]
            self._flush_lane(others)
        state.current, state.now_ms, state.busy_caller = current, now_ms, None

    def _perform_pending(self, host: Host, node: Node) -> None:
        while node.state.effects:
            effects, node.state.effects = node.state.effects, []
            for effect in effects:
                self._fulfil(host, node, effect)


def _changes(node: Node) -> int:
    return node.state.keyspaces[0].changes
