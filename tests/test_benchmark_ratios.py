"""Each ratio in docs/reference/benchmarks.md follows from its row, and is above 1 if Redoubt is better.

The check reads the page as a reader does, without the code that computes the ratios.
"""

from __future__ import annotations

import re
from statistics import geometric_mean

import pytest

from bench import server
from bench.chart import PAGE
from bench.support.search.rows import Row, table

RATIO = re.compile(r"\*\*(\d+\.\d\d)x\*\*")
TABLE = re.compile(r"(?:^\|.*\n)+", re.M)
MEANS = {
    "single requests": "^(?!Pipelined|BGSAVE|Full sync|Connect)",
    "pipelined requests": "^Pipelined",
    "snapshots": "^(BGSAVE|Full sync)",
    "the held-out rows": "held out",
    "all rows": "",
}


def number_in(cell: str) -> float:
    return float(re.findall(r"[\d,.]+", cell)[0].replace(",", ""))


def quotient_of(row: dict[str, str]) -> float:
    ours = next(column for column in row if column.startswith(("Redoubt", "Synchronous")))
    peers = [number_in(row[column]) for column in row if column.startswith(("Redis", "Valkey", "Reference"))]
    return number_in(row[ours]) / max(peers) if ours.endswith("/s") else min(peers) / number_in(row[ours])


def expected_ratio(cell: str, row: dict[str, str], rows: list[dict[str, str]]) -> float:
    if rates := re.match(r"([\d,]+) \(([\d,]+)\)", cell):
        return number_in(rates[1]) / number_in(rates[2])
    if row.get("Work", "").startswith("Geometric mean"):
        matches = re.compile(MEANS[row["Work"].removeprefix("Geometric mean of ")]).search
        return geometric_mean(quotient_of(one) for one in rows if one["Redoubt µs"] and matches(one["Work"]))
    return quotient_of(row)


def check_ratios(text: str) -> int:
    """Check all tables, and return the number of ratios."""
    count = 0
    for lines in map(str.splitlines, TABLE.findall(text)):
        head, _, *body = ([cell.strip() for cell in line.split("|")[1:-1]] for line in lines)
        rows = [dict(zip(head, cells, strict=True)) for cells in body]
        for row in rows:
            for column, cell in row.items():
                if cell and (re.search(r"\b[Rr]atio\b", column) or re.search(r"\*\*|\dx\b", cell)):
                    assert RATIO.findall(cell) == [f"{expected_ratio(cell, row, rows):.2f}"], row
                    count += 1
    return count


def test_the_published_ratios_follow_from_their_rows() -> None:
    page = PAGE.read_text()
    assert check_ratios(page) == len(RATIO.findall(page)) > 0


@pytest.mark.parametrize("cell", ["**2.00x**", "**0.75x**", "**0.51x**", "0.50"])
def test_a_wrong_direction_reference_value_or_notation_fails(cell: str) -> None:
    with pytest.raises(AssertionError):
        check_ratios(f"| Redoubt | Redis | Valkey | Ratio |\n|---|---|---|---|\n| 4 | 3 | 2 | {cell} |\n")


def test_a_throughput_ratio_is_that_of_the_medians_to_the_fastest_reference() -> None:
    rates = {"compiled": (1000, 3000, 9000), "redis-8.8": (4000, 1000, 4000), "valkey-9": (2000, 2000, 2000)}
    figures = {("get", 1, name): [server.Figure(rate, 1, 1) for rate in rates[name]] for name in rates}
    row = server.row("get", [1], "compiled", ["redis-8.8", "valkey-9"], figures)
    assert row.startswith("| GET | 3,000 (4,000) **0.75x** | Redis 8.8 |")


def test_a_search_row_has_a_ratio_only_beside_a_peer() -> None:
    own, peer = Row("RSS", 3, 2, "B", "raw"), Row("Query", 1.004, 9, "ms", "tantivy", has_peer=True)
    assert check_ratios("\n".join([*table([own, peer]), ""])) == 1
    assert table([own])[0] == "| Work | Redoubt | Reference |"
