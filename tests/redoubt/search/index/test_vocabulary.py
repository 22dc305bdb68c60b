"""Tag values, spelling, synonyms and suggestions, through a server."""

from __future__ import annotations

import pytest

from redoubt.data.types.suggestions import Suggestion, Suggestions
from tests.redoubt.search.server import SearchClient


@pytest.fixture
def library(client: SearchClient) -> SearchClient:
    client.run("FT.CREATE i PREFIX 1 b SCHEMA t TEXT g TAG")
    client.run("HSET b1 t 'hello child' g 'Red, blue'")
    client.run("HSET b2 t 'hello help boy' g red")
    return client


def test_tag_values_are_distinct_and_follow_deletions(library: SearchClient) -> None:
    assert library.run("FT.TAGVALS i g") == [b"blue", b"red"]
    library.run("DEL b1")
    assert library.run("FT.TAGVALS i g") == [b"red"]


def test_only_indexed_documents_are_returned_by_key(library: SearchClient) -> None:
    library.run("HSET other t secret")
    assert library.run("FT.MGET i other b2") == [None, [b"t", b"hello help boy", b"g", b"red"]]
    assert library.run("FT.GET i other") is None


def test_corrections_come_from_the_index_and_from_dictionaries(library: SearchClient) -> None:
    assert library.run("FT.DICTADD d halo halo boi hero") == 3
    assert library.run("FT.DICTDEL d hero none") == 1
    assert library.run("FT.DICTDUMP d") == [b"boi", b"halo"]
    assert library.run("FT.SPELLCHECK i 'the helo child boi zzz' TERMS INCLUDE d TERMS EXCLUDE d") == [
        [b"TERM", b"helo", [[b"1", b"hello"], [b"0.5", b"help"], [b"0", b"halo"]]],
        [b"TERM", b"zzz", []],
    ]


def test_synonyms_apply_to_existing_documents(library: SearchClient) -> None:
    library.run("FT.SYNUPDATE i young kid Child")
    assert library.found("i", "kid") == [b"b1"]
    library.run("FT.SYNUPDATE i young boy")
    assert (library.found("i", "kid"), library.found("i", '"kid"')) == ([b"b1", b"b2"], [])
    assert library.run("FT.SYNDUMP i") == [b"kid", [b"young"], b"child", [b"young"], b"boy", [b"young"]]


def test_completions_are_ranked_by_score_and_length(client: SearchClient) -> None:
    for line in ("Hello 1 PAYLOAD p", "Hello 2 INCR", "help! 4", "he 0.1", "hat 1", "zoo 9"):
        client.run(f"FT.SUGADD s {line}")
    assert client.run("FT.SUGGET s HE WITHSCORES WITHPAYLOADS") == [
        *(b"he", b"2147483648", None, b"help!", b"2", None, b"Hello", b"1.5", b"p")
    ]
    assert client.run("FT.SUGGET s hal FUZZY MAX 2") == [b"help!", b"Hello"]


def test_the_last_deletion_removes_the_key(client: SearchClient) -> None:
    lines = ("FT.SUGADD s a 1", "FT.SUGDEL s A", "FT.SUGDEL s a", "EXISTS s", "FT.SUGLEN s", "FT.SUGGET s a")
    assert list(map(client.run, lines)) == [1, 0, 1, 0, 0, []]


def test_a_snapshot_of_suggestions_ignores_later_changes() -> None:
    value, entries = Suggestions(), [Suggestion(string, 1, b"") for string in (b"a", b"c", b"d")]
    for entry in entries:
        value.replace(entry.string, entry)
    reading = value.snapshot_view().in_order()
    first = next(reading)
    for string in (b"a", b"b", b"c", b"d"):
        value.replace(string, Suggestion(string, 2, b""))
    value.replace(b"d", None)
    assert [first, *reading] == entries


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("FT.TAGVALS i t", b"Not a tag field"),
        ("FT.SPELLCHECK i x DISTANCE 5", b"between 1 to 4"),
        ("FT.SPELLCHECK i x TERMS INCLUDE d", b"Dict does not exist: d"),
        ("FT.SYNUPDATE none g x", b"no such index"),
        ("FT.SUGADD s a nan", b"invalid score"),
        ("FT.SUGADD b1 a 1", b"WRONGTYPE"),
        ("FT.SUGGET b1 a", b"WRONGTYPE"),
        ("FT.SUGGET s a TRIM", b"TRIM"),
    ],
)
def test_an_error_names_its_cause(library: SearchClient, line: str, error: bytes) -> None:
    assert error in library.run(line).text
    assert library.run("DBSIZE") == 2
