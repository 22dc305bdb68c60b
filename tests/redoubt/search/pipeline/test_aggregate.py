"""FT.AGGREGATE: its steps, reducers and cursors."""

from __future__ import annotations

import statistics

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.search.loader import service_of
from redoubt.search.pipeline.arguments import Arguments
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.reducers import parse_reducer
from redoubt.search.pipeline.values import Row, Value
from tests.redoubt.search.pipeline.shop import ask, empty_shop, error_of, shop

CURSOR = "FT.AGGREGATE shop * LOAD 1 __key WITHCURSOR COUNT 2"


@pytest.mark.parametrize(
    ("query", "total", "rows"),
    [
        ("hat LOAD 4 @__key @kind AS k", 2, ["__key d k Hats", "__key a k Hats"]),
        ("hat APPLY @price*2 AS twice", 2, ["price 30 twice 60", "price 5.5 twice 11"]),
        ("* FILTER 'exists(@price) && @price < 30' LIMIT 0 1", 2, ["price 10"]),
        ("* SORTBY 4 @kind DESC @price ASC MAX 2", 5, ["kind shoes price 10", "kind shoes price 30"]),
        ("* LIMIT 1 1 SORTBY 1 @price", 5, ["price 10"]),
        ("* LIMIT 0 0", 5, []),
        ("* SORTBY 1 @price MAX 1 APPLY @price+1 AS price", 5, ["price 6.5"]),
        ("hat|blue GROUPBY 1 @kind REDUCE COUNT 0 AS n FILTER @n>1", 1, ["kind hats n 2"]),
        ("hat GROUPBY 0 REDUCE SUM 1 @price", 1, ["__generated_aliassumprice 35.5"]),
        ("* GROUPBY 1 @kind GROUPBY 0 REDUCE COUNT 0 AS n", 1, ["n 3"]),
        ("hat APPLY 'split(@name, \" \")' AS w GROUPBY 1 @w", 3, ["w red", "w hat", "w green"]),
        ("blue VERBATIM APPLY matched_terms() AS t GROUPBY 1 @t", 1, ["t blue"]),
        ("'*=>[KNN 2 @v $q AS far]'", 2, ["far 1", "far 4"]),
        ("nothing GROUPBY 0 REDUCE COUNT 0", 0, []),
    ],
)
def test_the_steps_run_in_order(query: str, total: int, rows: list[str]) -> None:
    assert ask(shop(), f"FT.AGGREGATE shop {query}") == [total, *map(str.split, rows)]


def test_addscores_gives_the_scores_of_a_search() -> None:
    client = shop()
    scores = ask(client, "FT.SEARCH shop red WITHSCORES NOCONTENT")[2::2]
    rows = ask(client, "FT.AGGREGATE shop red ADDSCORES SORTBY 2 @__score DESC")[1:]
    assert len(set(scores)) == 3
    assert rows == [["__score", f"{float(score):.12g}"] for score in scores]


@pytest.mark.parametrize(
    ("reducer", "value"),
    [
        ("COUNT 0", "5"),
        ("COUNT_DISTINCT 1 @price", "3"),
        ("COUNT_DISTINCTISH 1 @price", "3"),
        ("AVG 1 @price", "18.875"),
        ("MIN 1 @price", "5.5"),
        ("MAX 1 @price", "30"),
        ("QUANTILE 2 @price 0", "5.5"),
        ("QUANTILE 2 @price 0.5", "10"),
        ("TOLIST 1 @price", ["5.5", "10", "30"]),
        ("FIRST_VALUE 1 @__key", "e"),
        ("FIRST_VALUE 3 @__key BY @price", "a"),
        ("FIRST_VALUE 4 @__key BY @kind DESC", "e"),
        ("SUM 1 @name", "nan"),
    ],
)
def test_a_reducer_skips_missing_values(reducer: str, value: object) -> None:
    assert ask(shop(), f"FT.AGGREGATE shop * GROUPBY 0 REDUCE {reducer} AS r") == [1, ["r", value]]


def reduced(clause: bytes, values: list[float], seed: int = 0) -> Value:
    reducer = parse_reducer(Arguments(clause.split()))
    accumulator = reducer.accumulator(reducer, Meter(), seed)
    for position, value in enumerate(values):
        accumulator.add(value, Row(position, b"", {}))
    return accumulator.result()


@given(st.lists(st.floats(-1e100, 1e100), min_size=2))
def test_statistics_have_no_accumulated_rounding_error(numbers: list[float]) -> None:
    assert reduced(b"AVG 1 x", numbers) == statistics.mean(numbers)
    assert reduced(b"STDDEV 1 x", numbers) == pytest.approx(statistics.stdev(numbers), rel=1e-15, abs=1e-150)


def test_many_distinct_values_are_estimated() -> None:
    numbers = [float(number % 20_000) for number in range(30_000)]
    assert reduced(b"COUNT_DISTINCTISH 1 x", numbers) == pytest.approx(20_000, rel=0.05)


def test_every_sample_can_be_drawn() -> None:
    samples = {frozenset(reduced(b"RANDOM_SAMPLE 2 x 2", [1.0, 2.0, 3.0], seed)) for seed in range(30)}
    assert sorted(map(sorted, samples)) == [[1, 2], [1, 3], [2, 3]]


@pytest.mark.parametrize(
    ("steps", "cause"),
    [
        ("NOCONTENT", "`NOCONTENT`"),
        ("APPLY @absent AS x", "`absent` not loaded"),
        ("APPLY @price AS x", "consider using EXISTS if applicable for price"),
        ("GROUPBY 1 kind", "Did you mean `@kind`?"),
        ("GROUPBY 1 @kind SORTBY 1 @price", "`price` not loaded"),
        ("GROUPBY 1 @kind LOAD 1 @price", "LOAD cannot"),
        ("GROUPBY 1 @kind REDUCE COUNT 0 AS kind", "`kind` specified more than once"),
        ("GROUPBY 0 REDUCE HLL 1 @kind", "No such reducer: HLL"),
        ("GROUPBY 0 REDUCE QUANTILE 2 @price 2", "QUANTILE"),
        pytest.param("FILTER 1 " * 129, "more than 128 steps", id="steps"),
        ("LOAD *", "search-max-aggregate-results"),
    ],
)
def test_an_error_names_the_bad_step(steps: str, cause: str) -> None:
    assert cause in error_of(shop("--search-max-aggregate-results", "4"), f"FT.AGGREGATE shop * {steps}")


@pytest.mark.parametrize("query", ["FT.SEARCH shop * RETURN", "FT.AGGREGATE shop * LOAD"])
def test_a_query_cannot_multiply_the_data_without_limit(query: str) -> None:
    client = empty_shop()
    client.ask("HSET", "k", "blob", bytes(1024 * 1024))
    copies = " ".join(f"blob AS copy{number}" for number in range(300))
    assert "results exceed 268435456 bytes" in error_of(client, f"{query} 900 {copies}")


def test_a_cursor_returns_every_remaining_document_once_despite_writes() -> None:
    client = shop()
    first, cursor = ask(client, CURSOR)
    client.pipeline("DEL d", "HSET f price 1", "FT.ALIASADD store shop")
    other = client.harness.connect()
    assert first == [5, ["__key", "e"], ["__key", "b"]]
    assert ask(other, f"FT.CURSOR READ store {cursor}") == [[5, ["__key", "a"]], cursor]
    assert ask(other, f"FT.CURSOR READ shop {cursor} COUNT 9") == [[5, ["__key", "c"]], 0]
    assert error_of(other, f"FT.CURSOR READ shop {cursor}") == f"Cursor not found, id: {cursor}"
    assert service_of(client.session.state).cursors.size_bytes == 0


def test_only_an_idle_cursor_expires() -> None:
    client = shop()
    _, cursor = ask(client, f"{CURSOR} MAXIDLE 1000")
    for _ in range(2):
        client.harness.advance(900)
        assert ask(client, f"FT.CURSOR READ shop {cursor} COUNT 1")[1] == cursor
    client.harness.advance(3000)
    assert service_of(client.session.state).cursors.size_bytes == 0
    assert "not found" in error_of(client, f"FT.CURSOR READ shop {cursor}")


def test_a_cursor_belongs_to_one_user_and_one_index() -> None:
    client = shop()
    _, cursor = ask(client, CURSOR)
    other = client.harness.connect()
    other.pipeline("FT.CREATE second SCHEMA a TAG", "ACL SETUSER bob on nopass ~* +@all", "AUTH bob x")
    assert "not found" in error_of(client, f"FT.CURSOR READ second {cursor}")
    assert "not found" in error_of(other, f"FT.CURSOR READ shop {cursor}")
    assert error_of(other, f"FT.CURSOR DEL shop {cursor}") == "Cursor does not exist"
    assert ask(client, f"FT.CURSOR DEL shop {cursor}") == "OK"


def test_a_cursor_ends_with_its_index() -> None:
    client = shop()
    _, cursor = ask(client, CURSOR)
    client.pipeline("FT.DROPINDEX shop", "FT.CREATE shop SCHEMA a TAG")
    assert "not found" in error_of(client, f"FT.CURSOR READ shop {cursor}")


def test_the_number_and_the_memory_of_cursors_are_limited() -> None:
    client = shop()
    ids = [ask(client, CURSOR)[1] for _ in range(128)]
    assert "INDEX_CURSOR_LIMIT of 128" in error_of(client, CURSOR)
    client.run(f"FT.CURSOR DEL shop {ids[0]}")
    cursors = service_of(client.session.state).cursors
    cursors.size_bytes_max = cursors.size_bytes
    assert "open cursors would exceed" in error_of(client, CURSOR)
