"""Queries, cursors and backfills stay within the memory limits, and never cost a key or a write."""

from __future__ import annotations

import json
import logging

import pytest

from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.memory import SHED_CACHES, SHED_READERS
from redoubt.resp.replies import OK, encode_command
from redoubt.search.loader import service_of
from redoubt.search.service import backfill_memory, jobs
from tests.redoubt.harness import Harness
from tests.redoubt.search.server import SearchClient
from tests.redoubt.search.service.items import CREATE, client_of, described, fill, with_index
from tests.redoubt.traced_memory import budget_of, names_the_limit

MIB = 1 << 20
COPIES = " ".join(f"body AS copy{number}" for number in range(50))
SECOND = "FT.CREATE words PREFIX 1 item: SCHEMA body TEXT"


def shop(count: int, body_bytes: int = 1000) -> SearchClient:
    client = with_index(Harness())
    body = "x" * body_bytes
    client.pipeline(*[f"HSET item:{n} color red price {n % 97} body {body}" for n in range(count)])
    client.harness.advance(200)
    return client


def pages(client: SearchClient, line: str) -> list[list]:
    page, cursor = client.run(line)
    found = [page]
    while cursor:
        page, cursor = client.ask("FT.CURSOR", "READ", "items", cursor)
        found.append(page)
    return found


@pytest.mark.parametrize(
    "options",
    [
        "*",
        "@color:{blue}",
        "* LOAD * LIMIT 25 300",
        "* LOAD 1 price LIMIT 900 100",
        "* LOAD 1 __key SORTBY 2 @price DESC LIMIT 3 20000",
        "* LOAD 1 __key SORTBY 2 @price ASC MAX 70 APPLY @price*2 AS twice",
        "* LOAD 1 __key FILTER @price>50",
        "* LOAD 1 __key LIMIT 0 200 FILTER @price>50",
        "* GROUPBY 1 @price REDUCE COUNT 0 AS n",
        "'@price:[5 60] | @color:{red}' ADDSCORES LOAD 1 __key SORTBY 2 @__score DESC MAX 500",
    ],
)
def test_the_pages_of_a_cursor_are_the_reply_without_a_cursor(options: str) -> None:
    client = shop(600, 1)
    total, *rows = client.run(f"FT.AGGREGATE items {options} DIALECT 2")
    found = pages(client, f"FT.AGGREGATE items {options} DIALECT 2 WITHCURSOR COUNT 32")
    assert [row for page in found for row in page[1:]] == rows
    assert {page[0] for page in found} == {total}
    assert len(found) == max(-(-len(rows) // 32), 1)


def test_a_cursor_skips_a_document_that_no_longer_matches_and_survives_a_rebuild() -> None:
    client = shop(4)
    _, cursor = client.run("FT.AGGREGATE items @color:{red} LOAD 1 price WITHCURSOR COUNT 1")
    client.pipeline("HSET item:1 color blue", "HSET item:2 price 7", "FT.ALTER items SCHEMA ADD size TAG")
    rows = [[b"price", b"7"], [b"price", b"3"]]
    assert client.ask("FT.CURSOR", "READ", "items", cursor, "COUNT", 9) == [[4, *rows], 0]


def test_a_cursor_reads_more_than_the_budget_and_keeps_its_place_after_a_refusal() -> None:
    client = shop(500, 10_000)
    used = used_memory(client.session.state.keyspaces)
    pages(client, "FT.AGGREGATE items * WITHCURSOR COUNT 400")  # imports the code before the measurement
    with budget_of(client, 2 * MIB):
        _, cursor = client.run("FT.AGGREGATE items * LOAD * WITHCURSOR COUNT 20")
        client.harness.advance(200)
        assert used_memory(client.session.state.keyspaces) == used
        assert names_the_limit(client.ask("FT.CURSOR", "READ", "items", cursor, "COUNT", 400))
        count = 20
        while cursor:
            page, cursor = client.ask("FT.CURSOR", "READ", "items", cursor, "COUNT", 20)
            count += len(page) - 1
            client.received = b""
        assert count == 500


@pytest.mark.parametrize(
    "line",
    [
        "FT.SEARCH items * LIMIT 0 10000",
        "FT.AGGREGATE items * LOAD *",
        "FT.AGGREGATE items * LOAD 1 body APPLY upper(@body) AS a APPLY upper(@a) AS b",
        'FT.AGGREGATE items * LOAD 1 body APPLY format("%s%s",@__key,@body) AS a GROUPBY 1 @a',
    ],
)
@pytest.mark.parametrize("count", [1, 4])
def test_running_queries_together_stay_within_the_budget(line: str, count: int) -> None:
    client = shop(800, 10_000)
    readers = [client_of(client.harness) for _ in range(count)]
    argv = line.encode().split()
    with budget_of(client, 3 * MIB):
        for reader in readers:
            client.harness.node.received(reader.link, encode_command(argv), client.harness.now_ms)
        client.harness.turn()
        assert all(names_the_limit(reader.wait()) for reader in readers)
        assert client.run("FT.SEARCH items * LIMIT 0 0") == [800]


def test_one_row_and_a_query_in_a_transaction_stay_within_the_budget() -> None:
    client = shop(1, 400_000)
    computed = " ".join(f"APPLY upper(@body) AS copy{number}" for number in range(50))
    with budget_of(client, 3 * MIB):
        assert names_the_limit(client.run(f"FT.SEARCH items * RETURN 150 {COPIES}"))
        replies = client.pipeline("MULTI", f"FT.AGGREGATE items * LOAD 1 body {computed}", "EXEC")
        assert replies[-1].text.startswith(b"EXECABORT") and b"memory limit" in replies[-1].text


def test_a_document_that_is_larger_than_the_budget_is_not_copied() -> None:
    client = client_of(Harness())
    client.run("FT.CREATE items ON JSON SCHEMA $.n AS n NUMERIC")
    client.ask("JSON.SET", "k", "$", json.dumps({"n": 1, "texts": ["x" * 1000] * 3000}))
    assert client.found("items") == [b"k"]
    with budget_of(client, MIB, 0):
        assert names_the_limit(client.run("FT.SEARCH items *"))
        assert names_the_limit(client.run("FT.AGGREGATE items * LOAD 1 $.texts"))
        assert client.run("FT.SEARCH items * RETURN 1 n") == [1, b"k", [b"n", b"1"]]


def test_a_document_whose_field_is_too_large_to_index_is_stored_and_counted_as_a_failure() -> None:
    client = client_of(Harness())
    client.run("FT.CREATE items ON JSON SCHEMA $.n AS n NUMERIC")
    client.ask("JSON.SET", "small", "$", '{"n":[1,2]}')
    client.ask("JSON.SET", "large", "$", json.dumps({"n": [10**15] * 15_000}))
    with budget_of(client, MIB, 0):
        assert client.found("items") == [b"small"]
    assert b"memory limit" in described(client)[b"Index Errors"][3]


def test_the_budget_can_take_back_caches_cursors_and_queries() -> None:
    client = shop(800, 10_000)
    state, reader = client.session.state, client_of(client.harness)
    with budget_of(client, 50 * MIB):
        _, cursor = client.run("FT.AGGREGATE items * WITHCURSOR COUNT 1")
        query = encode_command([b"FT.AGGREGATE", b"items", b"*", b"LOAD", b"*"])
        client.harness.node.received(reader.link, query, client.harness.now_ms)
        holders = [*state.memory.holders[SHED_CACHES], *state.memory.holders[SHED_READERS]]
        assert sum(holder.held_bytes() > 0 for holder in holders) >= 3
        for holder in holders:
            holder.shed(1 << 40)
        client.harness.turn()
        assert names_the_limit(reader.wait())
        assert names_the_limit(client.ask("FT.CURSOR", "READ", "items", cursor))
    assert len(service_of(state).cursors) == 0


def test_a_cursor_that_is_taken_back_during_a_read_names_the_limit(monkeypatch) -> None:
    client = shop(600, 1)
    _, cursor = client.run("FT.AGGREGATE items * WITHCURSOR COUNT 1")
    monkeypatch.setattr(jobs, "STEPS_PER_SLICE", 1)
    read = encode_command([b"FT.CURSOR", b"READ", b"items", b"%d" % cursor, b"COUNT", b"500"])
    client.harness.node.received(client.link, read, client.harness.now_ms)
    cursors = service_of(client.session.state).cursors
    cursors.shed(1 << 40)
    assert names_the_limit(client.wait())
    assert len(cursors) == 0


def with_words(*directives: str) -> tuple[SearchClient, int]:
    """Return a server with the first index, and the size of a second index."""
    client = client_of(Harness(*directives))
    client.pipeline(CREATE, *[f"HSET item:{n} color red body a{n}b,c{n}d,e{n}f" for n in range(1500)])
    client.harness.advance(200)
    before = used_memory(client.session.state.keyspaces)
    client.run(SECOND)
    client.harness.advance(500)
    second_bytes = used_memory(client.session.state.keyspaces) - before
    client.run("FT.DROPINDEX words")
    return client, second_bytes


@pytest.mark.parametrize("share", [0.1, 0.7])
def test_a_second_index_fails_alone_also_after_a_restart(share: float, caplog) -> None:
    client, second_bytes = with_words()
    limit = str(used_memory(client.session.state.keyspaces) + int(share * second_bytes))
    client.ask("CONFIG", "SET", "maxmemory", limit)
    with caplog.at_level(logging.WARNING):
        assert client.run(SECOND) == OK
        for _ in range(50):
            assert client.run("SET probe 1") == OK
            client.harness.advance(5)
    assert "Index words does not fit in maxmemory" in caplog.text
    client.run("SAVE")
    restarted = client_of(Harness("--maxmemory", limit, files=client.harness.files))
    for one in (client, restarted):
        one.harness.advance(2 * backfill_memory.RETRY_MS)
        assert (one.run("HSET item:0 body new"), len(one.found("items"))) == (0, 1500)
        assert one.run("FT.SEARCH words *").text.startswith(b"OOM Index words does not fit in maxmemory")
        info = described(one, "words")
        assert (info[b"indexing"], info[b"num_docs"], info[b"Index Errors"][-1]) == (0, 0, b"OOM failure")
        assert one.info("search")["search_number_of_failed_indexes"] == "1"
        assert dict(one.session.state.search.build_status())["indexes-building"] == 0
    restarted.pipeline(*[f"DEL item:{n}" for n in range(100, 1500)])
    restarted.harness.advance(500)
    assert len(restarted.found("words")) == 100


def test_a_full_server_rebuilds_all_its_indexes() -> None:
    client, _ = with_words()
    client.run(SECOND)
    client.harness.advance(500)
    limit = str(used_memory(client.session.state.keyspaces) * 99 // 100)
    client.run("SAVE")
    restarted = client_of(Harness("--maxmemory", limit, files=client.harness.files))
    restarted.harness.advance(500)
    assert len(restarted.found("words")) == len(restarted.found("items")) == 1500


def test_a_backfill_waits_for_the_budget_and_then_fails(monkeypatch) -> None:
    monkeypatch.setattr(backfill_memory, "BUDGET_WAIT_MS", 500)
    client = client_of(Harness())
    fill(client, 100)
    with budget_of(client, 0):
        assert client.run(CREATE) == OK
        assert b"waits for free memory" in client.run("FT.SEARCH items *").text
        client.harness.advance(1000)
        assert names_the_limit(client.run("FT.SEARCH items *"))
    client.harness.advance(backfill_memory.RETRY_MS)
    assert len(client.found("items")) == 100


def test_a_rebuild_may_use_the_memory_that_writes_may_use() -> None:
    client = client_of(Harness())
    client.run(CREATE)
    fill(client, 100)
    with budget_of(client, 0):
        client.pipeline("SWAPDB 0 1", "SWAPDB 0 1")
        assert client.session.state.memory.available_bytes() < MIB
        assert len(client.found("items")) == 100
