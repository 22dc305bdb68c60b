"""A blocked command is served under the conditions of the moment when its key becomes ready."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK, ErrorReply, Reply, encode_command
from tests.redoubt.harness import Client, Harness

ECHO = encode_command([b"ECHO", b"x" * 100_000])


def blocked(harness: Harness, line: str) -> Client:
    client = harness.connect()
    assert client.pipeline(line) == []
    return client


def codes(replies: list[Reply]) -> list[bytes]:
    return [reply.text.split()[0] for reply in replies if isinstance(reply, ErrorReply)]


def test_the_server_keeps_reading_from_a_client_that_is_blocked_on_keys() -> None:
    harness = Harness()
    waiter, other = blocked(harness, "BLPOP jobs 0"), harness.connect()
    for _ in range(30):
        waiter.send(ECHO)
    assert not waiter.link.is_paused
    waiter.close()
    assert other.pipeline("RPUSH jobs one", "LLEN jobs") == [1, 1]


def test_held_input_runs_in_order_across_further_waits() -> None:
    harness = Harness()
    waiter, other = blocked(harness, "BLPOP jobs 0"), harness.connect()
    data = ECHO * 15 + b"BLPOP jobs 0\r\n" + ECHO * 15
    for at in range(0, len(data), 70_001):
        waiter.send(data[at : at + 70_001])
    other.ask("RPUSH", "jobs", "one")
    assert waiter.replies() == [[b"jobs", b"one"], *[b"x" * 100_000] * 15]
    assert not waiter.link.is_paused
    waiter.send(b"ECHO last\r\n")
    other.ask("RPUSH", "jobs", "two")
    assert waiter.replies() == [[b"jobs", b"two"], *[b"x" * 100_000] * 15, b"last"]
    assert not waiter.link.is_paused
    assert waiter.ask("ECHO", "again") == b"again"


def test_held_input_counts_against_the_query_buffer_limit() -> None:
    waiter = blocked(Harness("--client-query-buffer-limit", "2mb"), "BLPOP jobs 0")
    for _ in range(22):
        waiter.send(ECHO)
    assert waiter.is_closed


def test_a_client_whose_end_of_input_arrived_in_the_same_iteration_takes_nothing() -> None:
    harness = Harness()
    gone, waiter = blocked(harness, "BLPOP jobs 0"), blocked(harness, "BLPOP jobs 0")
    gone.link.closes_after_flush = True
    harness.connect().ask("RPUSH", "jobs", "one")
    assert (gone.replies(), waiter.replies()) == ([], [[b"jobs", b"one"]])


@pytest.mark.parametrize("rule", ["-@blocking", "resetkeys"])
@pytest.mark.parametrize(
    ("wait", "push"),
    [
        ("BLPOP k 0", "RPUSH k job"),
        ("BLMOVE k done LEFT LEFT 0", "RPUSH k job"),
        ("BZPOPMIN k 0", "ZADD k 1 job"),
        ("XREAD BLOCK 0 STREAMS k $", "XADD k 1-1 job 1"),
    ],
)
def test_a_user_that_lost_its_permission_gets_no_data(wait: str, push: str, rule: str) -> None:
    harness = Harness()
    admin, denied = harness.connect(), harness.connect()
    admin.pipeline("ACL SETUSER worker on nopass +@all ~*")
    assert denied.pipeline("AUTH worker x", wait) == [OK]
    allowed = blocked(harness, wait)
    admin.pipeline(f"ACL SETUSER worker {rule}", push)
    assert codes(denied.replies()) == [b"NOPERM"]
    assert len(allowed.replies()) == 1 and b"job" in allowed.received


@pytest.mark.parametrize(
    ("setting", "code"), [("min-replicas-to-write 1", b"NOREPLICAS"), ("maxmemory 1", b"OOM")]
)
def test_a_write_that_the_server_would_refuse_now_is_refused(setting: str, code: bytes) -> None:
    harness = Harness()
    waiter, other = blocked(harness, "BLMOVE jobs done LEFT LEFT 0"), harness.connect()
    other.pipeline("MULTI", "RPUSH jobs one", f"CONFIG SET {setting}", "EXEC")
    assert codes(waiter.replies()) == [code]
    assert other.ask("LLEN", "jobs") == 1


def test_a_pause_holds_the_pop_until_it_ends() -> None:
    harness = Harness()
    waiter, other = blocked(harness, "BLPOP jobs 0"), harness.connect()
    other.pipeline("MULTI", "RPUSH jobs one", "CLIENT PAUSE 500 WRITE", "EXEC")
    assert (waiter.replies(), other.ask("LLEN", "jobs")) == ([], 1)
    harness.advance(500)
    assert (waiter.replies(), other.ask("LLEN", "jobs")) == ([[b"jobs", b"one"]], 0)


def test_clients_that_wait_for_another_type_or_group_do_not_hide_the_next_client() -> None:
    harness = Harness()
    other = harness.connect()
    other.pipeline("XGROUP CREATE s late 9 MKSTREAM", "XGROUP CREATE s g 0")
    lines = ["BZPOPMIN k 0", "BLPOP k 0", "XREAD BLOCK 0 STREAMS s 9", "XREAD BLOCK 0 STREAMS s 0"]
    lines += [f"XREADGROUP GROUP {group} c BLOCK 0 STREAMS s >" for group in ("late", "g", "g")]
    waiters = [blocked(harness, line) for line in lines]
    other.pipeline("RPUSH k job", "XADD s 1-1 job 1")
    assert [len(waiter.replies()) for waiter in waiters] == [0, 1, 0, 1, 0, 1, 0]


def test_a_tracked_read_is_invalidated_after_it_was_served() -> None:
    harness = Harness()
    reader, other = harness.connect(), harness.connect()
    reader.pipeline("HELLO 3", "CLIENT TRACKING ON", "XREAD BLOCK 0 STREAMS s $")
    other.ask("XADD", "s", "1-1", "job", 1)
    reader.received = b""
    other.ask("DEL", "s")
    assert b"invalidate" in reader.received


@pytest.mark.parametrize(
    ("wait", "ending"),
    [
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XGROUP DESTROY s g"),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "DEL s"),
        ("BLMOVE jobs s LEFT LEFT 0", "RPUSH jobs one"),
        ("BLPOP jobs 0", "CLIENT UNBLOCK 2 ERROR"),
        ("WAIT 1 0", "REPLICAOF 127.0.0.1 1"),
    ],
)
def test_an_error_that_ends_a_wait_is_a_failed_call(wait: str, ending: str) -> None:
    harness = Harness()
    other = harness.connect()
    other.pipeline("CONFIG RESETSTAT", "XGROUP CREATE s g $ MKSTREAM")
    waiter = blocked(harness, wait)
    other.pipeline(ending)
    assert len(codes(waiter.replies())) == 1
    line = other.info("commandstats")[f"cmdstat_{wait.split()[0].lower()}"]
    assert line.startswith("calls=1,") and line.endswith("rejected_calls=0,failed_calls=1")


def test_input_that_arrives_as_a_pause_ends_runs_after_the_postponed_command() -> None:
    harness = Harness()
    other = harness.connect()
    other.ask("CLIENT", "PAUSE", 10_000, "WRITE")
    writer = blocked(harness, "SET a first")
    harness.node.received(other.link, b"CLIENT UNPAUSE\r\n", harness.now_ms)
    writer.send(b"APPEND a ,second\r\nGET a\r\n")
    assert writer.replies() == [OK, 12, b"first,second"]
