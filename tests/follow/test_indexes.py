"""Search indexes migrate from Redoubt, and from Redis as far as FT.INFO describes them."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from redoubt.follow.indexes import UNLISTED, IndexCopier
from redoubt.follow.reader import Reader
from redoubt.follow.redis_indexes import definition_of
from redoubt.resp.replies import OK, ErrorReply, SimpleString
from redoubt.search.schema import parse_definition
from testbed.follow import following
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask
from tests.redoubt.search.server import SearchServer


class SimulatedReader(Reader):
    """Reads from a simulated server, except for the commands that have a canned reply."""

    def __init__(self, canned: dict[bytes, Any]) -> None:
        super().__init__(lambda: pytest.fail("no connection is needed"))
        self.client = SearchServer().connect()
        self.canned = canned

    def execute(self, commands: list[list[bytes]]) -> list[Any]:
        return [self.canned.get(b" ".join(call)) or self.client.ask(*call) for call in commands]


def statuses(line: str) -> list[Any]:
    return [SimpleString(word) for word in line.encode().split()]


@pytest.mark.parametrize(
    "line",
    [
        "PREFIX 2 a: b: FILTER @n>1 LANGUAGE german SCORE 0.5 NOFREQS STOPWORDS 1 und SCHEMA n NUMERIC",
        "SCHEMA t TEXT WEIGHT 2 NOSTEM SORTABLE c TAG SEPARATOR | CASESENSITIVE INDEXMISSING g GEO",
        "ON JSON SCHEMA $.c[*] AS c TAG $.v AS v VECTOR HNSW 8 TYPE FLOAT16 DIM 4 DISTANCE_METRIC IP M 8",
    ],
)
def test_ft_info_converts_back_to_the_definition(line: str) -> None:
    client = SearchServer().connect()
    assert client.run(f"FT.CREATE items {line}") == OK
    copied = parse_definition(definition_of(client.run("FT.INFO items")))
    assert copied == replace(parse_definition(line.encode().split()), words=copied.words)


def test_a_redis_source_is_copied_as_far_as_possible() -> None:
    # No Redis with search is available. Old releases describe a vector field without its parameters.
    rule = [*statuses("key_type HASH prefixes"), statuses("old:")]
    old = [b"index_definition", rule, b"attributes", [statuses("identifier v attribute v type VECTOR")]]
    source = SimulatedReader({b"FT._DUMP": ErrorReply(b"ERR unknown command"), b"FT.INFO old": old})
    source.client.pipeline(
        "FT.CREATE items SCHEMA t TEXT", "FT.SYNUPDATE items 1 car auto", "FT.CREATE old SCHEMA a TAG"
    )
    reader = SimulatedReader({})
    reader.client.pipeline("HSET item:1 t car", "FT.CREATE own SCHEMA a TAG")
    target: Any = SimpleNamespace(shards=[SimpleNamespace(reader=reader)], includes_database=lambda _: True)
    copier = IndexCopier(source, target)
    copier.note([b"FT._ALIASADDIFNX", b"shop", b"items"])
    copier.copy()
    assert reader.client.found("shop", "auto") == [b"item:1"]
    assert copier.uncopied == ["index 'old' (FT.INFO does not describe it completely)", UNLISTED]
    source.client.run("FT.DROPINDEX items")
    copier.copy()
    assert reader.client.pipeline("FT._LIST", "FT.ALIASADD shop own") == [[b"own"], OK]


@pytest.mark.process
def test_the_cutover_includes_the_latest_definitions() -> None:
    with server_process(*AT_ONCE) as source, server_process(*AT_ONCE) as target:
        ask(source, "FT.CREATE", "early", "SCHEMA", "color", "TAG")
        with following(address(source), target) as follow:
            follow.wait_for(lambda: ask(target, "FT._LIST") == [b"early"], "the first index")
            ask(source, "FT.DROPINDEX", "early")
            ask(source, "FT.CREATE", "late", "SKIPINITIALSCAN", "SCHEMA", "color", "TAG")
            ask(source, "HSET", "item:1", "color", "red")
            assert "uncopiedIndexes" not in follow.cut_over()["cutover"]
        assert ask(target, "FT._LIST") == [b"late"]
        assert ask(target, "FT.SEARCH", "late", "@color:{red}", "NOCONTENT") == [1, b"item:1"]
