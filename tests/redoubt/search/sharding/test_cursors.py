"""A cursor returns every document once across shards, also while the documents move."""

from __future__ import annotations

import msgpack
import pytest

from redoubt.cluster.slots import key_slot
from redoubt.hooks.memory import MemoryBudget
from redoubt.resp.replies import CommandError, ErrorReply
from redoubt.search.service import operations
from redoubt.search.sharding import fan_out, wire
from tests.sim.searching import Searching
from tests.sim.shards import tag_in

OPEN = ("FT.AGGREGATE", "things", "*", "LOAD", 2, "__key", "filler", "WITHCURSOR", "COUNT", 4)


def read_keys(stage, *words, between=lambda: None):
    keys, (page, cursor) = [], stage.ask(0, *words)
    while True:
        keys += [row[1] for row in page[1:]]
        if not cursor:
            return keys
        between()
        while isinstance(reply := stage.ask(0, "FT.CURSOR", "READ", "things", cursor), ErrorReply):
            assert reply.text.startswith(b"CLUSTERDOWN")
        page, cursor = reply


def test_a_cursor_reads_more_than_the_coordinator_can_hold(monkeypatch):
    monkeypatch.setattr(fan_out, "PARTIAL_BYTES_MAX", 50_000)
    stage = Searching()
    for key in stage.fill(30):
        stage.on_key("HSET", key, "filler", "x" * 10_000)
    ranked = read_keys(stage, *OPEN, "SORTBY", 2, "@rank", "DESC", "LIMIT", 2, 100)
    assert ranked == [b"thing:%d" % number for number in range(27, -1, -1)]


def test_a_cursor_follows_a_slot_that_migrates_key_by_key():
    tag = f"{{{tag_in(6_000, 8_000)}}}"
    stage = Searching()
    keys = stage.fill(40, tag)
    stage.in_background(stage.key_by_key(key_slot(tag.encode()), stage.head_of(2)))
    assert sorted(read_keys(stage, *OPEN, between=lambda: stage.world.run(5))) == keys
    stage.wait_for_scripts()


def test_a_cursor_outlives_the_master_of_another_shard():
    stage = Searching(replicas=1)
    keys, victims = stage.fill(20), [stage.head_of(1)]
    stage.world.run(100)
    assert (
        sorted(read_keys(stage, *OPEN, between=lambda: victims and stage.world.kill(victims.pop()))) == keys
    )


def test_a_cursor_stores_its_rows_if_a_shard_runs_an_older_release(monkeypatch):
    stage = Searching()
    keys = stage.fill(20)
    monkeypatch.delitem(operations._BUILDERS, operations.CURSOR_LISTING)
    monkeypatch.delitem(operations._BUILDERS, operations.CURSOR_PAGE)
    assert sorted(read_keys(stage, *OPEN)) == keys


def test_decoding_a_result_stops_at_the_budget():
    class Tight(MemoryBudget):
        checks = 0

        def require(self, size_bytes, work):
            self.checks += 1
            if self.checks == 3:
                raise CommandError(b"OOM")

    budget, message = Tight(), msgpack.packb([wire.DONE, [[]] * 100_000])
    assert len(wire.decode_outcome(message, budget).result) == 100_000
    budget.limit_bytes = 1
    with pytest.raises(CommandError):
        wire.decode_outcome(message, budget)
