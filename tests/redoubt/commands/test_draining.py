"""Consumers can empty a server that refuses producers."""

from __future__ import annotations

import pytest

from redoubt.dispatch.admission import OOM
from redoubt.resp.replies import ErrorReply
from tests.redoubt.harness import Client, Harness

TAKE = "local job = redis.call('RPOPLPUSH', 'wait', 'active') redis.call('SET', 'lock', 1) return job"
MOVES = [
    ["RPOPLPUSH", "wait", "active"],
    ["BRPOPLPUSH", "wait", "active", 1],
    ["LMOVE", "wait", "active", "RIGHT", "LEFT"],
    ["BLMOVE", "wait", "active", "RIGHT", "LEFT", 1],
    ["EVAL", TAKE, 0],
]


def full_queue(job_bytes: int) -> tuple[Client, int]:
    client, count = Harness("--maxmemory", "4mb").connect(), 0
    add = "redis.call('SET', ARGV[1], ARGV[2]) return redis.call('LPUSH', 'wait', ARGV[1])"
    while not isinstance(client.ask("EVAL", add, 0, f"job:{count}", b"x" * job_bytes), ErrorReply):
        count += 1
    return client, count


@pytest.mark.parametrize("job_bytes", [20_000, 200_000])
@pytest.mark.parametrize("move", MOVES, ids=lambda move: move[0])
def test_a_worker_takes_and_deletes_every_job(move, job_bytes) -> None:
    client, count = full_queue(job_bytes)
    assert client.ask("LPUSH", "wait", "more") == OOM
    for number in range(count):
        assert client.ask(*move) == b"job:%d" % number
        assert client.pipeline("MULTI", "LPOP active", f"DEL job:{number}", "EXEC")[-1][1] == 1
    assert client.ask("LPUSH", "wait", "more") == 1


def test_a_move_admits_no_other_write_of_its_transaction() -> None:
    """Other data fills this server, so the server leaves no room for the other writes of workers."""
    client, count = Harness("--maxmemory", "4mb").connect(), 0
    client.ask("LPUSH", "wait", "job")
    while client.ask("SET", f"key:{count}", b"x" * 200_000) != OOM:
        count += 1
    assert client.pipeline("MULTI", "RPOPLPUSH wait active", "SET more 1", "EXEC")[2] == OOM
    assert client.ask("EXISTS", "active", "more") == 0


@pytest.mark.parametrize("maxmemory", ["1", "3mb"])
@pytest.mark.parametrize("move", MOVES, ids=lambda move: move[0])
def test_far_above_maxmemory_a_worker_is_refused_too(move, maxmemory) -> None:
    client, _ = full_queue(200_000)
    client.ask("CONFIG", "SET", "maxmemory", maxmemory)
    assert client.ask(*move).text.startswith(OOM.text)
