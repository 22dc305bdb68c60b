"""A server that a queue has filled refuses more jobs, but leaves its workers a little room."""

import itertools

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.data.keyspace.memory import used_memory
from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Harness
from tests.redoubt.maintenance.test_governor import LIMIT, server

MAXMEMORY = 4 << 20
VALUE = b"v" * 2000
NAMES = itertools.count()


def fill(client, *words):
    """Return how many writes the server accepts. An empty word stands for a new name."""
    for count in range(10_000):
        if is_refused(client, *(f"key:{next(NAMES)}" if word == "" else word for word in words), VALUE):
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
    assert 0 < fill(client, "SET", "") * len(VALUE) <= MAXMEMORY // 64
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
    assert (fill(restarted.connect(), "SETNX", "") * len(VALUE) > MAXMEMORY // 128) == (write[0] != "SET")


def test_workers_also_get_room_if_only_the_hard_limit_refuses_the_producers():
    harness, _, client = server()
    harness.advance(200)
    fill(client, "RPUSH", "jobs")
    assert 0 < fill(client, "SET", "") * len(VALUE) <= LIMIT // 400
    client.ask("RPOP", "jobs")
    assert LIMIT // 400 < fill(client, "SET", "") * len(VALUE) <= LIMIT // 100


WORKER, WEB = "127.0.0.2", "127.0.0.3"
SCRIPT = ("EVAL", "return redis.call(unpack(ARGV))", 0)


def full_server():
    """Return a server whose queue and schedule have taken all the room that an unknown client gets."""
    harness = Harness("--maxmemory", str(MAXMEMORY // 4))
    harness.advance(200)
    web = harness.connect(f"{WEB}:1")
    fill(web, "LPUSH", "jobs")
    fill(web, "SET", "")
    return harness, web


TAKES = [("RPOP", "jobs"), ("BRPOP", "jobs", 0), ("LMPOP", 1, "jobs", "RIGHT"), (*SCRIPT, "RPOP", "jobs")]
RETURNS = [("LPUSH", "jobs"), ("XADD", "log", "*", "f"), ("SET", "retry"), (*SCRIPT, "RPUSH", "jobs")]
OTHERS = [("LPUSH", "jobs"), ("SET", ""), ("ZADD", "", 0), (*SCRIPT, "SET", "")]


@settings(max_examples=15, deadline=None)
@given(st.lists(st.tuples(*map(st.sampled_from, (TAKES, OTHERS, RETURNS)), st.booleans()), max_size=30))
def test_a_worker_can_put_back_each_job_whatever_other_clients_write(steps):
    harness, web = full_server()
    consumer = harness.connect(f"{WORKER}:1")
    for number, (take, other, put_back, is_new_connection) in enumerate(steps):
        assert consumer.ask(*take)
        fill(web, *other)
        publisher = harness.connect(f"{WORKER}:{number + 2}") if is_new_connection else consumer
        assert not is_refused(publisher, *put_back, VALUE)
        publisher.ask("DEL", "retry", "log")
        if is_new_connection:
            publisher.close()


def test_workers_can_put_back_large_jobs_after_another_client_has_taken_the_freed_memory():
    harness = Harness("--maxmemory", str(MAXMEMORY))
    harness.advance(200)
    web, worker, job = harness.connect(f"{WEB}:1"), harness.connect(f"{WORKER}:1"), bytes(MAXMEMORY // 128)
    while not is_refused(web, "LPUSH", "jobs", job):
        pass
    for _ in range(3):
        assert worker.ask("RPOP", "jobs", 4) == [job] * 4
        while not is_refused(web, "SET", f"key:{next(NAMES)}", job):
            pass
        assert not any(is_refused(worker, "LPUSH", "jobs", job) for _ in range(4))


def test_a_client_is_a_worker_only_while_a_connection_that_took_a_job_is_open():
    harness, web = full_server()
    consumer, publisher = harness.connect(f"{WORKER}:1"), harness.connect(f"{WORKER}:2")
    assert is_refused(publisher, "LPUSH", "jobs", "job")
    consumer.ask("RPOP", "jobs")
    assert not is_refused(publisher, "LPUSH", "jobs", "job") and is_refused(web, "LPUSH", "jobs", "job")
    web.ask("ACL", "SETUSER", "other", "on", "nopass", "~*", "+@all")
    neighbor = harness.connect(f"{WORKER}:3")
    assert neighbor.ask("AUTH", "other", "x") == OK and is_refused(neighbor, "LPUSH", "jobs", "job")
    consumer.close()
    assert is_refused(publisher, "LPUSH", "jobs", "job")


def test_a_refused_producer_stays_refused_when_a_worker_starts_beside_it():
    harness, web = full_server()
    harness.connect(f"{WEB}:2").ask("RPOP", "jobs")
    assert is_refused(web, "LPUSH", "jobs", "job")
    web.ask("RPOP", "jobs")
    assert not is_refused(web, "LPUSH", "jobs", "job")


PUSHES = [("LPUSH", "jobs"), ("EVAL", "redis.call('INCR', 'id') redis.call('LPUSH', 'jobs', ARGV[1])", 0)]


@pytest.mark.parametrize("push", PUSHES, ids=["command", "script"])
def test_a_producer_beside_a_worker_leaves_it_room_to_put_each_job_back(push):
    harness = Harness("--maxmemory", str(MAXMEMORY))
    harness.advance(200)
    consumer, publisher, producer = (harness.connect(f"{WORKER}:{port}") for port in (1, 2, 3))
    consumer.ask("RPOP", "jobs")
    for _ in range(100):
        fill(producer, *push)
        assert consumer.ask(*SCRIPT, "RPOP", "jobs")
        fill(producer, *push)
        assert not is_refused(publisher, *push, VALUE)


@pytest.mark.parametrize("push", PUSHES, ids=["command", "script"])
def test_a_connection_that_pushes_once_for_each_taken_job_gets_the_whole_room(push):
    harness, _ = full_server()
    consumer, publisher = harness.connect(f"{WORKER}:1"), harness.connect(f"{WORKER}:2")
    while consumer.ask("ZREM", "running", "job") == 0 and not is_refused(publisher, *push, VALUE):
        pass
    assert is_refused(consumer, "SET", "lock", 1)


@pytest.mark.parametrize("push", PUSHES, ids=["command", "script"])
def test_a_refused_producer_gains_no_room_from_later_takes_until_the_queue_has_drained(push):
    harness = Harness("--maxmemory", str(MAXMEMORY))
    harness.advance(200)
    consumer, producer = harness.connect(f"{WORKER}:1"), harness.connect(f"{WORKER}:2")
    consumer.ask("RPOP", "jobs")
    fill(producer, *push)
    for _ in range(1000):
        consumer.ask("ZREM", "running", "job")
    assert is_refused(producer, *push, VALUE)
    consumer.ask("DEL", "jobs")
    while consumer.ask("ZREM", "running", "job") == 0 and not is_refused(producer, *push, VALUE):
        pass
    assert is_refused(consumer, "SET", "lock", 1)


def test_a_worker_that_only_adds_jobs_meets_one_limit_for_all_its_writes():
    harness, _ = full_server()
    worker = harness.connect(f"{WORKER}:1")
    worker.ask("RPOP", "jobs")
    assert 0 < fill(worker, "LPUSH", "jobs") * len(VALUE) <= MAXMEMORY // 4 // 16
    assert is_refused(worker, "SET", "lock", 1)


@pytest.mark.parametrize(("command", "is_queue"), [("LPUSH", True), ("SADD", False)])
def test_a_queue_that_only_scripts_use_leaves_its_workers_room(command, is_queue):
    """BullMQ sends every write in a script."""
    harness = Harness("--maxmemory", str(MAXMEMORY // 4))
    harness.advance(200)
    web, worker = harness.connect(f"{WEB}:1"), harness.connect(f"{WORKER}:1")
    add = f"redis.call('{command}', 'jobs', redis.call('INCR', 'id') .. ARGV[1])"
    fill(web, "EVAL", add, 0)
    worker.ask(*SCRIPT, "ZREM", "delayed", "job")
    assert is_refused(worker, "EVAL", add, 0, VALUE) != is_queue
    assert is_refused(web, "EVAL", add, 0, VALUE)


@pytest.mark.parametrize("maxmemory", [0, LIMIT // 4])
@pytest.mark.parametrize("percent", [98, 90, 50])
def test_a_worker_puts_jobs_back_after_the_hard_limit_has_fallen_below_the_data(maxmemory, percent):
    """A replica reports less capacity during a snapshot."""
    harness, _, web = server("--maxmemory", str(maxmemory))
    harness.advance(200)
    fill(web, "LPUSH", "jobs")
    state, worker = harness.node.state, harness.connect(f"{WORKER}:1")
    full_bytes = used_memory(state.keyspaces)
    state.memory.dataset_limit_bytes = full_bytes * percent // 100
    state.maintenance.apply_limit()
    for _ in range(20):
        job = worker.ask("RPOP", "jobs")
        assert is_refused(web, "LPUSH", "jobs", VALUE) and not is_refused(worker, "LPUSH", "jobs", job)
    assert (fill(worker, "SET", "") - 1) * len(VALUE) <= full_bytes // 100
