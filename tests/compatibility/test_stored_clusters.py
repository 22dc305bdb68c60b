"""Today's servers and planner continue from the volumes and the status of a release (`write_clusters.py`)."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK, ErrorReply
from redoubt_operator.model.tie_breaker import Entry, Record, State, read_record
from testbed.simulator.world import World
from tests.compatibility.stored_cluster import FILES, START_MS, StoredCluster
from tests.redoubt.harness import Harness

MODES = ("aof", "rdb")
DAY_MS = 24 * 3600 * 1000
FILE = {"shard": 0, "claim": "data-demo-0-0", "pod": "demo-0-0", "file": "diverged-1.rdb"}
REPLICATED = (b"{10}w1;", b"{60}w2;", b"{13}w3;")
DISCARDED = (b"{10}w4;", b"{60}w5;", b"{13}w6;")


def recovered(name: str, start_ms: int = START_MS) -> StoredCluster:
    cluster = StoredCluster(name, World(1, start_ms))
    cluster.start()
    cluster.start_operator()
    cluster.wait_ready()
    return cluster


def test_each_member_knows_its_roster() -> None:
    cluster = StoredCluster("9e8ae098/roster")
    cluster.start()
    rosters = [cluster.fields(pod)["synchronous-members"].split(",") for pod in cluster.kubernetes.pods]
    assert [[node_id[:6] for node_id in roster] for roster in rosters] == [
        ["206c27", "23f226"],
        ["206c27", "23f226"],
        ["086de2", "206c27", "23f226"],
    ]


def test_a_replica_that_the_roster_has_dropped_is_not_promoted() -> None:
    cluster = StoredCluster("9e8ae098/roster")
    cluster.start("demo-0-1", "demo-0-2")
    refusal = cluster.ask("demo-0-2", "REDOUBT", "ROLE", "MASTER", 1, 2, "FORCE-NEWEST")
    assert isinstance(refusal, ErrorReply) and refusal.text.startswith(b"UNPROVEN"), refusal
    assert b"23f226c85f8eb030447aeef8184fbff64154539e" in refusal.text, "The refusal names the newest copy."


def test_a_synchronous_shard_proves_after_a_power_failure_that_no_write_is_lost() -> None:
    cluster = recovered("9e8ae098/roster")
    [master] = [pod for pod in cluster.kubernetes.pods if cluster.fields(pod)["role"] == "master"]
    assert cluster.fields(master)["synchronous-state"] == "active"
    assert [cluster.ask(master, "GET", key) for key in ("early", "late")] == [b"1", b"2"]
    assert cluster.condition("DataLost") == ("False", "NoLoss")


@pytest.mark.parametrize("mode", MODES)
def test_a_standby_keeps_its_site_epoch_and_refuses_writes_without_directives(mode: str) -> None:
    eu = StoredCluster(f"8f9ceaa5/sites-{mode}/eu")
    eu.start()
    fields = eu.fields("demo-0-0")
    names = ("name", "role", "primary", "epoch", "has-data")
    assert [fields[f"site-{name}"] for name in names] == ["eu", "standby", "us", "2", "1"]
    assert eu.ask("demo-0-0", "SET", "from-eu", "3").text.startswith(b"READONLY")
    assert [eu.ask("demo-0-0", "GET", key) for key in ("from-eu", "from-us")] == [b"1", b"2"]


@pytest.mark.parametrize("mode", MODES)
def test_a_standby_continues_with_a_partial_sync(mode: str) -> None:
    eu = StoredCluster(f"8f9ceaa5/sites-{mode}/eu")
    us = StoredCluster(f"8f9ceaa5/sites-{mode}/us", eu.world)
    for site in (eu, us):
        site.start()
        site.start_operator()
    eu.wait(lambda: eu.fields("demo-0-0")["site-link"] == "up")
    assert us.ask("demo-0-0", "SET", "new", "3") == OK
    eu.wait(lambda: eu.ask("demo-0-0", "GET", "new") == b"3")
    assert eu.fields("demo-0-0")["site-full-syncs"] == "0"


@pytest.mark.parametrize(("name", "role"), [("eu", "Standby"), ("us", "Primary")])
def test_the_status_supplies_the_site_epoch_while_no_server_runs(name: str, role: str) -> None:
    site = StoredCluster(f"8f9ceaa5/sites-aof/{name}")
    site.start_operator()
    site.wait(lambda: site.condition("Ready")[0] == "False")
    assert [site.status["sites"][field] for field in ("role", "primary", "epoch")] == [role, "us", 2]


@pytest.mark.parametrize(
    ("mode", "streams"),
    [
        ("aof", "95fe6dcea23e@93,f5c250f35713@186,6ca1b544560e@279,ca610e6334eb@386"),
        ("rdb", "95fe6dcea23e@57,fbff1cfb45ca@150,fb1a350590e3@243,86ca878d467f@336"),
    ],
    ids=MODES,
)
def test_a_history_proves_that_an_outdated_replica_has_no_writes_of_its_own(mode: str, streams: str) -> None:
    cluster = recovered(f"f43a8b27/history-{mode}")
    fields = cluster.fields("demo-0-2")
    assert (fields["keys"], fields["diverged-files"]) == ("4", "")
    assert fields["history"].startswith(streams)
    assert cluster.condition("DataLost") == ("False", "NoLoss")


@pytest.mark.parametrize(
    ("name", "row", "data_lost"),
    [
        ("f43a8b27/kept-file", FILE, "True"),
        ("f43a8b27/kept-volume", {"shard": 0, "claim": "data-demo-0-0"}, "True"),
        ("aeb1d7ae/kept-recent", {**FILE, "writes": "Recent"}, "True"),
        ("aeb1d7ae/kept-in-flight", {**FILE, "writes": "InFlight"}, "False"),
    ],
)
def test_a_kept_copy_is_still_reported_with_its_kind(name: str, row: dict, data_lost: str) -> None:
    cluster = recovered(name)
    [kept] = cluster.status["keptCopies"]
    assert {field: value for field, value in kept.items() if field != "since"} == row
    assert cluster.condition("DataLost")[0] == data_lost
    assert cluster.condition("CopiesKept") == (("True", "Unresolved") if data_lost == "True" else None)
    assert "data-demo-0-0" in cluster.kubernetes.volumes
    assert not {"CopyKept", "InFlightWritesSaved"} & {one.reason for one in cluster.kubernetes.events}


@pytest.mark.parametrize(
    ("name", "expires"),
    [("aeb1d7ae/kept-in-flight", True), ("aeb1d7ae/kept-recent", False), ("f43a8b27/kept-file", False)],
)
def test_only_an_in_flight_file_expires_after_a_day(name: str, expires: bool) -> None:
    cluster = recovered(name, START_MS + DAY_MS)
    cluster.world.run(2_000)
    assert ("/data/diverged-1.rdb" not in cluster.kubernetes.pods["demo-0-0"].disk) == expires


@pytest.mark.parametrize(
    ("name", "keys"),
    [
        ("f43a8b27/kept-file", [*REPLICATED, *DISCARDED]),
        ("aeb1d7ae/kept-recent", [*REPLICATED, *DISCARDED]),
        ("aeb1d7ae/kept-in-flight", [*REPLICATED, b"unanswered"]),
    ],
)
def test_a_diverged_file_has_the_discarded_writes(name: str, keys: list[bytes]) -> None:
    snapshot = (FILES / name / "data-demo-0-0" / "diverged-1.rdb").read_bytes()
    assert sorted(Harness(files={"/data/dump.rdb": snapshot}).connect().ask("KEYS", "*")) == sorted(keys)


def test_a_fenced_master_stays_excluded_until_its_successor_returns() -> None:
    cluster = StoredCluster("aeb1d7ae/tie-breaker")
    fenced = Entry("206c27ffbcadbcb60d253c307e617ac5ef6120f8", "demo-0-0", "uid-1", "a", State.FENCED, 1)
    successor = Entry("cc8fcb6da2e126fea2866043431ca719cd7c3bca", "demo-0-1", "uid-2", "demo-0-1")
    assert read_record(cluster.status) == Record(4, (fenced, successor))
    cluster.start("demo-0-0")
    cluster.start_operator()
    cluster.world.run(5_000)
    assert cluster.ask("demo-0-0", "SET", "late", "outdated") != OK
    cluster.start("demo-0-1")
    cluster.wait_ready()
    cluster.wait(lambda: [one.state for one in read_record(cluster.status).entries] == [State.ARMED] * 2)
    assert cluster.fields("demo-0-0")["role"] == "replica"
    assert [cluster.ask("demo-0-1", "GET", key) for key in ("early", "late")] == [b"1", b"2"]
    assert "MembersReadmitted" in [one.reason for one in cluster.kubernetes.events]
