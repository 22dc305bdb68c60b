"""Backfills and queries share the server with other clients, and indexes stay within maxmemory."""

from __future__ import annotations

import gc
import weakref
from random import Random

import pytest

from redoubt.data.keyspace.memory import used_memory
from redoubt.data.work import Work
from redoubt.resp.replies import NO_REPLY, OK, PONG, ErrorReply, Reply
from redoubt.search.loader import service_of
from redoubt.search.operation import Operation, Partial, ShardView
from redoubt.search.service.backfill_memory import RETRY_MS
from redoubt.search.service.jobs import TIMED_OUT
from redoubt.search.service.live_index import CHANGED_KEYS_MAX
from redoubt.state.server import Session
from tests.redoubt.harness import Harness
from tests.redoubt.search.server import SearchClient
from tests.redoubt.search.service.items import CREATE, described, fill, with_index

# Four digits are also a small float.
DIGITS = str.maketrans("abcdef", "012345")


class Endless(Operation):
    index_name = b"items"

    def on_shard(self, view: ShardView) -> Work[Partial]:
        while True:
            yield

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        raise AssertionError


@pytest.fixture
def waiting() -> SearchClient:
    """A client whose query never ends."""
    client = with_index(Harness("--search-timeout", "20"))
    assert service_of(client.session.state).run(client.session, Endless(), []) is NO_REPLY
    return client


def used_bytes(client: SearchClient) -> int:
    return int(client.info("memory")["used_memory"])


def test_a_long_query_lets_others_run_and_times_out(waiting: SearchClient) -> None:
    waiting.harness.advance(10)
    assert (waiting.harness.connect().ask("PING"), waiting.replies()) == (PONG, [])
    assert waiting.wait() == ErrorReply(TIMED_OUT)
    assert waiting.info("search")["search_total_query_timeouts"] == "1"


def test_a_query_fails_if_its_index_is_emptied(waiting: SearchClient) -> None:
    waiting.harness.connect().ask("SWAPDB", 0, 1)
    assert b"while the command ran" in waiting.wait().text


def test_a_query_ends_with_its_connection(waiting: SearchClient) -> None:
    waiting.close()
    waiting.harness.advance(2)
    assert not waiting.session.state.search.is_behind


def test_a_backfill_reports_progress_and_never_gives_a_partial_result(client: SearchClient) -> None:
    keys = fill(client, 2000)
    client.pipeline("CONFIG SET search-build-wait 1", CREATE)
    assert client.run("FT.SEARCH items *").text.startswith(b"INDEXING Index items is still being built (")
    info = described(client)
    assert info[b"indexing"] == 1 and 0 < float(info[b"percent_indexed"]) < 1
    assert client.info("search")["search_number_of_active_indexes_indexing"] == "1"
    client.ask("DEL", *keys[500:])
    client.run("CONFIG SET search-build-wait 1000")
    assert client.found("items") == keys[:500]
    assert described(client)[b"indexing"] == 0


def test_the_backlog_of_changed_keys_is_bounded_in_a_transaction() -> None:
    client = with_index(Harness())
    client.ask("MULTI")
    fill(client, 2 * CHANGED_KEYS_MAX)
    client.harness.node.received(client.link, b"EXEC\r\n", client.harness.now_ms)
    assert len(service_of(client.session.state).find(0, b"items").changed) == CHANGED_KEYS_MAX
    client.harness.advance(10)
    assert int(client.info("search")["search_total_num_docs_in_indexes"]) == 2 * CHANGED_KEYS_MAX


@pytest.mark.parametrize("is_complete", [False, True])
def test_a_dropped_index_is_freed_without_the_garbage_collector(
    client: SearchClient, is_complete: bool, request: pytest.FixtureRequest
) -> None:
    gc.disable()
    request.addfinalizer(gc.enable)
    fill(client, 600)
    client.run(CREATE)
    if is_complete:
        client.found("items")
    state = client.session.state
    index = weakref.ref(service_of(state).find(0, b"items").index)
    client.run("FT.DROPINDEX items")
    client.harness.advance(100)
    assert (index(), state.keyspaces[0].listeners, state.keyspaces[0].search_bytes) == (None, [], 0)


def test_a_backfill_fails_above_maxmemory_and_starts_again_with_room(client: SearchClient) -> None:
    keys = fill(client, 2000)
    client.harness.advance(200)
    client.ask("CONFIG", "SET", "maxmemory", used_bytes(client) + 5000)
    assert client.run(CREATE) == OK
    client.harness.advance(200)
    assert b"does not fit in maxmemory" in client.run("FT.SEARCH items *").text
    client.run("CONFIG SET maxmemory 0")
    client.harness.advance(RETRY_MS + 200)
    assert described(client)[b"num_docs"] == len(keys)


@pytest.mark.parametrize("field", ["TAG", "TEXT", "VECTOR FLAT", "VECTOR HNSW"])
def test_eviction_counts_index_memory_and_does_not_overshoot(client: SearchClient, field: str) -> None:
    random = Random(1)
    options = "6 TYPE FLOAT32 DIM 32 DISTANCE_METRIC L2" if "VECTOR" in field else ""
    for n in range(1200):
        indexed = random.randbytes(64).hex(" ", 16)[:128].translate(DIGITS)
        # The bounds below assume that the documents outweigh the memory that an index keeps.
        client.ask("HSET", f"item:{n}", "f", indexed, "other", "x" * 128)
    before = used_bytes(client)
    assert client.run(f"FT.CREATE items SCHEMA f {field} {options}") == OK
    client.harness.advance(500)
    assert used_bytes(client) > before + 1200 * 128
    limit = used_bytes(client) * 9 // 10
    client.ask("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", "allkeys-lru")
    client.harness.advance(500)
    assert 0.97 * limit < used_memory(client.session.state.keyspaces) <= limit
    assert client.found("items") == sorted(client.ask("KEYS", "*"))
    # A graph keeps a removed vector until its rebuild, so each eviction frees about half as much.
    assert (950 if "HNSW" in field else 1000) <= client.ask("DBSIZE") < 1100
