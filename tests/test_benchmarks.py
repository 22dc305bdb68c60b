"""A benchmark replaces only its own results in docs/reference/benchmarks.md, and the chart is current."""

from __future__ import annotations

import argparse
import importlib
import re
import shutil
import sys
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from bench import (
    applications,
    cache_pauses,
    chart,
    commands,
    large_shard,
    latency,
    memory,
    persistence,
    pod,
    search,
    server,
    sharing,
    slot_moves,
    snapshots,
    unpipelined,
    vectors,
)
from bench.support.masters import POD_TLS
from bench.support.report import (
    FAILOVER,
    RESULTS,
    Figure,
    Report,
    figures_in,
    publish,
    replace_figures,
    split_page,
)
from campaigns.__main__ import CAMPAIGNS
from testbed.processes import server_command

PAGE = chart.PAGE
IN_A_POD = [pod.SECTION, applications.TITLES[POD_TLS], cache_pauses.SECTION, large_shard.SECTION]
WRITTEN_WHOLE = [
    *IN_A_POD,
    server.TITLES["keys"],
    commands.TITLES["standalone"],
    unpipelined.SECTION,
    vectors.TITLE,
    search.TEXT_TITLE,
    search.LOAD_TITLE,
    search.VECTORS_TITLE,
]
TABLES = [FAILOVER, latency.UNPIPELINED_TITLE, memory.TITLE, sharing.SECTION, snapshots.TITLE]


@pytest.fixture
def page(tmp_path: Path) -> Path:
    return Path(shutil.copy(PAGE, tmp_path))


def section(page: Path, title: str) -> str:
    return split_page(page.read_text(), title)[1]


def test_every_topic_has_its_section() -> None:
    assert [title for title in (*TABLES, *WRITTEN_WHOLE) if not RESULTS.search(section(PAGE, title))] == []


def test_every_benchmark_and_campaign_is_in_the_manual_or_has_a_make_target() -> None:
    sources = [PAGE, *(chart.DOCS / "development").glob("*.md")]
    sources += [chart.DOCS.parent / name for name in ("Makefile", "tools/proof")]
    named = {name for path in sources for name in re.findall(r"\bbench[./](\w+)", path.read_text())}
    started = {
        name for path in sources for name in re.findall(r"(?:-m |`)campaigns (\w[\w-]*)", path.read_text())
    }
    programs = {path.stem for path in Path(chart.__file__).parent.glob("[a-z]*.py")}
    assert len(programs) > 40
    assert programs - named == set()
    assert started == set(CAMPAIGNS)


def test_a_new_result_replaces_the_previous_cell(page: Path) -> None:
    before = list(figures_in(section(page, FAILOVER)))
    about = section(page, FAILOVER).partition("\n|")[0]
    report = Report(FAILOVER, page, "devcluster, interpreted")
    report.times("Master killed", [0.5, 0.1, 0.2])
    report.figure("a new figure", "1 s", "2 s")
    report.close()
    after = list(figures_in(section(page, FAILOVER)))
    [gone] = [one for one in before if one not in after]
    changed, added = (one for one in after if one not in before)
    assert gone[:2] == changed[:2] == ("Master killed", "devcluster")
    assert changed.text == "0.200 s (max 0.500 s, 3 rounds)"
    assert added[:3] == ("a new figure", "devcluster", "1 s (max 2 s)")
    assert after.index(changed) == before.index(gone)
    assert section(page, FAILOVER).partition("\n|")[0] == about


def test_results_of_one_measurement_share_a_cell(tmp_path: Path) -> None:
    page = tmp_path / "figures.md"
    report = Report("Times", page, "devcluster, compiled")
    report.medians("roll / gap", [3.0, 1.0, 2.0], [0.3, 0.1, 0.2])
    report.close()
    [figure] = figures_in(section(page, "Times"))
    assert figure[:3] == ("roll / gap", "devcluster", "2.000 / 0.200 s (3 rounds)")
    assert re.fullmatch(r"`python.*` \(compiled, \d+ cores? of .+\)", figure.run)


def test_one_run_can_write_to_several_sections(tmp_path: Path) -> None:
    page = tmp_path / "figures.md"
    report = Report("Times", page, "compiled")
    report.figure("a", "1 s")
    report.title = "Sizes"
    report.figure("b", "2 MB")
    report.close()
    assert [one[:3] for one in figures_in(section(page, "Times"))] == [("a", "Redoubt", "1 s")]
    assert [one[:3] for one in figures_in(section(page, "Sizes"))] == [("b", "Redoubt", "2 MB")]


def test_a_run_is_listed_once_and_only_while_it_has_a_result(tmp_path: Path) -> None:
    page = tmp_path / "figures.md"
    replace_figures(page, "Times", [Figure("a", "one", "1 s", "`x`"), Figure("b", "one", "2 s", "`x`")])
    replace_figures(page, "Times", [Figure("b", "two", "3 s", "`y`")])
    table = "| | one | two | Run |\n|---|---|---|---|\n| a | 1 s | | 1 |\n| b | 2 s | 3 s | 1, 2 |"
    assert section(page, "Times") == f"\n{table}\n\nMeasured with:\n\n1. `x`\n2. `y`\n"
    replace_figures(page, "Times", [Figure(what, "one", "4 s", "`y`") for what in "ab"])
    table = "| | one | two |\n|---|---|---|\n| a | 4 s | |\n| b | 4 s | 3 s |"
    assert section(page, "Times") == f"\n{table}\n\nMeasured with `y`.\n"


def test_prose_around_a_results_table_is_kept(tmp_path: Path) -> None:
    page = tmp_path / "figures.md"
    figures = [Figure("a", "one", "1 s", "`x`")]
    replace_figures(page, "Times", figures)
    page.write_text(
        page.read_text().replace("| | one", "Above.\n\n| | one") + "\nBelow.\n\n### Next\n\nEnd.\n"
    )
    before = page.read_text()
    replace_figures(page, "Times", figures)
    assert page.read_text() == before


@pytest.mark.parametrize("title", TABLES)
def test_the_tables_of_the_page_are_as_the_programs_write_them(page: Path, title: str) -> None:
    replace_figures(page, title, [])
    assert page.read_text() == PAGE.read_text()


def test_published_results_replace_the_old_results_and_nothing_else(page: Path) -> None:
    before = page.read_text()
    [old] = RESULTS.findall(section(page, vectors.TITLE))
    new = "| a |\n|---|\n| 1 |\n\nMeasured with `x`.\n"
    publish(new, vectors.TITLE, page)
    assert page.read_text() == before.replace(old, new)


def test_the_page_and_the_chart_lead_with_the_pod() -> None:
    headings = re.findall(r"^##+ (.*)", PAGE.read_text(), re.M)
    leading = ["Method", "In a Pod", *IN_A_POD, "Standalone servers"]
    assert headings[: len(leading)] == leading
    assert all(panel.title.startswith("In a Pod") for panel in chart.panels(PAGE.read_text())[:2])


def test_the_pod_panel_has_the_mean_and_rows_from_the_best_to_the_worst(page: Path) -> None:
    samples = [
        (("SET", f"feature {time_us}"), name, 10 if name == pod.OURS else time_us)
        for time_us in range(4, 17)
        for name in (pod.OURS, "redis-8.8", "valkey-9")
    ]
    publish(f"{pod.table(samples)}\n\nMeasured with `x`.", pod.SECTION, page)
    mean, *rows = chart.pod_panel(page.read_text()).bars
    assert mean == ("Geometric mean of all rows", 0.92)
    assert [bar.ratio for bar in rows] == [1.6, 1.4, 1.2, 1.0, 0.8, 0.6, 0.4]
    assert rows[-1].label == "SET (feature 4)"


def test_the_chart_shows_a_new_throughput_run(page: Path) -> None:
    options = argparse.Namespace(tests="", batches="", form="keys", cluster=False, rounds=1)
    rates = {"compiled": 300.0, "redis-8.8": 400.0, "valkey-9": 200.0}
    figures = {
        (test, batch, name): [server.Figure(rate, 1.0, 1.0)]
        for test, batch in server.plan(options)
        for name, rate in rates.items()
    }
    results = server.table(options, ["redis-8.8", "valkey-9"], ["compiled"], figures)
    publish(results, server.TITLES["keys"], page)
    throughput = chart.standalone_panels(page.read_text())[0]
    assert throughput.note == "Relative to the fastest of Redis 8.8, Valkey 9.1"
    assert {bar.ratio for bar in throughput.bars} == {0.75}


@pytest.mark.parametrize("words", ["--cluster", "--cluster --form one", "--tls --form one"])
def test_a_run_in_another_mode_keeps_the_published_throughput_tables(
    page: Path, monkeypatch: pytest.MonkeyPatch, words: str
) -> None:
    figures = {("get", 1, name): [server.Figure(100.0, 1.0, 1.0)] for name in ("compiled", "valkey-9")}
    monkeypatch.setattr(server, "peers", lambda _: {"valkey-9": []})
    monkeypatch.setattr(server, "commands", lambda _: {"compiled": []})
    monkeypatch.setattr(server, "run", lambda *_: figures)
    arguments = [*words.split(), "--tests", "get", "--batches", "1", "--write", str(page)]
    monkeypatch.setattr(sys, "argv", ["bench.server", *arguments])
    server.main()
    before, after = PAGE.read_text(), page.read_text()
    assert after.startswith(before) and "| GET | 100 (100) **1.00x** |" in after.removeprefix(before)


def test_the_committed_chart_is_current() -> None:
    drawn = chart.draw(PAGE.read_text())
    assert ElementTree.fromstring(drawn).tag.endswith("svg")
    assert chart.CHART.read_text() == drawn, "Run python -m bench.chart."


@pytest.mark.parametrize(("ratio", "expected"), [(1.2, "better"), (0.5, "worse"), (0.97, "similar")])
def test_the_chart_marks_wins_and_losses(ratio: float, expected: str) -> None:
    assert chart.verdict(chart.Bar("", ratio)) == expected


@pytest.mark.process
def test_the_persistence_benchmark_loads_the_file_that_it_saved(tmp_path: Path) -> None:
    file = tmp_path / "dump.rdb"
    assert persistence.file_of(server_command(), persistence.short_strings, 10, file) == 10
    [times] = persistence.measure({"redoubt": server_command()}, file, 1).values()
    assert len(times.loads_s) == len(times.saves_s) == 1


@pytest.mark.parametrize(("name", "code"), [(slot_moves.REFERENCE, 0), ("Redoubt with redis-cli", 1)])
def test_only_losses_of_redoubt_fail_the_resharding_benchmark(name: str, code: int) -> None:
    run = slot_moves.SubjectRun(SimpleNamespace(name=name), 0, Report("Resharding", None))
    run.lost = 1
    assert slot_moves.exit_code([run]) == code


class Parsed(Exception):
    """Stops a benchmark when it parses its arguments, and carries the parser."""


@pytest.mark.parametrize(
    ("module", "old", "new"),
    [
        ("campaigns.chaos_command", "--pictures", "--visualizations"),
        ("bench.console", "--picture", "--screenshot"),
        ("bench.hit_rates", "--share", "--scale"),
        ("bench.memory", "--share", "--scale"),
        ("bench.memory_accuracy", "--share", "--scale"),
        ("bench.memory_accuracy", "--turns", "--phases"),
        ("bench.operator_times", "--alone", "--kills-without-operator"),
        ("bench.persistence", "--share", "--scale"),
        ("campaigns.disaster_recovery", "--every", "--upload-interval"),
    ],
)
def test_a_renamed_option_keeps_its_old_name(
    monkeypatch: pytest.MonkeyPatch, module: str, old: str, new: str
) -> None:
    def stop(parser: argparse.ArgumentParser) -> None:
        raise Parsed(parser)

    with monkeypatch.context() as patch, pytest.raises(Parsed) as parsed:
        patch.setattr(argparse.ArgumentParser, "parse_args", stop)
        importlib.import_module(module).main()
    [parser] = parsed.value.args
    assert parser.parse_args([old, "2"]) == parser.parse_args([new, "2"]) != parser.parse_args([])
    assert new in parser.format_help()
