"""Less common forms of queries and options that Redis 8.8 accepts, each with its result in Redis."""

from __future__ import annotations

from typing import Any

import pytest

from redoubt.resp.replies import OK
from tests.redoubt.search.server import SearchClient, SearchServer


@pytest.fixture(scope="module")
def client() -> SearchClient:
    client = SearchServer().connect()
    vector = "v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2"
    assert (
        client.run(f"FT.CREATE pets ASYNC NOSCOREIDX SCHEMA name TEXT kind TAG n AS 'age ' NUMERIC {vector}")
        == OK
    )
    client.run("FT.SYNUPDATE pets group dog hound")
    client.pipeline(
        "HSET a name dogs kind big n 20 v x", "HSET b name hound n -3", "CONFIG SET search-default-dialect 2"
    )
    return client


@pytest.mark.parametrize(
    ("arguments", "keys"),
    [
        ("dog", "a b"),
        ("dog EXPANDER SYNONYM", "b"),
        ("dog EXPANDER SBSTEM", "a"),
        ("'@kind:{$empty} | hound' PARAMS 2 empty ''", "b"),
        (r"'@age\   > 15'", "a"),
        (r"'@age\ :[1.e1 2.e+1]'", "a"),
        (r"'@age\ :[- 4 0]'", "b"),
    ],
)
def test_a_query_finds(client: SearchClient, arguments: str, keys: str) -> None:
    assert sorted(client.run(f"FT.SEARCH pets {arguments} NOCONTENT")[1:]) == keys.encode().split()


@pytest.mark.parametrize(
    ("arguments", "content"),
    [
        ("HIGHLIGHT FIELDS 1 name", "name <b>hound</b> n -3"),
        ("RETURN 4 __key __key AS id", "__key b id b"),
        ("RETURN 4 n AS name name", "name -3"),
    ],
)
def test_a_hit_has(client: SearchClient, arguments: str, content: str) -> None:
    assert client.run(f"FT.SEARCH pets hound {arguments}") == [1, b"b", content.encode().split()]


def test_a_hybrid_query_can_announce_its_two_queries(client: SearchClient) -> None:
    replies: list[Any] = [
        client.run(f"FT.HYBRID pets {count} SEARCH hound VSIM @v $q PARAMS 2 q x") for count in ("", 2)
    ]
    assert replies[0][1] == 2 and replies[0][:4] == replies[1][:4]


def test_a_spell_check_takes_parameters(client: SearchClient) -> None:
    assert client.run("FT.SPELLCHECK pets $word PARAMS 2 word hond") == [
        [b"TERM", b"hond", [[b"0.5", b"hound"]]]
    ]


def test_completions_ignore_case_as_unicode_defines_it(client: SearchClient) -> None:
    client.run("FT.SUGADD streets Hauptstraße 1")
    assert client.run("FT.SUGGET streets HAUPTSTRASS") == ["Hauptstraße".encode()]


def test_a_json_path_can_omit_the_dot_after_its_root(client: SearchClient) -> None:
    client.run("FT.CREATE notes ON JSON SCHEMA $text AS text TEXT")
    client.ask("JSON.SET", "note", "$", '{"text": "plain words"}')
    assert client.run("FT.SEARCH notes plain HIGHLIGHT FIELDS 1 text") == [
        1,
        b"note",
        [b"text", b"<b>plain</b> words"],
    ]


def test_an_integer_vector_with_a_fraction_is_not_indexed(client: SearchClient) -> None:
    client.run(
        "FT.CREATE bytes ON JSON PREFIX 1 v: SCHEMA $.v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2"
    )
    client.ask("JSON.SET", "v:whole", "$", '{"v": [1, -2]}')
    client.ask("JSON.SET", "v:fraction", "$", '{"v": [1, 2.5]}')
    assert client.found("bytes") == [b"v:whole"]
