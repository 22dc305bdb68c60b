"""Print benchmark results, and write them into the sections of docs/reference/benchmarks.md.

A section has a heading, text that people wrote, and results. The results are a table and the commands and
hardware that produced the table. A benchmark replaces only its own results. Progress, single values and
missed targets go to the terminal only.
"""

from __future__ import annotations

import argparse
import os
import platform
import re
import shlex
import statistics
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

# Headings that several benchmarks write to.
FAILOVER: Final = "Failover time"
STARTUP: Final = "Startup time"
ROLLING_UPDATES: Final = "Rolling updates"
ROTATION: Final = "Password and certificate rotation"
BACKGROUND_TASKS: Final = "Background tasks"
PROCESS_MEMORY: Final = "Process memory"

WRITE_HELP: Final = "Markdown file in which to replace the previous results."
BUILDS_HELP: Final = "Comma-separated Redoubt builds: compiled, interpreted, released. Default: compiled."
SERVER_NAMES: Final = {
    "compiled": "Redoubt",
    "interpreted": "Redoubt interpreted",
    "released": "Redoubt previous release",
    "redis-8.0": "Redis 8.0",
    "redis-8.8": "Redis 8.8",
    "valkey-8.1": "Valkey 8.1",
    "valkey-9": "Valkey 9.1",
}

MEASURED_WITH: Final = "Measured with"
RUN_COLUMN: Final = "Run"
# Tables, then either one line that names the only run or a numbered list of runs.
RESULTS: Final = re.compile(rf"^(?:(?:\|.*\n)+\n)+{MEASURED_WITH}(?::\n\n(?:\d+\. .*\n)+| .*\n)", re.M)
HEADING: Final = re.compile(r"^#+ ", re.M)


@cache
def processors() -> str:
    """Return the CPU model and the number of cores, as seen before a benchmark pins itself to one core."""
    model = next(
        (
            line.split(":", 1)[1].strip()
            for line in Path("/proc/cpuinfo").read_text().splitlines()
            if line.startswith("model name")
        ),
        platform.machine(),
    )
    cores = len(os.sched_getaffinity(0))
    return f"{cores} {'core' if cores == 1 else 'cores'} of {model}"


def machine() -> str:
    """Describe the machine in one line: cores, CPU, kernel and Python."""
    return f"{processors()}, Linux {platform.release()}, Python {platform.python_version()}"


def command() -> str:
    """Return the running command as a user would type it, without `--write`."""
    words = sys.orig_argv[1:]
    if "--write" in words:
        place = words.index("--write")
        words = words[:place] + words[place + 2 :]
    return shlex.join(["python", *(word for word in words if word != "-u")])


def describe_run(*conditions: str) -> str:
    """Return the running command, followed by its conditions in parentheses."""
    return f"`{command()}` ({', '.join(filter(None, conditions))})"


@cache
def display_name(name: str) -> str:
    """Return the name of a server or build for a table. Any other name is returned unchanged."""
    if name != "redis-server":
        return SERVER_NAMES.get(name, name)
    version = subprocess.run([name, "--version"], capture_output=True, text=True, check=True).stdout
    return "Redis " + version.partition(" v=")[2].split()[0].rpartition(".")[0]


def where() -> str:
    """Return the Kubernetes platform under test and the build of its servers."""
    if directory := os.environ.get("REDOUBT_REALNODE"):
        record = Path(directory, "build")  # devcluster.nodes writes this file.
        return f"real node, {record.read_text() if record.exists() else 'compiled'}"
    return "devcluster, compiled" if os.environ.get("REDOUBT_COMPILED") == "1" else "devcluster, interpreted"


def add_renamed(parser: argparse.ArgumentParser, old: str, new: argparse.Action) -> None:
    """Accept the former name of an option without listing that name in `--help`."""
    parser.add_argument(
        old, dest=new.dest, type=new.type or str, default=argparse.SUPPRESS, help=argparse.SUPPRESS
    )


class Figure(NamedTuple):
    """One cell of a table, and the run that measured it."""

    what: str
    column: str
    text: str
    run: str


class Report:
    """The results of one benchmark run.

    A table has a row for each measurement and a column for each platform, build or reference server.
    Several benchmarks can share a table, so a run replaces only the cells that it measured. Assign `title`
    to send the following results to another section.
    """

    def __init__(self, title: str, path: Path | None, where: str = "") -> None:
        """title: the section's heading. where: the default column, then a comma and the run's conditions."""
        self.title = title
        self.column, _, self._about = where.partition(", ")
        self._path = path
        self._figures: dict[str, list[Figure]] = {}
        self.say(f"machine: {machine()}")

    def say(self, line: str) -> None:
        """Print a line that does not belong in the table."""
        print(line, flush=True)

    def figure(self, what: str, median: str, longest: str = "", column: str = "") -> None:
        """Print a result and keep it for the table. `column` overrides the default column."""
        most = f"max {longest}" if longest else ""
        text = f"{median} ({most})" if median and most else median or most
        column = display_name(column or self.column)
        self.say(f"{what}, {column}: {text}")
        figure = Figure(what, column, text, describe_run(self._about, processors()))
        self._figures.setdefault(self.title, []).append(figure)

    def times(self, what: str, seconds: list[float], column: str = "") -> None:
        """Print durations, and keep their median, maximum and count."""
        self.say("  each: " + " ".join(f"{value:.3f}" for value in sorted(seconds)))
        longest = f"{max(seconds):.3f} s, {len(seconds)} rounds"
        self.figure(what, f"{statistics.median(seconds):.3f} s", longest, column)

    def medians(self, what: str, *times: list[float]) -> None:
        """Keep the medians of several series in one cell, in the order in which `what` names them."""
        for seconds in times:
            self.say("  each: " + " ".join(f"{value:.3f}" for value in sorted(seconds)))
        text = " / ".join(f"{statistics.median(seconds):.3f}" for seconds in times)
        self.figure(what, f"{text} s ({len(times[0])} rounds)")

    def close(self) -> None:
        """Write the results into the file, if there is one."""
        if self._path is not None:
            for title, figures in self._figures.items():
                replace_figures(self._path, title, figures)


def replace_figures(path: Path, title: str, figures: Sequence[Figure]) -> None:
    """Merge cells into a section's table. A cell replaces the cell in the same row and column."""
    section = split_page(path.read_text() if path.exists() else "", title)[1]
    cells = {(one.what, one.column): one for one in (*figures_in(section), *figures)}
    if not cells:
        return
    columns = list(dict.fromkeys(column for _, column in cells))
    is_shared = len({one.run for one in cells.values()}) > 1
    numbers: dict[str, int] = {}
    rows = []
    for what in dict.fromkeys(what for what, _ in cells):
        row = [cells.get((what, column)) for column in columns]
        runs = [str(numbers.setdefault(one.run, len(numbers) + 1)) for one in row if one]
        named = ", ".join(runs if len(set(runs)) > 1 else runs[:1])
        rows.append(row_of([what, *(one.text if one else "" for one in row), *[named] * is_shared]))
    table = table_of(row_of(["", *columns, *[RUN_COLUMN] * is_shared]), rows)
    if is_shared:
        source = [f"{MEASURED_WITH}:", "", *(f"{number}. {one}" for one, number in numbers.items())]
    else:
        source = [f"{MEASURED_WITH} {next(iter(numbers))}."]
    replace_results(path, title, "\n".join([*table, "", *source]))


def figures_in(section: str) -> Iterator[Figure]:
    """Read the cells of a section's table, row by row."""
    if not (results := RESULTS.search(section)):
        return
    table, _, source = results[0].partition(f"\n\n{MEASURED_WITH}")
    head, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
    run_of = dict(re.findall(r"^(\d+)\. (.*)$", source, re.M))
    for row in rows:
        cells = dict(zip(head[1:], row[1:], strict=True))
        runs = [run_of[number] for number in cells.pop(RUN_COLUMN, "").split(", ") if number]
        runs = runs or [source.strip().removesuffix(".")]
        filled = [(column, text) for column, text in cells.items() if text]
        for place, (column, text) in enumerate(filled):
            yield Figure(row[0], column, text, runs[place if len(runs) > 1 else 0])


def row_of(cells: Sequence[str]) -> str:
    """Return one row of a Markdown table."""
    return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)


def table_of(head: str, rows: Sequence[str]) -> list[str]:
    """Return the lines of a Markdown table."""
    return [head, "|---" * (head.count("|") - 1) + "|", *rows]


def run(parser: argparse.ArgumentParser, title: str, measure: Callable[[argparse.Namespace], str]) -> None:
    """Parse the arguments, measure, and publish the results."""
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    publish(measure(options), title, options.write)


def publish(results: str, title: str, path: Path | None) -> None:
    """Print tables and their "Measured with" line, and write both into the file if there is one."""
    print(f"\n{results.strip()}")
    if path is not None:
        replace_results(path, title, results)


def split_page(text: str, title: str) -> tuple[str, str, str]:
    """Return a page up to and including a heading, the text until the next heading, and the rest.

    A missing heading is added at the end of the page.
    """
    heading = re.search(rf"^#+ {re.escape(title)}\n", text, re.M)
    if heading is None:
        return f"{text.rstrip() or '# Benchmarks'}\n\n## {title}\n", "", ""
    following = HEADING.search(text, heading.end())
    end = following.start() if following else len(text)
    return text[: heading.end()], text[heading.end() : end], text[end:]


def replace_results(path: Path, title: str, results: str) -> None:
    """Replace the results of a section, and keep the text above and below them."""
    before, section, after = split_page(path.read_text() if path.exists() else "", title)
    old = RESULTS.search(section)
    above, below = (section[: old.start()], section[old.end() :]) if old else (section, "")
    body = "\n\n".join(part.strip() for part in (above, results, below) if part.strip())
    path.write_text(f"{before}\n{body}\n" + (f"\n{after}" if after else ""))
