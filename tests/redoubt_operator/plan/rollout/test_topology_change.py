"""One Redis with replicas: what is made for it, where its Services lead, and that it stays what it is."""

from __future__ import annotations

from typing import Any

import pytest

from redoubt_operator.model.actions import ApplyObject, CreatePod, ForceFailover, Handover, SetConfig
from redoubt_operator.model.observation import ConfigRefusal
from redoubt_operator.model.sample import Sample
from redoubt_operator.plan.network.unique_selectors import without_tags
from redoubt_operator.plan.rollout.topology_change import next_topology_step
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from redoubt_operator.resource.topology import ONE_SHARD
from tests.marks import SLOW_MODULE
from tests.redoubt_operator.views import kinds
from tests.redoubt_operator.world import SMALL, START_S, World, running

pytestmark = SLOW_MODULE

REPLICATED = {"topology": "Replicated"}
SENTINEL = {"sentinel-port": "26379", "sentinel-master-name": "demo"}


def leads_to(world: World, service: str) -> dict[str, str]:
    """The labels by which a Service selects, without the cluster's."""
    selector = without_tags(world.objects["Service", service]["spec"]["selector"])
    return {
        name.removeprefix("redoubt.dev/"): value for name, value in selector.items() if "cluster" not in name
    }


def member(serial: int) -> dict[str, str]:
    return {"shard": "0", "serial": str(serial)}


def services(world: World) -> list[str]:
    return [name for kind, name in sorted(world.objects) if kind == "Service"]


def redis_conf(world: World) -> list[str]:
    return world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"].splitlines()


def test_a_replicated_cluster_is_one_shard_that_speaks_as_a_single_redis() -> None:
    world = running(REPLICATED)
    assert sorted(world.hosts) == ["demo-0-0", "demo-0-1"]
    assert {"cluster-enabled yes", "cluster-protocol no", "sentinel-port 26379"} <= set(redis_conf(world))
    assert "sentinel-master-name demo" in redis_conf(world)
    assert world.status["topology"] == "Replicated"


@pytest.mark.parametrize(
    ("spec", "names"),
    [
        ({}, ["demo", "demo-members"]),
        ({"shards": 1}, ["demo", "demo-members", "demo-primary"]),
        (REPLICATED, ["demo", "demo-members", "demo-primary", "demo-replicas"]),
    ],
)
def test_each_topology_has_its_services(spec: dict[str, Any], names: list[str]) -> None:
    world = running(spec)
    assert services(world) == names
    ports = [one["name"] for one in world.objects["Service", "demo"]["spec"]["ports"]]
    assert ports == (["redis"] if len(names) == 2 else ["redis", "sentinel"])
    [pod, *_] = [one.manifest for one in world.log if isinstance(one, CreatePod)]
    has_port = "sentinel" in [one["name"] for one in pod["spec"]["containers"][0]["ports"]]
    assert has_port is ("sentinel" in ports)


def test_the_client_service_selects_all_members_in_topology_cluster() -> None:
    assert leads_to(running({"shards": 1}), "demo") == {}


def test_the_services_go_to_the_successor_together_with_the_handover() -> None:
    world = running(REPLICATED)
    assert leads_to(world, "demo") == leads_to(world, "demo-primary") == member(0)
    assert leads_to(world, "demo-replicas") == {"role": "replica"}
    world.annotate(switchover="0")
    world.reconcile()
    wanted = world.reconcile()
    assert len(kinds(wanted, Handover)) == 1
    turned = [one.manifest["metadata"]["name"] for one in kinds(wanted, ApplyObject)]
    assert turned == ["demo"], "kube-proxy follows the first change at once, and others a second later"
    turned = [one.manifest["metadata"]["name"] for one in kinds(world.reconcile(), ApplyObject)]
    assert "demo-primary" in turned
    assert leads_to(world, "demo") == leads_to(world, "demo-primary") == member(1)


def test_a_service_that_cannot_be_turned_keeps_no_other_one_from_it() -> None:
    world = running(REPLICATED)
    world.api_refuses["Service"] = "denied by a webhook"
    world.annotate(switchover="0")
    turned: list[str] = []
    for _ in range(4):
        turned += [one.manifest["metadata"]["name"] for one in kinds(world.reconcile(), ApplyObject)]
    assert {"demo", "demo-primary"} <= set(turned)


def test_a_service_turns_back_when_the_handover_did_not_succeed() -> None:
    world = running(REPLICATED)
    world.objects["Service", "demo"] = {
        **world.objects["Service", "demo"],
        "spec": {**world.objects["Service", "demo"]["spec"], "selector": {"redoubt.dev/serial": "1"}},
    }
    world.reconcile()
    assert leads_to(world, "demo") == member(0)


def test_a_pause_stops_everything_but_the_services_of_the_master() -> None:
    world = running(REPLICATED)
    world.annotate(paused="true")
    del world.objects["Service", "demo-replicas"]
    assert kinds(world.reconcile(), ApplyObject) == []
    world.delete("demo-0-0")
    for _ in range(6):
        world.step()
        world.reconcile()
    assert leads_to(world, "demo") == leads_to(world, "demo-primary") == member(1)
    assert "demo-replicas" not in services(world) and "demo-0-0" not in world.hosts


def test_the_services_go_to_the_successor_of_a_killed_master() -> None:
    world = running(REPLICATED)
    world.kill("demo-0-0", down_for=3)
    while leads_to(world, "demo") == member(0):
        world.reconcile()
        world.step()
        assert world.now_s < START_S + 60
    assert leads_to(world, "demo") == member(1)
    world.reconcile()
    assert world.master(0).pod.name == "demo-0-1"
    world.converge()
    assert leads_to(world, "demo") == member(1)


def test_no_service_leads_to_a_candidate_that_may_lose_to_its_sibling() -> None:
    world = running(REPLICATED | {"replicasPerShard": 2}, elects=False)
    world.kill("demo-0-0", down_for=5)
    assert len(kinds(world.reconcile(), ForceFailover)) == 1
    assert leads_to(world, "demo") == leads_to(world, "demo-primary") == member(0)
    world.converge()
    assert leads_to(world, "demo") == leads_to(world, "demo-primary") == member(1)


def test_the_primary_service_keeps_its_selector_while_no_master_serves() -> None:
    world = running(REPLICATED)
    world.annotate(switchover="0")
    for _ in range(4):
        world.reconcile()
        world.step()
    for host in world.hosts.values():
        host.is_silent = True
    world.reconcile()
    assert leads_to(world, "demo-primary") == member(1)


def test_the_service_of_the_only_master_stays_when_shards_are_added() -> None:
    world = running({"shards": 1})
    world.edit(shards=2)
    world.converge(rounds=200)
    assert services(world) == ["demo", "demo-members", "demo-primary"]
    assert leads_to(world, "demo-primary") == member(0)
    assert [one["name"] for one in world.objects["Service", "demo"]["spec"]["ports"]] == ["redis"]


def test_a_foreign_primary_service_is_only_a_note_in_topology_cluster() -> None:
    world = World({**SMALL, "shards": 1})
    world.take_name("Service", "demo-primary")
    world.converge()
    told = (
        "Service demo-primary belongs to Deployment web, so the cluster has no Service "
        "that selects only the master."
    )
    assert (world.status["notes"], world.status["blockers"]) == ([told], [])
    replicated = World({**SMALL, **REPLICATED})
    replicated.take_name("Service", "demo-primary")
    replicated.converge()
    assert [one["reason"] for one in replicated.status["blockers"]] == ["NameTaken"]


# --- Sentinel's protocol in topology Cluster --------------------------------------------------------------


def told_sentinel(world: World) -> list[SetConfig]:
    return [
        one for one in world.log if isinstance(one, SetConfig) and one.directives[0][0] == "sentinel-port"
    ]


def test_a_single_shard_enables_its_sentinel_port_at_runtime() -> None:
    world = running({"shards": 1})
    assert not any(line.startswith("sentinel") for line in redis_conf(world)), (
        "an older server could not start"
    )
    for host in world.hosts.values():
        assert SENTINEL.items() <= host.server.config.items()
    assert len(told_sentinel(world)) == 2
    world.edit(shards=2)
    world.converge(rounds=200)
    assert {host.server.config["sentinel-port"] or "0" for host in world.hosts.values()} == {"0"}


def test_a_server_that_does_not_know_sentinels_or_refuses_is_left_alone() -> None:
    for spec in ({"shards": 1}, REPLICATED):
        world = World({**SMALL, **spec})
        world.unknown_directives |= SENTINEL.keys()
        world.converge()
        assert told_sentinel(world) == []
        assert not any(line.startswith("sentinel") for line in redis_conf(world))
    world = running({"shards": 1, "replicasPerShard": 0})
    [host] = world.hosts.values()
    host.server.config["sentinel-port"] = "0"
    pairs = (("sentinel-port", "26379"),)
    world.refusals.append(ConfigRefusal(host.pod.uid, pairs, "ERR address in use"))
    assert kinds(world.reconcile(), SetConfig) == []


# --- what is refused --------------------------------------------------------------------------------------


def test_a_replicated_cluster_of_several_shards_is_refused() -> None:
    assert read_spec({**REPLICATED, "shards": 3}) == InvalidSpec((f"spec.shards: {ONE_SHARD}",))


# --- from one topology to the other ---------------------------------------------------------------------


def scraped(world: World, keys_outside_db0: int = 0) -> None:
    """Every member has been scraped, and has so many keys beyond database 0."""
    for host in world.hosts.values():
        assert host.server is not None
        host.server.sample = Sample(world.now_s, 1, 0, keys=100, keys_outside_db0=keys_outside_db0)


def protocols(world: World) -> set[str]:
    return {host.server.config["cluster-protocol"] for host in world.hosts.values() if host.server}


def keys(world: World) -> int:
    return sum(world.master(shard).disk.keys for shard in range(world.status["currentShards"]))


@pytest.mark.parametrize("replicas", [0, 1, 2])
def test_a_cluster_becomes_one_redis_member_by_member(replicas: int) -> None:
    world = running({"shards": 1, "replicasPerShard": replicas, "storage": {"size": "1Gi"}})
    written = keys(world)
    world.edit(topology="Replicated")
    world.converge(rounds=200)
    assert (world.status["topology"], world.status["blockers"], keys(world)) == ("Replicated", [], written)
    assert protocols(world) == {"no"}
    assert len(world.hosts) == replicas + 1
    [master] = [one for one in world.hosts.values() if one.server.is_serving]
    assert leads_to(world, "demo") == member(master.pod.serial)
    assert len(master.server.voters) == (3 if replicas == 2 else 0)


@pytest.mark.parametrize("replicas", [0, 1, 2])
@pytest.mark.parametrize("shards", [1, 3])
def test_replicated_changes_to_cluster_and_then_scales_out(replicas: int, shards: int) -> None:
    world = running({**REPLICATED, "replicasPerShard": replicas})
    scraped(world)
    written = keys(world)
    world.edit(topology="Cluster", shards=shards)
    world.converge(rounds=400)
    assert (world.status["topology"], world.status["currentShards"]) == ("Cluster", shards)
    assert (world.status["blockers"], keys(world), protocols(world)) == ([], written, {"yes"})
    assert all(not host.server.voters for host in world.hosts.values())
    assert leads_to(world, "demo") == {}


def test_several_shards_become_one_before_they_become_one_redis() -> None:
    world = running({"shards": 3})
    written = keys(world)
    world.edit(topology="Replicated", shards=1)
    world.reconcile()
    assert (world.status["topology"], protocols(world)) == ("Cluster", {"yes"})
    blocker = next_topology_step(world.spec, world.observe(), ()).blocker
    assert (blocker.reason, "still has 3 shards" in blocker.evidence) == ("TopologyWaits", True)
    world.converge(rounds=400)
    assert (world.status["topology"], protocols(world), keys(world)) == ("Replicated", {"no"}, written)


def test_keys_outside_database_0_block_the_change_to_topology_cluster() -> None:
    world = running({**REPLICATED, "replicasPerShard": 2})
    scraped(world, keys_outside_db0=7)
    world.edit(topology="Cluster", shards=3)
    world.converge()
    assert (world.status["topology"], protocols(world), len(world.hosts)) == ("Replicated", {"no"}, 3)
    [blocker] = world.status["blockers"]
    assert (blocker["reason"], "other databases hold 7 keys" in blocker["evidence"]) == (
        "DatabasesInUse",
        True,
    )
    assert world.condition("Stalled") == "True"
    assert len(world.master(0).server.voters) == 3, "who elects the master stays as it is"
    scraped(world)
    world.converge(rounds=400)
    assert (world.status["topology"], world.status["currentShards"]) == ("Cluster", 3)


def test_a_topology_change_can_be_reverted_halfway() -> None:
    world = running({**REPLICATED, "replicasPerShard": 2})
    scraped(world)
    written = keys(world)
    world.edit(topology="Cluster", shards=3)
    while protocols(world) != {"yes", "no"}:
        world.reconcile()
        world.step()
    world.edit(topology="Replicated", shards=1)
    world.converge(rounds=400)
    assert (world.status["topology"], protocols(world), keys(world)) == ("Replicated", {"no"}, written)
    assert len(world.master(0).server.voters) == 3


def test_a_key_that_comes_to_another_database_meanwhile_turns_the_change_back() -> None:
    world = running({**REPLICATED, "replicasPerShard": 1})
    scraped(world)
    world.edit(topology="Cluster", shards=3)
    while protocols(world) != {"yes", "no"}:
        world.reconcile()
        world.step()
    assert world.status["topology"] == "Cluster"
    scraped(world, keys_outside_db0=1)
    world.converge(rounds=200)
    assert (world.status["topology"], protocols(world)) == ("Replicated", {"no"})
    assert [one["reason"] for one in world.status["blockers"]] == ["DatabasesInUse"]


@pytest.mark.parametrize("prefix", [0, 1, 2])
@pytest.mark.parametrize(("before", "after"), [("Cluster", "Replicated"), ("Replicated", "Cluster")])
def test_a_topology_change_converges_despite_operator_crashes(prefix: int, before: str, after: str) -> None:
    world = running({"topology": before, "shards": 1, "replicasPerShard": 2})
    scraped(world)
    written = keys(world)
    world.edit(topology=after)
    for turn in range(300):
        world.reconcile(prefix if turn % 2 else None, loses_status=turn % 3 == 0)
        world.step()
        assert len([one for one in world.hosts.values() if one.server and one.server.is_serving]) <= 1
    world.converge()
    assert (world.status["topology"], keys(world), len(protocols(world))) == (after, written, 1)


def test_a_cluster_from_before_there_were_topologies_is_a_cluster() -> None:
    world = running({"shards": 2})
    world.status = {name: value for name, value in world.status.items() if name != "topology"}
    world.edit(topology="Replicated", shards=1)
    world.reconcile()
    assert world.status["topology"] == "Cluster"


def test_the_volumes_of_several_shards_are_not_taken_for_one_redis() -> None:
    world = running({"shards": 2, "storage": {"size": "1Gi"}})
    written = keys(world)
    world.hosts.clear()
    world.objects.clear()
    world.status = {}
    world.edit(topology="Replicated", shards=1)
    world.reconcile()
    assert world.status["topology"] == "Cluster"
    world.converge(rounds=400)
    assert (world.status["topology"], keys(world)) == ("Replicated", written)
