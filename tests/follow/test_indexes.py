"""Search indexes migrate from Redoubt, and from Redis as far as FT.INFO describes them."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from redoubt.follow.index_descriptions import definition_of
from redoubt.follow.indexes import IndexCopier
from redoubt.follow.reader import Reader
from redoubt.follow.redis_indexes import UNLISTED
from redoubt.resp.replies import OK, ErrorReply, SimpleString
from redoubt.search.schema import Definition, parse_definition
from redoubt.search.service.catalog import decode_records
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
    copied = parse_definition(definition_of(client.run("FT.INFO items")).words)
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


def info(attribute: list[Any], *more: Any) -> list[Any]:
    rule = [*statuses("key_type HASH prefixes"), [], *statuses("default_score 1")]
    field = [*statuses("identifier f attribute f"), *attribute]
    return [b"index_definition", rule, b"attributes", [field], *more]


def copied(canned: dict[bytes, Any], *lines: str, stream: tuple[str, ...] = ()) -> tuple[Any, list[str]]:
    """Copy from a source without FT._DUMP. Return the target's definitions by database, and the losses."""
    source, reader = (
        SimulatedReader({b"FT._DUMP": ErrorReply(b"ERR unknown command"), **canned}),
        SimulatedReader({}),
    )
    source.client.pipeline(*lines, "SELECT 0")
    target: Any = SimpleNamespace(shards=[SimpleNamespace(reader=reader)], includes_database=lambda _: True)
    copier = IndexCopier(source, target)
    for line in stream:
        copier.note(line.encode().split())
    copier.copy()
    records = decode_records(reader.client.run("FT._DUMP"))
    found = {record.database: replace(parse_definition(record.words), words=()) for record in records}
    return found, [text for text in copier.uncopied if text != UNLISTED]


def defined(line: str) -> Definition:
    return replace(parse_definition(line.encode().split()), words=())


VALKEY = {b"INFO server": b"valkey_version:9.0.0\r\n"}
ANY_INDEX = "FT.CREATE i SCHEMA f TAG"
HNSW = "VECTOR HNSW 12 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2 M 8 EF_CONSTRUCTION 50 EF_RUNTIME 70"
REDIS_HNSW = "type VECTOR algorithm HNSW data_type FLOAT32 dim 4 distance_metric L2 M 8 ef_construction 50"
NESTED_HNSW = [
    *statuses("capacity 10240 dimensions 4 distance_metric L2 size 0 data_type FLOAT32 algorithm"),
    statuses("name HNSW m 8 ef_construction 50 ef_runtime 70"),
]


@pytest.mark.parametrize(
    ("attribute", "field"),
    [
        (statuses("type TAG SEPARATOR | CASESENSITIVE size 1"), "TAG SEPARATOR | CASESENSITIVE"),
        (statuses("type TAG SEPARATOR 0 CASESENSITIVE 0 size 1"), "TAG SEPARATOR 0"),
        (statuses("user_indexed_memory 9 type NUMERIC size 1"), "NUMERIC"),
        (statuses("type TEXT WITH_SUFFIX_TRIE 0 NO_STEM 1 WEIGHT 1"), "TEXT NOSTEM"),
        (statuses(f"{REDIS_HNSW} ef_runtime 70 capacity 10240 size 0"), HNSW),
        ([*statuses("type VECTOR index"), NESTED_HNSW], HNSW),
    ],
)
def test_the_fields_of_valkey_search_are_copied_in_every_database(attribute: list[Any], field: str) -> None:
    expected = defined(f"SCHEMA f {field}")
    canned = VALKEY | {b"FT.INFO i": info(attribute)}
    assert copied(canned, ANY_INDEX, "SELECT 3", ANY_INDEX) == ({0: expected, 3: expected}, [])


def test_the_text_options_of_valkey_search_are_copied_or_listed() -> None:
    options = [*statuses("punctuation ; with_offsets 0 min_stem_size 4 stop_words"), [b"und"]]
    assert copied(VALKEY | {b"FT.INFO i": info(statuses("type TEXT"), *options)}, ANY_INDEX) == (
        {0: defined("NOOFFSETS STOPWORDS 1 und SCHEMA f TEXT")},
        ["in index 'i': PUNCTUATION (not supported)"],
    )


@pytest.mark.parametrize("compression", ["NO_COMPRESSION", "Future4 training_threshold 10240 reduced_dim 2"])
def test_a_vamana_field_is_copied(compression: str) -> None:
    attribute = statuses(
        "type VECTOR algorithm SVS-VAMANA data_type FLOAT16 dim 4 distance_metric IP graph_max_degree 40 "
        f"construction_window_size 90 compression {compression} INDEXMISSING"
    )
    found, losses = copied({b"FT.INFO i": info(attribute)}, ANY_INDEX)
    parameters = "TYPE FLOAT16 DIM 4 DISTANCE_METRIC IP GRAPH_MAX_DEGREE 40 CONSTRUCTION_WINDOW_SIZE 90"
    assert found == {0: defined(f"SCHEMA f VECTOR SVS-VAMANA 10 {parameters} INDEXMISSING")}
    assert (
        losses.pop()
        == "in index 'i': any SEARCH_WINDOW_SIZE or EPSILON of field 'f' (FT.INFO does not report them)"
    )
    assert losses == ["in index 'i': COMPRESSION Future4 of field 'f' (not supported)"] * ("4" in compression)


def test_options_that_ft_info_omits_come_from_the_stream_or_are_listed() -> None:
    canned = {b"FT.INFO i": info(statuses(REDIS_HNSW))}
    create = f"_FT._CREATEIFNX i SKIPINITIALSCAN SCHEMA f {HNSW}"
    assert copied(canned, ANY_INDEX, stream=(create,)) == ({0: defined(f"SCHEMA f {HNSW}")}, [])
    for stream in [(), (create, "_FT._DROPINDEXIFX i"), (create, "_FT._ALTERIFNX i SCHEMA ADD g TAG")]:
        found, [loss] = copied(canned, ANY_INDEX, stream=stream)
        assert (
            found == {0: defined(f"SCHEMA f {HNSW.replace('70', '10')}")} and "EF_RUNTIME or EPSILON" in loss
        )
    _, [loss] = copied({}, ANY_INDEX, stream=("FT._CREATEIFNX i TEMPORARY 9 SCHEMA f TAG",))
    assert "TEMPORARY" in loss


def test_phonetic_fields_are_detected_or_listed() -> None:
    schema = "SCHEMA a-b TEXT PHONETIC dm:en c TEXT"
    assert copied({}, f"FT.CREATE i {schema}") == ({0: defined(schema)}, [])
    _, losses = copied({b"FT.EXPLAIN i @c:smith": ErrorReply(b"NOPERM")}, f"FT.CREATE i {schema}")
    assert losses == ["in index 'i': any PHONETIC of field 'c' (the source refuses FT.EXPLAIN)"]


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
