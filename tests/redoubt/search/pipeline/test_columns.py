"""Sorting and grouping on the columns of an index give the results of the steps that load each row."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.search.pipeline import column_groups, ranking
from tests.redoubt.search.server import SearchClient, SearchServer

COUNT = 700
NUMBERS = ["0", "-0", "1", "19.99", "0.1", "-7", "1e308", "-1e308", "5e-324", "1e-30", "9007199254740993"]
REDUCERS = "REDUCE COUNT 0 " + " ".join(f"REDUCE {name} 1 @n" for name in ("SUM", "AVG", "MIN", "MAX"))
# Any step before the first GROUPBY or SORTBY makes the server load rows.
BY_ROW = "FILTER 1"


@pytest.fixture(scope="module")
def client() -> SearchClient:
    client, random = SearchServer().connect(), Random(1)
    client.run("FT.CREATE i SCHEMA g TAG SORTABLE t TEXT SORTABLE n NUMERIC k NUMERIC half TAG")
    for number in range(COUNT):
        fields = {
            "g": random.choice(["a", "B", "ab", "", f"g{random.randrange(90)}"]),
            "t": f"t{random.randrange(COUNT)}",
            "n": random.choice(NUMBERS if number % 90 else ["inf", "-inf"]),
            "k": random.randrange(4),
        }
        kept = [word for pair in fields.items() if random.random() < 0.9 for word in pair]
        client.ask("HSET", f"d{number}", "half", "xyz"[min(number % 9, 2)], *kept)
    return client


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SORTED_PER_STEP", "SELECTED_PER_STEP", "TEXTS_PER_STEP"):
        monkeypatch.setattr(ranking, name, 290 if name.startswith("SELECTED") else 50)
    monkeypatch.setattr(column_groups, "ROWS_PER_STEP", 60)
    monkeypatch.setattr(column_groups, "GROUPS_MAX", 40)


@pytest.mark.parametrize("query", ["*", "@half:{x}"])
@pytest.mark.parametrize("groups", ["0", "1 @g", "1 @n", "1 @t", "2 @k @g"])
def test_grouping(client: SearchClient, query: str, groups: str) -> None:
    expected = client.run(f"FT.AGGREGATE i {query} {BY_ROW} GROUPBY {groups} {REDUCERS}")
    assert expected[0] and client.run(f"FT.AGGREGATE i {query} GROUPBY {groups} {REDUCERS}") == expected


@pytest.mark.parametrize("query", ["*", "@half:{x}", "@half:{z}"])
@pytest.mark.parametrize("order", [f"{field} {way}" for field in "gtnk" for way in ("ASC", "DESC")])
def test_sorting(client: SearchClient, query: str, order: str) -> None:
    total, *rows = client.run(f"FT.AGGREGATE i {query} LOAD 1 __key {BY_ROW} SORTBY 2 @{order} MAX {COUNT}")
    for count in (1, 10, 250, COUNT - 5):
        found = client.run(f"FT.SEARCH i {query} NOCONTENT SORTBY {order} LIMIT 0 {count}")
        assert found == [total, *[row[1] for row in rows[:count]]]
    found = client.run(f"FT.AGGREGATE i {query} LOAD 1 __key SORTBY 2 @{order} LIMIT 3 20")
    assert found == [total, *rows[3:23]]
