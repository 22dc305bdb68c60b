"""After a step of the system clock, stored times follow that clock, and timeouts do not."""

import pytest

from tests.redoubt.harness import START_MS, Harness

HOUR_MS = 3_600_000
pytestmark = pytest.mark.parametrize("step_ms", [HOUR_MS, -HOUR_MS])


def test_expiry_and_reported_times_follow_the_system_clock(step_ms, caplog):
    harness = Harness("--slowlog-log-slower-than", "0")
    client = harness.connect()
    harness.node.clock_stepped(step_ms)
    unix_ms = START_MS + step_ms
    assert f"by {HOUR_MS} ms" in caplog.text
    client.pipeline("SET k v PX 1000", "HSETEX h PX 1000 FIELDS 1 f v", "SAVE")
    assert client.ask("PEXPIRETIME", "k") == unix_ms + 1000
    seconds = [int(client.ask("TIME")[0]), client.ask("LASTSAVE"), client.ask("SLOWLOG", "GET", 1)[0][1]]
    assert seconds == [unix_ms // 1000] * 3
    harness.advance(900)
    assert client.ask("DBSIZE") == 2
    harness.advance(300)
    assert client.ask("DBSIZE") == 0


def test_timeouts_ignore_the_system_clock(step_ms):
    harness = Harness("--timeout", "10")
    worker, writer, idle = harness.connect(), harness.connect(), harness.connect()
    worker.pipeline("BLPOP jobs 1")
    writer.pipeline("CLIENT PAUSE 1000 WRITE", "INCR n")
    harness.node.clock_stepped(step_ms)
    harness.advance(999)
    assert worker.session.is_blocked and writer.session.is_blocked and not idle.is_closed
    harness.advance(1)
    assert (len(worker.replies()), writer.replies()) == (1, [1])


def test_stream_ids_stay_ordered(step_ms):
    harness = Harness()
    client = harness.connect()
    client.ask("XADD", "s", "*", "f", "v")
    harness.node.clock_stepped(step_ms)
    expected = b"%d-0" % (START_MS + step_ms) if step_ms > 0 else b"%d-1" % START_MS
    assert client.ask("XADD", "s", "*", "f", "v") == expected
