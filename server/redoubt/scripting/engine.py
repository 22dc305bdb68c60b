"""Apply the server's rules to a running script: admission, command checks and the time limit.

A script is an atomic unit. Its effects are propagated together, and the script itself is never propagated.
Its commands run in a separate session that has the caller's user and database but no gates. The engine checks
the gate conditions itself and returns the error texts for scripts. A script may therefore read while writes
are rejected, and a script that has written is not stopped by maxmemory. Only the hard memory limit stops it,
as `redoubt.dispatch.atomic_unit` describes.

The server has one thread, so the interpreter calls `tick` about once a millisecond. Every 100 ms, `tick`
serves the cluster bus and the health port. After `busy-reply-threshold`, `tick` also serves other clients,
which receive BUSY for all commands except those that can end the script. A script that has written cannot be
killed.

EVAL and FCALL call `begin`, run the interpreter, and call `end`. The order of the checks and the error texts
follow Redis's `src/script.c`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from redoubt.access.check import denial
from redoubt.clients import holds, permissions, queue_roles, tracking
from redoubt.clients.permissions import IN_SCRIPT
from redoubt.command_table.declare import (
    CONSUMES,
    DENYOOM,
    ENQUEUES,
    MAY_REPLICATE,
    NOSCRIPT,
    STALE,
    TABLE,
    WRITE,
    Row,
    find,
    keys_of,
)
from redoubt.command_table.gates import (
    GATE_ACL,
    GATE_BUSY,
    GATE_DISK,
    GATE_MEMORY,
    GATE_MIN_REPLICAS,
    GATE_NO_TOUCH,
    GATE_REPLICA,
    GATE_STALE,
)
from redoubt.data.encodings.integers import parse_integer
from redoubt.dispatch import atomic_unit
from redoubt.dispatch.admission import (
    DISK,
    MASTER_DOWN,
    NO_REPLICAS,
    READ_ONLY,
    may_drain,
    memory_refusal,
    note_queue,
)
from redoubt.hooks.memory import UNLIMITED_BYTES
from redoubt.resp.replies import NO_REPLY, CommandError, ErrorReply, Reply
from redoubt.resp.requests import RequestParser
from redoubt.scripting.run import (
    FLAG_ALLOW_CROSS_SLOT,
    FLAG_ALLOW_OOM,
    FLAG_ALLOW_STALE,
    FLAG_COMPATIBLE,
    FLAG_NO_CLUSTER,
    FLAG_NO_WRITES,
    REPLICATE_REPLICAS,
    ScriptRun,
)
from redoubt.scripting.values import Failure
from redoubt.state import wait_reasons
from redoubt.state.server import ServerState, Session

log = logging.getLogger("redoubt")

# Redis: LOAD_TIMEOUT_MS.
LOAD_TIMEOUT_MS: Final = 500
UNKNOWN: Final = ErrorReply(b"ERR Unknown Redis command called from script")
WRONG_ARITY: Final = ErrorReply(b"ERR Wrong number of args calling Redis command from script")
NOT_FROM_SCRIPT: Final = ErrorReply(b"ERR This Redis command is not allowed from script")
STALE_REPLICA: Final = ErrorReply(b"ERR Can not execute the command on a stale replica")
READ_ONLY_SCRIPT: Final = ErrorReply(b"ERR Write commands are not allowed from read-only scripts.")
DOWN: Final = ErrorReply(b"ERR Script attempted to execute a command while the cluster is down")
DOWN_READ_ONLY: Final = ErrorReply(
    b"ERR Script attempted to execute a write command while the cluster is down and readonly"
)
CROSS_SLOT: Final = ErrorReply(b"ERR Script attempted to access keys that do not hash to the same slot")
NOT_LOCAL: Final = ErrorReply(b"ERR Script attempted to access a non local key in a cluster node")
NO_CLUSTER: Final = ErrorReply(b"ERR Can not run script on cluster, 'no-cluster' flag is set.")
WRITES_IN_READ_ONLY: Final = ErrorReply(b"ERR Can not execute a script with write flag using *_ro command.")
NOT_BUSY: Final = ErrorReply(b"NOTBUSY No scripts in execution right now.")
UNKILLABLE: Final = ErrorReply(
    b"UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait "
    b"the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command."
)
UNKILLABLE_OF_MASTER: Final = ErrorReply(
    b"UNKILLABLE The busy script was sent by a master instance in the context of replication and cannot be "
    b"killed."
)
BUSY_SCRIPT: Final = ErrorReply(
    b"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
)
BUSY_FUNCTION: Final = ErrorReply(
    b"BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
)


class ScriptEngine:
    """Runs the scripts and functions of one server, one at a time."""

    def __init__(self, state: ServerState, check_repetition: Callable[[Session, int], int]) -> None:
        self.state = state
        self.check_repetition = check_repetition
        # Cached, because every command of a script needs it.
        self.is_cluster_mode = state.config.is_cluster_mode
        self.run: ScriptRun | None = None
        self.loading_since_ms = -1
        # What the process may still allocate below its hard limit, as last measured.
        self.headroom_bytes = UNLIMITED_BYTES
        self._session: Session | None = None

    # The life cycle of a run.

    def session(self) -> Session:
        """Return the session in which the commands of scripts run."""
        session = self._session
        if session is None:
            session = Session(self.state, 0, RequestParser(self.state.config.proto_max_bulk_len), "", "")
            session.is_atomic = True
            session.is_script_session = True
            self._session = session
        return session

    def begin(self, run: ScriptRun, is_read_only: bool, key_count: int) -> Reply:
        """Start a run and return None. Otherwise return an error, or NO_REPLY if the run must wait."""
        assert self.run is None, "scripts are not nested"
        caller = run.caller
        state = self.state
        flags = run.flags
        gates = 0 if caller.is_master_link else state.gates
        if gates & GATE_MEMORY:
            # As in Redis, the earlier writes of a transaction cannot make its script fail or evict keys.
            unit = state.memory.unit
            run.is_out_of_memory = unit.began_full if unit.is_running else not state.maintenance.has_room()
        refusal = self.refusal(run, gates, is_read_only)
        if refusal is not None:
            return refusal
        run.is_read_only = is_read_only or bool(flags & FLAG_NO_WRITES)
        is_writer = not (run.is_read_only or run.is_out_of_memory or gates & GATE_REPLICA)
        if state.memory.holds_writes and is_writer and not caller.is_atomic:
            assert caller.row is not None
            caller.row.calls -= 1
            # Once it has begun, a script cannot wait like other writers.
            holds.postpone(caller, run.argv, wait_reasons.MEMORY)
            return NO_REPLY
        if key_count and self.is_cluster_mode and not flags & FLAG_COMPATIBLE:
            run.slot = caller.db.slot_of(run.argv[3])
        run.started_ms = state.process.monotonic_ms()
        session = self.session()
        session.db = caller.db
        session.database = caller.database
        session.now_ms = caller.now_ms
        session.semantics_version = caller.semantics_version
        session.resp = 2
        session.gates = 0
        session.cluster_mode.is_readonly = caller.cluster_mode.is_readonly
        session.cluster_mode.is_asking = caller.cluster_mode.is_asking
        session.user = caller.user
        session.account = caller.account
        session.is_authenticated = True
        self.run = run
        state.dispatcher.begin_unit()
        return None

    def refusal(self, run: ScriptRun, gates: int, is_read_only: bool) -> ErrorReply | None:
        """Return the error that prevents a script with these flags from starting, or None."""
        flags = run.flags
        if flags & FLAG_COMPATIBLE:
            return MASTER_DOWN if gates & GATE_STALE else None
        if run.is_out_of_memory and not flags & (FLAG_ALLOW_OOM | FLAG_NO_WRITES):
            return memory_refusal(self.state)
        if not flags & FLAG_NO_WRITES:
            if gates & GATE_DISK:
                return DISK
            if gates & GATE_MIN_REPLICAS:
                return NO_REPLICAS
            if gates & GATE_REPLICA:
                self.state.sites.dismiss_writer(run.caller)
                return READ_ONLY
        if gates & GATE_STALE and not flags & FLAG_ALLOW_STALE:
            return MASTER_DOWN
        if flags & FLAG_NO_CLUSTER and self.is_cluster_mode:
            return NO_CLUSTER
        if is_read_only and not flags & FLAG_NO_WRITES:
            return WRITES_IN_READ_ONLY
        return None

    def end(self, run: ScriptRun) -> None:
        """End a run, whether it succeeded or failed."""
        self.run = None
        self.state.dispatcher.end_unit()
        if run.is_timed_out:
            self.state.set_gate(GATE_BUSY, False)
            self.state.process.long_work_ended()

    # Commands of scripts.

    def execute(self, run: ScriptRun, argv: list[bytes]) -> Reply:
        row = TABLE.get(argv[0])
        if row is None:
            found = find(argv)
            if isinstance(found, ErrorReply):
                return WRONG_ARITY if found.text.startswith(b"ERR wrong number") else UNKNOWN
            row = found
        session = self.session()
        memory = self.state.memory
        measured_bytes = memory.real_bytes
        refusal = self.call_refusal(run, session, row, argv)
        if refusal is None and memory.limit_bytes:
            refusal = atomic_unit.before_command(session, row, argv)
        if refusal is not None:
            row.rejected_calls += 1
            return refusal
        if row.flags & WRITE:
            run.has_written = True
        caller = self.state.current
        if caller is not None and caller.tracking is not None:
            tracking.record_reads(caller, row, argv)
        is_no_touch = caller is not None and caller.gates & GATE_NO_TOUCH != 0
        if run.replication_flags & REPLICATE_REPLICAS and not is_no_touch:
            reply = self.state.dispatcher.call(session, row, argv)
        else:
            reply = self.call_with_overrides(run, session, row, argv, is_no_touch)
        if not memory.limit_bytes:
            return reply
        reply = atomic_unit.after_command(session, row, reply)
        if memory.real_bytes != measured_bytes:  # Lua cannot have what the commands have taken.
            self.state.scripting.limit_memory(max(memory.growth_room(), 0))
        return reply

    def call_refusal(self, run: ScriptRun, session: Session, row: Row, argv: list[bytes]) -> Reply:
        """Return the error that prevents the script from running this command, or None."""
        if not row.argc_min <= len(argv) <= row.argc_max:
            return WRONG_ARITY
        flags = row.flags
        if flags & NOSCRIPT:
            return NOT_FROM_SCRIPT
        if run.caller.is_master_link:
            return None
        if self.state.gates or flags & (WRITE | MAY_REPLICATE):
            refusal = self.state_refusal(run, row, argv)
            if refusal is not None:
                return refusal
        if run.caller.gates & GATE_ACL:
            denied = permissions.denied_to(session, row, argv, IN_SCRIPT)
            if denied is not None:
                return ErrorReply(b"ERR ACL failure in script: " + denied.text(session.user, row, False))
        if not self.is_cluster_mode:
            return None
        return self.cluster_refusal(run, session, row, argv)

    def call_with_overrides(
        self, run: ScriptRun, session: Session, row: Row, argv: list[bytes], is_no_touch: bool
    ) -> Reply:
        """Run a command without propagation (redis.set_repl) or without touching keys (CLIENT NO-TOUCH)."""
        session.is_unpropagated = not run.replication_flags & REPLICATE_REPLICAS
        try:
            if is_no_touch:
                return self.state.dispatcher.call_no_touch(session, row, argv)
            return self.state.dispatcher.call(session, row, argv)
        finally:
            session.is_unpropagated = False

    def state_refusal(self, run: ScriptRun, row: Row, argv: list[bytes]) -> ErrorReply | None:
        """Check a script's command against the server's state, in the same order as Redis."""
        gates = self.state.gates
        flags = row.flags
        if gates & GATE_STALE and not flags & STALE:
            return STALE_REPLICA
        if run.is_read_only and flags & (WRITE | MAY_REPLICATE):
            return READ_ONLY_SCRIPT
        if flags & WRITE:
            if gates & GATE_REPLICA:
                self.state.sites.dismiss_writer(run.caller)
                return READ_ONLY
            if gates & GATE_DISK:
                return DISK
            if gates & GATE_MIN_REPLICAS:
                return NO_REPLICAS
        if flags & CONSUMES and not run.has_taken:
            run.has_taken = True
            queue_roles.note_take(run.caller)
        if flags & ENQUEUES and gates & GATE_MEMORY:
            note_queue(self.session(), row, argv)
        if run.is_out_of_memory and not run.has_written and not run.flags & FLAG_ALLOW_OOM:
            if flags & DENYOOM and not may_drain(run.caller, self.session(), row, argv, flags):
                queue_roles.count_push(run.caller, is_full=True, is_refused=True)
                return memory_refusal(self.state)
            # As in Redis, a script that begins with a deletion may then write beyond maxmemory. Once such
            # scripts have filled the memory, each further one would be stopped halfway.
            if flags & WRITE and not self.state.memory.can_begin_unit():
                return atomic_unit.stop(self.state, self.state.memory.refusal("the script").text)
        if flags & ENQUEUES and not run.has_pushed:
            run.has_pushed = True
            queue_roles.count_push(run.caller, run.is_out_of_memory, is_refused=False)
        return None

    def is_permitted(self, run: ScriptRun, row: Row, argv: list[bytes]) -> bool:
        """Return whether the caller's ACL user may run a command (redis.acl_check_cmd)."""
        user = run.caller.user
        return not user.is_restricted() or denial(user, row, argv, self.session().database) is None

    def cluster_refusal(
        self, run: ScriptRun, session: Session, row: Row, argv: list[bytes]
    ) -> ErrorReply | None:
        """Return an error if this cluster node cannot serve the command's keys."""
        cluster = self.state.cluster
        assert cluster is not None
        refusal = cluster.refusal(session, row, argv)
        if refusal is None:
            return self.slot_refusal(run, session, row, argv)
        if isinstance(refusal, ErrorReply):
            text = refusal.text
            if text.startswith(b"CLUSTERDOWN The cluster is down and only"):
                return DOWN_READ_ONLY
            if text.startswith(b"CLUSTERDOWN The cluster is down"):
                return DOWN
            if text.startswith(b"CROSSSLOT"):
                return CROSS_SLOT
        return NOT_LOCAL

    def slot_refusal(
        self, run: ScriptRun, session: Session, row: Row, argv: list[bytes]
    ) -> ErrorReply | None:
        """Restrict a script with a shebang to one slot."""
        if run.flags & (FLAG_COMPATIBLE | FLAG_ALLOW_CROSS_SLOT):
            return None
        keys = keys_of(row, argv)
        if keys:
            slot = session.db.slot_of(keys[0])
            if run.slot < 0:
                run.slot = slot
            elif run.slot != slot:
                return CROSS_SLOT
        return None

    # The time limit.

    def tick(self) -> bytes | None:
        """Enforce the time limits. Return the error that ends the script, or None."""
        process = self.state.process
        now_ms = process.monotonic_ms()
        run = self.run
        if run is None:
            if self.loading_since_ms >= 0 and now_ms - self.loading_since_ms > LOAD_TIMEOUT_MS:
                return b"ERR FUNCTION LOAD timeout"
            return None
        if self.state.memory.unit.failure is not None:
            return self.state.memory.unit.failure.text
        self.state.dispatcher.long_work.report(process, now_ms * 1000, now_ms * 1000)
        threshold_ms = self.state.config.busy_reply_threshold
        if not run.is_timed_out:
            elapsed_ms = now_ms - run.started_ms
            if threshold_ms <= 0 or elapsed_ms < threshold_ms:
                return None
            log.warning(
                "Slow script detected: still in execution after %d milliseconds. You can try killing the "
                "script using the %s command.",
                elapsed_ms,
                "SCRIPT KILL" if run.is_eval else "FUNCTION KILL",
            )
            run.is_timed_out = True
            self.state.set_gate(GATE_BUSY, True)
        process.serve_others(run.caller)
        if run.is_killed:
            log.warning("Lua script killed by user with SCRIPT KILL.")
            return b"ERR Script killed by user with SCRIPT KILL..."
        return None

    def busy_refusal(self) -> ErrorReply:
        """Return the BUSY error for the running script or function."""
        run = self.run
        return BUSY_FUNCTION if run is not None and not run.is_eval else BUSY_SCRIPT

    def kill(self, is_eval: bool) -> ErrorReply | None:
        """Make the running script end at the next `tick`. Return an error if the script cannot be killed."""
        run = self.run
        if run is None:
            return NOT_BUSY
        if run.caller.is_master_link:
            return UNKILLABLE_OF_MASTER
        if run.has_written:
            return UNKILLABLE
        if is_eval != run.is_eval:
            return self.busy_refusal()
        run.is_killed = True
        return None


def failure_reply(run: ScriptRun, failure: Failure) -> ErrorReply:
    """Return the reply of a failed run, with the script's name and the source location."""
    text = failure.text
    if failure.is_aborted:
        text = b"ERR Error running script %s, %s" % (run.name, text[:100])
    elif failure.source and failure.line:
        text = b"%s script: %s, on %s:%s." % (text, run.name, failure.source, failure.line)
    return ErrorReply(text, failure.is_counted)


def key_count_of(argv: list[bytes], text: bytes) -> int:
    """Parse the key count of EVAL or FCALL, or raise CommandError. `text` is the error for a non-integer."""
    count = parse_integer(argv[2])
    if count is None:
        raise CommandError(text)
    if count > len(argv) - 3:
        raise CommandError(b"ERR Number of keys can't be greater than number of args")
    if count < 0:
        raise CommandError(b"ERR Number of keys can't be negative")
    return count
