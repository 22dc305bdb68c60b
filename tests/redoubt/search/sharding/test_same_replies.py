"""A replica that gets the parts of three shards over the wire replies like a single server."""

from __future__ import annotations

import shlex
from random import Random

import pytest

from redoubt.resp.replies import ErrorReply
from redoubt.search.service import operations
from tests.redoubt.search.server import SearchServer
from tests.sim.search_model import COLORS, WORDS, Thing
from tests.sim.searching import CREATE, Searching

ORIGIN = "PARAMS 2 origin " + "\0" * 8


@pytest.fixture(scope="module")
def both():
    single, stage, random = SearchServer().connect(), Searching(replicas=1), Random(0)
    for words in (CREATE, ("FT.SYNUPDATE", "things", 1, "anvil", "weight"), ("FT.DICTADD", "extra", "anvel")):
        assert single.ask(*words) == stage.ask(1, *words)
    for rank in range(40):
        thing = Thing(b"thing:%d" % rank, random.choice(COLORS), rank, random.sample(WORDS, 2))
        single.ask("HSET", thing.key, *thing.fields())
        stage.on_key("HSET", thing.key, *thing.fields())
    return single, stage


@pytest.mark.parametrize(
    "line",
    [
        "FT.SEARCH things weight SORTBY rank DESC WITHSORTKEYS HIGHLIGHT LIMIT 2 5",
        "FT.SEARCH things * INKEYS 3 thing:1 thing:2 thing:3 SORTBY rank",
        f"FT.SEARCH things '@point:[VECTOR_RANGE 50 $origin]' {ORIGIN} SORTBY rank DIALECT 2",
        f"FT.SEARCH things '*=>[KNN 7 @point $origin]' {ORIGIN} SORTBY rank DESC LIMIT 1 3 DIALECT 2",
        f"FT.AGGREGATE things '*=>[KNN 7 @point $origin]' GROUPBY 0 REDUCE SUM 1 @rank {ORIGIN} DIALECT 2",
        "FT.AGGREGATE things * APPLY @rank/3 AS third FILTER @third>4 SORTBY 2 @third DESC LIMIT 3 4",
        "FT.AGGREGATE things * GROUPBY 1 @color REDUCE AVG 1 @rank REDUCE STDDEV 1 @rank SORTBY 1 @color",
        "FT.AGGREGATE things * GROUPBY 0 REDUCE QUANTILE 2 @rank 0.5 REDUCE COUNT_DISTINCT 1 @color",
        "FT.AGGREGATE things * GROUPBY 0 REDUCE FIRST_VALUE 4 @body BY @rank DESC",
        f"FT.HYBRID things SEARCH '@rank:[3 3]' VSIM @point $origin {ORIGIN}",
        "FT.SEARCH things 'weight|ro*' WITHSCORES SORTBY rank LIMIT 0 40",
        "FT.SEARCH things 'weight ~rocket' WITHSCORES SCORER TFIDF SORTBY rank",
        "FT.AGGREGATE things 'rocket|anvil' ADDSCORES SORTBY 4 @__score DESC @rank ASC",
        "FT.SEARCH things weight NOCONTENT LIMIT 0 0",
        "FT.TAGVALS things color",
        "FT.SPELLCHECK things anvol TERMS INCLUDE extra",
        "FT.SYNDUMP things",
        "FT.EXPLAIN things 'rocket @rank:[1 2]'",
    ],
    ids=lambda line: line.split()[0],
)
def test_the_reply_does_not_depend_on_the_shards(both, line):
    single, stage = both
    expected = single.run(line)
    assert not isinstance(expected, ErrorReply)
    assert stage.client.ask(stage.replicas_of(0)[0], *shlex.split(line)) == expected


def test_a_shard_of_an_older_release_scores_with_its_own_statistics(both, monkeypatch):
    single, stage = both
    monkeypatch.delitem(operations._BUILDERS, operations.COUNT_TERMS)
    line = "FT.SEARCH things rocket WITHSCORES NOCONTENT SORTBY rank"
    found, expected = stage.ask(0, *line.split()), single.run(line)
    assert found[1::2] == expected[1::2] and found[2::2] != expected[2::2]


def test_a_word_that_a_shard_has_only_in_another_field_counts_for_the_score():
    single, stage = SearchServer().connect(), Searching(replicas=0)
    create = ("FT.CREATE", "posts", "SCHEMA", "title", "TEXT", "body", "TEXT")
    assert single.ask(*create) == stage.ask(0, *create)
    for words in [("post", "title", "hello"), *((f"post:{n}", "body", "hello") for n in range(20))]:
        single.ask("HSET", *words)
        stage.on_key("HSET", *(word.encode() for word in words))
    for term in ("hello", "hel*", "*llo", "*ell*", "w'h?llo'", "%hallo%"):
        query = ("FT.SEARCH", "posts", f"@title:{term}", "WITHSCORES", "DIALECT", 2)
        expected = single.ask(*query)
        assert expected[0] == 1 and stage.ask(0, *query) == expected, term
