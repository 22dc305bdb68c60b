"""Write the README's performance tables from docs/reference/benchmarks.md: python -m bench.headlines.

Each headline covers whole tables, or all of their rows of one kind. "Typical" is always the mean of those
results and "worst" is always the worst of them, so nobody chooses which result the README shows.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator, Sequence
from statistics import fmean, geometric_mean
from typing import Final, NamedTuple

from bench.chart import DOCS, PAGE, tables_in
from bench.support.ratios import ratio_cell
from bench.support.report import row_of, split_page, table_of

README: Final = DOCS.parent / "README.md"
SECTION: Final = "Performance"
TABLES: Final = re.compile(r"(?:^\|.*\n)+\n(?:^\|.*\n)+", re.M)
RATIO: Final = re.compile(r"\*\*(\d+\.\d\d)x\*\*")
SECONDS: Final = re.compile(r"(\d+\.\d+) s\b")


class Headline(NamedTuple):
    """A row of the README, whose title links the first section.

    `tables` selects the tables of each section by position, and `rows` selects their rows by the first cell.
    """

    title: str
    sections: tuple[str, ...]
    rows: str = ""
    tables: tuple[int, ...] = (0,)

    def link(self) -> str:
        anchor = self.sections[0].lower().replace(" ", "-")
        return f"[{self.title}]({PAGE.relative_to(README.parent)}#{anchor})"


class Result(NamedTuple):
    """One published ratio."""

    ratio: float
    work: str


POD: Final = ("CPU time in a Pod",)
MIXED_CACHES: Final = ("A cache of mixed sizes", "A larger cache of mixed sizes")
RATIOS: Final = (
    Headline("CPU time of single requests", POD, "^(?!Pipelined|BGSAVE|Full sync|Connect|Geometric)"),
    Headline("CPU time of pipelined requests", POD, "^Pipelined"),
    Headline("CPU time of applications", ("Applications",)),
    Headline("CPU time and waits in a full cache", MIXED_CACHES, "^(CPU time|Reads)"),
    Headline("CPU time of text search", ("Large search results", "Smaller indexes")),
    Headline("Restarts with search indexes", ("Search restarts", "Vector restarts and memory")),
    Headline("Data that fits in a Pod", ("Capacity",)),
    Headline("Memory per key", ("Memory per key",)),
)
COMMANDS: Final = Headline("CPU time of each command, pipelined", ("CPU time per command",))
SNAPSHOTS: Final = Headline(
    "CPU time of saves, loads and full syncs", ("Snapshots of each shape",), tables=(1,)
)
LOST_NODE: Final = r"^(Power off|Link cut|One-way link cut)(?! at a replica)"
PAUSES: Final = (
    Headline("A crashed master", ("Failover time",), "^Master killed"),
    Headline("A lost node", ("Node failures",), LOST_NODE),
    Headline("A lost node, with saturated CPUs", ("Node failures",), LOST_NODE, tables=(1,)),
    Headline("A slow disk or packet loss", ("Node failures",), "^Slow disk|packet loss", tables=(0, 1)),
)


def main() -> None:
    """Replace the tables in the README."""
    argparse.ArgumentParser(description="Write the README's performance tables.").parse_args()
    README.write_text(updated(README.read_text(), PAGE.read_text()))
    print(f"Wrote {README}")


def updated(readme: str, page: str) -> str:
    """Return the README with the tables that follow from the page of results."""
    before, section, after = split_page(readme, SECTION)
    old = TABLES.search(section)
    if old is None:
        raise SystemExit(f'The section "{SECTION}" of the README needs two consecutive tables.')
    ratios = [_ratio_row(one, page) for one in RATIOS]
    ratios.insert(2, _commands_row(page))
    ratios.insert(4, _snapshots_row(page))
    lines = [
        *table_of("| Ratio | Results | Typical | Worst |", ratios),
        "",
        *table_of("| Write pause | Typical | Worst |", [_pause_row(one, page) for one in PAUSES]),
        "",
    ]
    return before + section[: old.start()] + "\n".join(lines) + section[old.end() :] + after


def _ratio_row(headline: Headline, page: str) -> str:
    results = [one for row in _selected_rows(headline, page) for one in _results_in(row)]
    return _row_of_ratios(headline, str(len(results)), geometric_mean(one.ratio for one in results), results)


def _commands_row(page: str) -> str:
    """The page has only the mean of the commands, and the slowest commands."""
    groups, slowest = tables_in(page, COMMANDS.sections[0])
    [total] = [row for row in groups if row["Group"] == "all"]
    [mean] = _results_in(total)
    results = [one for row in slowest for one in _results_in(row)]
    return _row_of_ratios(COMMANDS, total["Rows"], mean.ratio, results)


def _snapshots_row(page: str) -> str:
    """The table has the mean, followed by the slowest results."""
    mean, *slowest = (one for row in _selected_rows(SNAPSHOTS, page) for one in _results_in(row))
    return _row_of_ratios(SNAPSHOTS, mean.work.split()[1], mean.ratio, slowest)


def _row_of_ratios(headline: Headline, count: str, mean: float, results: Sequence[Result]) -> str:
    worst = min(results)
    return row_of([headline.link(), count, ratio_cell(mean), f"{ratio_cell(worst.ratio)} ({worst.work})"])


def _pause_row(headline: Headline, page: str) -> str:
    """A cell starts with its median, or with its only run. A maximum can follow."""
    cells = [SECONDS.findall(cell) for row in _selected_rows(headline, page) for cell in row.values()]
    seconds = [[float(one) for one in cell] for cell in cells if cell]
    typical, worst = fmean(cell[0] for cell in seconds), max(map(max, seconds))
    return row_of([headline.link(), f"{typical:.1f} s", f"{worst:.1f} s"])


def _selected_rows(headline: Headline, page: str) -> Iterator[dict[str, str]]:
    for section in headline.sections:
        tables = tables_in(page, section)
        for place in headline.tables:
            yield from (row for row in tables[place] if re.search(headline.rows, _name_of(row)))


def _results_in(row: dict[str, str]) -> list[Result]:
    work = _name_of(row).removesuffix(" (held out)")
    found = [(column, float(one)) for column, cell in row.items() for one in RATIO.findall(cell)]
    return [Result(ratio, f"{work}, {column.lower()}" if len(found) > 1 else work) for column, ratio in found]


def _name_of(row: dict[str, str]) -> str:
    return next(iter(row.values()))


if __name__ == "__main__":
    main()
