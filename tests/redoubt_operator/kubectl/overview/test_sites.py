"""How the status page, `why`, the cluster lists and the console describe `status.sites`."""

from __future__ import annotations

from typing import Any

import pytest

from redoubt_operator.console.state import ConsoleState
from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.cluster_list import list_page
from redoubt_operator.kubectl.cluster_page import page
from redoubt_operator.kubectl.cluster_snapshot import ClusterSnapshot
from redoubt_operator.kubectl.explanation import explain
from redoubt_operator.kubectl.overview.entry import Entry, Tone
from redoubt_operator.kubectl.overview.sites import sites_entry
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import ClusterMeta, Observation

HEALTHY: Json = {"role": "Standby", "primary": "eu", "epoch": 2, "link": "Up", "lagSeconds": 0}
UNLINKED = {"type": "SitesLinked", "status": "False", "reason": "Unreachable", "message": "No answer."}


def entry_of(**changes: Any) -> Entry:
    found = sites_entry({"sites": HEALTHY | changes})
    assert found is not None
    return found


def manifest(name: str, **status: Any) -> Json:
    return {"metadata": {"namespace": "shop", "name": name}, "status": {"phase": "Running", **status}}


def test_a_healthy_site_takes_one_line() -> None:
    summary = "Standby, read-only. The primary site is eu (site epoch 2). Link up, lag under 1s."
    assert entry_of(shards=[{"shard": 0, "link": "Up"}]) == Entry("Sites", Tone.GOOD, summary)
    assert entry_of(role="Primary").summary.startswith("Primary. This site, eu, accepts writes")


@pytest.mark.parametrize(
    ("changes", "tone", "said"),
    [
        ({"link": "Down"}, Tone.BAD, "Link down"),
        ({"link": "Syncing", "epoch": 0}, Tone.WAITING, "(never linked). Link syncing"),
        ({"lagSeconds": 10}, Tone.GOOD, "lag 10s or more"),
        ({"lagSeconds": 300}, Tone.WAITING, "lag 5m or more"),
        ({"role": "Promoting"}, Tone.BAD, "No site accepts writes"),
        ({"lastResync": {"result": "Refused"}}, Tone.GOOD, "Link up"),
    ],
)
def test_the_tone_follows_the_state(changes: Json, tone: Tone, said: str) -> None:
    found = entry_of(**changes)
    assert (found.tone, said in found.summary) == (tone, True)


@pytest.mark.parametrize("field", HEALTHY)
def test_any_field_can_be_absent(field: str) -> None:
    found = sites_entry({"sites": {field: HEALTHY[field]}})
    assert found is not None
    assert "None" not in found.summary


def test_many_unhealthy_shards_are_counted() -> None:
    shards = [{"shard": index, "link": "Down" if index == 9 else "Syncing"} for index in range(10)]
    texts = [one.text for one in entry_of(shards=shards).details]
    assert (texts[0], texts[-1]) == ("Shard 9: link down.", "7 more shards are not shown.")


@pytest.mark.parametrize("role", ["Standby", "Primary"])
def test_only_a_standby_has_old_data(role: str) -> None:
    shards = [{"shard": 0, "link": "Down", "completeUntil": "2026-01-31T14:05:00Z"}]
    [detail] = entry_of(role=role, shards=shards).details
    assert ("14:05:00Z" in detail.text) == (role == "Standby")


def test_a_hibernated_site_is_no_problem() -> None:
    found = sites_entry({"phase": "Hibernated", "sites": {"link": "Down"}, "conditions": [UNLINKED]})
    assert found is not None
    assert (found.tone, found.details) == (Tone.NEUTRAL, ())


def test_the_page_and_why_report_a_problem_once() -> None:
    sites = HEALTHY | {"link": "Down", "lastPromotion": {"result": "Accepted", "message": "Soon."}}
    cluster = manifest("cache", sites=sites, conditions=[UNLINKED])
    shown = "\n".join(line.plain for line in page(ClusterSnapshot(cluster, {}, {}), None))
    why = "\n".join(line.plain for line in explain(cluster, [], 0.0, None))
    assert shown.count("No answer.") == why.count("No answer.") == 1
    assert "! Sites: Standby" in shown
    assert "Last forced promotion: Accepted. Soon." in shown
    assert "The requested forced promotion is in progress: Soon." in why


def test_the_lists_show_the_site() -> None:
    cell = "Standby of eu, link up, lag under 1s"
    head, first, second = list_page([manifest("a", sites=HEALTHY), manifest("b")], False, None)
    assert head.plain.index("SITE") == first.plain.index(cell)
    assert head.plain.index("MESSAGE") == second.plain.index("Not reconciled")
    assert "Standby of eu  " in list_page([manifest("a", sites=HEALTHY)], False, 60)[1].plain
    state, key = ConsoleState(), Key("shop", "cache")
    seen = Observation(ClusterMeta(*key, "uid", 1), 1, (), (), (), (), (), None, (), (), {})
    state.on_observed(key, seen, {"sites": HEALTHY})
    assert state.fleet()[0]["site"] == cell
    assert [one["title"] for one in state.document(key)["overview"]] == ["Sites"]
