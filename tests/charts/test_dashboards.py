"""Grafana can show the dashboards, and each of their queries finds what servers and operator expose.

The series are what a server and an operator answer to a scrape, with the labels that Prometheus adds by the
chart's monitors. promtool computes every query over them: one that names what is not there finds nothing.
"""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard
from prometheus_client.parser import text_string_to_metric_families

from redoubt.reports import metrics
from redoubt.state.server import ServerState
from redoubt_operator.model.names import Key
from redoubt_operator.model.sample import Sample
from redoubt_operator.telemetry.metrics import BackupHealth, Metrics, PodSample
from testbed.utilities import program
from tests.charts.installation import OPERATOR_CHART, Json
from tests.redoubt.harness import Harness
from tests.redoubt.maintenance.test_cache_estimate import cache_with_estimate
from tests.sim.sites import Group

BOARDS = {
    path.stem: json.loads(path.read_text()) for path in sorted(OPERATOR_CHART.glob("files/dashboards/*.json"))
}
MONITORS = (OPERATOR_CHART / "templates" / "monitors.yaml").read_text()
CHOSEN = {"namespace": "shop", "cluster": "cache", "pod": "cache-0-0", "__rate_interval": "5m"}
VARIABLE = re.compile(r"\$\{?(\w+)")
# Labels of a whole query: what lines are named by, and what a link hands on.
SHOWN = re.compile(r"\{\{(\w+)\}\}|__field\.labels\.(\w+)")
GROUPED = re.compile(r"\b(?:by|without|on|ignoring|group_left|group_right) \(([\w, ]*)\)")

Series = tuple[str, dict[str, str], str]
each_board = pytest.mark.parametrize("board", BOARDS.values(), ids=list(BOARDS))


def scraped(text: str, **target: str) -> Iterator[Series]:
    """Yield the series of a scrape with promtool's notation of their values: counters go up, gauges stay."""
    for family in text_string_to_metric_families(text):
        step = int(family.type in ("counter", "histogram"))
        for sample in family.samples:
            yield sample.name, target | sample.labels, f"{sample.value}+{step}x20"


def of_server(pod: str, *words: str) -> Iterator[Series]:
    """Scrape a server that was asked for something, once in vain, and has a replica."""
    harness = Harness("--maxmemory", "100mb", "--memory-limit", "1gb", *words)
    client = harness.connect()
    for command in (("SET", "a", "1"), ("GET", "a"), ("INCR", "a", "b")):
        client.ask(*command)
    client.ask("FT.CREATE", "products", "SCHEMA", "name", "TEXT")
    harness.connect().send(b"PSYNC ? -1\r\n")
    return of_member(pod, harness.node.state)


def of_cache() -> Iterator[Series]:
    """Scrape a cache that has an estimate of its hit ratio."""
    harness, client = cache_with_estimate()
    client.ask("CONFIG", "SET", "key-prefixes", "page:")
    return of_member("cache-1-0", harness.node.state)


def of_sites() -> Iterator[Series]:
    """Scrape the masters of a primary site and of its standby."""
    group = Group(1, shards=1, replicas=0).join()
    group.wait(lambda: group.us.status(group.us.master_of(0))["lag-ms"] != -1, 5_000, "a heartbeat")
    group.wait(lambda: group.eu.status(group.eu.master_of(0))["backlog-seconds"] != -1, 20_000, "a rate")
    for site in group.sites:
        yield from of_member(f"cache-{site.name}", site.cluster(site.master_of(0)).state)


def of_member(pod: str, state: ServerState) -> Iterator[Series]:
    text = "".join(metrics.render(state, set()))
    [added] = re.findall(r"podTargetLabels: \[(.*)\]", MONITORS)
    labels = dict.fromkeys((re.sub(r"\W", "_", name) for name in added.split(", ")), "cache")
    return scraped(text, namespace="shop", pod=pod, **labels)


def of_operator() -> Iterator[Series]:
    """Scrape an operator that serves one cluster, where a shard has no master."""
    told = Metrics()
    cache = Key("shop", "cache")
    told.set_shards_serving(cache, {0: True, 1: False})
    told.record_outage(cache, 0, 0.1, 1_700_000_000)
    told.set_archive_lag(cache, (4.0, 5))
    told.set_backup_health([BackupHealth("shop", "cache", "nightly", False, 1_700_000_000, 0)])
    told.set_status(cache, {"sites": {"role": "Standby", "link": "Up"}})
    told.actions.labels("CreatePod", "failed").inc()
    sample = Sample(0.0, 1, 2, hit_ratio=0.5, replica_lag_bytes=1)
    pods = [PodSample(cache, 0, f"cache-0-{role}", role, sample) for role in ("master", "replica")]
    told.watch_pods(lambda: pods)
    return scraped(told.render().decode(), namespace="redoubt-system", pod="redoubt-operator-0")


@pytest.fixture(scope="module")
def series() -> list[Series]:
    alert = {"alertname": "RedoubtReplicaLags", "alertstate": "firing"}
    labels = {"namespace": "shop", "cluster": "cache", "pod": "cache-0-1"}
    return [
        ("ALERTS", alert | labels, "1x20"),
        *of_operator(),
        *of_sites(),
        *of_cache(),
        *of_server("cache-0-0", "--cluster-enabled", "yes"),
        *of_server("cache-0-1", "--replicaof", "127.0.0.1", "1"),
    ]


def queries(board: Json) -> Iterator[tuple[str, set[str]]]:
    """Yield each query with the labels that its results must have."""
    for panel in board["panels"]:
        links = json.dumps(panel["fieldConfig"]["defaults"].get("links", []))
        for target in panel["targets"]:
            yield (
                target["expr"],
                {one or other for one, other in SHOWN.findall(target["legendFormat"] + links)},
            )
    for one in board["annotations"]["list"]:
        yield one["expr"], {label for label, _ in SHOWN.findall(one["titleFormat"])}
    for one in board["templating"]["list"]:
        if one["type"] == "query":
            [(selected, label)] = re.findall(r"^label_values\((.+), (\w+)\)$", one["query"]["query"])
            yield selected, {label}


def filled(query: str, board: Json) -> str:
    """Put the chosen values in the place of variables: All where that can be chosen."""
    every = {one["name"]: one["allValue"] for one in board["templating"]["list"] if one.get("includeAll")}
    return VARIABLE.sub(lambda found: (CHOSEN | every)[found[1]], query)


def finding(query: str, labels: set[str]) -> Iterator[str]:
    """Yield queries that are 1 if this one finds something, and something with each of the labels."""
    yield f"count({query}) > bool 0"
    for label in sorted(labels):
        without = f"unless on ({label}) vector(0)"
        yield f"count(count by ({label}) ({query}) {without}) > bool 0"


@pytest.mark.process
@each_board
def test_each_query_finds_series_with_the_labels_that_are_shown(
    board: Json, series: list[Series], tmp_path: Path
) -> None:
    given = []
    for name, labels, values in series:
        pairs = ",".join(f"{label}={json.dumps(value)}" for label, value in labels.items())
        given.append({"series": f"{name}{{{pairs}}}", "values": values})
    one = [{"labels": "{}", "value": 1}]
    wanted = [
        {"expr": expression, "eval_time": "15m", "exp_samples": one}
        for query, labels in queries(board)
        for expression in finding(filled(query, board), labels)
    ]
    script = tmp_path / "tests.json"
    test = {"interval": "1m", "input_series": given, "promql_expr_test": wanted}
    script.write_text(json.dumps({"evaluation_interval": "1m", "tests": [test]}))
    judged = subprocess.run([program("promtool"), "test", "rules", script], capture_output=True, text=True)
    assert judged.returncode == 0, judged.stdout + judged.stderr


@each_board
def test_queries_name_only_metrics_and_labels_that_are_exposed(board: Json, series: list[Series]) -> None:
    """A wrong name beside a right one, in `or` or `by`, still finds something."""
    names = {name for name, _, _ in series}
    known = {label for _, labels, _ in series for label in labels}
    for query, _ in queries(board):
        assert set(re.findall(r"\b(?:redoubt|redis)_\w+(?=\{|$)", query)) <= names, query
        assert {label for found in GROUPED.findall(query) for label in found.split(", ")} <= known, query


# Those of Prometheus' annotations, which Grafana's model leaves to the data source.
OF_THE_DATA_SOURCE = {"titleFormat", "useValueForTime"}


def unknown(given: Any, known: Any, path: str = "") -> Iterator[str]:
    """Yield the places of what Grafana's model has dropped or changed."""
    if isinstance(given, dict) and isinstance(known, dict):
        for name in given.keys() - OF_THE_DATA_SOURCE:
            yield from unknown(given[name], known.get(name, "nothing"), f"{path}.{name}")
    elif isinstance(given, list) and isinstance(known, list) and len(given) == len(known):
        for place, (one, other) in enumerate(zip(given, known, strict=True)):
            yield from unknown(one, other, f"{path}[{place}]")
    elif given != known:
        yield f"{path}: {given!r} became {known!r}"


@each_board
def test_every_field_is_one_of_grafanas_schema(board: Json) -> None:
    """Its model is generated from the published schema; what it does not know it leaves out."""
    register_default_plugins()
    read = json.loads(JSONEncoder().encode(Dashboard.from_json(board)))
    assert list(unknown(board, read)) == []


@each_board
def test_grafana_can_lay_out_the_panels(board: Json) -> None:
    panels = board["panels"]
    assert isinstance(board["schemaVersion"], int)
    assert len({panel["id"] for panel in panels}) == len(panels) > 10
    assert all(panel["title"] and panel["description"] for panel in panels)
    places = [panel["gridPos"] for panel in panels]
    assert all(one["x"] >= 0 and one["x"] + one["w"] <= 24 for one in places)
    for one, other in combinations(places, 2):
        is_beside = one["x"] + one["w"] <= other["x"] or other["x"] + other["w"] <= one["x"]
        assert is_beside or one["y"] + one["h"] <= other["y"] or other["y"] + other["h"] <= one["y"]


@each_board
def test_the_data_source_and_all_that_is_chosen_are_variables(board: Json) -> None:
    variables = board["templating"]["list"]
    asked = [*board["panels"], *board["annotations"]["list"], *variables[1:]]
    asked += [target for panel in board["panels"] for target in panel["targets"]]
    assert (variables[0]["name"], variables[0]["type"]) == ("datasource", "datasource")
    assert all(one["datasource"] == {"type": "prometheus", "uid": "${datasource}"} for one in asked)
    named = {name for query, _ in queries(board) for name in VARIABLE.findall(query)}
    assert named - {"__rate_interval"} <= {one["name"] for one in variables}


def test_links_lead_from_the_fleet_to_a_cluster_and_from_there_to_a_member() -> None:
    found = set()
    for name, board in BOARDS.items():
        assert board["uid"] == name
        for panel in board["panels"]:
            for link in panel["fieldConfig"]["defaults"].get("links", []):
                [uid] = re.findall(r"^/d/([\w-]+)\?", link["url"])
                handed = re.findall(r"[?&]var-(\w+)=", link["url"])
                assert handed == [one["name"] for one in BOARDS[uid]["templating"]["list"]]
                found.add((name, uid))
    assert found == {("redoubt-fleet", "redoubt-cluster"), ("redoubt-cluster", "redoubt-member")}
