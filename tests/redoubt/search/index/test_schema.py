"""The grammar of FT.CREATE and FT.ALTER."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.resp.replies import CommandError
from redoubt.search.schema import Definition, Field, FieldType, parse_definition
from tests.redoubt.search.index.indexed import words

VECTOR = "TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
FULL = words(
    "on json prefix 2 a: b: filter @n>1 language German language_field $.l score 0.5 score_field $.s "
    "payload_field $.p temporary 9 nooffsets stopwords 1 Der skipinitialscan "
    "schema $.t as t text weight 2 nostem weight numeric $.g[*] as g tag separator ; sortable"
)


def test_every_option_is_parsed() -> None:
    assert parse_definition(FULL) == Definition(
        tuple(FULL),
        (
            Field(b"$.t", b"t", FieldType.TEXT, frozenset([b"NOSTEM"]), weight=2),
            Field(b"weight", b"weight", FieldType.NUMERIC),
            Field(b"$.g[*]", b"g", FieldType.TAG, frozenset([b"SORTABLE", b"UNF"]), separator=b";"),
        ),
        *(True, (b"a:", b"b:"), b"@n>1", b"german", b"$.l", 0.5, b"$.s", b"$.p", (b"der",)),
        *((b"NOOFFSETS", b"NOHL"), 9, True),
    )


def test_an_altered_definition_survives_its_stored_form() -> None:
    altered = parse_definition(words("SCHEMA a TEXT")).altered(words("weight NUMERIC"))
    assert [field.name for field in altered.fields] == [b"a", b"weight"]
    assert parse_definition(altered.arguments()) == altered


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("ON HASH", "No schema found"),
        ("ON SET SCHEMA a TAG", "Invalid rule type `SET`"),
        ("INDEXALL SCHEMA a TAG", "Invalid argument for `INDEXALL`"),
        ("PREFIX 9 a SCHEMA a TAG", "Bad arguments for PREFIX"),
        ("LANGUAGE klingon SCHEMA a TAG", "Invalid language"),
        ("SCORE 2 SCHEMA a TAG", "from 0 to 1"),
        ("SCHEMA", "Fields arguments are missing"),
        ("SCHEMA a TAG a TEXT", "Duplicate field in schema - a"),
        ("SCHEMA a TAG NOSTEM", "`NOSTEM` does not have a type"),
        ("SCHEMA a TAG SEPARATOR ab", "single character"),
        ("SCHEMA a TEXT PHONETIC soundex", "dm:en"),
        ("SCHEMA a GEOSHAPE", "SPHERICAL"),
        ("ON JSON SCHEMA $[ TAG", "Invalid JSONPath"),
        ("SCHEMA v VECTOR FLAT 2 DIM 2", "without specifying TYPE"),
        (f"SCHEMA v VECTOR FLAT 8 {VECTOR} M 4", "M is not supported"),
        (f"SCHEMA v VECTOR HNSW 8 {VECTOR} M 1", "from 2 to 512"),
        (f"SCHEMA v VECTOR SVS-VAMANA 8 {VECTOR} COMPRESSION ZIP", "`COMPRESSION`: expected one of"),
        (f"SCHEMA v VECTOR SVS-VAMANA 8 {VECTOR} TRAINING_THRESHOLD 2000", "compression was not requested"),
        (f"SCHEMA v VECTOR HNSW 8 {VECTOR} COMPRESSION LVQ8", "COMPRESSION is not supported"),
    ],
)
def test_an_error_names_its_cause(line: str, error: str) -> None:
    with pytest.raises(CommandError, match=error):
        parse_definition(words(line))


@given(st.data())
def test_a_damaged_definition_is_parsed_or_refused(data: st.DataObject) -> None:
    argv = [*FULL, *words(f"v VECTOR HNSW 8 {VECTOR} EPSILON 0.1")]
    at = data.draw(st.integers(0, len(argv)))
    argv[at : at + data.draw(st.integers(0, 9))] = data.draw(st.lists(st.sampled_from(argv) | st.binary()))
    try:
        assert parse_definition(argv).arguments() == argv
    except CommandError as error:
        assert b"\n" not in error.text
