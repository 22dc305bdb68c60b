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
BARS_X: Final = 290
BARS_WIDTH: Final = 360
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


def table_in(section: str) -> dict[str, dict[str, str]]:
    """Return the cells of a section's first table by row and column."""
    lines = section[section.index("\n|") :].split("\n\n")[0].strip().splitlines()
    head, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in lines)
    return {row[0]: dict(zip(head[1:], row[1:], strict=True)) for row in rows}


def bar_of(label: str, cell: str) -> Bar:
    """Return the bar for the bold ratio in a cell."""
    return Bar(label, float(cell.split("**")[1].removesuffix("x")))


def panels(page: str) -> list[Panel]:
    """Select the results to draw."""
    throughput = split_page(page, "Throughput with random keys")[1]
    [(mode, references)] = re.findall(r"` \(([\w ]+), .*\) against (.*)\.$", throughput, re.M)
    commands = [
        bar_of(f"{command}, {label}", table_in(throughput)[command][column])
        for column, label in PIPELINING.items()
        for command in COMMANDS
    ]
    groups = table_in(split_page(page, "CPU time per command")[1])
    families = [bar_of(label, groups[name]["Ratio"]) for name, label in FAMILIES.items()]
    applications = [
        bar_of(name, cells["Ratio"]) for name, cells in table_in(split_page(page, "Applications")[1]).items()
    ]
    newest = "Relative to the faster of Redis 8.8 and Valkey 9.1"
    memory = table_in(split_page(page, "Memory per key")[1])
    columns = next(iter(memory.values()))
    smallest = ", ".join(name for name in columns if name != RUN_COLUMN and not name.startswith("Redoubt"))
    sizes = [bar_of(label, memory[row]["Redoubt"]) for row, label in DATASETS.items()]
    return [
        Panel("Throughput (higher is better)", f"Relative to the fastest of {references} ({mode})", commands),
        Panel("Commands per CPU second (higher is better)", f"{newest} (standalone, pipelined)", families),
        Panel("Application work per CPU second (higher is better)", newest, applications),
        Panel("Data per byte of memory (higher is better)", f"Relative to the smallest of {smallest}", sizes),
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
        text(MARGIN, top + 16, panel.title, 'class="title"'),
        text(MARGIN, top + 34, panel.note, 'class="note"'),
    ]
    y = top + 46
    for bar in panel.bars:
        box = f'x="{BARS_X}" y="{y}" width="{bar.ratio * scale:.0f}"'
        value = f"{bar.ratio:.2f}×"  # noqa: RUF001
        parts += [
            text(BARS_X - 10, y + 13, bar.label, 'text-anchor="end"'),
            f'<rect class="{verdict(bar)}" {box} height="16" rx="2"/>',
            text(WIDTH - MARGIN, y + 13, value, 'text-anchor="end"'),
        ]
        y += ROW_HEIGHT
    x = f"{BARS_X + scale:.0f}"
    return [*parts, f'<line x1="{x}" y1="{top + 42}" x2="{x}" y2="{y - 2}"/>']


def draw(page: str) -> str:
    """Return the chart as an SVG document."""
    selected = panels(page)
    scale = BARS_WIDTH / max(bar.ratio for panel in selected for bar in panel.bars)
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
        "<title>Throughput and memory of Redoubt relative to Redis and Valkey</title>",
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
