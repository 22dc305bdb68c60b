"""Crosses the table of reasons for waiting with everything that can happen to a client.

The cases are generated from `REASONS`, so a new row is tested without a change here. Each command appends its
number to a list, which shows what has run, how often and in which order.
"""

import logging
from itertools import product
from pathlib import Path

import pytest

from redoubt.clients import blocking, holds, pauses
from redoubt.resp.replies import ErrorReply
from redoubt.state.server import Waiter
from redoubt.state.wait_reasons import KEYS, REASONS, End, Input, Stage
from tests.redoubt.harness import Harness

ROOT = Path(__file__).parents[3]
EACH_REASON = pytest.mark.parametrize("reason", REASONS, ids=lambda reason: reason.name)


class Case:
    """One client, what it has sent, and the checks of what it may see."""

    def __init__(self, admin, caplog):
        self.admin, self.caplog, self.harness = admin, caplog, admin.harness
        self.node, self.state = self.harness.node, self.harness.node.state
        admin.pipeline("REPLICAOF NO ONE", "DEL log jobs", "ACL SETUSER app on nopass +@all ~*")
        self.client = self.harness.connect()
        self.client.ask("AUTH", "app", "any")
        self.ctx = self.client.session
        self.sent = []  # the command name or the number of a write, and whether a reply is due
        self.reasons = []
        self.silent_count = 0
        self.has_finished = self.may_be_refused = self.may_be_dropped = self.has_departed = False
        caplog.clear()

    def send(self, line, label=None):
        """Deliver input without ending the iteration, so that even the shortest holds meet each event."""
        if self.has_finished or self.ctx.is_closed or self.ctx.closes_after_flush:
            return
        if label is not None:
            self.sent.append((label, self.silent_count <= 0))
            self.silent_count -= 1
        self.node.received(self.ctx, line.encode() + b"\r\n", self.harness.now_ms)

    def order(self, line):
        self.node.received(self.admin.link, line.encode() + b"\r\n", self.harness.now_ms)

    def write(self):
        self.send(f"RPUSH log {len(self.sent)}", len(self.sent))

    def request(self, reason):
        """Arrange for a wait, which begins now or when the client's earlier wait has ended."""
        self.reasons.append(reason)
        if reason.stage is Stage.POSTPONED:
            pauses.pause(self.state, reason.name, False, 0, reason)
            self.write()
        elif reason.stage is Stage.BLOCKED:
            self.send("BLPOP jobs 0" if reason is KEYS else "XREAD BLOCK 0 STREAMS none $", "blocking")
            self.adopt(reason)
        else:
            holds.hold(self.ctx, reason)

    def adopt(self, reason):
        """Make a blocked XREAD stand for any other blocked command."""
        if reason is not KEYS and self.ctx.holds & KEYS.bit and self.ctx.row.name == "xread":
            holds.end_block(self.ctx)
            holds.block(self.ctx, Waiter(0), reason)

    def release(self, reason):
        if reason.stage is Stage.POSTPONED:
            pauses.unpause(self.state, reason.name)
        elif reason.stage is not Stage.BLOCKED:
            holds.release(self.ctx, reason)
        elif self.ctx.wait.waiter is not None:
            self.adopt(reason)
            blocking.unblock(self.ctx, None)
        self.harness.turn()

    # Events.

    def more_input(self):
        self.write()
        self.write()

    def half_close(self):
        self.may_be_dropped |= any(one.end is End.ABANDON for one in self.reasons)
        self.may_be_dropped |= len(self.reasons) > 1 and self.reasons[1].stage is Stage.BLOCKED
        self.has_finished = self.has_departed = True
        self.node.input_ended(self.ctx, self.harness.now_ms)

    def reset(self):
        self.may_be_dropped = self.has_departed = True
        if not self.ctx.is_closed:
            self.harness.end(self.client)

    def quit(self):
        self.send("QUIT", "quit")
        self.has_finished = True

    def kill(self):
        self.may_be_dropped = self.has_departed = True
        self.order(f"CLIENT KILL ID {self.ctx.session_id}")

    def unblock(self):
        self.order(f"CLIENT UNBLOCK {self.ctx.session_id} ERROR")

    def timeout(self):
        self.harness.turn()
        self.may_be_dropped |= self.has_departed and any(one.end is End.GRACE for one in self.reasons)
        self.harness.now_ms += holds.GRACE_MS
        self.harness.advance(1)

    def reply_skip(self):
        self.send("CLIENT REPLY SKIP")
        self.silent_count = max(self.silent_count, 1)

    def reply_off(self):
        self.send("CLIENT REPLY OFF")
        self.silent_count = 1000

    def lost_permission(self):
        self.may_be_refused = True
        self.order("ACL SETUSER app -rpush")

    def role_change(self):
        self.may_be_refused = True
        self.may_be_dropped |= self.ctx.wait.waiter is not None
        self.order("REPLICAOF 127.0.0.1 1")

    # Checks.

    def finish(self):
        self.write()
        if self.has_departed:
            self.order("RPUSH jobs job")
        for reason in self.reasons * 2:
            self.release(reason)
        if self.has_departed and not self.state.replication.is_replica:
            assert self.admin.ask("LLEN", "jobs") == 1, "a departed client took an element"
        self.check_commands([int(number) for number in self.admin.ask("LRANGE", "log", 0, -1)])
        assert self.client.is_closed or not self.has_finished
        if not self.client.is_closed:
            self.client.close()
        assert list(self.state.sessions) == [self.admin.session.session_id]
        assert not (self.state.holds.active or self.state.blocking.waiting or self.state.blocking.postponed)
        assert not (self.state.blocking.key_waiters or self.ctx.holds or self.ctx.wait.backlog)

    def check_commands(self, ran):
        writes = [label for label, _ in self.sent if isinstance(label, int)]
        assert ran == writes[: len(ran)], "the writes did not run once and in order"
        due = [label for label, has_reply in self.sent if has_reply]
        replies = self.client.replies()
        assert len(replies) <= len(due)
        for label, reply in zip(due, replies, strict=False):
            if label in ran:
                assert reply == ran.index(label) + 1, "a reply belongs to another command"
            else:
                assert not isinstance(reply, int)
                assert isinstance(label, str) or (self.may_be_refused and isinstance(reply, ErrorReply))
        if len(replies) < len(due):
            assert self.client.is_closed and self.may_be_dropped, "a reply is missing"
        if ran != writes and not self.may_be_refused:
            assert self.may_be_dropped and f"id={self.ctx.session_id} " in self.caplog.text


EVENTS = [
    Case.more_input, Case.half_close, Case.reset, Case.quit, Case.kill, Case.unblock, Case.timeout,
    Case.reply_skip, Case.reply_off, Case.lost_permission, Case.role_change,
]  # fmt: skip


@pytest.fixture
def new_case(caplog):
    caplog.set_level(logging.INFO, "redoubt")
    harness = Harness("--timeout", "5")
    admin = harness.connect()
    admin.pipeline("HELLO 3", "SUBSCRIBE exempt-from-timeout")
    return lambda: Case(admin, caplog)


def run(case, steps):
    try:
        for step in steps:
            if step in REASONS:
                case.request(step)
                case.write()
            else:
                step(case)
        case.finish()
    except AssertionError as error:
        error.add_note(", ".join(getattr(step, "name", None) or step.__name__ for step in steps))
        raise


@EACH_REASON
def test_each_pair_of_reasons_meets_each_event(new_case, reason):
    for other, event in product(REASONS, EVENTS):
        run(new_case(), [reason, other, event])


@EACH_REASON
def test_each_event_meets_the_state_that_another_event_has_left(new_case, reason):
    for first, second in product(EVENTS, EVENTS):
        run(new_case(), [reason, first, second])


@EACH_REASON
def test_a_reply_mode_from_before_the_wait_applies_to_the_waiting_command(new_case, reason):
    for mode, event in product([Case.reply_skip, Case.reply_off], EVENTS):
        run(new_case(), [mode, reason, event])


@EACH_REASON
def test_client_list_and_client_unblock_follow_the_table(new_case, reason):
    case = new_case()
    case.request(reason)
    assert case.ctx.holds == reason.bit
    line = case.admin.ask("CLIENT", "LIST", "ID", case.ctx.session_id)
    assert (b"flags=b" in getattr(line, "text", line)) == (reason.stage in (Stage.POSTPONED, Stage.BLOCKED))
    assert case.admin.ask("CLIENT", "UNBLOCK", case.ctx.session_id) == reason.is_unblockable


@EACH_REASON
def test_reading_follows_the_table(new_case, reason):
    case = new_case()
    case.ctx.sent_ms, case.ctx.unsent_bytes = case.harness.now_ms, 2 * holds.UNSENT_BYTES_MAX
    case.request(reason)
    assert case.ctx.is_paused == (reason.reading in (Input.UNREAD, Input.WATCHED))
    case.send(f"*2\r\n$6\r\nEXISTS\r\n${holds.BOUNDED_INPUT_BYTES}\r\n" + "x" * holds.BOUNDED_INPUT_BYTES)
    assert case.ctx.is_paused == (reason.reading is not Input.BUFFERED)


@EACH_REASON
def test_the_idle_timeout_counts_from_the_end_of_a_wait(new_case, reason):
    case = new_case()
    case.request(reason)
    case.harness.now_ms += 60_000
    case.node.tick(case.harness.now_ms)
    case.release(reason)
    case.harness.advance(4_000)
    assert not case.client.is_closed
    assert f"wait_{reason.name}:clients=0,ms=60000" in str(case.harness.connect().ask("INFO", "waits"))
    case.harness.advance(2_000)
    assert case.client.is_closed


@pytest.mark.parametrize("reason", [one for one in REASONS if one.end is End.GRACE], ids=lambda one: one.name)
def test_a_departed_client_is_freed_although_its_input_is_unread(new_case, reason):
    case = new_case()
    case.request(reason)
    case.node.hung_up(case.ctx)
    case.harness.advance(holds.GRACE_MS - 100)
    assert not case.client.is_closed
    case.harness.advance(200)
    assert case.client.is_closed


@EACH_REASON
def test_the_manual_explains_each_reason(reason):
    assert f"| `{reason.name}` |" in (ROOT / "docs/reference/connections.md").read_text()
