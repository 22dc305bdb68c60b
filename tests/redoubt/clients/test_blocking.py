"""Waiting and pausing: who waits is answered once, and what was held back runs in its place."""

from __future__ import annotations

import pytest

from redoubt.clients import blocking, holds, pauses
from redoubt.resp.replies import NULL_ARRAY, OK, PONG, encoded
from redoubt.state.server import Waiter
from redoubt.state.wait_reasons import OPERATION
from tests.redoubt.harness import START_MS, Harness


def test_a_wait_ends_at_its_deadline_with_its_own_answer() -> None:
    harness = Harness()
    client = harness.connect()
    holds.block(client.session, Waiter(START_MS + 50), OPERATION)
    harness.advance(49)
    assert client.replies() == []
    harness.advance(2)
    assert client.received == encoded(NULL_ARRAY)
    assert not client.session.is_blocked


def test_a_deadline_brings_the_next_tick_forward() -> None:
    harness = Harness()
    harness.advance(200)
    client = harness.connect()
    holds.block(client.session, Waiter(harness.now_ms + 7), OPERATION)
    assert harness.node.next_tick_ms() == harness.now_ms + 7


def test_a_cancelled_deadline_is_dropped_at_the_next_tick() -> None:
    harness = Harness()
    harness.advance(200)
    client, other = harness.connect(), harness.connect()
    holds.block(client.session, Waiter(harness.now_ms + 7), OPERATION)
    holds.block(other.session, Waiter(harness.now_ms + 30), OPERATION)
    pauses.pause(harness.node.state, "test", False, harness.now_ms + 20)
    blocking.unblock(client.session, OK)
    harness.advance(7)
    assert harness.node.state.blocking.earliest_ms == harness.now_ms + 13
    pauses.unpause(harness.node.state, "test")
    other.close()
    harness.advance(13)
    assert harness.node.state.blocking.earliest_ms == 0


def test_a_pause_of_writes_holds_writes_only_and_ends_by_itself() -> None:
    harness = Harness()
    writer, reader = harness.connect(), harness.connect()
    pauses.pause(harness.node.state, "test", False, START_MS + 1000)
    assert writer.send(b"SET k 1\r\nGET k\r\n") == b""
    assert reader.ask("GET", "k") is None
    harness.advance(1000)
    assert writer.replies() == [OK, b"1"]


def test_a_pause_of_everything_holds_reads_too() -> None:
    harness = Harness()
    reader = harness.connect()
    pauses.pause(harness.node.state, "test", True, 0)
    assert reader.send(b"GET k\r\n") == b""
    pauses.unpause(harness.node.state, "test")
    harness.turn()
    assert reader.replies() == [None]


def test_a_command_waits_for_every_pause_that_concerns_it() -> None:
    harness = Harness()
    writer = harness.connect()
    pauses.pause(harness.node.state, "first", False, 0)
    pauses.pause(harness.node.state, "second", False, 0)
    writer.send(b"SET k 1\r\n")
    pauses.unpause(harness.node.state, "first")
    harness.turn()
    assert writer.replies() == []
    pauses.unpause(harness.node.state, "second")
    harness.turn()
    assert writer.replies() == [OK]


def test_a_client_that_leaves_while_its_command_is_held_back_leaves_nothing() -> None:
    harness = Harness()
    writer = harness.connect()
    pauses.pause(harness.node.state, "test", False, 0)
    writer.send(b"SET k 1\r\n")
    writer.close()
    pauses.unpause(harness.node.state, "test")
    harness.turn()
    other = harness.connect()
    assert other.ask("GET", "k") is None
    assert other.ask("PING") == PONG


@pytest.mark.parametrize(
    ("seconds", "duration_ms"),
    [("5", 5000), ("0.25", 250), ("0.0001", 1), ("1.", 1000), ("007.50", 7500), ("5e-1", 500), (".5", 500)],
)
def test_a_timeout_rounds_up_to_milliseconds(seconds: str, duration_ms: int) -> None:
    client = Harness().connect()
    client.pipeline(f"BLPOP list {seconds}")
    assert client.session.wait.waiter is not None
    assert client.session.wait.waiter.deadline_ms == START_MS + duration_ms
