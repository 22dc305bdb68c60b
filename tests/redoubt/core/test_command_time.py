"""Each command runs at its own time, however long the commands before it took; a unit sees one moment."""

from __future__ import annotations

import pytest

from redoubt.hooks.process import ProcessHook
from redoubt.resp.replies import NULL_ARRAY, OK, encode_command
from redoubt.runtime.clock import Clock
from tests.redoubt.core.test_slow_commands import SlowKeys
from tests.redoubt.harness import START_MS, Client, Harness
from tests.redoubt.runtime.simulated_time import Times

SLOW_MS = 400
LARGE = b"x" * 100_000


def server(*words: str) -> tuple[Harness, Client]:
    """Make a server whose clock moves only while keys `slow...` change, 400 ms for each."""
    harness = Harness(*words)
    clock = SlowKeys(SLOW_MS * 1000)

    def now_ms() -> int:
        """Read the clock as the runtime does: who comes next in this turn comes at this time, too."""
        harness.now_ms = START_MS + clock.us // 1000
        return harness.now_ms

    harness.node.dispatcher.clock_us = clock.read
    harness.node.dispatcher.time.set_clock(now_ms)
    harness.node.state.keyspaces[0].listen(clock)
    return harness, harness.connect()


def test_a_lock_that_is_taken_behind_another_clients_slow_command_is_held_for_its_whole_time() -> None:
    harness, busy = server()
    worker = harness.connect()
    for client, line in ((busy, b"MSET slow 1"), (worker, b"SET lock w PX 200 NX"), (worker, b"PTTL lock")):
        harness.node.received(client.link, encode_command(line.split()), harness.now_ms)  # all in one turn
    harness.turn()
    assert worker.replies() == [OK, 200]
    assert worker.ask("PEXPIRETIME", "lock") == START_MS + SLOW_MS + 200


@pytest.mark.parametrize("slow", ["MSET slow 1", "EVAL return(redis.call('set','slow',1)) 0"])
def test_the_clock_advances_after_a_slow_command_in_a_pipeline(slow: str) -> None:
    _, client = server()
    replies = client.pipeline(
        "SET old 1 PX 300", slow, "GET old", "SET new 1 PX 300", "PEXPIRETIME new", "TIME"
    )
    now_ms = START_MS + SLOW_MS
    assert replies[2:] == [None, OK, now_ms + 300, [b"%d" % (now_ms // 1000), b"%d" % (now_ms % 1000 * 1000)]]


def test_replacing_a_large_value_is_slow_though_its_command_never_is() -> None:
    _, client = server()
    client.ask("SET", "slowly", LARGE)
    replies = client.pipeline("SET slowly 1", "SET lock 1 PX 300", "PEXPIRETIME lock")
    assert replies[2] == START_MS + 2 * SLOW_MS + 300


def test_a_transaction_and_a_script_see_one_moment() -> None:
    _, client = server()
    replies = client.pipeline("MULTI", "MSET slow 1", "SET a 1 PX 100", "PEXPIRETIME a", "EXEC", "GET a")
    assert replies[4:] == [[OK, OK, START_MS + 100], None]
    script = (
        "local c = redis.call; c('mset', 'slow', 1) c('set', 'b', 1, 'px', 100) return c('pexpiretime', 'b')"
    )
    assert client.ask("EVAL", script, 0) == START_MS + SLOW_MS + 100
    assert client.ask("EXISTS", "b") == 0


def test_the_ids_of_a_stream_and_the_ends_of_waits_follow_the_clock() -> None:
    harness, client = server()
    assert client.pipeline("MSET slow 1", "XADD s * a 1")[1] == b"%d-0" % (START_MS + SLOW_MS)
    client.pipeline("MSET slow 1", "BLPOP nothing 0.5")
    harness.advance(499)
    assert client.replies() == []
    harness.advance(2)
    assert client.replies() == [NULL_ARRAY]


def test_a_pause_that_begins_behind_a_slow_command_has_its_whole_length() -> None:
    harness, client = server()
    client.pipeline("MSET slow 1", "CLIENT PAUSE 300 WRITE")
    writer = harness.connect()
    writer.send(encode_command([b"SET", b"a", b"1"]))
    harness.advance(290)
    assert writer.replies() == []
    harness.advance(20)
    assert writer.replies() == [OK]


def test_idle_times_begin_when_the_key_was_used() -> None:
    _, client = server("--maxmemory-policy", "allkeys-lru")
    assert client.pipeline("SET a 1", *["MSET slow 1"] * 5, "GET a", "OBJECT IDLETIME a")[-1] == 0


def test_an_unblocked_command_uses_the_current_time() -> None:
    harness, client = server()
    client.ask("XGROUP", "CREATE", "slow", "g", "$", "MKSTREAM")
    reader = harness.connect()
    reader.send(encode_command(b"XREADGROUP GROUP g c BLOCK 0 STREAMS slow >".split()))
    client.ask("XADD", "slow", "*", "a", "1")
    assert len(reader.replies()) == 1
    assert client.ask("XPENDING", "slow", "g", "-", "+", 9) == [[b"%d-0" % (START_MS + SLOW_MS), b"c", 0, 1]]


def test_a_replica_hides_keys_that_expired_during_a_slow_command() -> None:
    _, client = server()
    client.ask("SET", "old", "1", "PX", 300)
    client.ask("REPLICAOF", "master", "6379")
    client.ask("CONFIG", "SET", "replica-read-only", "no")
    assert client.pipeline("MSET slow 1", "GET old", "DBSIZE") == [OK, None, 2]


class Sleepless(ProcessHook):
    """Takes no time to sleep."""

    def __init__(self) -> None:
        super().__init__()
        self.slept_us: list[int] = []

    def sleep(self, duration_us: int) -> None:
        self.slept_us.append(duration_us)


@pytest.mark.parametrize(("word", "slept_us"), [("1.5", 1_500_000), ("-1", 0), ("inf", 3_600_000_000)])
def test_debug_sleep_takes_its_time_within_the_command(word: str, slept_us: int) -> None:
    harness = Harness("--enable-debug-command", "yes")
    process = Sleepless()
    harness.node.state.process = process
    assert harness.connect().ask("DEBUG", "SLEEP", word) == OK
    assert process.slept_us == [slept_us]


def test_time_has_microseconds_and_stands_still_in_a_transaction_and_a_script() -> None:
    harness = Harness()
    readings = iter(range(1, 100))
    # Each look at the clock finds it 7 microseconds later.
    clock = Clock(lambda: START_MS * 1_000_000, lambda: next(readings) * 7000)
    harness.node.dispatcher.time.set_clock(clock.now_ms, clock.reading_us)
    client = harness.connect()
    first, second, _, _, _, unit = client.pipeline("TIME", "TIME", "MULTI", "TIME", "TIME", "EXEC")
    assert first[0] == second[0] == b"%d" % (START_MS // 1000)
    assert 0 < int(first[1]) < int(second[1]) < 1000
    assert unit[0] == unit[1] and int(second[1]) <= int(unit[0][1]) < 1000
    script = "local c = redis.call; return {c('time'), c('time')}"
    earlier, later = client.ask("EVAL", script, 0)
    assert earlier == later and int(unit[0][1]) <= int(earlier[1]) < 1000


def test_a_script_that_lasts_keeps_its_time_while_others_read_the_clock() -> None:
    harness = Harness()
    times = Times()
    clock = times.clock()
    time = harness.node.dispatcher.time
    time.set_clock(clock.now_ms, clock.reading_us)
    assert time.unix_us(True) == START_MS * 1000
    times.pass_by(9)
    clock.now_ms()
    assert time.unix_us(True) == START_MS * 1000
