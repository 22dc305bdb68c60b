"""Properties of all queries: splits do not matter, shards send little, and long work pauses."""

from __future__ import annotations

import gc
from typing import Any

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyroaring import BitMap

from redoubt.data.work import finish
from redoubt.resp.decoder import ReplyDecoder
from redoubt.resp.replies import ErrorReply, encoded
from redoubt.search.loader import service_of
from redoubt.search.operation import Operation, ShardView
from redoubt.search.service import operations
from tests.effort import effort
from tests.redoubt.search.pipeline.shop import argv_of, ask, empty_shop, plain, shop, vector
from tests.redoubt.search.server import SearchClient

STATISTICS = " ".join(f"REDUCE {name} 1 @price" for name in ("SUM", "AVG", "MIN", "MAX", "STDDEV"))
SETS = " ".join(f"REDUCE {name} 1 @price" for name in ("TOLIST", "COUNT_DISTINCT", "COUNT_DISTINCTISH"))
KNN = "'*=>[KNN 4 @v $q AS far]'"
QUERIES = (
    "FT.SEARCH shop red|hat WITHSCORES LIMIT 1 3",
    "FT.SEARCH shop * SORTBY price DESC WITHSORTKEYS LIMIT 2 3",
    "FT.SEARCH shop red SORTBY name RETURN 1 name HIGHLIGHT LIMIT 0 2",
    f"FT.SEARCH shop {KNN} LIMIT 1 2",
    f"FT.SEARCH shop {KNN} LIMIT 0 0",
    f"FT.SEARCH shop {KNN} SORTBY price LIMIT 0 2",
    "FT.SEARCH shop 'red=>[KNN 3 @v $q]' LIMIT 0 2",
    "FT.AGGREGATE shop * LOAD * LIMIT 2 3",
    "FT.AGGREGATE shop * LOAD 1 __key FILTER exists(@price) SORTBY 3 @kind @price DESC LIMIT 1 3",
    f"FT.AGGREGATE shop * GROUPBY 1 @kind {STATISTICS} REDUCE COUNT 0 AS n SORTBY 1 @n MAX 2",
    f"FT.AGGREGATE shop * GROUPBY 2 @kind @name {SETS} REDUCE QUANTILE 2 @price 0.5",
    "FT.AGGREGATE shop * GROUPBY 1 @price REDUCE FIRST_VALUE 4 @__key BY @kind DESC",
    "FT.AGGREGATE shop red ADDSCORES SORTBY 1 @__score MAX 3 GROUPBY 0 REDUCE FIRST_VALUE 1 @__key",
    f"FT.AGGREGATE shop {KNN} FILTER @far>0 GROUPBY 1 @kind REDUCE SUM 1 @far",
    "FT.HYBRID shop SEARCH red VSIM @v $q KNN 2 K 2 COMBINE RRF 2 WINDOW 3",
    "FT.HYBRID shop SEARCH hat VSIM @v $q RANGE 2 RADIUS 5 COMBINE LINEAR 2 WINDOW 3 SORTBY 1 @price",
)
DOCUMENTS = st.fixed_dictionaries(
    {"name": st.sampled_from(["red", "hat", "red hat"]), "v": st.integers(0, 5).map(vector)},
    optional={"kind": st.sampled_from("xyz"), "price": st.sampled_from(["0.1", "3", "1e16", "-1e16", "inf"])},
)


def operation_of(client: SearchClient, query: str) -> Operation:
    return operations.build(argv_of(query), service_of(client.session.state))


def view_of(client: SearchClient, keys: list[bytes] | None = None) -> ShardView:
    client.found("shop")  # Brings the index up to date.
    state = client.session.state
    live = service_of(state).find(0, b"shop")
    allowed = None if keys is None else BitMap(map(live.index.id_of, keys))
    return ShardView(live.index, live.name, 0, live.document, 0, lambda: 0, state.config, allowed)


def merged(client: SearchClient, query: str, views: list[ShardView]) -> Any:
    sent = msgpack.packb([finish(operation_of(client, query).on_shard(view)) for view in views])
    decoder = ReplyDecoder()
    decoder.feed(encoded(finish(operation_of(client, query).merge(msgpack.unpackb(sent), client.session)), 2))
    return plain(decoder.next())


def large_shop() -> SearchClient:
    client = empty_shop()
    client.pipeline(*[f"HSET {number} name red kind {number % 3} price {number}" for number in range(1000)])
    return client


@settings(max_examples=effort(test=25, proof=2000))
@given(st.lists(st.tuples(st.integers(0, 2), DOCUMENTS), min_size=5, max_size=20))
def test_any_split_of_the_documents_gives_the_same_reply(placed: list[tuple[int, dict[str, Any]]]) -> None:
    client, shards = empty_shop(), [[], [], []]
    for number, (shard, fields) in enumerate(placed):
        client.ask("HSET", number, *[word for pair in fields.items() for word in pair])
        shards[shard].append(b"%d" % number)
    views = [view_of(client, keys) for keys in shards]
    for query in QUERIES:
        without_duration = slice(-1 if "HYBRID" in query else None)
        assert merged(client, query, views)[without_duration] == ask(client, query)[without_duration], query
    sample = "FT.AGGREGATE shop * GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @__key 3"
    assert merged(client, sample, views) == merged(client, sample, [view_of(client)])


def test_a_shard_sends_only_its_groups_or_its_part_of_the_page() -> None:
    client = large_shop()
    view = view_of(client)
    for query in QUERIES[:10]:
        assert len(msgpack.packb(finish(operation_of(client, query).on_shard(view)))) < 500, query


@pytest.mark.parametrize(
    "query",
    [
        "FT.SEARCH shop * SORTBY name LIMIT 0 1000",
        "FT.AGGREGATE shop * LOAD * SORTBY 1 @price MAX 1000",
        "FT.AGGREGATE shop * GROUPBY 2 @name @price",
    ],
)
def test_a_long_query_pauses_and_omits_a_document_that_is_deleted_meanwhile(query: str) -> None:
    client = large_shop()
    view, operation = view_of(client), operation_of(client, query)
    assert len(list(operation.on_shard(view))) >= 20
    with view.index.pinned():
        work = operation.on_shard(view)
        for _ in range(5):
            next(work)
        client.ask("DEL", view.index.key_of(view.index.ids.max()))
        partial = finish(work)
    assert len(list(operation.merge([partial], client.session))) >= 10
    assert finish(operation.merge([partial], client.session))[0] == 999


def test_queries_leave_no_reference_cycles() -> None:
    """The server never collects old generations, so a cycle would be a leak."""
    client = shop()
    queries = (*QUERIES, "FT.AGGREGATE shop * FILTER @price", "FT.PROFILE shop SEARCH QUERY red")
    for query in queries:
        ask(client, query)
    gc.collect(0)
    gc.disable()
    try:
        for query in queries:
            ask(client, f"{query} TIMEOUT 9999")
            assert gc.collect(0) == 0, query
    finally:
        gc.enable()


WORDS = sorted({word for query in QUERIES for word in argv_of(query)} | {b"", b"-1", b"%d" % (2**63 - 1)})
EDITS = st.tuples(st.integers(2, 30), st.integers(0, 2), st.lists(st.sampled_from(WORDS), max_size=2))


@settings(max_examples=effort(test=40, proof=5000))
@given(st.lists(EDITS, min_size=1, max_size=2))
def test_any_arguments_give_a_reply_or_an_error(edits: list[tuple[int, int, list[bytes]]]) -> None:
    client = shop()
    for query in QUERIES:
        argv = argv_of(query)
        for position, removed, inserted in edits:
            argv[position : position + removed] = inserted
        reply = client.ask(*argv)
        assert isinstance(reply, list) or (isinstance(reply, ErrorReply) and b"internal" not in reply.text)
