"""Each result in the README follows from docs/reference/benchmarks.md."""

from __future__ import annotations

import re
from statistics import geometric_mean

import pytest

from bench import headlines
from bench.chart import PAGE, rows_in, table_in
from tests.test_benchmark_ratios import MEANS, RATIO, number_in, quotient_of

README = headlines.README.read_text()
RESULTS = PAGE.read_text()


def line_of(title: str, readme: str = README) -> str:
    [line] = [line for line in readme.splitlines() if line.startswith(f"| [{title}]")]
    return line


def test_the_tables_are_current() -> None:
    assert headlines.updated(README, RESULTS) == README, "Run python -m bench.headlines."


def test_no_ratio_stands_outside_the_tables() -> None:
    prose = [line for line in README.splitlines() if not line.startswith("| [")]
    assert [line for line in prose if re.search(r"\b\d+(\.\d+)?x\b", line)] == []


@pytest.mark.parametrize(
    ("title", "section", "pattern"),
    [
        ("CPU time of single requests", "CPU time in a Pod", MEANS["single requests"]),
        ("CPU time of pipelined requests", "CPU time in a Pod", MEANS["pipelined requests"]),
        ("CPU time of applications", "Applications", ""),
        ("Data that fits in a Pod", "Capacity", ""),
        ("Memory per key", "Memory per key", ""),
    ],
)
def test_typical_is_the_mean_and_worst_is_the_minimum(title: str, section: str, pattern: str) -> None:
    named = [(next(iter(row.values())), row) for row in rows_in(RESULTS, section)]
    ratios = [quotient_of(row) for name, row in named if re.search(pattern, name) and "mean of" not in name]
    assert RATIO.findall(line_of(title)) == [f"{geometric_mean(ratios):.2f}", f"{min(ratios):.2f}"]


@pytest.mark.parametrize(
    ("title", "row", "worst"),
    [
        ("CPU time of applications", "| Celery |", "**0.01x** (Celery)"),
        ("CPU time of each command, pipelined", "| SORT |", "**0.01x** (SORT)"),
        ("CPU time of text search", "| 10,000 documents: `SORTBY`", "**0.01x** (10,000 documents: `SORTBY`"),
        ("A crashed master", "| Master killed, operator stopped |", "| 99.0 s |"),
        ("A lost node", "| One-way link cut |", "| 99.0 s |"),
        ("A slow disk or packet loss", "| Slow disk |", "| 99.0 s |"),
    ],
)
def test_a_worse_result_reaches_the_readme(title: str, row: str, worst: str) -> None:
    old = next(line for line in RESULTS.splitlines() if line.startswith(row))
    new = re.sub(r"[\d.]+ s\b", "99.0 s", RATIO.sub("**0.01x**", old))
    assert worst in line_of(title, headlines.updated(README, RESULTS.replace(old, new)))


def test_the_size_of_an_empty_server_is_that_of_the_results() -> None:
    row = table_in(RESULTS, "CPU time without pipelining")["Anonymous memory of an empty server"]
    extra_mib = number_in(row["Redoubt"]) - number_in(row["Redis 8.8"])
    assert f"An empty server needs {extra_mib:.0f} MiB more than Redis." in README
