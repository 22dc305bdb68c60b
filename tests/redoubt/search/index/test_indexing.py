"""What each field type indexes, and what indexing costs."""

from __future__ import annotations

import gc
import tracemalloc
import weakref
from random import Random
from struct import pack
from typing import Any

import pytest

from redoubt.data.key_slot import key_slot
from redoubt.data.native.sorted_sets.geo_ops import distance
from redoubt.data.work import finish
from redoubt.search.languages import LANGUAGES
from tests.redoubt.search.index.indexed import Indexed

VECTOR = "VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
MIXED = "SCHEMA t TEXT g TAG n NUMERIC"
LONG_TEXT = " ".join(f"w{number % 3000}" for number in range(9000))


@pytest.mark.parametrize(
    ("field", "value", "hit", "miss"),
    [
        ("TAG", "Ä,b", r"@f:{ä\,B}", "@f:{b}"),
        ("TAG SEPARATOR ;", "a ; b c", "@f:{b c}", "@f:{b}"),
        ("TAG CASESENSITIVE", ["A", None, True], "@f:{A} @f:{true}", "@f:{a}"),
        ("TAG INDEXEMPTY INDEXMISSING", "", '@f:{""}', "ismissing(@f)"),
        ("TAG NOINDEX SORTABLE", "a", "*", "@f:{a}"),
        ("NUMERIC", [1, 5, 5], "@f:[1] @f==5", "@f:[(1 (5]"),
        ("TEXT", ["red fox", "blue hen"], "(fox blue)=>{$slop:99}", "(fox blue)=>{$slop:98}"),
        ("TEXT", "Über\nrunning a\\-b", r"über runs a\-b", '"runs"'),
        ("TEXT NOSTEM", "run", "run", "running"),
        ("TEXT INDEXEMPTY", "", "@f:''", "%x%"),
        ("TEXT PHONETIC dm:en", "John", "jon", "jon=>{$phonetic:false}"),
        ("GEO", ["180,0", "13.4, 52.5"], "@f:[-179.99 0 2 km] @f:[13 52 50 mi]", "@f:[13 52 50 km]"),
    ],
)
def test_a_json_value_is_found(field: str, value: Any, hit: str, miss: str) -> None:
    indexed = Indexed(f"ON JSON SCHEMA $.f AS f {field}", a={"f": value})
    assert (indexed.find(hit), indexed.find(miss)) == ("a", "")


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *[("NUMERIC", "1"), ("NUMERIC", True), ("TAG", 1), ("TEXT", {}), ("TEXT", [["a"]])],
        *[("GEO", "1"), ("GEO", "0,89"), (VECTOR, [1, 2]), (VECTOR, "a")],
        *[("GEOSHAPE FLAT", "POLYGON((0 0, 1 1))"), ("GEOSHAPE FLAT", "POINT(1e999 0)")],
    ],
)
def test_an_invalid_value_removes_the_document_and_is_counted(field: str, value: Any) -> None:
    indexed = Indexed(f"ON JSON SCHEMA $.f AS f {field}", a={"f": None})
    assert indexed.find("*") == "a"
    indexed.put("a", f=value)
    failures = indexed.index.failures
    assert (indexed.find("*"), failures.count, failures.last_key) == ("", 1, b"a")
    assert indexed.index.field_failures[b"f"] == failures


def test_each_document_is_analyzed_in_its_own_language() -> None:
    indexed = Indexed("LANGUAGE_FIELD l SCHEMA t TEXT")
    for language in LANGUAGES:
        indexed.put(language.decode(), t="Häusern 我喜欢编程 ".encode() + b"\xff\xfe\xfd\xfc", l=language)
    assert indexed.find("haus", language=b"german") == "german"
    assert indexed.find("编程", language=b"chinese") == "chinese"
    assert indexed.find("程编", language=b"chinese") == ""


@pytest.mark.parametrize("language", ["tagalog", "malay"])
def test_a_language_without_a_stemmer_matches_whole_words(language: str) -> None:
    indexed = Indexed(f"LANGUAGE {language} SCHEMA t TEXT", a={"t": "Kumakain makanan"})
    assert indexed.find("kumakain makanan") == "a"


@pytest.mark.parametrize("query", ["@t:%s", "@g:{%s}"])
def test_every_part_of_a_greek_word_in_capitals_finds_the_word(query: str) -> None:
    word = "ΘΕΣΣΑΛΟΣ"
    indexed = Indexed(MIXED, a={"t": word, "g": word}, b={"t": "ΔΩΡΟ", "g": "ΔΩΡΟ"})
    for at in range(2, len(word) + 1):
        head, rest = word[:at], word[at:]
        for pattern in (f"{head}*", f"*{word[-at:]}", f"*{head[-2:]}*", f"w'{head}*{rest}'"):
            assert indexed.find(query % pattern) == "a", pattern


def test_a_case_sensitive_tag_distinguishes_the_forms_of_sigma() -> None:
    indexed = Indexed("SCHEMA g TAG CASESENSITIVE", a={"g": "θες"}, b={"g": "θεση"})
    assert (indexed.find("@g:{θες*}"), indexed.find("@g:{θεσ*}")) == ("a", "b")


def test_a_document_is_as_near_as_its_nearest_vector() -> None:
    indexed = Indexed(f"ON JSON SCHEMA $.v[*] AS v {VECTOR} $.g AS g TAG")
    indexed.put("a", v=[[9], [1], [1.5], [1.75]])
    indexed.put("b", v=[[8], [2]], g="x")
    indexed.put("c", v=[[3]], g="x")
    origin = {b"v": pack("f", 0)}
    assert finish(indexed.matching("*=>[KNN 2 @v $v AS d]", parameters=origin)).distances == {
        b"d": {0: 1, 1: 4}
    }
    assert indexed.find("@g:{x}=>[KNN 1 @v $v]", parameters=origin) == "b"
    indexed.put("a", v=[[9]])
    assert indexed.find("@v:[VECTOR_RANGE 9 $v]", parameters=origin) == "b c"


@pytest.mark.parametrize(
    ("relation", "keys"),
    [("WITHIN", "in"), ("CONTAINS", "big"), ("INTERSECTS", "big in"), ("DISJOINT", "out")],
)
def test_shapes_are_compared_exactly(relation: str, keys: str) -> None:
    indexed = Indexed("SCHEMA s GEOSHAPE FLAT", none={"other": 1})
    for key, shape in {"in": "POINT(1 1)", "out": "POINT(3 3)", "big": "POLYGON((0 0,0 9,9 0,0 0))"}.items():
        indexed.put(key, s=shape)
    assert indexed.find(f"@s:[{relation} $s]", parameters={b"s": b"POLYGON((0 0,0 4,4 0,0 0))"}) == keys


@pytest.mark.parametrize("radius_km", [500, 3000, 9000, 15000, 50000])
def test_a_circle_has_the_points_within_its_radius(radius_km: int) -> None:
    random = Random(radius_km)
    points = {f"{key:03}": (random.uniform(-180, 180), random.uniform(-85, 85)) for key in range(200)}
    indexed = Indexed("SCHEMA p GEO", **{key: {"p": f"{x},{y}"} for key, (x, y) in points.items()})
    for x, y in list(points.values())[:20]:
        inside = [key for key, point in points.items() if distance((x, y), point) <= radius_km * 1000]
        assert indexed.find(f"@p:[{x} {y} {radius_km} km]").split() == inside


def test_many_documents_stay_exact_while_blocks_split_and_empty() -> None:
    random = Random(1)
    indexed = Indexed(MIXED)
    model = {f"k{key}": random.choice([7, random.randrange(1000)]) for key in range(5000)}
    for key, number in model.items():
        indexed.put(key, n=number, g=f"{key},m{number % 9}", t=f"m{number % 9}")
    for survives in (lambda n: True, lambda n: n > 800, lambda n: n > 990, lambda n: False):
        for key in [key for key, number in model.items() if not survives(number)]:
            indexed.index.remove(key.encode())
            del model[key]
        for query, accepts in {
            "@n:[7 995]": lambda key, n: 7 <= n <= 995,
            "m3 @n>7": lambda key, n: n % 9 == 3 and n > 7,
            "@g:{k1*}": lambda key, n: key.startswith("k1"),
        }.items():
            assert list(indexed.scores(query)) == [key for key, n in model.items() if accepts(key, n)]
        slots = [key_slot(key.encode()) for key in model]
        assert indexed.index.slots == sum(1 << slot for slot in set(slots))
        assert len(indexed.index.ids_in_slots(range(5000))) == sum(slot < 5000 for slot in slots)
        assert len(indexed.scores("*")) == len(model)
    assert indexed.index.statistics()["num_records"] == indexed.index.statistics()["num_terms"] == 0


def test_an_id_is_reused_only_after_the_queries_that_could_hold_it() -> None:
    indexed = Indexed(MIXED, a={"n": 1})
    with indexed.index.pinned():
        indexed.index.remove(b"a")
        indexed.put("b", n=1)
    indexed.put("c", n=1)
    assert [indexed.index.key_of(each) for each in (0, 1)] == [b"c", b"b"]


def test_a_large_text_is_indexed_in_steps_and_only_once() -> None:
    indexed = Indexed(MIXED)
    assert len(list(indexed.putting("a", t=LONG_TEXT, n=1))) > 50
    assert len(list(indexed.putting("a", t=LONG_TEXT, n=2))) == 0
    assert indexed.scores('"w2999 w0"', scorer=b"DISMAX") == {"a": 6}


def test_an_abandoned_change_leaves_nothing_behind() -> None:
    indexed = Indexed(MIXED)
    next(indexed.putting("a", t=LONG_TEXT, g=LONG_TEXT.replace(" ", ",")))
    indexed.index.remove(b"a")
    indexed.put("b", t="w1")
    assert (indexed.find("w1"), indexed.find("w2 | @g:{w2}")) == ("b", "")
    assert indexed.index.statistics()["num_records"] == 1


def test_the_reported_size_is_close_to_the_allocated_size() -> None:
    Indexed(MIXED, warm={"t": "running"})
    tracemalloc.start()
    try:
        indexed = Indexed(MIXED)
        for key in range(1500):
            indexed.put(f"key:{key}", t=f"common word{key} group{key % 50}", g=f"id{key},all", n=key)
        # The allocator rounds each block up to 16 bytes.
        allocated = sum((trace.size + 15) & -16 for trace in tracemalloc.take_snapshot().traces)
    finally:
        tracemalloc.stop()
    assert 0.8 < indexed.index.size_bytes() / allocated < 1.3


def test_an_index_and_its_queries_are_freed_without_the_garbage_collector() -> None:
    gc.disable()
    try:
        indexed = Indexed(MIXED, a={"t": "red fox", "n": 1})
        matches = finish(indexed.matching('"red fox" -@g:{x} ~fo* @n>0'))
        next(indexed.putting("b", t=LONG_TEXT))
        finish(indexed.index.free())
        references = [
            weakref.ref(each) for each in (indexed.index, indexed.index.corpus.lexicon, matches.root)
        ]
        del indexed, matches
        assert [reference() for reference in references] == [None] * 3
    finally:
        gc.enable()
