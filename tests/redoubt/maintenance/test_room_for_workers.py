"""A server that a queue has filled refuses more jobs, but leaves its workers a little room."""

import pytest

from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Harness
from tests.redoubt.maintenance.test_governor import LIMIT, server

MAXMEMORY = 4 << 20
VALUE = b"v" * 2000


def fill(client, *words):
    """Return how many writes the server accepts. An empty word stands for a new name."""
    for count in range(10_000):
        if is_refused(client, *(word or f"{words[0]}:{count}" for word in words), VALUE):
            return count
    raise AssertionError("the server never refused")


def is_refused(client, *words):
    reply = client.ask(*words)
    return isinstance(reply, ErrorReply) and reply.text.startswith(b"OOM")


@pytest.fixture
def client():
    harness = Harness("--maxmemory", str(MAXMEMORY))
    harness.advance(200)
    return harness.connect()


@pytest.mark.parametrize("push", [("LPUSH", "jobs"), ("RPUSH", "jobs"), ("XADD", "jobs", "*", "f")])
def test_workers_write_up_to_a_bound_while_producers_are_refused(client, push):
    fill(client, *push)
    client.harness.advance(1000)
    assert client.pipeline("SET lock 1", "RPUSH result 1") == [OK, 1]
    assert is_refused(client, *push, "job")
    script = ("EVAL", "return redis.call(unpack(ARGV))", 0)
    assert is_refused(client, *script, *push, "job") and client.ask(*script, "INCR", "done") == 1
    assert 0 < fill(client, "SET", "") * len(VALUE) <= MAXMEMORY // 20
    assert client.pipeline("MULTI", "DEL jobs", "EXEC")[-1] == [1]


def test_a_server_without_a_recent_producer_stops_at_maxmemory(client):
    client.pipeline("RPUSH jobs 1", "RPUSH jobs 2")
    client.harness.advance(200)
    fill(client, "SET", "")
    assert client.harness.node.state.maintenance.evictor.counted_bytes() < MAXMEMORY + 2 * len(VALUE)
    assert is_refused(client, "RPUSH", "new", 1)


def test_a_tiny_maxmemory_refuses_workers_too(client):
    client.pipeline("RPUSH jobs 1", "CONFIG SET maxmemory 1")
    assert is_refused(client, "RPUSH", "jobs", 2) and is_refused(client, "SET", "lock", 1)


@pytest.mark.parametrize("write", [("RPUSH", "jobs"), ("XADD", "jobs", "*", "f"), ("SET", "")])
def test_a_restarted_full_server_has_room_for_workers_only_if_it_has_a_queue(client, write):
    client.ask("SELECT", 3)
    fill(client, *write)
    assert client.ask("SAVE") == OK
    restarted = Harness("--maxmemory", str(MAXMEMORY), files=client.harness.files)
    restarted.advance(1000)
    assert (fill(restarted.connect(), "SETNX", "") > 50) == (write[0] != "SET")


def test_workers_also_get_room_if_only_the_hard_limit_refuses_the_producers():
    harness, _, client = server()
    harness.advance(200)
    fill(client, "RPUSH", "jobs")
    assert 0 < fill(client, "SET", "") * len(VALUE) <= LIMIT // 100
