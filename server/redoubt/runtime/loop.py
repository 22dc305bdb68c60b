"""Runs a node on the uvloop event loop: signals, ticks, effects and the end of each iteration.

After all ready input has reached the node, `end_iteration` does the following, in this order:

1. Performs the node's effects in order, and writes the AOF.
2. Writes the dirty links: replicas first, then the cluster bus, then clients.
3. Brings the next tick forward if the node needs it sooner, for example during an election.

A client therefore never sees the reply to a write that has not been sent to the replicas. Each connection
costs one write per iteration, however many commands it sent. This module makes no decisions about data or
protocols.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import signal
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.config.config import ConfigError
from redoubt.hooks.memory import UNLIMITED_BYTES
from redoubt.interfaces import (
    LANE_CLIENT,
    AppendFile,
    Close,
    CloseFile,
    CloseListener,
    Dial,
    Effect,
    Exit,
    FindFiles,
    ForkSave,
    KillFork,
    Link,
    LinkFile,
    OpenListener,
    ReadFile,
    RemoveFile,
    RunInThread,
    SaveFile,
    SyncFile,
    WriteFile,
)
from redoubt.runtime.clock import Clock
from redoubt.runtime.files import disk
from redoubt.runtime.files.effects import FileEffects
from redoubt.runtime.files.forking import Children
from redoubt.runtime.files.reserve import save_with_reserve
from redoubt.runtime.monotonic import clock_us
from redoubt.runtime.net.dialer import dial
from redoubt.runtime.net.listeners import Listeners
from redoubt.runtime.net.sockets import ListenError
from redoubt.runtime.net.stream import Network, Stream
from redoubt.runtime.reactor import Reactor
from redoubt.runtime.system import huge_pages
from redoubt.runtime.system.own_files import OwnFiles
from redoubt.runtime.system.service import Service
from redoubt.runtime.thread_jobs import ThreadJobs
from redoubt.runtime.ticker import Ticker

if TYPE_CHECKING:
    from redoubt.node import Node

log = logging.getLogger("redoubt")

# Collect only the youngest generation, in small batches: 700 containers take 0.3 ms. Survivors are not
# scanned again, because the object graph is acyclic by construction. Scanning 30,000 containers takes 30 ms,
# and a million take 96 ms.
GC_THRESHOLDS: Final = (700, 1_000_000, 1_000_000)
# One iteration can fill thousands of socket queues. Where they are charged, the cgroup is measured whenever
# the output has reached this fraction (1/N) of the available memory, or the minimum.
UNMEASURED_OUTPUT_SHARE: Final = 4
UNMEASURED_OUTPUT_BYTES_MIN: Final = 1024 * 1024
# How long an exit waits for the removal of cancelled snapshots. The next start removes what is left.
FILE_CLEANUP_S: Final = 1.0


# Bound once, because each iteration makes one call.
_clock_us: Final[Callable[[], int]] = clock_us


class Runtime(Reactor):
    """The process around one node."""

    def __init__(self, node: Node, loop: asyncio.AbstractEventLoop, clock: Clock) -> None:
        super().__init__(node, loop, clock)
        self.exit_code = -1
        self.damage = ""  # See `Exit`.
        self.is_serving = False
        self.ticker = Ticker(loop, self.tick, lambda: self.statistics.commands_processed)
        self.tick_due_ms = 0
        self.measure_at_output_bytes = UNLIMITED_BYTES
        self.own_files = OwnFiles()
        self.demand = huge_pages.Demand()
        self.network = Network(self)
        self.listeners = Listeners(self.network, self.own_files)
        self.files = FileEffects(self)
        self.thread_jobs = ThreadJobs(self)
        self.service: Service | None = None
        self.children = Children(loop, self.begin_iteration)

    # Process lifecycle.

    def start(self, nodes_conf: bytes) -> None:
        """Start the node. Raise TlsError or ListenError if the configuration is unusable."""
        self.network.credentials.begin()
        for signal_number in (signal.SIGTERM, signal.SIGINT):
            self.loop.add_signal_handler(signal_number, self.on_shutdown_signal, signal_number)
        self.loop.add_signal_handler(signal.SIGHUP, self.on_reload_signal)
        # SIGUSR1 is meant for a saving child. By default it would kill the server and lose unsaved data.
        self.loop.add_signal_handler(
            signal.SIGUSR1,
            log.info,
            "Ignoring SIGUSR1: the signal only cancels a save when sent to the child process",
        )
        self.listeners.open_health_port()
        self.node.start(nodes_conf, self.begin_iteration())
        self.end_iteration()
        self.is_serving = True
        self.listeners.follow_config()
        gc.collect()
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        self.spawn(huge_pages.collapse_periodically(huge_pages.HugePages(), self.may_copy_pages))
        self.tick()

    def run(self) -> int:
        """Serve until the node exits, and return the exit code."""
        if self.exit_code < 0:
            self.loop.run_forever()
        if (
            self.config.await_role
        ):  # Elsewhere, scripts take the end of a connection for the end of the process.
            self.end_applications()
        self.clean_up()
        return self.exit_code

    def end_applications(self) -> None:
        """End the applications' connections in order. The exit would reset each one that sends a command."""
        for ctx in self.node.state.sessions.values():
            handle = ctx.handle
            is_peer = ctx.is_replica or ctx.is_master_link or ctx.cluster_mode.knows_redoubt
            if isinstance(handle, Stream) and not is_peer:
                handle.transport.write_eof()

    def clean_up(self) -> None:
        """Notify the supervisor, kill the children, and remove the pid file and the Unix socket."""
        if self.service is not None:
            self.service.stop()
        self.children.kill_all()
        self.thread_jobs.stop_all()
        self.files.thread.wait(FILE_CLEANUP_S)
        self.own_files.remove()

    def attach_service(self, service: Service, is_daemon: bool) -> None:
        """Announce the process to the system, and let `service` configure forked children."""
        self.service = service
        self.children.on_fork = service.become_child
        service.begin(is_daemon)

    def may_copy_pages(self) -> bool:
        """Return whether heap pages may be collapsed: not while a child shares them, or under pressure."""
        if not self.config.huge_pages or self.children.running or self.node.governor.reclaim is not None:
            return False
        counts = self.statistics
        return self.demand.allows_copying(counts.commands_processed, counts.loop_turns, self.clock.now_ms())

    def on_shutdown_signal(self, signal_number: int) -> None:
        """Start a shutdown as SHUTDOWN would, with the flags configured for the signal.

        A second SIGINT exits immediately. A second SIGTERM has no effect.
        """
        log.warning("Received %s scheduling shutdown...", signal.Signals(signal_number).name)
        config = self.config
        flags = config.shutdown_on_sigint if signal_number == signal.SIGINT else config.shutdown_on_sigterm
        saves = "save" in flags if "save" in flags or "nosave" in flags else None
        began = self.node.begin_shutdown(saves, "now" in flags, "force" in flags, self.begin_iteration())
        if not began and signal_number == signal.SIGINT:
            log.warning("You insist... exiting now.")
            self.node.exit_now(1)

    def on_reload_signal(self) -> None:
        """Reload the certificates and the password files."""
        self.network.credentials.reload()
        try:
            self.config.reload_secrets()
            log.info("Reloaded the password files")
        except ConfigError as error:
            log.warning("Reload failed, the current passwords stay in use: %s: %s", error.name, error.text)

    # Iterations and ticks.

    def end_iteration(self) -> None:
        """Perform the effects in order, then write the dirty links, replicas before clients."""
        began_ns = self.iteration_began_ns
        node = self.node
        try:
            self.perform_effects()
        finally:
            self.is_in_iteration = False
        is_held = self.write_links()
        self.statistics.loop_turns += 1
        self.statistics.loop_us += _clock_us() - began_ns // 1000
        if self.exit_code >= 0:
            self.loop.stop()
        elif node.state.effects or (node.wants_turn() and not is_held):
            self.begin_iteration()
        if node.next_tick_ms() < self.tick_due_ms:
            self.plan_tick()

    def serve_priority(self) -> None:
        """Read the priority links and run a tick that is due. Then finish the work as at an iteration's end.

        To the node this looks like two iterations. Without such work nothing is written early, so that all
        clients of the iteration still share one write to the AOF and to each replica.
        """
        node, priority = self.node, self.network.priority
        is_in_script = node.dispatcher.unit_depth > 0
        if priority.links and not is_in_script and node.shutdown is None and self.exit_code < 0:
            is_due = self.read_clock() >= min(self.tick_due_ms, node.next_tick_ms())
            has_work = priority.read() or is_due or priority.has_unfinished_work()
            if is_due:
                self.tick()
            if has_work:
                self.perform_effects()
                self.write_links()
            node.dispatcher.batch_end_us = 0
        self.clients_began_us = _clock_us()

    def perform_effects(self) -> None:
        """Resume the waiting sessions, and perform effects until the node has none left."""
        node = self.node
        try:
            effects = node.take_effects()
            while effects:
                self.perform_each(effects)
                effects = node.take_effects()
        except ListenError:
            raise
        except Exception:
            self.fault("finishing an event-loop iteration")

    def write_links(self) -> bool:
        """Write the AOF and the dirty links. Return whether the replies to clients must still wait."""
        state = self.node.state
        self.flush_stream()
        lanes = state.dirty_lanes
        is_held = state.replication.holds_replies()
        for lane in range(len(lanes)):
            if lane == LANE_CLIENT:
                self.hold_late_replies()
                if is_held:
                    continue
            links = lanes[lane]
            if links:
                lanes[lane] = []
                for link in links:
                    link.is_dirty = False
                    handle = link.handle
                    if isinstance(handle, Stream):
                        handle.flush()
                    if self.statistics.net_output_bytes > self.measure_at_output_bytes:
                        self.node.check_memory(self.read_clock())
                        self.plan_measurement()
        if self.network.paused:
            self.network.resume_reading()
        return is_held

    def hold_late_replies(self) -> None:
        """Pass the replies through the cluster's write gate. A long iteration needs the current time."""
        cluster = self.node.state.cluster
        if cluster is not None:
            is_long = _clock_us() - self.iteration_began_ns // 1000 >= 1000
            cluster.hold_late_replies(self.read_clock() if is_long else self.now_ms)

    def plan_measurement(self) -> None:
        """Decide after how much output the socket queues could endanger the hard limit."""
        state = self.node.state
        self.measure_at_output_bytes = UNLIMITED_BYTES
        if state.process.charges_sockets:
            allowed = max(
                state.memory.available_bytes() // UNMEASURED_OUTPUT_SHARE, UNMEASURED_OUTPUT_BYTES_MIN
            )
            self.measure_at_output_bytes = self.statistics.net_output_bytes + allowed

    def flush_stream(self) -> None:
        """Write this iteration's replication stream to the AOF, and queue it on the replicas' links."""
        state = self.node.state
        state.replication.before_flush(self.now_ms)
        if state.log.is_dirty:
            state.log.flush(self.now_ms)
            self.perform_pending()

    def tick(self) -> None:
        """Run the node's periodic work, and schedule the next tick."""
        now_ms = self.begin_iteration()
        if not self.node.is_between_ticks(now_ms):
            self.network.sample_backlogs()
            self.plan_measurement()
        is_shutdown_aborted = self.node.shutdown is not None and self.node.shutdown.has_failed
        try:
            self.node.tick(now_ms)
        except Exception:
            self.fault("running background tasks")
        if self.service is not None:
            self.service.tick(now_ms, is_shutdown_aborted)
        self.plan_tick()

    def plan_tick(self) -> None:
        """Reschedule the next tick for the time that the node requests."""
        self.tick_due_ms = self.node.next_tick_ms()
        self.ticker.plan(self.tick_due_ms - self.clock.now_ms())

    # Effects.

    def perform_pending(self) -> None:
        """Perform the effects queued so far, in the middle of an iteration, without resuming clients."""
        state = self.node.state
        while state.effects:
            effects, state.effects = state.effects, []
            self.perform_each(effects)

    def perform_each(self, effects: list[Effect]) -> None:
        """Perform effects in order. The node never repeats one, so a failure must not drop the others."""
        for effect in effects:
            try:
                self.perform(effect)
            except Exception as error:
                if isinstance(error, ListenError) and not self.is_serving:
                    raise
                self.fault(f"performing {type(effect).__name__}")

    def perform(self, effect: Effect) -> None:
        if isinstance(effect, SaveFile):
            effect.job.done(self.save(effect), self.now_ms)
        elif isinstance(effect, Dial):
            self.spawn(dial(self.network, effect))
        elif isinstance(effect, Close):
            self.close(effect.link)
        elif isinstance(effect, WriteFile):
            self.files.write_chunk(effect)
        elif isinstance(effect, ForkSave):
            self.thread_jobs.stop_all()
            self.children.begin(effect, self.now_ms)
        elif isinstance(effect, KillFork):
            self.children.kill(effect.path)
        elif isinstance(effect, ReadFile):
            self.spawn(self.files.read_file(effect.job, effect.path, effect.needed_bytes))
        elif isinstance(effect, LinkFile):
            effect.job.done(disk.link(effect.path, effect.link_path), self.now_ms)
        elif isinstance(effect, AppendFile):
            self.files.append_file(effect)
        elif isinstance(effect, SyncFile):
            self.files.sync_file(effect)
        elif isinstance(effect, CloseFile):
            self.files.close_file(effect)
        elif isinstance(effect, RemoveFile):
            self.files.remove_file(effect.path, effect.is_temporary)
        elif isinstance(effect, FindFiles):
            for name in disk.names(effect.directory, effect.prefix):
                effect.job.chunk(name, self.now_ms)
            effect.job.done("", self.now_ms)
        elif isinstance(effect, RunInThread):
            self.thread_jobs.begin(effect.job)
        elif isinstance(effect, OpenListener):
            self.listeners.open(effect.kind)
        elif isinstance(effect, CloseListener):
            self.listeners.close(effect.kind)
        else:
            assert isinstance(effect, Exit), effect
            self.exit_code, self.damage = effect.code, effect.damage

    def save(self, effect: SaveFile) -> str:
        """Replace a file, and return the error text. Only nodes.conf may use the reserved disk space."""
        if self.config.cluster_enabled and effect.path == self.config.cluster_config_file:
            return save_with_reserve(effect.path, list(effect.chunks), effect.is_synced)
        self.files.release_path(effect.path)
        return disk.save(effect.path, effect.chunks, effect.is_synced, effect.syncs_early)

    def close(self, link: Link) -> None:
        """Close a link immediately. A link that is still connecting closes when the attempt ends."""
        handle = link.handle
        if isinstance(handle, Stream):
            handle.close_now()
