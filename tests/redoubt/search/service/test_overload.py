"""An overloaded server answers the queries that fit, and a loading client does not delay the others.

A simulated millisecond has one time slice, so these tests count work in slices.
"""

from __future__ import annotations

from functools import partial
from math import ceil

import pytest

from redoubt.data.work import Work
from redoubt.resp.replies import NO_REPLY, OK, CommandError, ErrorReply, Reply, encode_command
from redoubt.search.loader import service_of
from redoubt.search.service.jobs import OVERLOADED, SLICE_US, TIMED_OUT
from redoubt.search.service.live_index import CONGESTED_KEYS, LiveIndex
from tests.redoubt.harness import Harness
from tests.redoubt.search.server import SearchClient
from tests.redoubt.search.service.items import client_of, with_index

TIMEOUT_MS = 400


class Load:
    """Queries of a known cost on one server, whose clock runs only while a query runs."""

    def __init__(self) -> None:
        self.server = Harness("--search-timeout", str(TIMEOUT_MS))
        self.service = service_of(self.server.node.state)
        self.now_us = 1000
        self.planning_us = 0  # the first step of each query takes this much longer
        self.slice_us = SLICE_US  # longer while other processes take the CPU
        self.service.scheduler.clock_us = lambda: self.now_us
        self.idle: list[SearchClient] = []
        self.waiting: dict[SearchClient, tuple[int, int]] = {}
        self.results: list[tuple[int, Reply, int]] = []  # slices, reply, and the time until the reply

    def send(self, slices: int) -> None:
        client, sent_us = self.idle.pop() if self.idle else client_of(self.server), self.now_us
        try:
            reply = self.service.respond(client.session, self._work(slices))
        except CommandError as error:
            reply = ErrorReply(error.text)
        if reply is NO_REPLY:
            self.waiting[client] = (slices, sent_us)
        else:
            self._record(client, slices, reply, sent_us)

    def run_until(self, end_us: int) -> None:
        while self.now_us < end_us:
            began_us = self.now_us
            if self.now_us // SLICE_US % 20 == 0:
                self.service.scheduler.refuse_overdue()
            self.service.scheduler.run_slice()
            self.now_us = max(self.now_us, began_us + SLICE_US)
            answered = [link.handle for lane in self.server.node.state.dirty_lanes for link in lane]
            self.server.turn()
            for client in answered:
                slices, sent_us = self.waiting.pop(client)
                self._record(client, slices, *client.replies(), sent_us)

    def replies(self, slices: int) -> list[Reply]:
        return [reply for cost, reply, _ in self.results if cost == slices]

    def _record(self, client: SearchClient, slices: int, reply: Reply, sent_us: int) -> None:
        self.results.append((slices, reply, self.now_us - sent_us))
        self.idle.append(client)

    def _work(self, slices: int) -> Work[Reply]:
        self.now_us += self.planning_us
        for done in range(slices):
            if done:
                yield
            self.now_us += self.slice_us
        return OK


def test_a_burst_answers_the_queries_that_fit() -> None:
    load, slices = Load(), TIMEOUT_MS * 1000 // SLICE_US // 10
    for _ in range(40):
        load.send(slices)
    load.run_until(3 * TIMEOUT_MS * 1000)
    replies = load.replies(slices)
    assert len(replies) == 40 and replies.count(OK) >= 8 and set(replies) == {OK, OVERLOADED}
    assert load.server.connect().info("search")["search_total_queries_refused"] == str(40 - replies.count(OK))


@pytest.mark.parametrize("slices", [1, 3, 20, 100])
def test_twice_the_sustainable_rate_keeps_most_of_that_rate(slices: int) -> None:
    load, total_slices = Load(), 8000
    arrivals = range(0, total_slices * SLICE_US, slices * SLICE_US // 2)
    for arrival_us in arrivals:
        load.run_until(arrival_us)
        load.send(slices)
        if load.now_us >= total_slices * SLICE_US:
            break
    replies = load.replies(slices)
    assert replies.count(OK) >= 0.8 * total_slices / slices
    assert ErrorReply(TIMED_OUT) not in replies
    refused_us = sorted(waited_us for _, reply, waited_us in load.results if reply == OVERLOADED)
    assert slices == 1 or refused_us[len(refused_us) // 2] < TIMEOUT_MS * 1000 / 2


@pytest.mark.parametrize("slices", [4, 12, 40, 90])
def test_an_overload_keeps_most_of_the_rate_of_a_shared_cpu(slices: int) -> None:
    """Other processes change the sustainable rate, so the arrivals and the goal follow the server's turns."""
    load, turns, sent = Load(), 0, 0
    while turns < 4800:
        began_us, load.slice_us = load.now_us, SLICE_US * (1, 3, 1, 2)[turns // 600 % 4]
        while sent * slices <= 2 * turns:
            load.send(slices)
            sent += 1
        load.run_until(load.now_us + 1)
        turns += ceil((load.now_us - began_us) / load.slice_us)  # an idle turn also counts
    replies = load.replies(slices)
    assert set(replies) == {OK, OVERLOADED}
    assert replies.count(OK) >= 0.8 * turns / slices


@pytest.mark.parametrize("slices", [4, 8, 20])
def test_an_overload_keeps_most_of_the_rate_although_first_slices_are_long(slices: int) -> None:
    load, sent = Load(), 0
    load.planning_us = 4 * SLICE_US
    cost_us = load.planning_us + slices * SLICE_US
    while load.now_us < 5 * TIMEOUT_MS * 1000:
        for _ in range(2 * load.now_us // cost_us - sent):
            load.send(slices)
            sent += 1
        load.run_until(load.now_us + 1)
    assert load.replies(slices).count(OK) * cost_us / load.now_us >= 0.8


@pytest.mark.parametrize(("share", "reply"), [(0.9, OK), (1.1, ErrorReply(TIMED_OUT))])
def test_other_queries_do_not_use_up_a_timeout(share: float, reply: Reply) -> None:
    load, slices = Load(), int(share * TIMEOUT_MS * 1000 / SLICE_US)
    load.send(slices)
    load.send(slices)
    load.run_until(2 * (TIMEOUT_MS + 5) * 1000)
    assert load.replies(slices) == [reply, reply]


def test_short_queries_pass_long_ones() -> None:
    load = Load()
    for _ in range(6):
        load.send(300)
    load.run_until(150_000)
    for slices in (1, 8):
        load.send(slices)
    load.run_until(170_000)
    assert [(slices, reply) for slices, reply, _ in load.results] == [(1, OK), (8, OK)]


def test_a_loading_client_pauses_and_other_clients_continue() -> None:
    server = Harness()
    loaders, other, count = [with_index(server), client_of(server)], client_of(server), 2000
    live, node = service_of(server.node.state).find(0, b"items"), server.node
    for name, loader in enumerate(loaders):
        writes = (encode_command([b"HSET", b"item:%d:%d" % (name, n), b"price", b"1"]) for n in range(count))
        node.received(loader.link, b"".join(writes), server.now_ms)
    assert (len(live.changed), len(live.index)) == (CONGESTED_KEYS + 2, 0)
    node.received(other.link, b"SET a 1\r\nSET b 2\r\n", server.now_ms)
    assert server.node.state.keyspaces[0].get(b"b") is not None
    server.turn()
    assert [loader.replies() for loader in loaders] == [[1] * count] * 2
    assert loaders[0].run("FT.SEARCH items * LIMIT 0 0") == [2 * count]


def test_writes_and_ticks_do_not_visit_unrelated_indexes(monkeypatch: pytest.MonkeyPatch) -> None:
    client, visited = client_of(Harness()), set()
    client.pipeline(*[f"FT.CREATE i{n} PREFIX 3 t{n}: t{n}:x both: SCHEMA n NUMERIC" for n in range(100)])
    client.harness.advance(300)

    def noted(method: object, live: LiveIndex, *arguments: object) -> object:
        visited.add(live.name)
        return method(live, *arguments)

    for name in ("note_change", "is_current", "note_built", "size_bytes"):
        spy = partial(noted, getattr(LiveIndex, name))
        monkeypatch.setattr(LiveIndex, name, lambda *arguments, spy=spy: spy(*arguments))
    client.pipeline("SET other 1", "HSET t7:x n 1")
    assert visited == {b"i7"}
    client.harness.advance(100)
    assert len(visited) < 10
    client.pipeline("HSET both:1 n 1", "FT.DROPINDEX i8", "HSET both:2 n 1")
    assert [len(client.found(name)) for name in ("i7", "i9", "i70")] == [3, 2, 2]
