"""Members come and go on purpose: replicas, rolls, cordoned nodes, directives, budgets, volumes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model import names
from redoubt_operator.model.actions import (
    ApplyObject,
    AssignReplica,
    CreateClaim,
    CreatePod,
    DeleteClaim,
    DeletePod,
    Handover,
    LabelPod,
    Meet,
    PatchClaim,
    SetConfig,
)
from redoubt_operator.model.observation import Container, ContainerState, Phase, Role
from redoubt_operator.plan.manifests import pods
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource.maxmemory import maxmemory_for
from testbed.data_plane.state import Line
from tests.redoubt_operator.views import kinds, look
from tests.redoubt_operator.world import SMALL, World, running

VOLUME = {"storage": {"size": "1Gi"}}


def test_more_replicas_are_created_with_the_next_free_serials():
    world = running()
    world.edit(replicasPerShard=2)
    created = [one.manifest["metadata"]["name"] for one in kinds(look(world), CreatePod)]
    assert created == ["demo-0-2", "demo-1-2", "demo-2-2"]
    world.converge()
    assert world.status["members"] == "3/6"


def test_fewer_replicas_are_removed_from_the_highest_serial_that_is_not_master():
    world = running({"replicasPerShard": 2, "shards": 1})
    world.kill("demo-0-0")
    world.converge()
    assert world.master(0).pod.name == "demo-0-1"
    world.edit(replicasPerShard=1)
    assert [one.pod for one in kinds(look(world), DeletePod)] == ["demo-0-2"]
    world.converge()
    assert sorted(world.hosts) == ["demo-0-0", "demo-0-1"]


def test_a_member_out_of_sync_goes_before_the_last_synced_one():
    world = running({"replicasPerShard": 2, "shards": 1})
    world.edit(replicasPerShard=1)
    world.hosts["demo-0-1"].server.synced = False
    assert [one.pod for one in kinds(look(world), DeletePod)] == ["demo-0-1"]


def test_nothing_is_removed_while_no_replica_that_stays_is_in_sync():
    world = running({"replicasPerShard": 2, "shards": 1})
    world.edit(replicasPerShard=1)
    for name in ("demo-0-1", "demo-0-2"):
        world.hosts[name].server.synced = False
    assert kinds(look(world), DeletePod) == []


def test_nothing_is_removed_while_a_member_is_not_seen():
    world = running({"replicasPerShard": 2, "shards": 1})
    world.edit(replicasPerShard=1)
    world.hosts["demo-0-1"].is_silent = True
    assert kinds(look(world), DeletePod) == []


def test_the_volume_of_a_removed_member_is_deleted_when_the_others_are_in_sync():
    world = running({"replicasPerShard": 1, "shards": 1, **VOLUME})
    world.edit(replicasPerShard=0)
    world.converge()
    assert [one.claim for one in world.log if isinstance(one, DeleteClaim)] == ["data-demo-0-1"]
    assert sorted(world.volumes) == ["data-demo-0-0"]


def test_a_pod_that_returns_to_its_volume_takes_its_serial():
    world = running(VOLUME)
    world.delete("demo-1-1")
    assert kinds(look(world), CreatePod) == []
    world.step()
    wanted = look(world)
    assert [one.manifest["metadata"]["name"] for one in kinds(wanted, CreatePod)] == ["demo-1-1"]
    assert kinds(wanted, CreateClaim) == []


def test_a_volume_is_reused_although_its_pod_name_is_taken():
    world = running(VOLUME)
    world.delete("demo-1-1", is_forced=True)
    world.take_name("Pod", "demo-1-1")
    world.foreign_met.add(("Pod", "demo-1-1"))
    [pod] = [one.manifest for one in kinds(look(world), CreatePod)]
    assert pod["metadata"]["name"] == "demo-1-2"
    assert pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] == "data-demo-1-1"


def test_a_pod_that_terminates_for_too_long_is_not_waited_for():
    world = running(VOLUME)
    world.delete("demo-1-1")
    world.now_s += 61
    created = [one.manifest["metadata"]["name"] for one in kinds(look(world), CreatePod)]
    assert created == ["demo-1-2"]


def test_a_serial_is_not_used_again_while_its_pod_exists():
    world = running()
    world.delete("demo-1-1")
    created = [one.manifest["metadata"]["name"] for one in kinds(look(world), CreatePod)]
    assert created == ["demo-1-2"]


def test_a_rolling_update_replaces_the_replica_before_the_switchover():
    world = running({"shards": 1})
    world.log.clear()
    world.edit(image="redoubt-server:next")
    world.converge()
    steps = [action for action in world.log if isinstance(action, DeletePod | Handover)]
    assert [(type(one).__name__, getattr(one, "pod", "")) for one in steps] == [
        ("DeletePod", "demo-0-1"),
        ("Handover", ""),
        ("DeletePod", "demo-0-0"),
    ]
    assert world.master(0).server.keys == 100


def test_the_first_pod_of_a_revision_goes_alone():
    world = running({"update": {"surge": False}})
    world.edit(image="redoubt-server:next")
    assert [one.pod for one in kinds(world.reconcile(), DeletePod)] == ["demo-0-1"]
    world.step()
    assert kinds(world.reconcile(), DeletePod) == []


def test_a_pod_that_cannot_start_halts_the_update_until_it_is_reverted():
    world = running({"update": {"surge": False}})
    world.edit(image="redoubt-server:typo")
    world.reconcile()
    world.step()
    world.reconcile()
    new = world.hosts["demo-0-1"]
    new.down_for = 99
    new.pod = replace(new.pod, container=Container(ContainerState.WAITING, "ImagePullBackOff"))
    world.now_s += 5
    for _ in range(3):
        assert kinds(world.reconcile(), DeletePod) == []
        world.step()
    assert [one["reason"] for one in world.status["blockers"]] == ["PodCannotStart", "RollHalted"]
    world.edit(image="redoubt-server:0.1.0")
    assert [one.pod for one in kinds(look(world), DeletePod)] == ["demo-0-1"]


def test_a_pod_with_a_mistyped_default_image_is_replaced_once_the_default_is_corrected():
    world = running()
    stuck = world.hosts["demo-0-1"]
    world.kill("demo-0-1", down_for=99)
    waiting = Container(ContainerState.WAITING, "ImagePullBackOff")
    stuck.pod = replace(stuck.pod, container=waiting, image="typo", is_image_recorded=True)
    world.meta = replace(world.meta, server_image="typo")
    world.now_s += 5
    assert kinds(world.reconcile(), DeletePod) == []
    assert "REDOUBT_SERVER_IMAGE" in world.status["blockers"][0]["hint"]
    world.meta = replace(world.meta, server_image="corrected")
    assert [one.pod for one in kinds(world.reconcile(), DeletePod)] == ["demo-0-1"]


def test_a_rolling_update_waits_for_a_disconnected_replica():
    world = running({"shards": 1, "replicasPerShard": 2})
    world.edit(image="redoubt-server:next")
    world.hosts["demo-0-1"].server.link_up = False
    assert kinds(look(world), DeletePod, Handover) == []


def test_a_master_without_replicas_is_updated_through_a_temporary_replica():
    world = running({"shards": 1, "replicasPerShard": 0})
    world.edit(image="redoubt-server:next")
    assert [one.manifest["metadata"]["name"] for one in kinds(look(world), CreatePod)] == ["demo-0-1"]
    world.converge()
    assert sorted(world.hosts) == ["demo-0-1"]
    assert world.master(0).server.keys == 100


def test_a_lone_master_leaves_a_cordoned_node():
    world = running({"shards": 1, "replicasPerShard": 0})
    node = world.hosts["demo-0-0"].pod.node
    world.nodes[node] = replace(world.nodes[node], is_cordoned=True)
    world.converge()
    [host] = world.hosts.values()
    assert host.pod.node != node
    assert host.server.keys == 100


@pytest.mark.parametrize(
    ("fields", "restarts"),
    [
        ({"memory": {"evictionPolicy": "allkeys-lru"}}, False),
        ({"memory": {"percentOfLimit": 50}}, False),
        ({"config": {"maxclients": "500"}}, False),
        ({"monitor": {"intervalSeconds": 9}}, False),
        ({"image": "redoubt-server:next"}, True),
        ({"resources": {"limits": {"memory": "512Mi"}}}, True),
        ({"config": {"databases": "1"}}, True),
        ({"podTemplate": {"nodeSelector": {"disk": "ssd"}}}, True),
    ],
)
def test_live_settings_do_not_change_the_pod_revision(fields, restarts):
    world = running()
    before = pods.revision(world.spec)
    world.edit(**fields)
    assert (pods.revision(world.spec) != before) == restarts


def test_live_directives_are_set_and_read_back():
    world = running()
    world.edit(memory={"evictionPolicy": "allkeys-lru"})
    wanted = look(world)
    assert [one.directives for one in kinds(wanted, SetConfig)] == [
        (("maxmemory-policy", "allkeys-lru"),)
    ] * 6
    assert [one.manifest["kind"] for one in kinds(wanted, ApplyObject)] == ["ConfigMap"]
    world.reconcile()
    assert world.condition("ConfigApplied") == "False"
    world.converge()
    assert world.condition("ConfigApplied") == "True"


def test_a_loading_server_gets_no_config_set():
    world = running()
    world.edit(memory={"evictionPolicy": "allkeys-lru"})
    seen = world.observe()
    first, *others = seen.members
    loading = replace(first, status=replace(first.status, loading=True))
    wanted = plan(world.spec, replace(seen, members=(loading, *others)), world.now_s)
    assert {one.target.uid for one in kinds(wanted, SetConfig)} == {one.pod_uid for one in others}


def test_a_directive_that_a_server_does_not_know_is_named_and_not_sent():
    world = running()
    world.edit(config={"no-such-thing": "1"})
    assert kinds(world.reconcile(), SetConfig) == []
    [condition] = [one for one in world.status["conditions"] if one["type"] == "ConfigApplied"]
    assert condition["reason"] == "UnknownDirective"


def test_an_unknown_directive_is_kept_out_of_redis_conf_so_that_restarts_succeed():
    world = running()
    before = world.objects["ConfigMap", "demo-config"]
    world.edit(config={"no-such-thing": "1"})
    world.reconcile()
    assert world.status["unknownDirectives"] == ["no-such-thing"]
    for host in world.hosts.values():
        host.is_silent = True
    world.reconcile()
    assert world.objects["ConfigMap", "demo-config"] == before
    world.edit(config={})
    world.reconcile()
    assert "unknownDirectives" not in world.status


def test_a_new_cluster_starts_without_unknown_or_refused_directives():
    """With one of these in redis.conf no server would ever start, and nobody could say which it was."""
    world = World({**SMALL, "config": {"no-such-thing": "1", "hz": "many", "maxclients": "50"}})
    world.unknown_directives = {"no-such-thing"}
    world.refused_directives = {"hz": "ERR argument couldn't be parsed into an integer"}
    for _ in range(12):
        world.reconcile()
        world.step()
    assert {host.pod.container.restart_count for host in world.hosts.values()} == {0}
    assert world.condition("Ready") == "True"
    assert world.status["unknownDirectives"] == ["no-such-thing"]
    assert [one["directive"] for one in world.status["refusedDirectives"]] == ["hz"]
    written = world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"].splitlines()
    assert "maxclients 50" in written, "what a server has taken over is there for the next one"
    assert [line for line in written if line.startswith(("no-such", "hz"))] == []


def test_maxmemory_follows_a_limit_that_only_the_namespace_gives():
    """A LimitRange gives every container a limit; the spec knows of none."""
    world = running({"resources": {}})
    assert {host.server.config["maxmemory"] for host in world.hosts.values()} == {""}
    for host in world.hosts.values():
        host.pod = replace(host.pod, memory_limit_bytes=256 * 2**20)
    world.converge()
    limits = {host.server.config["maxmemory"] for host in world.hosts.values()}
    assert limits == {str(maxmemory_for(world.spec, 256 * 2**20))}
    assert (world.condition("ConfigApplied"), world.condition("Reconciling")) == ("True", "False")


def test_a_directive_that_managed_mode_rules_stays_valid_and_reaches_no_server():
    world = running()
    before = world.objects["ConfigMap", "demo-config"]
    revision = pods.revision(world.spec)
    world.edit(config={"rename-command": 'CONFIG ""', "supervised": "systemd"})
    assert kinds(world.reconcile(), SetConfig) == []
    assert world.status["unknownDirectives"] == ["rename-command", "supervised"]
    assert world.objects["ConfigMap", "demo-config"] == before
    assert pods.revision(world.spec) == revision
    [condition] = [one for one in world.status["conditions"] if one["type"] == "ConfigApplied"]
    assert "uses the value that managed mode requires" in condition["message"]


def test_a_directive_that_is_refused_is_not_sent_for_ever():
    world = running()
    world.edit(memory={"evictionPolicy": "allkeys-lru"})
    for passed_s in (0, 60):
        world.now_s += passed_s
        assert len(kinds(world.reconcile(prefix=0), SetConfig)) == 6
    world.now_s += 1
    assert kinds(world.reconcile(prefix=0), SetConfig) == []


def test_equal_values_in_other_units_cause_no_config_set():
    world = running({"config": {"client-query-buffer-limit": "1gb", "hz": "10"}})
    for host in world.hosts.values():
        host.server.config["client-query-buffer-limit"] = "1073741824"
    assert kinds(look(world), SetConfig) == []


def test_a_lagging_replica_is_labeled_late_with_hysteresis():
    world = running({"maxReplicaLag": "1Mi"})
    master, replica = world.hosts["demo-0-0"].server, world.hosts["demo-0-1"]

    def label(lag_bytes):
        replica.server.offset = master.offset - lag_bytes
        wanted = world.reconcile()
        assert wanted.requeue_after_s <= 5
        return replica.pod.role_label

    master.offset += 1 << 30
    assert [label(lag) for lag in (1 << 20, (1 << 20) + 1, 1 << 20, 1 << 19)] == [
        "replica",
        "late-replica",
        "late-replica",
        "replica",
    ]
    replica.server.link_up = False
    assert label(0) == "late-replica"
    assert world.condition("DataLost") == "False"


def test_role_labels_follow_the_roles():
    world = running()
    assert {name: host.pod.role_label for name, host in world.hosts.items()} == {
        **{f"demo-{shard}-0": "master" for shard in range(3)},
        **{f"demo-{shard}-1": "replica" for shard in range(3)},
    }
    world.kill("demo-0-0")
    world.converge()
    assert world.hosts["demo-0-1"].pod.role_label == "master"
    assert world.hosts["demo-0-0"].pod.role_label == "replica"
    assert {tuple(one.labels) for one in world.log if isinstance(one, LabelPod)} == {(names.LABEL_ROLE,)}


def test_a_budget_lets_one_member_go_only_when_a_replica_can_take_over():
    world = running()
    assert [
        world.objects["PodDisruptionBudget", f"demo-{shard}"]["spec"]["minAvailable"] for shard in range(3)
    ] == [
        1,
        1,
        1,
    ]
    world.hosts["demo-1-1"].server.link_up = False
    [budget] = kinds(look(world), ApplyObject)
    assert (budget.manifest["metadata"]["name"], budget.manifest["spec"]["minAvailable"]) == ("demo-1", 2)


def test_the_reclaim_policy_sets_the_owner_of_the_claims():
    world = running(VOLUME)
    world.edit(storage={"size": "1Gi", "reclaim": "Delete"})
    assert len(kinds(world.reconcile(), PatchClaim)) == 6
    assert {claim.owner_uid for claim, _ in world.volumes.values()} == {"uid-demo"}
    world.edit(storage={"size": "1Gi", "reclaim": "Retain"})
    world.reconcile()
    assert {claim.owner_uid for claim, _ in world.volumes.values()} == {""}


def test_volumes_grow():
    world = running(VOLUME)
    world.edit(storage={"size": "2Gi"})
    assert len(kinds(world.reconcile(), PatchClaim)) == 6
    assert {claim.size_requested for claim, _ in world.volumes.values()} == {"2Gi"}
    assert kinds(look(world), PatchClaim, DeletePod) == []


def test_a_member_with_an_outdated_master_address_gets_meet_before_its_role():
    world = running({"shards": 1})
    master, replica = (host.server for host in world.shard(0))
    replica.phase, replica.role, replica.synced, replica.link_up = Phase.YIELDING, Role.MASTER, False, False
    replica.master_id, replica.boot_slots = "", master.slots
    replica.lines[master.node_id] = Line("10.9.9.9", master_id=replica.node_id)
    wanted = look(world)
    assert [one.target.pod for one in kinds(wanted, Meet)] == ["demo-0-1"]
    assert kinds(wanted, AssignReplica) == []


def test_a_member_with_a_one_sided_handshake_meets_its_master():
    """One half of a handshake ended, the other was given up: on a busy node both have a time limit."""
    world = running()
    seen = world.observe()
    alone = world.hosts["demo-0-1"]
    members = tuple(
        replace(one, nodes=tuple(node for node in one.nodes if "myself" in node.flags))
        if one.pod_uid == alone.pod.uid
        else one
        for one in seen.members
    )
    [met] = kinds(plan(world.spec, replace(seen, members=members), world.now_s), Meet)
    assert (met.target.pod, met.ip) == (alone.pod.name, world.master(0).pod.ip)


@pytest.mark.parametrize(("replicas", "behind", "removed"), [(2, [1], "demo-0-1"), (3, [1, 2], "demo-0-2")])
def test_a_surplus_replica_goes_only_while_another_one_has_all_data(
    replicas: int, behind: list[int], removed: str
) -> None:
    world = running({"shards": 1, "replicasPerShard": replicas})
    for serial in behind:
        strayed = world.hosts[f"demo-0-{serial}"].server
        assert strayed is not None
        strayed.synced = strayed.link_up = False
    world.edit(replicasPerShard=replicas - 1)
    assert [one.pod for one in kinds(look(world), DeletePod)] == [removed]
