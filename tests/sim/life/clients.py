"""The clients of a run, and the requests that they send.

Each member has a client on its own machine. No partition affects that client, and it waits forever, so it
receives every acknowledgment that a replaced master sends. In the Replicated topology, one more client
connects through the Service from the machine of the API server.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final

from redoubt.cluster.slots import key_slot
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ErrorReply, Reply, encode_command
from testbed.simulator.hosts import CLIENTS, End
from testbed.simulator.timed import SLOW_COMMAND
from tests.sim.kubernetes import Placed
from tests.sim.life.cluster import Cluster
from tests.sim.life.model import LIST, SHAPES, Command, Journal, Write
from tests.sim.linearizability import Operation
from tests.sim.machines import CONTROL_PLANE
from tests.sim.shards import SLOTS, tag_in

FORMS: Final = ("plain", "transaction", "script", "function", "pop")
PAUSE_MS: Final = (100, 500)
RECONNECT_MS: Final = 30
SERVICE_TIMEOUT_MS: Final = 2_000
PUSH_AFTER_MS: Final = 100
# A slow script or transaction consists of commands of this duration.
SLICE_MS: Final = 50
# The journals of a cluster that reshards, which are spread over the slots.
MOVING_JOURNALS: Final = 4

BODY: Final = (
    b"for i = 1, ARGV[2] do redis.call('%b', KEYS[3], %d) end redis.call(unpack(ARGV, 3)) "
    b"return redis.call('APPEND', KEYS[1], ARGV[1])" % (SLOW_COMMAND.encode(), SLICE_MS)
)
LIBRARY: Final = b"#!lua name=life\nredis.register_function('write', function(KEYS, ARGV) %b end)" % BODY

OnReplies = Callable[[list[Reply] | None], None]


class Connection:
    """A connection that sends one pipeline at a time."""

    def __init__(self, cluster: Cluster, address: str, end: End) -> None:
        self.world, self.address, self.end = cluster.world, address, end
        self.server = cluster.cluster(address)
        self.process = self.world.processes[cluster.host(address)]
        self.needs_library = False
        self.was_master = False  # when the last write was sent
        self.sent_ms = 0  # of the last pipeline
        self._decoder = ReplyDecoder()
        self._replies: list[Reply] = []
        self._count = 0
        self._on_replies: OnReplies | None = None
        end.on_arrival = self._receive

    def send(self, commands: list[Command], on_replies: OnReplies) -> None:
        """Call `on_replies` with all replies, or with None if the connection closes first."""
        self._replies, self._count, self._on_replies = [], len(commands), on_replies
        self.sent_ms = self.world.now_ms
        self.world.send(self.end, b"".join(map(encode_command, commands)))

    def close(self) -> None:
        self._on_replies = None
        self.world.hang_up(self.end)

    def _receive(self) -> None:
        self._decoder.feed(self.end.inbox)
        self.end.inbox = b""
        while not isinstance(reply := self._decoder.next(), NeedMore):
            self._replies.append(reply)
        is_complete = len(self._replies) == self._count
        if self._on_replies is not None and (is_complete or self.end.is_closed):
            on_replies, self._on_replies = self._on_replies, None
            on_replies(self._replies if is_complete else None)


class Clients:
    """The workload of one cluster, which writes to the `journals` of another site if those are given."""

    def __init__(self, cluster: Cluster, journals: list[Journal] | None = None) -> None:
        self.cluster, self.world = cluster, cluster.world
        self.only_shard: int | None = None
        # Receives each closed connection and each unexpected error, with the time of the request.
        self.on_failure: Callable[[str, int], None] = lambda what, sent_ms: None
        self.random = Random(f"clients {cluster.layout.seed}" + "+" * cluster.layout.site)
        count = MOVING_JOURNALS if cluster.layout.reshards else cluster.shards
        width = SLOTS // count
        self.journals = journals or [
            Journal(at, tag_in(at * width, (at + 1) * width - 1)) for at in range(count)
        ]
        self.follow_slots()
        self.reads: dict[Journal, list[Operation]] = {one: [] for one in self.journals}
        # The model cannot tell when a key with a TTL is evicted.
        self.shapes = [one for one in SHAPES if cluster.layout.volatile == "off" or b"PX" not in one.create]
        self.mode = "idle"  # busy, idle or deleting
        self.is_held = False  # The applications still use the source of a migration.
        self.forms: list[str] = ["plain"]
        self.active_since_ms = 0
        self._served: set[Placed] = set()
        self._just_read: set[tuple[Connection, Journal]] = set()
        if cluster.layout.topology == "Replicated" or cluster.layout.may_change:
            self._loop(None, None)

    def set_workload(self, mode: str, forms: list[str]) -> None:
        if self.mode == "idle":
            self.active_since_ms = self.world.now_ms
        self.mode, self.forms = mode, forms

    def follow_pods(self) -> None:
        """Give each new Pod its client."""
        for placed in self.cluster.kubernetes.pods.values():
            if placed not in self._served and placed.pod.shard is not None:
                self._served.add(placed)
                self._loop(placed, None)

    def follow_slots(self) -> None:
        """Assign each journal to the shard that now has its slot."""
        for journal in self.journals if self.cluster.layout.reshards else ():
            if (shard := self.cluster.shard_of(key_slot(journal.key))) not in (None, journal.shard):
                journal.shard, journal.moved_ms = shard, self.world.now_ms

    def journals_of(self, shard: int | None) -> list[Journal]:
        return [one for one in self.journals if one.shard == shard]

    def connect(self, address: str, origin: str = CLIENTS) -> Connection | None:
        end = self.world.connect(address, origin=origin)
        return None if end is None else Connection(self.cluster, address, end)

    def ask(self, address: str, commands: list[Command], limit_ms: int = 10_000) -> list[Reply]:
        """Run the world until a member has answered a pipeline."""
        connection, outcomes = self.connect(address), list[list[Reply] | None]()
        assert connection is not None, f"{address} refuses connections"
        connection.send(commands, outcomes.append)
        self.world.run_until(lambda: bool(outcomes), limit_ms, f"{address} answers {commands[0][0]!r}")
        connection.close()
        assert outcomes[0] is not None, f"{address} closes the connection"
        return outcomes[0]

    def load(self, journal: Journal, keys: int, address: str = "") -> None:
        """Create the dataset of a journal, and load the function."""
        connection = self.connect(address or self.cluster.master_of(journal.shard))
        assert connection is not None
        for number in range(keys):
            write, outcomes = journal.new_write(SHAPES[number % len(SHAPES)]), list[bool]()
            self.submit(connection, journal, write, "transaction", outcomes.append)
            self.world.run_until(partial(bool, outcomes), 10_000, "the dataset is loaded")
        connection.close()

    # The endless clients.

    def _loop(self, placed: Placed | None, connection: Connection | None, turn: int = 0) -> None:
        """Send the next request of a member's client, or of the Service's client if `placed` is None."""

        def again(delay_ms: int, kept: Connection | None) -> None:
            self.world.after(delay_ms, partial(self._loop, placed, kept, turn + 1))

        if placed is not None and placed.is_gone:
            return
        shard = 0 if placed is None else placed.pod.shard
        journals = self.journals_of(shard) if self.only_shard in (None, shard) else []
        has_service = self.cluster.layout.topology == "Replicated"
        if self.mode == "idle" or self.is_held or not journals or not (placed or has_service):
            again(PAUSE_MS[1], connection)
            return
        if connection is None or connection.end.is_closed:
            connection = self._connect_service() if placed is None else self.connect(placed.address)
        if connection is None:
            again(RECONNECT_MS, None)
            return
        pending = [connection]

        def finish(is_accepted: bool) -> None:
            if pending:
                used = pending.pop()
                if placed is None and not is_accepted:
                    used.close()
                again(self.random.randint(*PAUSE_MS) // len(journals), used)

        self.request(connection, journals[turn % len(journals)], finish)
        if placed is None:
            self.world.after(SERVICE_TIMEOUT_MS, partial(finish, False))

    def _connect_service(self) -> Connection | None:
        addresses = self.cluster.service_endpoints()
        address = self.random.choice(addresses) if addresses else ""
        return self.connect(address, CONTROL_PLANE) if self.world.are_linked(CONTROL_PLANE, address) else None

    def request(
        self, connection: Connection, journal: Journal, finish: Callable[[bool], None], may_read: bool = True
    ) -> None:
        """Send one request of the current workload."""
        form = self.random.choice(self.forms)
        # A client that serves several journals in turn would otherwise leave one without writes for seconds.
        is_write_due = self.cluster.layout.reshards and (connection, journal) in self._just_read
        self._just_read.discard((connection, journal))
        if (
            may_read
            and self.cluster.layout.is_synchronous
            and self.random.random() < 0.3
            and not is_write_due
        ):
            self._just_read.add((connection, journal))
            self._read(connection, journal, finish)
        elif form == "pop":
            write = journal.new_write(None)
            self.submit(connection, journal, write, form, finish)
            self.world.after(PUSH_AFTER_MS, partial(self._push, connection.address, journal, write))
        elif self.mode == "deleting" and journal.deletable:
            self.submit(connection, journal, journal.new_write(None, journal.deletable.pop(0)), form, finish)
        else:
            self.submit(connection, journal, journal.new_write(self.random.choice(self.shapes)), form, finish)

    def _push(self, address: str, journal: Journal, pop: Write) -> None:
        if not pop.is_refused and self.mode != "idle" and (connection := self.connect(address)):
            push = journal.new_write(LIST, pop.key)
            self.submit(connection, journal, push, "plain", lambda _: connection.close())

    def _read(self, connection: Connection, journal: Journal, finish: Callable[[bool], None]) -> None:
        began_ms = self.world.now_ms

        def note(replies: list[Reply] | None) -> None:
            # Without the cluster protocol, a replica also answers reads. ROLE reveals that.
            is_master = replies is not None and isinstance(replies[1], list) and replies[1][0] == b"master"
            if replies is not None and is_master and isinstance(replies[0], bytes):
                self.reads[journal].append(Operation(b"", began_ms, self.world.now_ms, replies[0]))
            finish(is_master)

        connection.send([[b"GET", journal.key], [b"ROLE"]], note)

    # Writes.

    def submit(
        self,
        connection: Connection,
        journal: Journal,
        write: Write,
        form: str,
        finish: Callable[[bool], None],
        takes_ms: int = 0,
    ) -> None:
        """Send a write in one of the `FORMS`, record its outcome, and tell `finish` whether it succeeded."""
        commands = _commands(journal, write, form, takes_ms)
        if form == "function" and connection.needs_library:
            commands.insert(0, [b"FUNCTION", b"LOAD", b"REPLACE", LIBRARY])
        if takes_ms and self.world.is_full:  # A rate limit would postpone the write beyond its disturbance.
            commands.insert(0, [b"REDOUBT", b"RESERVE"])
        write.is_atomic = form not in ("plain", "pop")
        write.sent_ms = write.sent_ms or self.world.now_ms
        write.attempts += 1
        server = connection.server
        connection.was_master = server.topology.myself.owns_slots and not server.state.replication.is_standby

        def note(replies: list[Reply] | None) -> None:
            if replies is None:
                self._fail(connection, f"closed the connection of a {form} write")
            else:
                self._note_replies(connection, journal, write, replies)
            finish(bool(write.position))

        connection.send(commands, note)

    def _note_replies(
        self, connection: Connection, journal: Journal, write: Write, replies: list[Reply]
    ) -> None:
        last = replies[-1][-1] if isinstance(replies[-1], list) and replies[-1] else replies[-1]
        if not write.is_atomic:
            has_changed = isinstance(replies[-2], (bytes, int, list)) or _is_ok(replies[-2])
            write.has_changed_key = has_changed or (None if write.attempts > 1 else False)
        if isinstance(last, int):
            write.position, write.member, write.process = last, connection.address, connection.process
            write.acknowledged_ms = self.world.answered_ms.get(connection.end, self.world.now_ms)
            write.epoch = connection.server.topology.myself.config_epoch
            write.is_via_service = connection.end.address == CONTROL_PLANE
            connection.needs_library = False
            journal.acknowledge(write)
            return
        write.is_refused = write.attempts == 1
        if write.shape is None and write.key != journal.prefix + write.token and not write.has_changed_key:
            journal.deletable.append(write.key)
        error = next((one.text for one in replies if isinstance(one, ErrorReply)), b"a null reply")
        connection.needs_library = error.startswith(b"ERR Function not found")
        if not connection.needs_library and not error.startswith((b"MOVED", b"READONLY", b"BUSY")):
            self._fail(connection, f"answered {error.decode()}")

    def _fail(self, connection: Connection, what: str) -> None:
        # A standby site and a former master of the Replicated topology close direct clients on purpose.
        is_own = connection.address.startswith(self.cluster.invariants.prefix)  # and no migration's source
        if is_own and (connection.end.address == CONTROL_PLANE or connection.was_master):
            self.on_failure(f"{connection.address} {what}", connection.sent_ms)


def _is_ok(reply: Reply) -> bool:
    return getattr(reply, "text", b"") == b"OK"


def _commands(journal: Journal, write: Write, form: str, takes_ms: int) -> list[Command]:
    append = [b"APPEND", journal.key, write.token]
    if write.shape is not None:
        change = [write.shape.create[0], write.key, *write.shape.create[1:]]
    else:
        change = [b"BLPOP", write.key, b"0.5"] if form == "pop" else [b"DEL", write.key]
    slow, slices = [SLOW_COMMAND.encode(), journal.work_key], takes_ms // SLICE_MS
    if form == "transaction":
        return [[b"MULTI"], *[[*slow, b"%d" % SLICE_MS]] * slices, change, append, [b"EXEC"]]
    if form in ("script", "function"):
        call = [b"EVAL", BODY] if form == "script" else [b"FCALL", b"write"]
        return [[*call, b"3", journal.key, write.key, journal.work_key, write.token, b"%d" % slices, *change]]
    return [*[[*slow, b"%d" % takes_ms]] * bool(takes_ms), change, append]
