"""What clients hold counts against maxmemory, and the largest of them go when it is too much."""

from __future__ import annotations

import tracemalloc

import pytest

from redoubt.clients.memory import STALLED_MS
from redoubt.clients.shedding import shed_clients
from redoubt.reports.memory_report import MemoryReport
from redoubt.resp.replies import ErrorReply, encode_command
from redoubt.state.wait_reasons import UNREAD_OUTPUT
from tests.redoubt.harness import Client, Harness

MEGABYTE = 1 << 20


def piling(harness: Harness, megabytes: int) -> Client:
    """Connect a client that does not read its replies, so many megabytes of them."""
    client = harness.connect()
    client.reads = False
    for _ in range(megabytes):
        client.send(b"GET large\r\n")
    return client


def harness_with_value(*words: str) -> Harness:
    harness = Harness("--client-output-buffer-limit", "normal", "0", "0", "0", *words)
    harness.connect().ask("SET", "large", b"x" * MEGABYTE)
    return harness


def evicted(harness: Harness) -> int:
    return harness.node.state.statistics.evicted_clients


def test_the_largest_client_is_closed_first() -> None:
    harness = harness_with_value()
    small = piling(harness, 1)
    large = piling(harness, 3)
    asking = harness.connect()
    asking.ask("CONFIG", "SET", "maxmemory-clients", 3 * MEGABYTE)
    harness.advance(200)
    assert (large.is_closed, small.is_closed, asking.is_closed) == (True, False, False)
    assert evicted(harness) == 1
    assert b"evicted_clients:1\r\n" in asking.ask("INFO", "stats")  # type: ignore[operator]


def test_a_client_is_evicted_as_soon_as_its_output_exceeds_the_limit() -> None:
    harness = harness_with_value("--maxmemory-clients", "2mb")
    client = piling(harness, 3)
    assert client.is_closed
    assert harness.node.state.client_bytes < MEGABYTE


def test_a_pipeline_is_held_at_half_of_the_limit_instead() -> None:
    harness = harness_with_value("--maxmemory-clients", "16mb")
    client = harness.connect()
    client.reads = False
    client.send(b"GET large\r\n" * 40)
    assert not client.is_closed
    assert client.session.holds == UNREAD_OUTPUT.bit
    assert client.link.unsent_bytes < 12 * MEGABYTE
    client.read_again()
    assert client.replies()
    assert not client.link.is_paused


def test_a_client_is_evicted_for_a_large_query_buffer() -> None:
    harness = Harness("--maxmemory-clients", "2mb")
    client = harness.connect()
    client.send(b"*2\r\n$3\r\nGET\r\n$%d\r\n" % (4 * MEGABYTE))
    for _ in range(3):
        client.send(b"x" * MEGABYTE)
    assert client.is_closed
    assert evicted(harness) == 1


def test_no_evict_exempts_a_client_and_the_next_largest_goes() -> None:
    harness = harness_with_value()
    exempt, other = harness.connect(), piling(harness, 2)
    exempt.ask("CLIENT", "NO-EVICT", "on")
    exempt.reads = False
    for _ in range(3):
        exempt.send(b"GET large\r\n")
    harness.connect().ask("CONFIG", "SET", "maxmemory-clients", "1mb")
    harness.advance(200)
    assert (exempt.is_closed, other.is_closed) == (False, True)


def test_a_percentage_is_of_maxmemory_and_shown_as_such() -> None:
    harness = harness_with_value("--maxmemory", "20mb", "--maxmemory-clients", "10%")
    client = harness.connect()
    assert client.ask("CONFIG", "GET", "maxmemory-clients") == [b"maxmemory-clients", b"10%"]
    assert not piling(harness, 1).is_closed
    assert piling(harness, 3).is_closed
    reply = client.ask("CONFIG", "SET", "maxmemory-clients", "101%")
    assert isinstance(reply, ErrorReply)
    assert reply.text.endswith(b"percentage argument must be less or equal to 100")


def test_without_maxmemory_a_percentage_limits_nothing() -> None:
    harness = harness_with_value("--maxmemory-clients", "1%")
    assert not piling(harness, 5).is_closed


def test_a_limit_below_128_kib_lets_clients_talk() -> None:
    harness = Harness("--maxmemory-clients", "1")
    assert harness.connect().ask("PING") is not None
    harness.advance(2000)
    assert evicted(harness) == 0


def test_client_buffers_count_toward_maxmemory() -> None:
    harness = harness_with_value("--maxmemory", "4mb", "--repl-backlog-size", "16384")
    client = harness.connect()
    assert client.ask("SET", "before", "v") is not None
    piling(harness, 4)
    reply = client.ask("SET", "after", "v")
    assert isinstance(reply, ErrorReply) and reply.text.startswith(b"OOM")
    assert client.ask("GET", "before") == b"v"


def test_the_sum_follows_clients_that_come_read_and_go() -> None:
    harness = harness_with_value()
    start = harness.node.state.client_bytes
    client = piling(harness, 2)
    assert harness.node.state.client_bytes > start + 2 * MEGABYTE
    client.read_again()
    harness.advance(200)
    assert harness.node.state.client_bytes < start + MEGABYTE
    assert harness.node.state.client_bytes == MemoryReport(harness.node.state).client_bytes
    client.close()
    assert harness.node.state.client_bytes == sum(
        session.buffers.counted_bytes for session in harness.node.state.sessions.values()
    )


def test_under_a_hard_limit_replies_count_only_once_their_reader_has_stalled() -> None:
    harness = harness_with_value("--maxmemory-clients", "2mb", "--memory-limit", "1gb")
    client = piling(harness, 0)
    for _ in range(4):
        client.link.sent_ms = harness.now_ms
        client.send(b"GET large\r\n")
        harness.advance(STALLED_MS // 2)
    assert not client.is_closed and harness.node.state.client_bytes > 4 * MEGABYTE
    harness.advance(STALLED_MS)
    assert client.is_closed


def test_under_a_hard_limit_a_request_counts_only_once_its_sender_has_stalled() -> None:
    harness = Harness("--maxmemory-clients", "2mb", "--memory-limit", "1gb")
    client = harness.connect()
    client.send(b"*2\r\n$3\r\nGET\r\n$%d\r\n" % (5 * MEGABYTE))
    for _ in range(4):
        client.send(b"x" * MEGABYTE)
        harness.advance(STALLED_MS // 2)
    assert not client.is_closed
    harness.advance(STALLED_MS)
    assert client.is_closed


def test_stalled_clients_are_shed_first_and_the_receiver_of_a_pop_last() -> None:
    harness = harness_with_value()
    clients = _, reading, popping = [piling(harness, size) for size in (1, 2, 3)]
    popping.send(b"GETDEL large\r\n")
    reading.link.sent_ms = popping.link.sent_ms = harness.now_ms
    for count, is_critical in ((1, True), (2, True), (2, False), (3, True)):
        harness.node.state.memory.is_critical = is_critical
        shed_clients(harness.node.state, 1, spares_waiting=False)
        assert [client for client in clients if client.link.is_closed] == clients[:count]


@pytest.mark.parametrize("role", ["current", "busy_caller"])
def test_the_running_client_is_never_shed(role: str) -> None:
    harness = harness_with_value()
    setattr(harness.node.state, role, piling(harness, 3).session)
    assert shed_clients(harness.node.state, MEGABYTE, spares_waiting=False) == 0


@pytest.mark.parametrize("holder", ["request", "transaction", "postponed", "watches", "subscriptions"])
def test_a_shed_client_frees_its_memory_before_the_iteration_ends(holder: str) -> None:
    harness = Harness()
    names = [b"%04d" % number * 2500 for number in range(100)]
    write = encode_command([b"RPUSH", *names])
    request = {
        "request": write[:-10],
        "transaction": b"MULTI\r\n" + write,
        "postponed": b"CLIENT PAUSE 1000 WRITE\r\n" + write,
        "watches": encode_command([b"WATCH", *names]),
        "subscriptions": encode_command([b"SUBSCRIBE", *names]),
    }[holder]
    client = piling(harness, 0)
    tracemalloc.start()
    try:
        client.send(request)
        held_bytes = tracemalloc.get_traced_memory()[0]
        shed_clients(harness.node.state, 1, spares_waiting=False)
        assert held_bytes - tracemalloc.get_traced_memory()[0] > 900_000
    finally:
        tracemalloc.stop()
    harness.advance(2000)
    assert client.is_closed and harness.connect().ask("DBSIZE") == 0


def test_a_bounded_send_queue_does_not_cost_a_subscriber_its_connection() -> None:
    harness = Harness("--maxmemory-clients", "2mb", "--memory-limit", "1gb")
    harness.node.state.process.charges_sockets = True
    subscriber, publisher = piling(harness, 0), harness.connect()
    subscriber.send(b"SUBSCRIBE news\r\n")
    receivers = [publisher.ask("PUBLISH", "news", bytes(MEGABYTE // 2)) for _ in range(14)]
    assert receivers[:10] == [1] * 10 and subscriber.is_closed
