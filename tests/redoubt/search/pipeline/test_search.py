"""FT.SEARCH, FT.PROFILE and FT.EXPLAIN: the order, the content and the layout of replies."""

from __future__ import annotations

import pytest

from redoubt.search.pipeline.request import RequestCache
from redoubt.search.pipeline.search_request import SearchRequest
from tests.redoubt.search.pipeline.shop import argv_of, ask, empty_shop, error_of, shop
from tests.redoubt.search.server import SearchClient


@pytest.mark.parametrize(
    ("query", "total", "keys"),
    [
        ("red", 3, "cde"),
        ("red SCORER DOCSCORE", 3, "edc"),
        ("* SORTBY price", 5, "abedc"),
        ("* SORTBY price DESC", 5, "debac"),
        ("* SORTBY kind", 5, "daebc"),
        ("* SORTBY name DESC", 5, "ecdab"),
        ("* SORTBY price LIMIT 1 2", 5, "be"),
        ("* LIMIT 0 0", 5, ""),
        ("* LIMIT 9 9", 5, ""),
        ("red INKEYS 3 a d x", 1, "d"),
        ("* FILTER price (5.5 10", 1, "b"),
        ("shoe VERBATIM", 0, ""),
        ("'shoes red' SLOP 0 INORDER", 0, ""),
        ("'*=>[KNN 3 @v $q]'", 3, "abd"),
        ("'*=>[KNN 3 @v $q AS far]' SORTBY far DESC LIMIT 0 2", 3, "db"),
        ("'*=>[KNN 2 @v $q]' SORTBY price DESC", 2, "ba"),
        ("'red=>[KNN 2 @v $q]'", 2, "de"),
        ("'@v:[VECTOR_RANGE 4 $q]=>{$YIELD_DISTANCE_AS: far}' SORTBY far", 2, "ab"),
    ],
)
def test_the_options_select_and_order_the_keys(query: str, total: int, keys: str) -> None:
    assert ask(shop(), f"FT.SEARCH shop {query} NOCONTENT") == [total, *keys]


@pytest.mark.parametrize(
    ("query", "parts"),
    [
        ("blue", [["name", "blue shoes", "kind", "Shoes", "price", "10", "v", "\0\0\0@"]]),
        ("blue RETURN 5 price AS cost absent kind", [["cost", "10", "kind", "Shoes"]]),
        ("blue RETURN 0", []),
        ("'blue=>[KNN 1 @v $q]' RETURN 1 __v_score", [["__v_score", "4"]]),
        ("blue SORTBY price WITHSORTKEYS NOCONTENT", ["#10"]),
        (
            "blue SORTBY kind WITHSORTKEYS WITHPAYLOADS WITHSCORES SCORER DOCSCORE NOCONTENT",
            ["1", None, "$shoes"],
        ),
        ("blue RETURN 2 name kind HIGHLIGHT TAGS [ ]", [["name", "[blue] shoes", "kind", "Shoes"]]),
        ("blue RETURN 1 name SUMMARIZE FIELDS 1 name SEPARATOR | HIGHLIGHT", [["name", "<b>blue</b> |"]]),
    ],
)
def test_a_hit_has_the_requested_parts(query: str, parts: list[object]) -> None:
    assert ask(shop(), f"FT.SEARCH shop {query}") == [1, "b", *parts]


def test_resp3_labels_the_parts() -> None:
    client = shop()
    client.run("HELLO 3")
    hit = {"id": "b", "score": 1.0, "sortkey": "#10", "extra_attributes": {"price": "10"}, "values": []}
    reply = ask(
        client, "FT.SEARCH shop blue WITHSCORES SCORER DOCSCORE SORTBY price WITHSORTKEYS RETURN 1 price"
    )
    assert reply == {
        "attributes": [],
        "format": "STRING",
        "results": [hit],
        "total_results": 1,
        "warning": [],
    }


def test_json_fields_are_returned_by_name_or_path(client: SearchClient) -> None:
    client.run("FT.CREATE docs ON JSON SCHEMA $.tags[*] AS tag TAG")
    client.ask("JSON.SET", "k", "$", '{"tags":["x","y"],"n":1.5}')
    query = "FT.SEARCH docs * RETURN 2 tag $.n"
    assert ask(client, query) == [1, "k", ["tag", "x", "$.n", "1.5"]]
    assert ask(client, f"{query} DIALECT 3") == [1, "k", ["tag", '["x","y"]', "$.n", "[1.5]"]]


def test_a_geofilter_restricts_the_matches(client: SearchClient) -> None:
    client.pipeline("FT.CREATE map SCHEMA my-place GEO", "HSET near my-place 0,1", "HSET far my-place 0,2")
    assert ask(client, "FT.SEARCH map * GEOFILTER my-place 0.00001 0 120 km NOCONTENT") == [1, "near"]


@pytest.mark.parametrize("field", ["price", "kind"])
def test_the_pages_of_many_tied_documents_fit_together(field: str) -> None:
    client = empty_shop()
    client.pipeline(*[f"HSET {number} {field} {number % 7}" for number in range(2500)])
    query = f"FT.SEARCH shop * SORTBY {field} DESC NOCONTENT LIMIT"
    keys = [key for offset in range(0, 2500, 500) for key in ask(client, f"{query} {offset} 500")[1:]]
    assert sorted(map(int, keys)) == list(range(2500))
    assert [int(key) % 7 for key in keys] == sorted([number % 7 for number in range(2500)], reverse=True)


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ("FANCY", "Unknown argument `FANCY`"),
        ("FORMAT EXPAND", "FORMAT: Expected STRING, got `EXPAND`"),
        ("EXPANDER mine", "EXPANDER"),
        ("SCORER mine", "mine"),
        ("SORTBY absent LIMIT 0 0", "`absent` not loaded nor in schema"),
        ("LIMIT 0 1000001", "LIMIT exceeds maximum of 1000000"),
        ("LIMIT -1 1", "LIMIT"),
        ("RETURN 2 name", "RETURN"),
        ("DIALECT 5", "DIALECT"),
        ("PARAMS 4 a 1 a 2", "Duplicate parameter `a`"),
        ("EXPLAINSCORE", "WITHSCORES"),
        ("HIGHLIGHT FIELDS 1 absent", "`absent`"),
    ],
)
def test_an_error_names_the_bad_option(options: str, cause: str) -> None:
    assert cause in error_of(shop(), f"FT.SEARCH shop * {options}")


def test_the_server_limits_prefix_expansion() -> None:
    client = shop("--search-max-prefix-expansions", "1")
    client.run("HSET f name green-gray")
    assert "search-max-prefix-expansions" in error_of(client, "FT.SEARCH shop gr*")


def test_calls_that_differ_only_in_their_parameters_share_a_request() -> None:
    query, cache, client = "FT.SEARCH shop '*=>[KNN 1 @v $q]' NOCONTENT", RequestCache(SearchRequest), shop()
    assert cache.get(argv_of(query, 1)) is cache.get(argv_of(query, 5))
    assert [ask(client, query, 1), ask(client, query, 5)] == [[1, "a"], [1, "c"]]


def test_a_field_named_params_does_not_confuse_the_cache() -> None:
    query, client = "FT.SEARCH shop blue RETURN 4 PARAMS 2 x", shop()
    assert ask(client, f"{query} price") == [1, "b", ["price", "10"]]
    assert ask(client, f"{query} kind") == [1, "b", ["kind", "Shoes"]]


@pytest.mark.parametrize("kind", ["SEARCH", "AGGREGATE"])
def test_a_profile_has_the_reply_and_the_plan(kind: str) -> None:
    client = shop()
    client.run("HELLO 3")
    reply = ask(client, f"FT.PROFILE shop {kind} QUERY red VERBATIM")
    (shard,) = reply["Profile"]["Shards"]
    assert reply["Results"] == ask(client, f"FT.{kind} shop red VERBATIM")
    assert (shard["Documents"], shard["Query plan"]) == (5, "red\n")


def test_explain_shows_the_parsed_query() -> None:
    client, lines = shop(), ["INTERSECT {", "  red", "  hat", "}", ""]
    assert ask(client, "FT.EXPLAIN shop 'red hat' VERBATIM SORTBY price") == "\n".join(lines)
    assert ask(client, "FT.EXPLAINCLI shop 'red hat' VERBATIM GROUPBY 0") == lines
