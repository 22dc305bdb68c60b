"""Draw docs/images/comparison.svg from the results in docs/reference/benchmarks.md: python -m bench.chart.

The chart has a bar for each selected result, as a ratio to the best reference server. The selection includes
the workloads on which Redoubt loses. The image has its own background, so it is readable on any page.
"""

from __future__ import annotations

import argparse
import re
from html import escape
from pathlib import Path
from typing import Final, NamedTuple

from bench.support.report import RUN_COLUMN, split_page

DOCS: Final = Path(__file__).resolve().parent.parent / "docs"
PAGE: Final = DOCS / "reference" / "benchmarks.md"
CHART: Final = DOCS / "images" / "comparison.svg"

NEWEST: Final = "Relative to the faster of Redis 8.8 and Valkey 9.1"
# The Pod panel shows this many rows, at even steps of rank from the best row to the worst row.
POD_ROWS: Final = 7
COMMANDS: Final = ("GET", "SET", "SADD")
PIPELINING: Final = {"No pipelining": "no pipelining", "Pipeline 16": "pipeline of 16"}
FAMILIES: Final = {
    "all": "All data commands",
    "strings": "Strings",
    "hashes": "Hashes",
    "sorted-sets": "Sorted sets",
    "streams": "Streams",
    "scripts": "Lua scripts",
}
DATASETS: Final = {
    "1,000,000 short strings": "Short strings",
    "200,000 hashes of 5 fields": "Small hashes",
    "1,000,000 members of one sorted set": "One large sorted set",
    "1,000,000 items of one list": "One large list",
    "983,040 short strings in cluster mode, 60 per slot": "Cluster mode, 60 strings per slot",
    "81,920 short strings in cluster mode, 5 per slot": "Cluster mode, 5 strings per slot",
}
# A ratio this close to 1 is drawn as a tie.
TIE: Final = 0.05

WIDTH: Final = 760
MARGIN: Final = 20
BARS_X: Final = 380
BARS_WIDTH: Final = 300
# A longer bar ends in an arrow at this ratio, so that one outlier does not shrink all other bars.
DRAWN_RATIO_MAX: Final = 2.5
ROW_HEIGHT: Final = 22
STYLE: Final = """\
text { font: 13px system-ui, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 15px; font-weight: 600 } .note { font-size: 12px; fill: #59636e }
.card { fill: #fff; stroke: #d1d9e0 } line { stroke: #1f2328; stroke-dasharray: 3 3 }
.better { fill: #2f81f7 } .worse { fill: #e8762c } .similar { fill: #9198a1 }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc } .note { fill: #b1b8c1 } .card { fill: #0d1117; stroke: #3d444d }
  line { stroke: #f0f6fc }
}"""


class Bar(NamedTuple):
    """One ratio to the best reference server."""

    label: str
    ratio: float


class Panel(NamedTuple):
    """Bars that were measured against the same reference servers."""

    title: str
    note: str
    bars: list[Bar]


def tables_in(page: str, title: str) -> list[list[dict[str, str]]]:
    """Return the tables of a section. A table is a list of rows, each with its cells by column."""
    tables = []
    for table in re.findall(r"(?:^\|.*\n)+", split_page(page, title)[1], re.M):
        head, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
        tables.append([dict(zip(head, row, strict=True)) for row in rows])
    if not tables:
        raise SystemExit(f'The section "{title}" has no results. Run its benchmark with --write.')
    return tables


def rows_in(page: str, title: str) -> list[dict[str, str]]:
    """Return the rows of a section's first table."""
    return tables_in(page, title)[0]


def table_in(page: str, title: str) -> dict[str, dict[str, str]]:
    """Return the rows of a section's first table by their first cell."""
    return {row.pop(next(iter(row))): row for row in rows_in(page, title)}


def bar_of(label: str, cell: str) -> Bar:
    """Return the bar for the bold ratio in a cell."""
    return Bar(label, float(cell.split("**")[1].removesuffix("x")))


def panels(page: str) -> list[Panel]:
    """Select the results to draw."""
    applications = [bar_of(row["Application"], row["Ratio"]) for row in rows_in(page, "Applications")]
    return [
        pod_panel(page),
        Panel(
            "In a Pod: application work per CPU second",
            f"{NEWEST}, with a replica, an AOF and TLS",
            applications,
        ),
        *standalone_panels(page),
    ]


def pod_panel(page: str) -> Panel:
    """Select the geometric means, and rows by their rank alone."""
    means: list[Bar] = []
    ranked: list[Bar] = []
    for row in rows_in(page, "CPU time in a Pod"):
        work = row["Work"].removesuffix(" (held out)").removesuffix(", per key")
        label = f"{work} ({row['Pod'].replace('`', '')})" if row["Pod"] else work
        (means if work.startswith("Geometric mean") else ranked).append(bar_of(label, row["Ratio"]))
    ranked.sort(key=lambda bar: bar.ratio, reverse=True)
    ranks = sorted({round(step * (len(ranked) - 1) / (POD_ROWS - 1)) for step in range(POD_ROWS)})
    note = f"{NEWEST}, with a replica. {len(ranks)} of {len(ranked)} rows, from the best to the worst"
    return Panel("In a Pod: work per CPU second", note, [*reversed(means), *(ranked[rank] for rank in ranks)])


def standalone_panels(page: str) -> list[Panel]:
    """Select the results of single servers."""
    rates = table_in(page, "Throughput with random keys")
    throughput = split_page(page, "Throughput with random keys")[1]
    [references] = re.findall(r"\) against (.*)\.$", throughput, re.M)
    commands = [
        bar_of(f"{command}, {label}", rates[command][column])
        for column, label in PIPELINING.items()
        for command in COMMANDS
    ]
    groups = table_in(page, "CPU time per command")
    families = [bar_of(label, groups[name]["Ratio"]) for name, label in FAMILIES.items()]
    memory = table_in(page, "Memory per key")
    columns = next(iter(memory.values()))
    smallest = ", ".join(name for name in columns if name != RUN_COLUMN and not name.startswith("Redoubt"))
    sizes = [bar_of(label, memory[row]["Redoubt"]) for row, label in DATASETS.items()]
    return [
        Panel("Standalone: throughput", f"Relative to the fastest of {references}", commands),
        Panel("Standalone: pipelined commands per CPU second", NEWEST, families),
        Panel("Data per byte of memory", f"Relative to the smallest of {smallest}", sizes),
    ]


def verdict(bar: Bar) -> str:
    """Return the CSS class that colors a bar."""
    if 1 - TIE <= bar.ratio <= 1 + TIE:
        return "similar"
    return "better" if bar.ratio > 1 else "worse"


def text(x: float, y: int, words: str, attributes: str = "") -> str:
    """Return an SVG text element."""
    return f'<text x="{x:.0f}" y="{y}"{attributes and " " + attributes}>{escape(words)}</text>'


def draw_panel(panel: Panel, top: int, scale: float) -> list[str]:
    """Return the SVG elements of a panel. `scale` is the length of a bar whose ratio is 1."""
    parts = [
        text(MARGIN, top + 16, f"{panel.title} (higher is better)", 'class="title"'),
        text(MARGIN, top + 34, panel.note, 'class="note"'),
    ]
    y = top + 46
    for bar in panel.bars:
        box = f'x="{BARS_X}" y="{y}" width="{min(bar.ratio, DRAWN_RATIO_MAX) * scale:.0f}"'
        value = f"{bar.ratio:.2f}×"  # noqa: RUF001
        parts += [
            text(BARS_X - 10, y + 13, bar.label, 'text-anchor="end"'),
            f'<rect class="{verdict(bar)}" {box} height="16" rx="2"/>',
            text(WIDTH - MARGIN, y + 13, value, 'text-anchor="end"'),
        ]
        if bar.ratio > DRAWN_RATIO_MAX:
            parts.append(f'<path class="better" d="M{BARS_X + BARS_WIDTH + 2} {y} l8 8 l-8 8 z"/>')
        y += ROW_HEIGHT
    x = f"{BARS_X + scale:.0f}"
    return [*parts, f'<line x1="{x}" y1="{top + 42}" x2="{x}" y2="{y - 2}"/>']


def draw(page: str) -> str:
    """Return the chart as an SVG document."""
    selected = panels(page)
    scale = BARS_WIDTH / min(DRAWN_RATIO_MAX, max(bar.ratio for panel in selected for bar in panel.bars))
    parts = []
    y = MARGIN - 4
    for panel in selected:
        parts += draw_panel(panel, y, scale)
        y += 56 + ROW_HEIGHT * len(panel.bars)
    for place, (kind, label) in enumerate(
        (("better", "Redoubt is better"), ("similar", "Similar"), ("worse", "Redoubt is worse"))
    ):
        x = MARGIN + 140 * place
        parts.append(f'<rect class="{kind}" x="{x}" y="{y + 2}" width="12" height="12" rx="2"/>')
        parts.append(text(x + 18, y + 12, label, 'class="note"'))
    legend = "Dashed line: equal. Compiled build, one thread."
    parts.append(text(WIDTH - MARGIN, y + 12, legend, 'class="note" text-anchor="end"'))
    height = y + 12 + MARGIN
    head = [
        (
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" '
            f'viewBox="0 0 {WIDTH} {height}" role="img">'
        ),
        "<title>CPU time, throughput and memory of Redoubt relative to Redis and Valkey</title>",
        f"<style>\n{STYLE}\n</style>",
        f'<rect class="card" x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="8"/>',
    ]
    return "\n".join([*head, *parts, "</svg>", ""])


def main() -> None:
    """Redraw the chart."""
    argparse.ArgumentParser(description="Draw the comparison chart from the benchmark results.").parse_args()
    CHART.write_text(draw(PAGE.read_text()), encoding="utf-8")
    print(f"Wrote {CHART}")


if __name__ == "__main__":
    main()
