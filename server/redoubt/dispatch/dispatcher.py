"""Executes one command: lookup, arity, admission, the handler, and propagation of its changes.

The dispatcher samples durations instead of reading the clock for every command. It reads the clock:

- around each command whose work grows with the data or the arguments,
- around the first calls of each command, so that a rarely used command has a latency too,
- around one in 61 other commands, whose duration is extrapolated to the untimed commands,
- at both ends of a pipeline batch, a transaction and a script.

That is enough to notice everything slow (`redoubt.dispatch.slow_commands`), to keep the command time
current (`redoubt.dispatch.command_time`), and to send heartbeats (`redoubt.hooks.long_work`).
Source: Redis's processCommand.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.clients import held_replies, key_waits, monitors, tracking
from redoubt.clients.http_requests import HttpGuard
from redoubt.clients.keyspace_events import EVENT_EXPIRED
from redoubt.clients.transaction import reject_command
from redoubt.command_table.declare import (
    READONLY,
    SKIP_MONITOR,
    TABLE,
    WRITE,
    Row,
    find,
    keys_of,
    wrong_arity,
)
from redoubt.command_table.gates import GATE_NO_TOUCH, GATE_SYNCHRONOUS, GATE_TRACKING, MONITORED
from redoubt.dispatch.admission import admit
from redoubt.dispatch.command_time import CommandTime
from redoubt.dispatch.memory_guard import run_guarded, waits_for_room
from redoubt.dispatch.readmission import readmit
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, make_room_for_propagation
from redoubt.dispatch.slow_commands import NEVER_US, SlowCommands
from redoubt.hooks.memory import UNGUARDED
from redoubt.resp.replies import NO_REPLY, CommandError, ErrorReply, Reply
from redoubt.state.server import Dispatcher, ServerState, Session, UsageMeter, Waiter
from redoubt.statistics.slot_load import COMMANDS_PER_SAMPLE

if TYPE_CHECKING:
    from redoubt.data.storage.hash_table import Bucket

# The sampling interval for commands that are not always timed. A prime number samples every
# command of a repeating sequence.
SAMPLE_EVERY: Final = 61
# A command with more arguments is always timed, because its work grows with their number.
WORDS_TIMED: Final = 16
# These gates record the keys of an admitted command.
RECORDING_GATES: Final = GATE_TRACKING | GATE_SYNCHRONOUS
NO_MEMORY: Final = ErrorReply(
    b"OOM command failed because the operating system refused to allocate more memory"
)


class CommandDispatcher(Dispatcher):
    """The only implementation of `Dispatcher`."""

    def __init__(self, state: ServerState, clock_us: Callable[[], int]) -> None:
        super().__init__()
        self.state = state
        self.unit_depth = 0  # positive inside EXEC or a script
        self.unit_refresh_at_us = 0  # `time.refresh_at_us` at the start of the outermost unit
        self.is_serving = False
        self.clock_us = clock_us  # measures durations, and has an arbitrary origin
        self.time = CommandTime(state)
        self.sample_every = SAMPLE_EVERY
        self.until_sample = SAMPLE_EVERY
        self.is_early = False  # the next sample was requested early, and represents only its own command
        self.until_slot_sample = COMMANDS_PER_SAMPLE
        self.meter: UsageMeter | None = None
        self.is_monitored = False
        self.slow_commands: SlowCommands  # set by the node
        self.slow_threshold_us = NEVER_US
        self.times_every_command = False
        # The clock and `until_sample` at the start of the current run of untimed commands.
        self.untimed_start_us = 0
        self.untimed_start_at = SAMPLE_EVERY
        # The next batch in the same iteration reuses this clock reading. 0 if anything else has run since.
        self.batch_end_us = 0
        self.http_guard = HttpGuard(state)

    # Execution.

    def execute(self, ctx: Session, argv: list[bytes]) -> Reply:
        """Look up, admit and call a command. Return the reply without sending it."""
        name = argv[0]
        if name is ctx.known_name:
            row = ctx.known_row
        else:
            row = TABLE.get(name)
            if row is not None:
                ctx.known_name = name
                ctx.known_row = row
        if row is None:
            found = find(argv)
            if isinstance(found, ErrorReply):
                self.http_guard.close_if_http(ctx, name)
                return reject_command(ctx, None, found)
            row = found
        if not row.argc_min <= len(argv) <= row.argc_max:
            row.rejected_calls += 1
            return reject_command(ctx, row, wrong_arity(row))
        if row.gates & ctx.gates:
            refusal = admit(ctx, row, argv)
            if refusal is not None:
                if isinstance(refusal, ErrorReply) and row.name != "exec":
                    row.rejected_calls += 1
                    return reject_command(ctx, row, refusal)
                return refusal
            if ctx.gates & RECORDING_GATES:
                if ctx.gates & GATE_TRACKING:
                    tracking.before_command(ctx, row, argv)
                if row.gates & ctx.gates & GATE_SYNCHRONOUS:
                    held_replies.note_command(ctx, row, argv)
            return self.call_admitted(ctx, row, argv)
        return self.call(ctx, row, argv)

    def call_admitted(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        """Call an admitted command, honoring CLIENT NO-TOUCH."""
        runs_script = row.flags & SKIP_MONITOR  # the script's commands are checked individually
        if ctx.gates & GATE_NO_TOUCH and row.flags & (READONLY | WRITE) and not runs_script:
            return self.call_no_touch(ctx, row, argv)
        return self.call(ctx, row, argv)

    def call_no_touch(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        """Call a command without updating the LRU or LFU data of existing keys. TOUCH is exempt."""
        if row.name == "touch":
            return self.call(ctx, row, argv)
        keyspace = ctx.db
        buckets: list[Bucket] = []
        for key in keys_of(row, argv) or []:
            bucket = keyspace.bucket_of(key)
            if bucket is not None and key in bucket.values:
                buckets.append(bucket)
        times = [bucket.touched_ms for bucket in buckets]
        keyspace.tracking.policy.is_untouched = True
        try:
            reply = self.call(ctx, row, argv)
        finally:
            keyspace.tracking.policy.is_untouched = False
        for bucket, touched_ms in zip(buckets, times, strict=True):
            bucket.touched_ms = touched_ms
        return reply

    def call(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        """Count and run an admitted command, timing it if a sample is due."""
        ctx.row = row
        ctx.unanswered_flags |= row.flags
        row.calls += 1
        self.until_sample -= 1
        if row.is_timed or self.until_sample <= 0 or len(argv) > WORDS_TIMED or row.first_calls_left:
            return self.sample(ctx, row, argv)
        return self.run(ctx, row, argv)

    def run(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        """Call the handler and propagate its changes."""
        changes = ctx.db.changes
        try:
            if not row.flags & WRITE:
                is_guarded = row.is_stoppable and self.state.memory.limit_bytes != 0
                reply = run_guarded(ctx, row, argv) if is_guarded else row.run(ctx, argv)
                if isinstance(reply, ErrorReply):
                    row.failed_calls += 1
                return reply
            if self.state.replication.is_replica and ctx.now_ms:  # the master's commands have no time
                reply = self.run_on_replica(ctx, row, argv)
            elif row.is_stoppable and self.state.memory.limit_bytes:
                reply = run_guarded(ctx, row, argv)
            else:
                reply = row.run(ctx, argv)
            if isinstance(reply, ErrorReply):
                row.failed_calls += 1
            if ctx.db.changes != changes:
                self.elements_changed += ctx.elements
                ctx.elements = 1
                self.propagate(ctx, argv)
                if self.ready_keys:
                    self.serve_ready()
            return reply
        except CommandError as error:
            if ctx.db.changes == changes and waits_for_room(ctx, row, argv, error):
                return NO_REPLY
            row.failed_calls += 1
            return ErrorReply(error.text)
        except MemoryError:
            if ctx.db.changes != changes:
                raise  # a partial change cannot be propagated or acknowledged, so the connection closes
            row.failed_calls += 1
            return NO_MEMORY

    def run_on_replica(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        """Call the handler of a write by a client of a writable replica."""
        keyspace, maintenance = ctx.db, self.state.maintenance
        maintenance.before_local_write(keyspace, row, argv, ctx.now_ms)
        changes = keyspace.changes
        reply = row.run(ctx, argv)
        if keyspace.changes != changes:
            maintenance.after_local_write(keyspace)
        return reply

    # Propagation and blocked clients.

    def propagate(self, ctx: Session, argv: list[bytes]) -> None:
        """Feed a write, or its rewritten form, to the replication stream."""
        replication = self.state.replication
        rewritten = ctx.rewritten
        if ctx.is_unpropagated:
            ctx.rewritten = None
            return
        if len(argv) >= MANY_ARGUMENTS and (rewritten is None or len(rewritten) > 0):
            make_room_for_propagation(ctx, argv)
        if rewritten is None:
            if replication.is_feeding:
                replication.feed(ctx.database, argv)
            return
        ctx.rewritten = None
        if not replication.is_feeding:
            return
        if len(rewritten) == 1:
            replication.feed(ctx.database, rewritten[0])
            return
        replication.begin_unit()
        for command in rewritten:
            replication.feed(ctx.database, command)
        replication.end_unit()

    def key_expired(self, database: int, key: bytes) -> bool:
        """Return whether an expired key may be deleted, and if so count and propagate the deletion."""
        state, replication = self.state, self.state.replication
        if not state.may_expire():
            return False
        state.memory.guard_state = UNGUARDED  # The read has become a change, which must not stop halfway.
        state.statistics.expired_keys += 1
        state.events.notify(database, EVENT_EXPIRED, b"expired", key)
        if replication.is_feeding:
            replication.feed_incidental(database, [b"DEL", key])
        return True

    def begin_unit(self) -> None:
        """Begin an execution unit, whose writes replicas apply atomically. Units can be nested."""
        if not self.unit_depth:
            self.unit_refresh_at_us = self.time.refresh_at_us
            self.state.memory.unit.is_running = True
        self.unit_depth += 1
        self.long_work.begin()
        self.state.replication.begin_unit()

    def end_unit(self) -> None:
        """End an execution unit. The outermost unit propagates its writes, then serves blocked clients."""
        self.unit_depth -= 1
        self.long_work.end(self.state.process)
        if not self.unit_depth:
            self.state.memory.unit.end()
            if self.time.refresh_at_us != self.unit_refresh_at_us:
                self.time.invalidate()  # a busy script served other clients, and its own time stayed frozen
        self.state.replication.end_unit()
        if self.ready_keys:
            self.serve_ready()

    def serve_ready(self) -> None:
        """Serve the clients that are blocked on ready keys, unless an execution unit is open."""
        if self.unit_depth or self.is_serving:
            return
        self.is_serving = True
        try:
            self.refresh_time()
            key_waits.serve(self.state, self.ready_keys)
        finally:
            self.is_serving = False

    def serve_waiter(self, ctx: Session, waiter: Waiter, key: bytes) -> Reply:
        """Retry a blocked command and propagate its changes.

        The client stays blocked after NO_REPLY (nothing to serve) and after QUEUED (held back for now).
        """
        ctx.now_ms = self.state.unix_ms()
        row = ctx.row
        if row is not None and row.gates & ctx.gates:
            refusal = readmit(ctx, row, waiter.argv)
            if refusal is not None:
                return refusal
        changes = ctx.db.changes
        try:
            reply = waiter.serve(ctx, key)
        except CommandError as error:
            return ErrorReply(error.text)
        if ctx.db.changes != changes:
            self.elements_changed += ctx.elements
            ctx.elements = 1
            assert ctx.rewritten is not None, "a waiter must rewrite its changes for propagation"
            self.propagate(ctx, [])
        return reply

    # Timing.

    def begin_batch(self) -> None:
        """Start timing a pipeline batch, and refresh the command time if necessary."""
        self.untimed_start_us = self.batch_end_us or self.clock_us()
        if self.untimed_start_us >= self.time.refresh_at_us:
            self.time.refresh(self.untimed_start_us)
        self.batch_end_us = 0  # the batch can fail, and a long script can start nested batches
        self.untimed_start_at = self.until_sample

    def end_batch(self, ctx: Session, latest: list[bytes]) -> None:
        """Finish timing a pipeline batch whose last command was `latest`."""
        if self.untimed_start_at != self.until_sample:  # otherwise the last command was timed
            now_us = self.clock_us()
            self.check_untimed(ctx, latest, now_us)
            self.untimed_start_us = now_us
            if now_us >= self.time.refresh_at_us:
                self.time.refresh(now_us)  # for the rest of this iteration
        self.batch_end_us = self.untimed_start_us

    def sample(self, ctx: Session, row: Row, argv: list[bytes]) -> Reply:
        """Run and time a command, and report it to the monitors, the meter and the slow log."""
        is_always_timed = row.is_timed or len(argv) > WORDS_TIMED or row.first_calls_left > 0
        row.first_calls_left = max(row.first_calls_left - 1, 0)
        offset = self.state.replication.offset
        start_us = self.clock_us()
        if start_us >= self.time.refresh_at_us:
            self.refresh_session_time(ctx, start_us)
        self.untimed_start_at -= 1  # this command is not part of the preceding untimed run
        self.check_untimed(ctx, argv, start_us)
        calls = 1 if is_always_timed or self.is_early else self.sample_every
        if self.until_sample <= 0:
            self.until_sample = self.sample_every
            self.is_early = False
            self.sample_slot(ctx, row, argv)
        self.untimed_start_us = start_us
        self.untimed_start_at = self.until_sample
        if self.is_monitored and row.flags & SKIP_MONITOR:
            monitors.feed(ctx, row, argv)  # a script appears before its commands
        was_serving, self.is_serving = self.is_serving, True  # Blocked commands complete after this one.
        try:
            reply = self.run(ctx, row, argv)
        finally:
            self.is_serving = was_serving
        if self.is_monitored and row.gates & MONITORED and ctx.wait.postponed is None:
            monitors.feed(ctx, row, argv)
        end_us = self.clock_us()
        duration_us = end_us - start_us
        if self.long_work.depth:
            self.long_work.report(self.state.process, start_us, end_us)
        if self.last_queued is not None:
            self.check_untimed(ctx, self.last_queued, end_us)
            self.last_queued = None
        row.add_duration(duration_us, calls)
        if self.meter is not None:
            self.meter.note(ctx, row, argv, reply, duration_us, self.state.replication.offset - offset)
        if duration_us >= self.slow_threshold_us:
            self.record_slow(ctx, row, argv, duration_us)
        self.untimed_start_us = end_us
        self.untimed_start_at = self.until_sample
        if end_us >= self.time.refresh_at_us:
            self.refresh_session_time(ctx, end_us)
        if self.ready_keys:
            self.serve_ready()
        return reply

    def sample_slot(self, ctx: Session, row: Row, argv: list[bytes]) -> None:
        """Count the commands since the last timed sample, and record this command's slot if that is due."""
        self.until_slot_sample -= self.sample_every
        if self.until_slot_sample <= 0:
            load = self.state.maintenance.slot_load
            self.until_slot_sample += load.next_distance()
            keys = keys_of(row, argv) if row.key_specs and ctx.db.is_cluster else None
            if keys:
                load.add(ctx.db.slot_of(keys[0]), self.state.now_ms)

    def record_slow(self, ctx: Session, row: Row, argv: list[bytes], duration_us: int) -> None:
        """Record a slow command if it has completed. The duration excludes any wait."""
        waiter = ctx.wait.waiter
        if waiter is not None:
            waiter.slow_argv, waiter.slow_us = argv, duration_us
        elif not ctx.is_blocked:
            self.slow_commands.record(ctx, row, argv, duration_us)

    def check_untimed(self, ctx: Session, argv: list[bytes], now_us: int) -> None:
        """Report the current run of untimed commands if it was slow. `argv` is the last or next command."""
        count = self.untimed_start_at - self.until_sample
        is_slow = count > 0 and now_us - self.untimed_start_us >= self.slow_threshold_us
        if is_slow and not ctx.is_script_session:  # a script computes between its commands
            self.slow_commands.record_untimed(ctx, argv, count, now_us - self.untimed_start_us)

    def sample_next_command(self) -> None:
        """Read the clock before the next command, because the running command may be unusually slow."""
        surplus = self.until_sample - 1
        if surplus > 0:
            self.until_sample -= surplus
            self.until_slot_sample += surplus
            self.untimed_start_at -= surplus
            self.is_early = True

    def refresh_session_time(self, ctx: Session, now_us: int) -> None:
        """Advance the time for the session's next command, except inside an execution unit."""
        if not self.unit_depth:
            now_ms = self.time.refresh(now_us)
            if ctx.now_ms:  # stays 0 for a master link or an import source, where no key expires
                ctx.now_ms = now_ms

    def refresh_time(self) -> None:
        """Bring `state.now_ms` up to date for work outside a pipeline batch."""
        now_us = self.clock_us()
        if now_us >= self.time.refresh_at_us:
            self.time.refresh(now_us)

    def time_us(self, is_frozen: bool) -> int:
        """Return the Unix time in microseconds. `is_frozen` applies inside a transaction or a script."""
        return self.time.unix_us(is_frozen)

    # Features that need every command to be timed.

    def set_meter(self, meter: UsageMeter | None) -> None:
        """Report every command to the meter, or stop if `meter` is None."""
        self.meter = meter
        self.restart_sampling()

    def reset_meter(self) -> None:
        if self.meter is not None:
            self.meter.reset()

    def set_slow_threshold(self, threshold_us: int, times_every_command: bool) -> None:
        self.slow_threshold_us = threshold_us
        self.times_every_command = times_every_command
        self.restart_sampling()

    def set_monitored(self, is_monitored: bool) -> None:
        self.is_monitored = is_monitored
        self.restart_sampling()

    def restart_sampling(self) -> None:
        """Choose the sampling interval and start a new run of untimed commands."""
        times_all = self.meter is not None or self.times_every_command or self.is_monitored
        self.sample_every = 1 if times_all else SAMPLE_EVERY
        self.until_sample = self.sample_every
        self.untimed_start_at = self.until_sample
