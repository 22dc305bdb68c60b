"""Composes the components of one server into a deterministic core: bytes and time in, bytes and effects out.

`redoubt.runtime` drives a node with real sockets, files and time. The simulator drives several nodes with
fake ones. Both call only the methods under "Driver interface".

After any call, the driver must end the event-loop iteration: call `take_effects` until it returns nothing and
perform each effect in order, then write `state.dirty_lanes` in order (replicas, bus, clients). `now_ms` is
monotonic time in milliseconds. It equals Unix time until the driver calls `clock_stepped`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Final

from redoubt.clients import audit, authentication, blocking, holds, pauses, tracking, user_limits
from redoubt.clients.connection_memory import set_tls_bytes
from redoubt.clients.key_waits import KeyWaitListener
from redoubt.clients.keyspace_events import KeyspaceEvents
from redoubt.clients.limits import ClientLimits
from redoubt.clients.peer_check import expire_peer_checks
from redoubt.clients.tracking import TrackingListener, TrackingTable
from redoubt.clients.users import load_configured_users
from redoubt.clients.watches import WatchListener
from redoubt.cluster import report  # noqa: F401 - registers INFO fields and metrics
from redoubt.cluster.commands import (  # noqa: F401 - register commands
    admin,
    cluster_scan,
    managed,
    migration,
    migration_tasks,
    slot_deletion,
    slot_stats,
    trust,
)
from redoubt.cluster.message_handler import create_cluster
from redoubt.command_table.gates import GATE_LOADING
from redoubt.commands import registration  # noqa: F401 - registers commands
from redoubt.commands.keys.key_transfer import Transfers
from redoubt.commands.reply_size import check_repetition
from redoubt.commands.streams import stream_reading
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.memory import used_memory
from redoubt.dispatch.dispatcher import CommandDispatcher
from redoubt.dispatch.pipeline import ClientConnections
from redoubt.dispatch.slow_commands import SlowCommands
from redoubt.hooks.memory import SHED_CACHES
from redoubt.hooks.process import LifecycleHook
from redoubt.interfaces import (
    LISTEN_BUS,
    LISTEN_CLIENT,
    LISTEN_EXTERNAL,
    LISTEN_REDIRECT,
    LISTEN_SENTINEL,
    Effect,
    Exit,
    Link,
    OpenListener,
)
from redoubt.maintenance.dataset import Maintenance
from redoubt.maintenance.memory.governor import Governor
from redoubt.maintenance.rest import Rest
from redoubt.persist.aof.log import AppendLog
from redoubt.persist.dump.file import DumpFile
from redoubt.replication import commands as replication_commands  # noqa: F401
from redoubt.replication import report as replication_report  # noqa: F401
from redoubt.replication import synchronous_report  # noqa: F401
from redoubt.replication.coordinator import Replication
from redoubt.reports import (  # noqa: F401 - register fields
    audit_metrics,
    key_sizes,
    loop_info,
    server_info,
    server_metrics,
    user_metrics,
    waits,
)
from redoubt.scripting.service import Scripting
from redoubt.search import metrics  # noqa: F401 - registers metrics
from redoubt.search.commands import (  # noqa: F401
    definitions,
    queries,
    settings,
    suggestions,
    vector_sets,
    vocabulary,
)
from redoubt.search.loader import DormantSearch
from redoubt.shutdown import ABORTED, Shutdown
from redoubt.sites import commands as site_commands  # noqa: F401
from redoubt.sites import report as site_report  # noqa: F401
from redoubt.sites.loader import start_sites
from redoubt.startup.start import Start
from redoubt.state.scheduler import Backlog, sooner
from redoubt.state.server import ServerState, Session
from redoubt.statistics.latency import LatencyMonitor
from redoubt.statistics.slowlog import SlowLog

if TYPE_CHECKING:
    from redoubt.config.config import Config

log = logging.getLogger("redoubt")

TICK_MS: Final = 100
# Some virtual machines correct their clock by a few milliseconds all the time.
LOGGED_STEP_MS_MIN: Final = 100


def no_clock() -> int:
    """Replace the sampling clock where durations do not matter."""
    return 0


class Node(LifecycleHook):
    """One server without I/O. The node wires and calls the components, which make all decisions."""

    def __init__(
        self, config: Config, random: Random, now_ms: int, clock_us: Callable[[], int] = no_clock
    ) -> None:
        self.state = ServerState(config, random, now_ms)
        state = self.state
        self.governor = Governor(state, clock_us)
        state.memory = self.governor
        state.graph_builder.budget = self.governor
        self.dispatcher = CommandDispatcher(state, clock_us)
        state.dispatcher = self.dispatcher
        self.connections = ClientConnections(state, self.dispatcher)
        state.client_owner = self.connections
        state.lifecycle = self
        state.slow_log = SlowLog(config)
        state.latency = LatencyMonitor(config, clock_us)
        self.dispatcher.slow_commands = SlowCommands(state, state.slow_log, state.latency)
        state.blocking.listener = KeyWaitListener(state)
        state.tracking.listener = TrackingListener(state)
        state.memory.add_holder(TrackingTable(state), SHED_CACHES)
        state.watches.listener = WatchListener(state)
        state.transfers = Transfers(state)
        state.scripting = Scripting(state, check_repetition)
        for number in range(config.cluster_databases if config.is_cluster_mode else config.databases):
            keyspace = Keyspace(number, random, config.is_cluster_mode, state.limits.compression)
            keyspace.on_expired = self.dispatcher.key_expired
            keyspace.on_large = self.dispatcher.sample_next_command
            state.keyspaces.append(keyspace)
        state.events = KeyspaceEvents(state)
        state.replication = Replication(state)
        self.dump = DumpFile(state)
        state.persistence = self.dump
        self.log = AppendLog(state)
        state.log = self.log
        self.maintenance = Maintenance(state, clock_us)
        state.maintenance = self.maintenance
        self.governor.on_limit = self.maintenance.apply_limit
        state.search = DormantSearch(state)
        load_configured_users(state)
        user_limits.follow_config(state)
        state.limits.compression.clock_us = clock_us
        state.limits.bind(config)
        audit.follow_config(state)
        self.clients = ClientLimits(state)
        self.ticked_ms = now_ms
        self._tracking_job = state.scheduler.register("tracking", partial(tracking.trim, state))
        self._graph_job = state.scheduler.register("vector_graphs", self._build_graphs)
        self._periodic: list[tuple[str, Callable[[int], None]]] = [
            ("timeouts", self._tick_waits),
            ("the cluster", self._tick_cluster),
            ("sites", self._tick_sites),
            ("replication", state.replication.tick),
            ("clients", self._tick_clients),
            ("the memory limit", self._tick_governor),
            ("the dataset", self._tick_dataset),
            ("search", self._tick_search),
            ("saves", self._tick_saves),
            ("the AOF", self.log.tick),
            ("statistics", self._tick_rates),
            ("the shutdown", self._tick_shutdown),
        ]
        self.sleep_until_ms = 0  # see redoubt.maintenance.rest
        self._rest = Rest(state)
        self._is_housekeeping = True  # in the current tick
        self.shutdown: Shutdown | None = None

    def start(self, nodes_conf: bytes, now_ms: int) -> None:
        """Start loading and listening. `nodes_conf` is the content of the cluster config file."""
        state = self.state
        state.now_ms = now_ms
        self.governor.follow_limit()
        # Loading blocks replication until the replication ID and offset on disk are known.
        state.set_gate(GATE_LOADING, True)
        state.replication.start(now_ms)
        Start(self.log).begin()
        if state.config.cluster_enabled:
            state.cluster = create_cluster(state, nodes_conf, now_ms)
            state.cluster.start(now_ms)
        start_sites(state)
        state.effects.append(OpenListener(LISTEN_CLIENT))

    # Driver interface.

    def accepted(self, kind: int, peer: str, local: str, now_ms: int) -> Link:
        """Create the link for an accepted connection. A refused client gets an error and is closed."""
        state = self.state
        state.now_ms = now_ms
        self.sleep_until_ms = 0
        if kind == LISTEN_BUS:
            assert state.cluster is not None
            return state.cluster.accepted(peer, local, now_ms)
        session = self.connections.accept(peer, local)
        session.is_external = kind == LISTEN_EXTERNAL
        session.is_redirected = kind == LISTEN_REDIRECT
        self.clients.memory.measure(session)
        self.clients.admit(session, kind != LISTEN_SENTINEL)
        if kind == LISTEN_SENTINEL and state.cluster is not None:
            state.cluster.serve_as_sentinel(session)
        return session

    def tls_resized(self, link: Link, size_bytes: int) -> None:
        """Account for a connection's TLS state, which grows only before the first command."""
        if isinstance(link, Session) and not link.is_closed:
            has_grown = size_bytes > link.tls_bytes
            set_tls_bytes(link, size_bytes)
            if has_grown:
                self.clients.reserve.admit_again(link)

    def certificate_verified(self, link: Link, names: list[bytes], uris: list[bytes]) -> None:
        """Log a client in by its verified TLS certificate. `names` follow `tls-auth-clients-user`."""
        if isinstance(link, Session):
            authentication.log_in_by_certificate(link, names, uris)

    def opened(self, link: Link, now_ms: int) -> None:
        self.state.now_ms = now_ms
        link.owner.opened(link, now_ms)

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        self.state.now_ms = now_ms
        link.owner.failed(link, is_refused, now_ms)

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        self.state.now_ms = now_ms
        self.sleep_until_ms = 0
        if not link.is_closed and not link.closes_after_flush:
            link.owner.received(link, data, now_ms)
            if isinstance(link, Session):
                self.clients.memory.received(link)
            self.governor.note(len(data))
            if link.owner is not self.connections:  # the cluster bus or the replication stream
                self.dispatcher.batch_end_us = 0

    def output_stalled(self, link: Link, now_ms: int) -> None:
        """Check the output limits after a partial write. `link.unsent_bytes` is the remainder."""
        if isinstance(link, Session):
            self.clients.check_output(link, now_ms)
            self.governor.note(link.unsent_bytes)

    def clock_stepped(self, offset_ms: int) -> None:
        """Follow a step of the system clock, which is now `offset_ms` ahead of monotonic time."""
        step_ms = offset_ms - self.state.clock_offset_ms
        self.state.clock_offset_ms = offset_ms
        if abs(step_ms) >= LOGGED_STEP_MS_MIN:
            log.warning(
                "The system clock was set %s by %d ms. Expiry follows the new time, and timeouts are not "
                "affected.",
                "forward" if step_ms > 0 else "back",
                abs(step_ms),
            )

    def check_memory(self, now_ms: int) -> None:
        """Act on memory that has grown outside the node, such as the kernel's socket queues."""
        self.state.now_ms = now_ms
        self.state.process.measure_cgroup()
        self.governor.check()

    def drained(self, link: Link, now_ms: int) -> None:
        self.state.now_ms = now_ms
        if not link.is_closed:
            link.owner.drained(link, now_ms)

    def hung_up(self, link: Link) -> None:
        """Note that a paused client has closed or half-closed its connection. Its input has yet to run."""
        if isinstance(link, Session) and not link.is_closed:
            user_limits.note_hangup(link)
            holds.hung_up(link)

    def input_ended(self, link: Link, now_ms: int) -> None:
        """Close a link whose peer has finished sending, after the replies to all of its commands."""
        self.state.now_ms = now_ms
        if isinstance(link, Session) and link.holds and not link.is_closed:
            user_limits.note_hangup(link)
            holds.input_ended(link)
        else:
            self.state.close_after_flush(link)

    def closed(self, link: Link, now_ms: int) -> None:
        self.state.now_ms = now_ms
        self.sleep_until_ms = 0
        link.is_closed = True
        if isinstance(link, Session):
            self.clients.reserve.forget(link)
            set_tls_bytes(link, 0)
        link.owner.closed(link, now_ms)

    def tick(self, now_ms: int) -> None:
        """Run the periodic work if it is due, and then a round of background work."""
        state = self.state
        state.now_ms = now_ms
        is_between_ticks = self.is_between_ticks(now_ms)
        if self.connections.queue.due_ms:
            self.connections.queue.wake(now_ms)
        if is_between_ticks:
            blocking.time_out(state, now_ms)
        else:
            self.ticked_ms = now_ms
            self._is_housekeeping = self._rest.is_housekeeping_due(now_ms)
            for name, task in self._periodic:
                try:
                    task(now_ms)
                except Exception:
                    state.faults.report(f"running the periodic work of {name}")
        if 0 < state.scheduler.due_ms <= state.now_ms:
            state.scheduler.run(now_ms, self.dispatcher.clock_us)
        if not is_between_ticks:
            self._plan_sleep(now_ms)

    def _plan_sleep(self, now_ms: int) -> None:
        self.sleep_until_ms = 0
        until_ms = self._rest.sleep_until_ms(now_ms)
        if until_ms > now_ms + TICK_MS and self.shutdown is None and not self.state.blocking.postponed:
            self.sleep_until_ms = self.maintenance.expire_before_sleep(
                until_ms, (until_ms - now_ms - 1) // TICK_MS
            )

    def _tick_waits(self, now_ms: int) -> None:
        state = self.state
        pauses.tick(state, now_ms)
        blocking.time_out(state, now_ms)
        stream_reading.wake_claiming(state)
        state.transfers.tick(now_ms)
        if state.tracking.readers.reader_count:
            state.wake(self._tracking_job)

    def _tick_cluster(self, now_ms: int) -> None:
        if self.state.cluster is not None:
            expire_peer_checks(self.state, now_ms)
            self.state.cluster.tick(now_ms)

    def _tick_sites(self, now_ms: int) -> None:
        if self.state.sites.is_active:
            self.state.sites.tick(now_ms)

    def _tick_clients(self, now_ms: int) -> None:
        self.clients.tick(now_ms, is_resting=not self._is_housekeeping)

    def _tick_saves(self, now_ms: int) -> None:
        self.state.persistence.tick(now_ms)

    def _tick_governor(self, now_ms: int) -> None:
        if self._is_housekeeping:
            self.governor.tick()

    def _tick_dataset(self, now_ms: int) -> None:
        self.maintenance.evictor.tracking.set_clock(now_ms, self.state.clock_offset_ms)
        if self._is_housekeeping:
            self.maintenance.tick(now_ms)
        else:
            self.maintenance.rest()

    def _tick_search(self, now_ms: int) -> None:
        state, builder = self.state, self.state.graph_builder
        if state.search.is_active:
            state.search.tick(now_ms)
        if builder.queue or builder.compactions or builder.resume_ms:
            state.wake(self._graph_job)

    def _build_graphs(self) -> Backlog:
        builder, now_ms = self.state.graph_builder, self.state.now_ms
        builder.tick(now_ms)
        return Backlog.SMALL if builder.compactions and builder.resume_ms == now_ms + 1 else Backlog.NONE

    def _tick_rates(self, now_ms: int) -> None:
        state = self.state
        statistics = state.statistics
        if not self._is_housekeeping:
            return
        state.rates.tick(
            now_ms,
            statistics.commands_processed,
            statistics.net_input_bytes,
            statistics.net_output_bytes,
            used_memory(state.keyspaces),
        )

    def _tick_shutdown(self, now_ms: int) -> None:
        if self.shutdown is not None:
            self.shutdown.tick(now_ms)
            if self.shutdown.has_failed:
                self.shutdown = None

    def next_tick_ms(self) -> int:
        """Return the time of the next tick: normally in 100 ms, or sooner if a component needs that."""
        wanted_ms = sooner(self._due_ms(), self.state.blocking.deadlines.earliest_ms)
        return sooner(sooner(wanted_ms, self.connections.queue.due_ms), self.state.scheduler.due_ms)

    def is_between_ticks(self, now_ms: int) -> bool:
        """Return whether only timeouts or background jobs need this tick. Full ticks cost more."""
        if 0 < self.state.blocking.deadlines.earliest_ms <= now_ms < self._due_ms():
            return True
        # A busy component always asks for the next millisecond, so it counts as due once in each millisecond.
        is_frequent = self.state.scheduler.due_ms != 0 or self.connections.queue.due_ms != 0
        return is_frequent and (now_ms == self.ticked_ms or now_ms + 1 < self._due_ms())

    def _due_ms(self) -> int:
        state = self.state
        wanted_ms = max(self.ticked_ms + TICK_MS, self.sleep_until_ms)
        wanted_ms = sooner(wanted_ms, state.blocking.earliest_ms)
        wanted_ms = sooner(wanted_ms, tracking.next_tick_ms(state))
        wanted_ms = sooner(wanted_ms, state.transfers.next_tick_ms())
        wanted_ms = sooner(wanted_ms, state.replication.next_tick_ms())
        if state.sites.is_active:
            wanted_ms = sooner(wanted_ms, state.sites.next_tick_ms())
        wanted_ms = sooner(wanted_ms, state.graph_builder.resume_ms)
        if state.search.is_active:
            wanted_ms = sooner(wanted_ms, state.search.next_tick_ms())
        if state.cluster is not None:
            wanted_ms = sooner(wanted_ms, state.cluster.next_tick_ms())
        return max(wanted_ms, self.ticked_ms + 1)

    def take_effects(self) -> list[Effect]:
        """Resume unblocked sessions, then return the effects that the driver must perform."""
        self.connections.resume()
        if self.dump.background is not None:
            self.dump.background.spill()
        rewrite = self.log.rewriter.running
        if rewrite is not None:
            rewrite.file.spill(rewrite)
        effects = self.state.effects
        if effects:
            self.state.effects = []
        return effects

    def wants_turn(self) -> bool:
        """Return whether another event-loop iteration is needed after the flush."""
        return bool(self.state.effects) or self.connections.has_due_sessions()

    # LifecycleHook.

    def begin_shutdown(
        self, saves: bool | None, is_now: bool, is_forced: bool, now_ms: int, caller: Link | None = None
    ) -> bool:
        if self.shutdown is not None and not self.shutdown.is_postponed:
            return False
        state = self.state
        if saves is None:
            saves = state.persistence.saves_at_exit()
        if state.gates & GATE_LOADING:
            saves = False  # a partly loaded dataset must not overwrite its own file
        deadline_ms = now_ms if is_now else now_ms + state.config.shutdown_timeout * 1000
        self.sleep_until_ms = 0
        self.shutdown = Shutdown(state, saves, is_forced, deadline_ms)
        if isinstance(caller, Session):
            self.shutdown.wait(caller)
        self.shutdown.tick(now_ms)
        return True

    def abort_shutdown(self) -> bool:
        if self.shutdown is None or self.shutdown.is_saving:
            return False
        self.shutdown.cancel(ABORTED)
        self.shutdown = None
        return True

    def exit_now(self, code: int) -> None:
        """Exit after this iteration without saving."""
        self.state.effects.append(Exit(code))
