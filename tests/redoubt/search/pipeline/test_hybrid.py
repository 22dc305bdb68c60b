"""FT.HYBRID. The text "red" ranks c, d, e. The vector ranks a, b, d, e, c at distances 1, 4, 9, 16, 25."""

from __future__ import annotations

from typing import Any

import pytest

from tests.redoubt.search.pipeline.shop import ask, error_of, shop


def results_of(options: str) -> list[dict[str, Any]]:
    client = shop()
    client.run("HELLO 3")
    return ask(client, f"FT.HYBRID shop SEARCH red {options}")["results"]


@pytest.mark.parametrize(
    ("options", "scores"),
    [
        ("VSIM @v $q LIMIT 0 2", {"d": 1 / 62 + 1 / 63, "c": 1 / 61 + 1 / 65}),
        ("VSIM @v $q COMBINE RRF 4 CONSTANT 0 WINDOW 2", {"a": 1, "c": 1, "b": 0.5, "d": 0.5}),
        ("VSIM @v $q KNN 2 K 1 FILTER laces COMBINE RRF 2 CONSTANT 0", {"e": 4 / 3, "c": 1, "d": 0.5}),
        (
            "SCORER DOCSCORE VSIM @v $q RANGE 2 RADIUS 9 COMBINE LINEAR 4 BETA 10 ALPHA 3",
            {"a": 5, "d": 4, "e": 3, "c": 3, "b": 2},
        ),
    ],
)
def test_both_rankings_are_fused(options: str, scores: dict[str, float]) -> None:
    assert results_of(options) == [
        {"__key": key, "__score": f"{score:.12g}"} for key, score in scores.items()
    ]


def test_the_steps_can_read_the_named_scores() -> None:
    options = "SCORER DOCSCORE YIELD_SCORE_AS t VSIM @v $q KNN 2 K 3 YIELD_SCORE_AS s"
    options += " COMBINE LINEAR 2 YIELD_SCORE_AS all LOAD 1 @price FILTER 'exists(@t) && exists(@s)'"
    assert results_of(options) == [{"price": "30", "t": "1", "s": "0.1", "all": "0.37"}]


def test_withcursor_returns_both_sides() -> None:
    client = shop()
    reply = ask(client, "FT.HYBRID shop SEARCH red VSIM @v $q KNN 2 K 2 WITHCURSOR")
    sides = [ask(client, f"FT.CURSOR READ shop {cursor}")[0][1:] for cursor in (reply[1], reply[3])]
    assert [[row[1] for row in rows] for rows in sides] == [["c", "d", "e"], ["a", "b"]]


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ("@price $q", "`price`"),
        ("@v $absent", "`absent`"),
        ("@v $q KNN 2 EF_RUNTIME 5", "Missing required argument K"),
        ("@v $q KNN 4 K 1 SHARD_K_RATIO 1", "`SHARD_K_RATIO`"),
        ("@v $q COMBINE RRF 2 ALPHA 1", "`ALPHA`"),
        ("@v $q FILTER '*=>[KNN 1 @v $q]'", "VSIM FILTER"),
        ("@v $q EXPLAINSCORE", "`EXPLAINSCORE`"),
        ("@v $q LIMIT 0 1 WITHCURSOR", "WITHCURSOR"),
    ],
)
def test_an_error_names_the_bad_option(options: str, cause: str) -> None:
    assert cause in error_of(shop(), f"FT.HYBRID shop SEARCH red VSIM {options}")


def test_a_cluster_client_can_route_by_the_name_of_the_index() -> None:
    assert ask(shop(), "COMMAND INFO FT.HYBRID")[0][3:6] == [1, 1, 1]
