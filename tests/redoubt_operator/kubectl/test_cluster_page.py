"""The page of `kubectl redoubt status CLUSTER`, drawn from literals."""

from __future__ import annotations

import io
from typing import Any

import pytest
from rich.console import Console

from redoubt_operator.kubectl.cluster_page import failover_line, page, problems
from redoubt_operator.kubectl.cluster_snapshot import ClusterSnapshot, read_snapshot
from redoubt_operator.kubectl.terminal import open_console, print_lines, width_of
from redoubt_operator.observe.samples import EVICTED, HITS, KEYS, LIMIT, MISSES, USED
from tests.redoubt_operator.fake_api import FakeApi, run, serve

MIB = 1024 * 1024


def manifest(**status: Any) -> dict[str, Any]:
    rows = [
        {
            "shard": 0,
            "slots": "0-16383",
            "master": "cache-0-1",
            "state": "Serving",
            "members": [
                {"pod": "cache-0-0", "role": "replica", "state": "InSync", "node": "node-1", "restarts": 2},
                {
                    "pod": "cache-0-1",
                    "role": "master",
                    "state": "Serving",
                    "node": "node-2",
                    "restarts": 0,
                    "memoryUsed": "40Mi",
                    "memory": 40,
                    "keys": 7,
                    "hitRate": 90,
                    "evictedPerSecond": 3,
                },
            ],
        }
    ]
    return {
        "metadata": {"namespace": "shop", "name": "cache", "generation": 2},
        "status": {
            "observedGeneration": 2,
            "phase": "Running",
            "message": "all 16384 slots are served",
            "slots": 16384,
            "members": "1/1",
            "shards": rows,
            **status,
        },
    }


def draw(screen: ClusterSnapshot, console: Console) -> None:
    print_lines(console, page(screen, width_of(console)))


def lines(screen: ClusterSnapshot) -> list[str]:
    output = io.StringIO()
    draw(screen, Console(file=output, width=200))
    return [line.rstrip() for line in output.getvalue().splitlines()]


def words(line: str) -> list[str]:
    return line.split()


def test_piped_output_ignores_the_terminal_width(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture
) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    draw(ClusterSnapshot(manifest(), {}, {}), open_console())
    shown = capsys.readouterr().out.splitlines()
    assert shown[0] == "cache (namespace shop)   Running   16384 slots, 1/1 masters/replicas"
    assert words(shown[3])[:6] == ["0", "0-16383", "cache-0-1", "master", "Serving", "node-2"]


LIVE = {USED: 50.0 * MIB, LIMIT: 100.0 * MIB, KEYS: 1000.0, HITS: 30.0, MISSES: 10.0, EVICTED: 5.0}


def test_replicas_are_listed_under_their_master_with_node_zone_and_metrics() -> None:
    shown = lines(
        ClusterSnapshot(manifest(), {"cache-0-0": LIVE, "cache-0-1": LIVE}, {"node-1": "a", "node-2": "b"})
    )
    assert shown[0] == "cache (namespace shop)   Running   16384 slots, 1/1 masters/replicas"
    assert shown[1] == "all 16384 slots are served"
    figures = ["50Mi/100Mi", "50%", "1000", "75%", "5"]
    assert words(shown[3]) == ["0", "0-16383", "cache-0-1", "master", "Serving", "node-2", "b", *figures, "0"]
    assert words(shown[4]) == ["└", "cache-0-0", "replica", "InSync", "node-1", "a", *figures, "2"]
    assert len(shown) == 5


def on_terminal(screen: ClusterSnapshot, width: int, **environment: str) -> str:
    """What a terminal of this width gets, with its colours."""
    output = io.StringIO()
    given = {"TERM": "xterm-256color", **environment}
    draw(screen, Console(file=output, force_terminal=True, width=width, height=24, _environ=given))
    return output.getvalue()


def test_the_table_fits_80_columns_and_lists_the_hidden_columns() -> None:
    screen = ClusterSnapshot(
        manifest(), {"cache-0-0": LIVE, "cache-0-1": LIVE}, {"node-1": "a", "node-2": "b"}
    )
    shown = on_terminal(screen, 80, NO_COLOR="1", TERM="dumb").splitlines()
    assert words(shown[2]) == ["SHARD", "SLOTS", "POD", "STATE", "NODE", "MEM%", "KEYS", "HITS", "RESTARTS"]
    assert words(shown[4]) == ["└", "cache-0-0", "InSync", "node-1", "50%", "1000", "75%", "2"]
    assert shown[5:] == ["Hidden at 80 columns: ROLE, ZONE, EVICTED, MEMORY"]
    assert max(map(len, shown)) <= 80


def test_a_terminal_that_is_wide_enough_gets_every_column() -> None:
    screen = ClusterSnapshot(
        manifest(), {"cache-0-0": LIVE, "cache-0-1": LIVE}, {"node-1": "a", "node-2": "b"}
    )
    assert on_terminal(screen, 120, TERM="dumb").splitlines() == lines(screen)


def test_colours_are_for_terminals_and_no_color_turns_them_off() -> None:
    screen = ClusterSnapshot(manifest(phase="Degraded"), {}, {})
    yellow = "33m"
    assert yellow in on_terminal(screen, 80)
    assert yellow not in on_terminal(screen, 80, NO_COLOR="1")
    assert "\x1b" not in "".join(lines(screen))


def test_a_failed_scrape_falls_back_to_the_status_with_a_note() -> None:
    shown = lines(ClusterSnapshot(manifest(), {"cache-0-0": LIVE, "cache-0-1": {}}, {}))
    assert words(shown[3])[-6:] == ["40Mi", "40%", "7", "90%", "3/s", "0"]
    assert shown[-1] == "Could not scrape 1 of 2 Pods. Their metrics come from the status."


def test_problems_list_blockers_with_hints_and_failed_conditions() -> None:
    status = manifest()["status"] | {
        "blockers": [
            {
                "shard": 1,
                "reason": "PodCannotStart",
                "evidence": "pod cache-1-0 ImagePullBackOff",
                "hint": "fix it",
            }
        ],
        "conditions": [
            {"type": "Ready", "status": "False", "message": "slots are not served"},
            {"type": "Evicting", "status": "False", "message": "no evictions"},
            {"type": "SomethingNew", "status": "True", "message": "of a newer operator"},
        ],
    }
    assert problems(status) == [
        "! shard 1: PodCannotStart: pod cache-1-0 ImagePullBackOff",
        "  fix it",
        "! Ready is False: slots are not served",
    ]


def test_the_last_failover_is_shown_with_its_duration() -> None:
    status = {
        "lastFailover": {
            "shard": 2,
            "from": "cache-2-0",
            "to": "cache-2-1",
            "at": "2026-01-01T00:00:00Z",
            "unavailableSeconds": "0.12",
        }
    }
    assert failover_line(status) == (
        "Last failover: shard 2 from cache-2-0 to cache-2-1 at 2026-01-01T00:00:00Z, 0.12 s without a master"
    )
    assert failover_line({}) == ""


def test_an_unreconciled_spec_is_noted() -> None:
    shown = lines(ClusterSnapshot(manifest(observedGeneration=1), {"cache-0-0": LIVE, "cache-0-1": LIVE}, {}))
    assert shown[-1] == "The operator has not reconciled the latest spec yet."


def test_resource_without_status_is_drawn() -> None:
    bare = {"metadata": {"namespace": "shop", "name": "cache", "generation": 1}}
    assert lines(ClusterSnapshot(bare, {}, {}))[1] == "Not reconciled yet"


@pytest.mark.parametrize(
    ("mode", "asked"), [("Allowed", "cache-0-0:9121"), ("Required", "https:cache-0-0:9121")]
)
def test_tls_only_pods_are_scraped_over_https(mode: str, asked: str) -> None:
    async def scenario() -> None:
        api = FakeApi()
        made = manifest(conditions=[{"type": "TLSApplied", "status": "True", "reason": mode, "message": ""}])
        api.put("/apis/redoubt.dev/v1alpha1/namespaces/default/redoubtclusters/cache", made)
        async with serve(api) as kube:
            screen = await read_snapshot(kube, "default", "cache")
        assert screen.manifest["metadata"]["name"] == "cache"
        assert any(path.endswith(f"/pods/{asked}/proxy/metrics") for _, path, _ in api.requests)

    run(scenario())


def test_a_cluster_that_hibernates_has_no_problems() -> None:
    conditions = [
        {"type": "Ready", "status": "False", "message": "no pod runs"},
        {"type": "SlotsCovered", "status": "False", "message": "0 of 16384 slots are served"},
    ]
    asleep = {
        "phase": "Hibernated",
        "message": "no pod runs",
        "conditions": conditions,
        "slots": 0,
        "shards": [],
    }
    shown = lines(ClusterSnapshot(manifest(**asleep, topology="Replicated"), {}, {}))
    assert shown[:2] == [
        "cache (namespace shop)   Hibernated   Replicated topology, 1/1 masters/replicas",
        "no pod runs",
    ]
    assert not any(line.startswith("!") for line in shown)


@pytest.mark.parametrize("message", ["A rebalance waits.", "A replica is syncing."])
def test_waiting_work_is_shown_once(message: str) -> None:
    cluster = manifest(message=message, maintenance={"message": "A rebalance waits."})
    assert lines(ClusterSnapshot(cluster, {}, {})).count("A rebalance waits.") == 1


def test_the_master_of_a_shard_that_is_down_is_not_shown_as_serving() -> None:
    cluster = manifest()
    [shard] = cluster["status"]["shards"]
    shard["state"], shard["members"][0]["state"] = "ClusterDown", "Busy"
    shown = lines(ClusterSnapshot(cluster, {}, {}))
    assert words(shown[3])[2:5] == ["cache-0-1", "master", "ClusterDown"]
    assert words(shown[4])[1:4] == ["cache-0-0", "replica", "Busy"]


def test_an_index_rebuild_has_one_line_and_marks_its_member() -> None:
    cluster = manifest(conditions=[{"type": "SearchReady", "status": "False", "message": "Pod cache-0-0"}])
    cluster["status"]["shards"][0]["members"][0]["indexedPercent"] = 0
    shown = lines(ClusterSnapshot(cluster, {}, {}))
    assert shown[2] == "Search indexes: Rebuilding: cache-0-0 at 0%."
    assert shown[3].startswith("SHARD")
    assert "InSync, indexing 0%" in shown[5]


def test_a_stopped_archive_is_marked_once_and_wraps_between_words() -> None:
    stopped = {"type": "Archived", "status": "False", "reason": "StoreFull", "message": "The store is full."}
    ranges = [{"from": "2024-01-01T00:00:00Z", "until": "2024-01-08T00:00:00Z"}]
    screen = ClusterSnapshot(manifest(conditions=[stopped], recoverable={"ranges": ranges}), {}, {})
    shown = [line.plain for line in page(screen, 60)]
    assert shown[2] == "! Archive: Recoverable from 2024-01-01T00:00:00Z to"
    assert shown[3].startswith("    2024-01-08T00:00:00Z (")
    assert shown[4] == "  Not archiving: StoreFull: The store is full."
