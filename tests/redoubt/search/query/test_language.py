"""The syntax of each dialect, its errors and limits, the scorers, and excerpts."""

from __future__ import annotations

import re
from math import tanh
from random import Random
from struct import pack

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.data.work import finish
from redoubt.resp.replies import CommandError
from redoubt.search.query import MatchOptions, explain, match, parse
from redoubt.search.query.clauses import Allowance
from redoubt.search.query.excerpts import highlight, summarize
from redoubt.search.query.parser import DEPTH_MAX
from tests.effort import effort
from tests.redoubt.search.index.indexed import Indexed

PARAMETERS = {b"v": pack("f", 0), b"one": b"1", b"word": b"FOX", b"open": b"(1", b"tag": b"a-b"}
# A query, and its matches in dialect 2 and in dialect 1. None is a syntax error.
QUERIES = [
    ("red fox | blue", "a c", "a c"),
    ("(red) fox | blue", "a c", "a"),
    ("-red fox", "", "b c"),
    ("@t:red den", "a", ""),
    ("@t:blue | den", "a c", "c"),
    ("red,fox!", "a", "a"),
    ("red-fox", "b", "b"),
    ("the", "", ""),
    ("", "", ""),
    ('"red the fox"', "a", "a"),
    ("'fox red'", "", "a"),
    ("r* | *lu* | %fax% | w'h?x*'", "a c", "a c"),
    (r"@g:{a\-b | new  york}", "a b", "a b"),
    ('@g:{"a-"* | 1.5}', "a c", "a c"),
    ("@n:[-inf (1] | @n:[(1e0, +inf]", "b c", "b c"),
    ("@n:[(10e +inf]", None, None),
    ("@n:[(inf inf]", "", ""),
    ("@p:[1 2 3 km]", "a", "a"),
    ("(fox red)=>{$slop: 0; $inorder: false; $weight: .5}", "a", "a"),
    ("@t:(@n:[1 1])", None, "a"),
    ("(*)", "a b c", None),
    ("$word @g:{$tag}", "a", None),
    ("@n:[$open inf] | @n <= -$one", "b c", None),
    ("hen=>[KNN $one @v $v EF_RUNTIME 5 HYBRID_POLICY ADHOC_BF AS d]", "b", None),
    ("@v:[VECTOR_RANGE 4 $v]=>{$yield_distance_as: d; $epsilon: 0.5} -fox", "b", None),
    ("*=>[KNN 0 @v $v]", "", None),
    *[
        (query, None, None)
        for query in ("(red", "red |", "a:b", "@g:{}", "@g:{a-b}", '"red', "%red", "* red")
    ],
]


@pytest.fixture(scope="module")
def farm() -> Indexed:
    return Indexed(
        "SCHEMA t TEXT u TEXT g TAG n NUMERIC p GEO v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        a={"t": "red fox", "u": "den", "g": "a-b", "n": 1, "p": "1,2", "v": pack("f", 1)},
        b={"t": "red hen", "g": "New York", "n": -1, "v": pack("f", 2)},
        c={"t": "blue hen", "g": "1.5", "n": "inf", "v": pack("f", 3)},
    )


@pytest.mark.parametrize(("query", "modern", "legacy"), QUERIES)
def test_each_dialect_reads_a_query(
    farm: Indexed, query: str, modern: str | None, legacy: str | None
) -> None:
    for dialect, keys in {1: legacy, 2: modern, 3: modern, 4: modern}.items():
        if keys is None:
            with pytest.raises(CommandError, match="Syntax error at offset"):
                farm.find(query, dialect)
        else:
            assert farm.find(query, dialect, parameters=PARAMETERS) == keys, dialect


@pytest.mark.parametrize(
    ("query", "error"),
    [
        ("red @x:y", "Unknown field at offset 4 near x"),
        ("@p:[1 2]", "Expected a NUMERIC field"),
        ("$none", "No such parameter `none`"),
        ("@n>$word", "Invalid numeric value"),
        ("@g:{''}", "INDEXEMPTY"),
        ("ismissing(@g)", "INDEXMISSING"),
        ("don't can't", "apostrophe"),
        ("red=>{$color: 1}", "Invalid attribute color"),
        ("@p:[1 2 3 yd]", "unit `yd`"),
        ("*=>[KNN 1 @v $one]", "blob size"),
        ("*=>[KNN -1 @v $v]", "Invalid K"),
        ("*=>[KNN 1 @v $v AS n]", "already exists in schema"),
        ("*=>[KNN 1 @v $v SPEED 1]", "Invalid option SPEED"),
        ("*en", "more than 1 words"),
        ("(" * 5000, "nested more than 100"),
        ("x " * 20_000, "more than 32768"),
        (f"%{'x' * 200}%", "fuzzy term is longer"),
        (f'"{"x " * 5000}"', "more than 4096 words"),
    ],
    ids=lambda text: text[:24],
)
def test_an_error_names_its_cause(farm: Indexed, query: str, error: str) -> None:
    with pytest.raises(CommandError, match=error):
        farm.find(query, parameters=PARAMETERS, expansions_max=1)


def test_clauses_share_one_memory_allowance(farm: Indexed) -> None:
    root, allowance = finish(farm.matching("red | hen | fox")).root, Allowance()
    allowance.left_bytes = 2000
    root.share(allowance)
    with pytest.raises(CommandError, match="Use fewer terms"):
        finish(root.run(farm.index.ids))


def run_completely(farm: Indexed, text: bytes, dialect: int) -> None:
    query, options = parse(text, dialect), MatchOptions(PARAMETERS)
    matches = finish(match(farm.index, query, options))
    assert len(finish(matches.scores())) == len(matches.ids & farm.index.ids)
    assert explain(farm.index, query, options).endswith(b"\n")
    assert all(map(matches.explain_score, matches.ids[:1]))


@pytest.mark.parametrize("dialect", [1, 2])
def test_the_deepest_query_fits_the_stack(farm: Indexed, dialect: int) -> None:
    depth = DEPTH_MAX - 1
    run_completely(farm, b"(red 're' | " * depth + b"red" + b" red)=>{$weight:1}" * depth, dialect)


def test_a_mutated_query_runs_or_is_refused(farm: Indexed) -> None:
    random = Random(1)
    queries = [re.findall(rb"[$@]?\w+|=>|.", query.encode()) for query, _, _ in QUERIES]
    pieces = [piece for query in queries for piece in query] + [b"\0", b"\xff", b"\r\n", b"1e999", b"9" * 30]
    for _ in range(effort(test=4000, proof=300_000)):
        parts = random.choice(queries).copy()
        for _ in range(random.randint(1, 2)):
            at = random.randint(0, len(parts))
            parts[at : at + random.randrange(2)] = random.choices(pieces, k=random.randrange(3))
        try:
            run_completely(farm, b"".join(parts), random.choice([1, 2, 2]))
        except CommandError as error:
            assert len(error.text.splitlines()) == 1, parts


@given(st.text(st.characters(min_codepoint=32, exclude_categories=["Cs", "Cc"]), min_size=1))
def test_any_escaped_string_finds_itself(text: str) -> None:
    escaped = re.sub(r"[ -/:-@\[-`{-~]", r"\\\g<0>", text)
    indexed = Indexed(
        "ON JSON STOPWORDS 0 SCHEMA g TAG t TEXT", a={"g": text, "t": escaped}, b={"g": text + "x"}
    )
    assert indexed.find(f"@g:{{{escaped}}}") == indexed.find(escaped) == "a"


def test_explain_shows_the_expanded_query(farm: Indexed) -> None:
    query = parse(b"@t:foxes -@g:{x|yz*} @n:[(1 2]", 2)
    assert explain(farm.index, query, MatchOptions()).decode().splitlines() == [
        "INTERSECT {",
        *("  @t:UNION {", "    @t:foxes", "    @t:+fox(expanded)", "    @t:fox(expanded)", "  }"),
        *("  NOT{", "    TAG:@g {", "      x", "      PREFIX{yz*}", "    }", "  }"),
        "  NUMERIC {1.000000 < @n <= 2.000000}",
        "}",
    ]


def test_each_scorer_follows_its_formula() -> None:
    indexed = Indexed("SCORE_FIELD s PAYLOAD_FIELD p SCHEMA t TEXT", b={"t": "v w"})
    indexed.put("a", t="x x z y", s=0.5, p="a")
    # Both terms have an IDF of 2 and are 2 positions apart. The average length is 3.
    expected = {
        b"TFIDF": 0.5 * 6 / 2 / 2,
        b"TFIDF.DOCNORM": 0.5 * 6 / 4 / 2,
        b"BM25": 0.5 * (4 / 4.4 + 2 / 3.4) / 2,
        b"BM25STD.NORM": 1,
        b"BM25STD.TANH": tanh(indexed.scores("x | y")["a"] / 4),
        b"DISMAX": 2,
        b"DOCSCORE": 0.5,
        b"HAMMING": 1 / 3,
    }
    found = {name: indexed.scores("x | y", scorer=name, payload=b"b")["a"] for name in expected}
    assert found == pytest.approx(expected)


def test_excerpts_mark_inflections_and_prefer_fragments_with_more_terms() -> None:
    text = b"Foxes sleep. " + b"filler " * 12 + b"One red\nfox ran away."
    matches = finish(Indexed("SCHEMA t TEXT", a={"t": text}).matching("red fox -(sleep none)"))
    assert finish(highlight(matches, text[:12], (b"[", b"]"))) == b"[Foxes] sleep."
    assert finish(summarize(matches, text, 1, 2, b"|", (b"[", b"]"))) == b"One [red] [fox] ran|"
    assert finish(summarize(matches, text, 3, 2, b"|", None)) == b"Foxes sleep|One red fox ran|"
    assert finish(summarize(matches, b"no hit in here", 1, 2, b"|", None)) == b"no hit"


def test_double_quotes_are_part_of_a_wildcard_pattern() -> None:
    indexed = Indexed("SCHEMA g TAG", quoted={"g": b'"abc"'}, plain={"g": b"abc"})
    assert list(indexed.scores("""@g:{w'"ab*"'}""")) == ["quoted"]
