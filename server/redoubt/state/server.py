"""`ServerState`, `Session`, and the tables and callbacks that mention a session.

A session points to the server state, and the server state lists the sessions. These types are therefore
mutually recursive and share one module, as `client` and `redisServer` share one header in Redis. The module
holds data and small accessors only. Put behavior into `redoubt.clients` or a higher layer, and put a type
that does not mention `Session` into `redoubt.state.clients` or `redoubt.hooks`.
"""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.access.member_trust import MemberTrust
from redoubt.access.users import Users
from redoubt.command_table.gates import GATE_PUSHES, GATES_FROZEN
from redoubt.data.knn.builder import GraphBuilder
from redoubt.data.storage.limits import Limits
from redoubt.hooks.audit import AuditSink
from redoubt.hooks.cluster import ClusterHook
from redoubt.hooks.dataset import MaintenanceHook
from redoubt.hooks.long_work import LongWork
from redoubt.hooks.memory import UNCHECKED_BYTES, UNGUARDED, MemoryBudget
from redoubt.hooks.persistence import AppendLogHook
from redoubt.hooks.process import ProcessHook
from redoubt.hooks.search import SearchHook
from redoubt.hooks.sites import SitesHook
from redoubt.hooks.synchronous import AWAITS_WRITES
from redoubt.interfaces import LANE_CLIENT, LANES, Close, Effect, Link, LinkOwner
from redoubt.resp.replies import NO_REPLY, NULL_ARRAY, Reply
from redoubt.state.clients import BufferUse, ClusterMode, Introduction, WaitingInput
from redoubt.state.key_readers import KeyReaders
from redoubt.state.scheduler import BackgroundJob, Scheduler
from redoubt.state.wait_reasons import PAUSE, STOPPING, UNANSWERED
from redoubt.state.waits import Deadlines, HoldTable, KeyWaits
from redoubt.statistics.accounts import Account, Accounts
from redoubt.statistics.buffer_peaks import BufferPeaks
from redoubt.statistics.counters import Statistics
from redoubt.statistics.faults import Faults
from redoubt.statistics.large_commands import LargeCommands
from redoubt.statistics.rates import Rates
from redoubt.version import REDIS_VERSION_NUMBER

if TYPE_CHECKING:
    from redoubt.access.user import User
    from redoubt.command_table.declare import Row
    from redoubt.config.config import Config
    from redoubt.data.algorithms.glob import Glob
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.data.keyspace.listener import KeyListener
    from redoubt.data.types.value import Value
    from redoubt.hooks.cluster import TransfersHook
    from redoubt.hooks.dataset import KeyspaceEventsHook, ScriptingHook
    from redoubt.hooks.persistence import PersistenceHook
    from redoubt.hooks.process import LifecycleHook
    from redoubt.hooks.replication import ReplicationHook
    from redoubt.resp.requests import RequestParser
    from redoubt.state.clients import Pause, Subscriptions, TrackingMode, Transaction, Watched
    from redoubt.statistics.latency import LatencyMonitor
    from redoubt.statistics.slowlog import SlowLog

# A session with its parser, lists and dictionaries, by sys.getsizeof on 64-bit CPython.
SESSION_BYTES: Final = 1500

# The client classes of client-output-buffer-limit.
CLASS_NORMAL: Final = 0
CLASS_REPLICA: Final = 1
CLASS_PUBSUB: Final = 2

# CLIENT REPLY modes.
REPLIES_ON: Final = 0
REPLIES_SKIP_NEXT: Final = 1  # CLIENT REPLY SKIP is running, and the next command's reply is dropped
REPLIES_SKIP: Final = 2
REPLIES_OFF: Final = 3


class ServerState:
    """The state that all components of one server share.

    At the end of each event-loop iteration, the runtime empties `effects` and `dirty_lanes`.
    """

    def __init__(self, config: Config, random: Random, start_ms: int) -> None:
        self.config = config
        self.random = random
        self.limits = Limits()
        self.start_ms = start_ms
        self.now_ms = start_ms  # monotonic, for timeouts and leases (see redoubt.runtime.clock)
        self.clock_offset_ms = 0  # the sum of the system clock's steps
        self.run_id = f"{random.getrandbits(160):040x}"
        self.statistics = Statistics()
        self.faults = Faults()
        self.scheduler = Scheduler(self.statistics, self.faults)
        self.rates = Rates(self.statistics)
        self.keyspaces: list[Keyspace] = []
        self.effects: list[Effect] = []
        self.graph_builder = GraphBuilder(self.request)
        self.limits.on_vectors_loaded = self.graph_builder.watch
        self.dirty_lanes: list[list[Link]] = [[] for _ in range(LANES)]
        self.gates = 0  # the gate bits that apply to every session
        self.event_classes = 0  # the enabled classes of keyspace notifications

        self.sessions: dict[int, Session] = {}
        self.replica_sessions: dict[int, Session] = {}  # the replicas among `sessions`
        self.reserved_ids: set[int] = set()  # the sessions beyond maxclients (see redoubt.clients.reserve)
        self.session_id_next = 1
        self.current: Session | None = None  # the client whose input is being executed
        self.busy_caller: Link | None = None  # the client whose long script is serving other clients
        self.holds: HoldTable[Session] = HoldTable()
        self.client_bytes = 0  # the last measured memory of all clients except replication links
        self.limited_client_bytes = 0  # the part that maxmemory-clients applies to
        self.tls_bytes = 0  # see redoubt.clients.connection_memory
        self.buffer_peaks = BufferPeaks()
        self.users = Users(config)
        self.trust = MemberTrust()
        self.accounts = Accounts()
        self.abandoned_logins: set[bytes] = set()  # see redoubt.clients.early_logins
        self.blocking = BlockingState()
        self.pubsub = PubSubTable()
        self.tracking = TrackingState()
        self.watches = WatchState()
        self.monitors: dict[int, Session] = {}

        # The node installs the components.
        self.client_owner: LinkOwner  # receives the input of client connections
        self.dispatcher: Dispatcher
        self.replication: ReplicationHook
        self.persistence: PersistenceHook
        self.log = AppendLogHook()
        self.lifecycle: LifecycleHook
        self.process = ProcessHook()
        self.audit = AuditSink()
        self.memory = MemoryBudget()
        self.slow_log: SlowLog
        self.large_commands = LargeCommands(config)
        self.meters: list[UsageMeter] = []  # see redoubt.clients.meters
        self.hot_keys: UsageMeter | None = None  # see redoubt.clients.hot_keys
        self.latency: LatencyMonitor
        self.events: KeyspaceEventsHook
        self.scripting: ScriptingHook
        self.transfers: TransfersHook
        self.maintenance = MaintenanceHook()
        self.search = SearchHook()
        self.sites = SitesHook()
        self.cluster: ClusterRouter | None = None  # None unless cluster mode is enabled

    def unix_ms(self) -> int:
        """Return the system clock's time, for expiry and for any time that leaves this process."""
        return self.now_ms + self.clock_offset_ms

    def unix_of(self, moment_ms: int) -> int:
        """Convert an earlier `now_ms` to Unix time. 0 stays 0."""
        return moment_ms + self.clock_offset_ms if moment_ms else 0

    def may_expire(self) -> bool:
        """Return whether this server may expire or evict keys and hash fields now.

        Otherwise expired data is only hidden. A replica, a standby and a server in import mode leave the
        decision to the source of their data.
        """
        if self.replication.is_replica and not self.maintenance.is_expiring_locally:
            return False
        return not (self.gates & GATES_FROZEN or self.maintenance.is_importing or self.replication.is_standby)

    def request(self, effect: Effect) -> None:
        """Queue an effect for the end of this event-loop iteration."""
        self.effects.append(effect)

    def wake(self, job: BackgroundJob) -> None:
        """Give a background job time slices until it has no backlog."""
        self.scheduler.wake(job, self.now_ms)

    def mark_dirty(self, link: Link) -> None:
        """Schedule `link.out` to be written at the end of this event-loop iteration."""
        if not link.is_dirty and not link.is_closed:
            link.is_dirty = True
            self.dirty_lanes[link.lane].append(link)

    def send(self, link: Link, data: bytes) -> None:
        """Append data to a link's output and schedule the write."""
        if not link.is_closed:
            link.out.append(data)
            self.mark_dirty(link)

    def close(self, link: Link) -> None:
        """Close a link immediately and drop its unwritten output."""
        if not link.is_closed:
            link.is_closed = True
            self.effects.append(Close(link))

    def close_after_flush(self, link: Link) -> None:
        """Close a link in an orderly way after its output, including the reply of a running command.

        For a client that may be waiting, call `holds.close_after_replies`.
        """
        link.closes_after_flush = True
        self.mark_dirty(link)

    def close_unanswered(self) -> None:
        """Close the clients with unwritten replies, because those replies would be false acknowledgments."""
        for link in self.dirty_lanes[LANE_CLIENT]:
            link.out.clear()
            self.close(link)

    def set_gate(self, bit: int, is_set: bool) -> None:
        """Set or clear a gate for all current and future sessions. Takes O(sessions) time."""
        if is_set:
            self.gates |= bit
        else:
            self.gates &= ~bit
        for session in self.sessions.values():
            session.refresh_gates()


class Session(Link):
    """One client connection, and the context (`ctx`) that every command handler receives.

    Scripts, AOF loading and the replication stream also run commands through a session. `gates` is the union
    of all rare conditions in force. The dispatcher tests it against `Row.gates` once per command, and checks
    the individual conditions only if a bit matches.
    """

    def __init__(
        self,
        state: ServerState,
        session_id: int,
        parser: RequestParser,
        peer: str,
        local: str,
        is_master_link: bool = False,
    ) -> None:
        super().__init__(state.client_owner, LANE_CLIENT, peer, local)
        self.state = state
        self.session_id = session_id
        self.parser = parser
        self.db: Keyspace = state.keyspaces[0]
        self.database = 0
        self.now_ms = state.unix_ms()  # for expiry only: see `origin_ms`
        self.resp = 2
        # Change these two through redoubt.clients.authentication, which keeps the gates in step.
        self.user: User = state.users.default
        self.is_authenticated = False
        self.own_gates = 0
        self.gates = 0 if is_master_link else state.gates
        self.is_master_link = is_master_link  # commands are applied without checks or replies
        self.semantics_version = 0 if is_master_link else REDIS_VERSION_NUMBER  # see persist.replay.origin
        self.is_atomic = is_master_link  # must not block: inside EXEC, a script or the replication stream
        self.is_script_session = False  # the one session in which scripts run their commands
        self.is_unpropagated = False  # a script has disabled propagation with redis.set_repl
        self.holds = 0  # the bits of the reasons for which the session waits (see redoubt.clients.holds)
        self.wait = Wait()
        self.introduction = Introduction()
        self.cluster_mode = ClusterMode()
        self.buffers = BufferUse()
        self.account: Account = state.accounts.internal  # see redoubt.clients.user_limits
        self.search_account: Account | None = None  # pays for the query that another node has forwarded
        self.queue_role = 0  # see redoubt.clients.queue_roles
        self.consumer_name = b""
        self.takes_spent = -1
        self.client_class = CLASS_NORMAL
        self.is_replica = self.is_monitor = False
        self.transaction: Transaction | None = None
        self.queued_database = 0  # after the transaction's queued SELECT, for the ACL check
        self.watched: Watched | None = None
        self.replies = REPLIES_OFF if is_master_link else REPLIES_ON
        self.commands_processed = 0
        self.row: Row | None = None  # the latest command, for CLIENT LIST
        self.unanswered_flags = 0  # the flags of all commands since the output was last empty
        # Caches the last command lookup. The parser reuses the name object, so identity is enough.
        self.known_name = b""
        self.known_row: Row | None = None
        self.rewritten: list[list[bytes]] | None = None  # propagated instead of the running command
        self.elements = 1  # the running command's number of changes, for save points; a handler may set it
        self.name = b""
        self.subscriptions: Subscriptions | None = None
        self.pushes: list[bytes] = []  # push messages that wait for the running command's reply
        self.tracking: TrackingMode | None = None
        self.is_import_source = False  # CLIENT IMPORT-SOURCE: keys never expire for this client
        self.is_slot_import = False  # carries a slot migration (CLUSTER SYNCSLOTS)
        self.awaits = 0  # see redoubt.clients.held_replies
        self.read_keys: list[bytes] | None = None
        self.created_ms = self.active_ms = state.now_ms

    @property
    def is_blocked(self) -> bool:
        """Return whether the latest command is postponed or blocked."""
        return self.holds & UNANSWERED != 0

    def may_run(self) -> bool:
        """Return whether the next command may run now."""
        return not (self.holds & STOPPING or self.closes_after_flush or self.is_closed)

    def may_postpone(self) -> bool:
        """Return whether admission may postpone a command. A script cannot wait, and BLPOP already does."""
        return not self.is_script_session and not self.is_blocked

    def occupied_bytes(self) -> int:
        """Return the memory of the session, its input, its queued commands and its unsent output."""
        size = SESSION_BYTES + self.input_bytes() + self.unsent_bytes
        for piece in self.out:
            size += len(piece)
        if self.wait.postponed is not None:
            size += sum(map(len, self.wait.postponed))
        if self.transaction is not None:
            size += self.transaction.size_bytes
        return size

    def input_bytes(self) -> int:
        """Return the size of the input that is received but not executed."""
        return self.parser.pending_bytes() + self.wait.backlog_bytes()

    def idle_ms(self) -> int:
        """Return the time since the last input, the end of the last wait, or progress with long output."""
        return self.state.now_ms - max(self.active_ms, self.sent_ms)

    def refresh_gates(self) -> None:
        self.gates = 0 if self.is_master_link else self.own_gates | self.state.gates

    def set_own_gate(self, bit: int, is_set: bool) -> None:
        """Set or clear a gate for this session only."""
        self.own_gates = self.own_gates | bit if is_set else self.own_gates & ~bit
        self.refresh_gates()

    def origin_ms(self) -> int:
        """Return the time from which relative times count.

        `now_ms` is 0 while the AOF or the replication stream is applied, so that no key expires. Both can
        still contain relative times, because Redis up to 6.2 propagated SETEX and scripts verbatim.
        """
        return self.now_ms or self.state.unix_ms()

    def execute(self, argv: list[bytes]) -> Reply:
        """Run a command with all checks and return its reply."""
        return self.state.dispatcher.execute(self, argv)

    def require_growth(self, size_bytes: int) -> None:
        """Refuse a client's write that would cross the hard memory limit. Call this before any change."""
        if size_bytes <= UNCHECKED_BYTES and not self.is_refusable():
            self.state.memory.unmeasured_bytes_left -= size_bytes  # `before_replay` makes the room.
        elif not self.state.memory.fits_growth(size_bytes) and self.is_refusable():
            raise self.state.memory.refusal("the command")

    def is_refusable(self) -> bool:
        """Return whether a command may be refused for lack of memory. A replicated one may not."""
        return not self.is_master_link and (self.now_ms != 0 or self.is_import_source)

    def begin_writing(self) -> None:
        """End the part of a command that may be stopped. See `redoubt.dispatch.memory_guard`."""
        self.state.memory.guard_state = UNGUARDED

    def rewrite(self, *commands: list[bytes]) -> None:
        """Propagate these deterministic commands instead of the running command."""
        self.rewritten = list(commands)

    def overwrite(self, key: bytes, value: Value) -> None:
        """Set a key. Publish `expired` or `overwritten` for the old value first."""
        if self.state.event_classes:
            self.state.events.notify_replaced(self.database, key, self.db.peek(key, self.now_ms), value)
        self.db.set(key, value)

    def overwrite_until(self, key: bytes, value: Value, due_ms: int) -> None:
        """Set a key like `overwrite`, with an absolute expiry time."""
        if self.state.event_classes:
            self.state.events.notify_replaced(self.database, key, self.db.peek(key, self.now_ms), value)
        self.db.set_until(key, value, due_ms)

    def notify(self, event_class: int, event: bytes, key: bytes) -> None:
        """Publish a keyspace notification in the selected database if its class is enabled."""
        if self.state.event_classes & event_class:
            self.state.events.notify(self.database, event_class, event, key)

    def push(self, data: bytes) -> None:
        """Send an encoded out-of-band message, after the reply of this session's running command."""
        if self.is_closed or self.closes_after_flush:
            return
        self.awaits |= AWAITS_WRITES
        if self is self.state.current:
            if not self.pushes:
                self.set_own_gate(GATE_PUSHES, True)
            self.pushes.append(data)
        else:
            self.out.append(data)
            self.state.mark_dirty(self)

    def release_pushes(self) -> None:
        """Append the push messages that waited for the previous command's reply."""
        self.set_own_gate(GATE_PUSHES, False)
        self.out.extend(self.pushes)
        self.pushes = []
        self.state.mark_dirty(self)


class Wait(WaitingInput):
    """The commands of a waiting session. Only `redoubt.clients.holds` changes these attributes."""

    def __init__(self) -> None:
        super().__init__()
        self.postponed: list[bytes] | None = None
        self.waiter: Waiter | None = None
        self.reason = PAUSE  # of the postponed or blocked command, if there is one


# Tables of sessions. Each `dict[int, Session]` maps session IDs to sessions in order of arrival. The node
# installs each `listener`, and the feature attaches it to a database only while the feature is in use.


class BlockingState:
    """Blocked and postponed clients (see `redoubt.clients.blocking`, `key_waits` and `pauses`)."""

    def __init__(self) -> None:
        self.waiting: dict[int, Session] = {}
        self.deadlines = Deadlines()  # of the `waiting` sessions
        self.key_waiters: dict[int, dict[bytes, KeyWaits]] = {}  # by database and key
        self.deletion_key_count = 0  # the keys whose deletion would unblock a client
        # Ready (database, key) pairs with a waiter that a pause or a migration holds back.
        self.deferred_keys: dict[tuple[int, bytes], None] = {}
        self.claiming: dict[int, Session] = {}  # the `waiting` sessions in XREADGROUP CLAIM
        self.listener: KeyListener
        self.exec_replies: Waiter | None = None  # the `ExecReplies` of a running EXEC
        self.postponed: dict[int, Session] = {}
        self.pauses: dict[str, Pause] = {}  # by reason
        self.held_keys: dict[int, set[bytes]] = {}  # keys that may not be written now, by database
        self.role_wait_until_ms = 0  # commands wait for a managed node's role until then, unless 0
        self.role_wait_ms = 0  # the longest wait of one command
        self.role_deadlines_ms: dict[int, int] = {}  # by session ID
        # A lower bound for the ends of pauses and role waits, or 0. Each tick recomputes it.
        self.earliest_ms = 0


class PubSubTable:
    """Subscribers by channel, pattern and shard channel (see `redoubt.clients.pubsub`)."""

    def __init__(self) -> None:
        # By subscription kind and name.
        self.listeners: tuple[dict[bytes, dict[int, Session]], ...] = ({}, {}, {})
        self.globs: dict[bytes, Glob] = {}  # compiled patterns
        self.subscriber_count = 0  # clients with a subscription of any kind


class TrackedPrefix:
    """The subscribers of one BCAST prefix, and the keys that changed in this iteration with their writers."""

    def __init__(self) -> None:
        self.sessions: dict[int, Session] = {}
        self.changed: dict[bytes, Session | None] = {}


class TrackingState:
    """The tables for client-side caching (see `redoubt.clients.tracking`)."""

    def __init__(self) -> None:
        self.clients: dict[int, Session] = {}
        self.readers = KeyReaders(self.clients)
        self.prefixes: dict[bytes, TrackedPrefix] = {}
        self.prefix_lengths: dict[int, int] = {}  # the number of prefixes of each length
        self.changed_prefixes: list[TrackedPrefix] = []  # in this iteration
        self.is_flushed = False  # a database was flushed or replaced in this iteration
        self.has_pending = False  # invalidations wait for the end of this iteration
        self.listener: KeyListener


class WatchState:
    """The watched keys of one server (see `redoubt.clients.watches`)."""

    def __init__(self) -> None:
        self.watching: dict[int, dict[bytes, dict[int, Session]]] = {}  # by database and key
        self.client_count = 0  # the clients in `watching`
        self.listener: KeyListener


# Callbacks that take a session. Higher layers implement them.


@mypyc_attr(allow_interpreted_subclasses=True)
class Waiter:
    """The continuation of a blocked command."""

    def __init__(self, deadline_ms: int) -> None:
        self.deadline_ms = deadline_ms  # 0 means no timeout. Must not change while the client is blocked.
        # The slow log receives a slow command when the command completes.
        self.slow_argv: list[bytes] | None = None
        self.slow_us = 0
        # The rest applies to commands that block on keys.
        self.argv: list[bytes] = []
        self.database = 0
        self.keys: list[bytes] = []
        self.wakes_on_deletion = False  # XREADGROUP replies when its key is deleted

    def serve(self, ctx: Session, key: bytes) -> Reply:
        """Retry after a key changed. Return NO_REPLY to keep waiting. May raise CommandError.

        Pass any change to `ctx.rewrite`, because replicas must not block.
        """
        return NO_REPLY

    def forget(self, ctx: Session) -> None:
        """Clean up after the wait has ended for any reason."""

    def timed_out(self, ctx: Session) -> Reply:
        """Return the reply at the deadline. NO_REPLY closes the connection."""
        return NULL_ARRAY

    def abandoned(self, ctx: Session) -> None:
        """Handle a client that disconnected while blocked."""


class Dispatcher:
    """Executes commands. `redoubt.dispatch.dispatcher` implements and documents the methods."""

    def __init__(self) -> None:
        # The changed (database, key) pairs that clients are blocked on, in order of change.
        self.ready_keys: list[tuple[int, bytes]] = []
        self.elements_changed = 0  # since the start, for save points
        self.long_work = LongWork()
        # EXEC sets this to its last command, so that the slow log can name a slow run of untimed commands.
        self.last_queued: list[bytes] | None = None

    def execute(self, ctx: Session, argv: list[bytes]) -> Reply:
        raise AssertionError

    def call(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        raise AssertionError

    def call_admitted(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        raise AssertionError

    def call_no_touch(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        raise AssertionError

    def serve_waiter(self, ctx: Session, waiter: Waiter, key: bytes) -> Reply:
        raise AssertionError

    def record_slow(self, ctx: Session, row: Row, argv: list[bytes], duration_us: int) -> None:
        raise AssertionError

    def begin_unit(self) -> None:
        raise AssertionError

    def end_unit(self) -> None:
        raise AssertionError

    def time_us(self, is_frozen: bool) -> int:
        raise AssertionError

    def sample_next_command(self) -> None:
        raise AssertionError

    def set_monitored(self, is_monitored: bool) -> None:
        raise AssertionError

    def set_slow_threshold(self, threshold_us: int, times_every_command: bool) -> None:
        raise AssertionError

    def set_meter(self, meter: UsageMeter | None) -> None:
        raise AssertionError

    def reset_meter(self) -> None:
        raise AssertionError


class UsageMeter:
    """Receives the cost of every command while `redoubt.clients.meters` has it attached."""

    def note(
        self, ctx: Session, row: Row, argv: list[bytes], reply: Reply, usec: int, fed_bytes: int
    ) -> None:
        """Record a command's duration and the bytes that it added to the replication stream."""
        raise AssertionError

    def reset(self) -> None:
        raise AssertionError


@mypyc_attr(allow_interpreted_subclasses=True)
class ClusterRouter(ClusterHook):
    """Extends the cluster hook with the methods that take a session."""

    def refusal(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        """Return MOVED, ASK, CROSSSLOT or CLUSTERDOWN, or None if the command may run here.

        NO_REPLY means that the command is postponed, because this node is unsure that it is still a master.
        """
        raise AssertionError

    def refusal_of_transaction(
        self, ctx: Session, row: Row, argv: list[bytes], transaction: Transaction
    ) -> Reply:
        """Route all queued commands together, like `refusal`. `row` and `argv` are those of EXEC."""
        return None

    def serve_as_sentinel(self, ctx: Session) -> None:
        """Take over a client that connected to the Sentinel port."""
        raise AssertionError

    def slot_import_closed(self, ctx: Session) -> None:
        """Handle the end of a connection that carried a slot migration."""
