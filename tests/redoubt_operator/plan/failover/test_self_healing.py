"""Everything that breaks: containers, pods, nodes, silence, all copies at once, new addresses."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import (
    AssignMaster,
    AssignReplica,
    CreatePod,
    DeletePod,
    ForceFailover,
    Forget,
    Meet,
    RaiseLease,
    RecordEvent,
)
from redoubt_operator.model.lanes import lane_of
from redoubt_operator.model.observation import (
    CONNECTION_REFUSED,
    Outage,
    Phase,
    Role,
    Unknown,
)
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.failover.evidence import able_voters
from redoubt_operator.plan.failover.quorum import votes_missing
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource.spec import ClusterSpec
from testbed.data_plane.state import Line
from tests.redoubt_operator.views import kinds, look, message
from tests.redoubt_operator.world import running

LONE = {"shards": 1, "replicasPerShard": 0}


def test_a_master_whose_container_is_reported_dead_is_succeeded_by_force():
    world = running()
    dead = world.hosts["demo-1-0"].server.node_id
    world.kill("demo-1-0")
    [force] = kinds(look(world), ForceFailover)
    assert force.target.pod == "demo-1-1"
    assert force.master_id == dead
    assert "the container of Pod demo-1-0 exited" in force.because


def test_a_master_that_was_restarted_before_we_looked_is_dead_too():
    world = running(elects=False)
    world.kill("demo-1-0")
    world.step()
    assert world.hosts["demo-1-0"].server.phase is Phase.YIELDING
    [force] = kinds(look(world), ForceFailover)
    assert force.target.pod == "demo-1-1"
    assert "Pod demo-1-0 restarted and is waiting for a role" in force.because


def test_the_newest_synced_copy_succeeds():
    world = running({"replicasPerShard": 2})
    world.hosts["demo-0-2"].server.offset += 5
    world.kill("demo-0-0")
    [force] = kinds(look(world), ForceFailover)
    assert force.target.pod == "demo-0-2"


def test_a_replica_that_already_follows_its_sibling_is_not_promoted_over_it():
    world = running({"replicasPerShard": 2})
    follower = world.hosts["demo-0-2"].server
    follower.offset += 5
    world.kill("demo-0-0")
    follower.master_id = world.hosts["demo-0-1"].server.node_id
    [force] = kinds(look(world), ForceFailover)
    assert force.target.pod == "demo-0-1"


def test_a_terminating_replica_does_not_succeed():
    world = running({"replicasPerShard": 2})
    world.hosts["demo-0-2"].server.offset += 5
    world.delete("demo-0-2")
    world.kill("demo-0-0")
    [force] = kinds(look(world), ForceFailover)
    assert force.target.pod == "demo-0-1"


def test_role_is_given_only_where_no_majority_can_vote():
    world = running({"shards": 2}, elects=False)
    world.hosts["demo-1-0"].disk.slots = 0
    world.delete("demo-1-0", is_forced=True)
    wanted = look(world)
    [role] = kinds(wanted, AssignMaster)
    assert (role.target.pod, role.is_newest) == ("demo-1-1", False)
    assert kinds(wanted, ForceFailover) == []


def test_the_operator_leaves_an_unreachable_master_to_the_quorum():
    world = running(elects=False)
    world.hosts["demo-0-0"].is_silent = True
    assert kinds(look(world), ForceFailover, AssignMaster, DeletePod) == []


def test_an_unreachable_master_of_two_shards_is_a_blocker_without_a_failover():
    world = running({"shards": 2}, elects=False)
    world.hosts["demo-0-0"].is_silent = True
    for _ in range(8):
        wanted = world.reconcile()
        assert kinds(wanted, ForceFailover, AssignMaster, DeletePod) == []
        world.now_s += 1
    assert "MasterSilent" in [one["reason"] for one in world.status["blockers"]]


@pytest.mark.parametrize(("unreachable", "blocked"), [([0], []), ([0, 2], [0, 2])])
def test_a_lost_majority_of_masters_is_reported_for_each_shard(unreachable, blocked):
    world = running(elects=False)
    for shard in unreachable:
        world.hosts[f"demo-{shard}-0"].is_silent = True
    for _ in range(8):
        assert kinds(world.reconcile(), ForceFailover, AssignMaster, DeletePod) == []
        world.now_s += 1
    blockers = [one for one in world.status.get("blockers", []) if one["reason"] == "MasterSilent"]
    assert [one["shard"] for one in blockers] == blocked
    assert all("Without a reachable majority of the voters" in one["evidence"] for one in blockers)


def refused(world, pod="demo-0-0", *, links_up=False, has_served=True):
    """Plan when the address of a master refuses connections, as seen before Kubernetes says anything."""
    world.hosts[pod].is_silent = True
    for host in world.shard(0):
        host.server.link_up = links_up
    seen = world.observe()
    gone = Unknown(CONNECTION_REFUSED, world.now_s)
    members = tuple(
        replace(one, status=gone) if one.pod_uid == world.hosts[pod].pod.uid else one for one in seen.members
    )
    outages = (Outage(0, world.now_s, None, from_pod=pod),) if has_served else ()
    return plan(world.spec, replace(seen, members=members, outages=outages), world.now_s)


@pytest.mark.parametrize("shards", [1, 2])
def test_a_master_that_refuses_connections_and_was_lost_by_its_replicas_is_succeeded_at_once(shards):
    wanted = refused(running({"shards": shards}, elects=False))
    [role] = kinds(wanted, AssignMaster)
    assert (role.target.pod, role.is_newest) == ("demo-0-1", False)
    assert "Pod demo-0-0 refuses connections, and its replicas have lost their link" in role.because


@pytest.mark.parametrize("seen", [{"links_up": True}, {"has_served": False}])
def test_a_refused_connection_alone_causes_no_promotion(seen):
    wanted = refused(running({"shards": 1}, elects=False), **seen)
    assert kinds(wanted, AssignMaster, ForceFailover) == []


def test_a_master_without_a_lease_is_not_succeeded_for_refusing_connections():
    wanted = refused(running({"shards": 1, "failover": {"tieBreaker": False}}, elects=False))
    assert kinds(wanted, AssignMaster, ForceFailover) == []


def test_with_three_shards_a_refusal_is_left_to_the_majority():
    assert kinds(refused(running(elects=False)), AssignMaster, ForceFailover) == []


def test_a_silent_master_with_more_restarts_than_recorded_is_dead():
    world = running({"shards": 2}, elects=False)
    host = world.hosts["demo-0-0"]
    host.is_silent = True
    host.pod = replace(host.pod, container=replace(host.pod.container, restart_count=1))
    assert [one.target.pod for one in kinds(look(world), ForceFailover, AssignMaster)] == ["demo-0-1"]


def test_a_killed_master_follows_its_successor():
    world = running()
    world.kill("demo-0-0")
    world.converge()
    assert world.master(0).pod.name == "demo-0-1"
    assert world.hosts["demo-0-0"].server.role is Role.REPLICA
    assert [one.reason for one in world.events if one.shard == 0] == ["MasterChanged", "ContainerRestarted"]


def test_a_master_that_yielded_without_a_synced_replica_gets_its_role_back():
    world = running({"storage": {"size": "1Gi"}}, elects=False)
    world.hosts["demo-0-1"].server.synced = False
    world.kill("demo-0-0")
    world.hosts["demo-0-1"].server.offset = 1
    world.step()
    world.hosts["demo-0-1"].server.synced = False
    [role] = kinds(look(world), AssignMaster)
    assert (role.target.pod, role.is_newest) == ("demo-0-0", True)


def test_no_role_is_given_while_a_copy_has_not_been_seen():
    world = running({"storage": {"size": "1Gi"}}, elects=False)
    for name in ("demo-0-0", "demo-0-1"):
        world.kill(name)
    world.step()
    world.hosts["demo-0-1"].is_silent = True
    assert kinds(look(world), AssignMaster, ForceFailover) == []


def test_the_newest_dataset_becomes_master_after_a_whole_shard_restarts():
    world = running({"storage": {"size": "1Gi"}}, elects=False)
    world.hosts["demo-0-1"].server.offset += 7
    for name in ("demo-0-0", "demo-0-1"):
        world.kill(name)
    world.step()
    [role] = kinds(look(world), AssignMaster)
    assert (role.target.pod, role.is_newest) == ("demo-0-1", True)


def test_data_loss_is_recorded_before_an_empty_shard_is_recreated():
    world = running(elects=False)
    for name in ("demo-0-0", "demo-0-1"):
        world.kill(name)
    world.step()
    wanted = world.reconcile()
    assert kinds(wanted, AssignMaster) == []
    assert world.condition("DataLost") == "True"
    assert [one.because for one in kinds(wanted, RecordEvent) if one.reason == "DataLost"] == [
        "No member or volume of shard 0 has a copy of its data."
    ]
    [role] = kinds(world.reconcile(), AssignMaster)
    assert (role.target.pod, role.is_newest) == ("demo-0-0", True)
    world.converge()
    assert world.condition("DataLost") == "True"
    assert [world.master(shard).server.keys for shard in range(3)] == [0, 100, 100]
    for name in ("demo-1-0", "demo-1-1"):
        world.kill(name)
    world.step()
    world.reconcile()
    told = message(world, "DataLost")
    assert told.index("shard 0") < told.index("shard 1"), "what was lost before stays in view"


def test_data_loss_of_a_resumed_master_is_reported_once():
    world = running({**LONE})
    world.hosts["demo-0-0"].server.data_lost = True
    told = [one.because for one in kinds(world.reconcile(), RecordEvent) if one.reason == "DataLost"]
    assert told == [
        "Pod demo-0-0 serves shard 0 again, but its files lacked some or all of its earlier writes."
    ]
    assert world.condition("DataLost") == "True"
    wanted = world.reconcile()
    assert (wanted.actions, wanted.status) == ((), None)


def test_data_loss_of_a_resumed_master_is_reported_while_reconciliation_is_paused():
    world = running({**LONE})
    world.annotate(paused="true")
    world.converge()
    assert world.condition("DataLost") == "False"
    world.hosts["demo-0-0"].server.data_lost = True
    world.converge()
    assert world.condition("DataLost") == "True"
    world.annotate(paused="false")
    world.converge()
    assert [one.reason for one in world.events].count("DataLost") == 1


def test_hibernation_stops_a_resumed_master_only_after_the_status_has_its_loss():
    world = running({**LONE, "storage": {"size": "1Gi"}})
    world.hosts["demo-0-0"].server.data_lost = True
    world.edit(hibernate=True)
    assert "demo-0-0" not in [one.pod for one in kinds(world.reconcile(), DeletePod)]
    assert world.condition("DataLost") == "True"
    for _ in range(10):
        world.reconcile()
        world.step()
    assert (world.condition("Hibernated"), world.condition("DataLost")) == ("True", "True")


@pytest.mark.parametrize(("has_restarted", "reports"), [(False, 1), (True, 2)])
def test_a_master_that_was_unreachable_reports_its_loss_again_only_after_a_restart(has_restarted, reports):
    world = running({**LONE})
    host = world.hosts["demo-0-0"]
    host.server.data_lost = True
    world.converge()
    host.is_silent = True
    world.reconcile()
    if has_restarted:
        container = replace(host.pod.container, restart_count=host.pod.container.restart_count + 1)
        host.pod = replace(host.pod, container=container)
    host.is_silent = False
    world.converge()
    assert [one.reason for one in world.events].count("DataLost") == reports


def test_data_loss_seen_by_operator_and_server_gives_one_event():
    world = running(elects=False)
    for name in ("demo-0-0", "demo-0-1"):
        world.kill(name)
    world.step()
    world.reconcile()
    world.reconcile()
    world.hosts["demo-0-0"].server.data_lost = True
    world.step()
    world.converge()
    assert [one.reason for one in world.events].count("DataLost") == 1


def test_an_acknowledgement_clears_data_lost():
    world = running(elects=False)
    for name in ("demo-0-0", "demo-0-1"):
        world.kill(name)
    world.step()
    world.converge()
    world.annotate(**{"acknowledge-data-loss": "2099-01-01T00:00:00Z"})
    world.converge()
    assert world.condition("DataLost") == "False"


def test_an_acknowledgement_does_not_clear_a_later_loss():
    world, times = running(elects=False), []
    for shard in (0, 1):
        for name in (f"demo-{shard}-0", f"demo-{shard}-1"):
            world.kill(name)
        world.step()
        world.converge()
        times.append(rfc3339(world.now_s))
        world.now_s += 60
    for time, is_lost in zip(times, ("True", "False"), strict=True):
        world.annotate(**{"acknowledge-data-loss": time})
        world.converge()
        assert world.condition("DataLost") == is_lost


def test_deleting_all_pods_without_volumes_recreates_the_cluster_with_data_lost():
    world = running()
    for name in list(world.hosts):
        world.delete(name)
    world.converge()
    assert world.condition("DataLost") == "True"
    assert world.status["slots"] == 16384


def test_all_pods_deleted_with_volumes_come_back_with_new_addresses_and_their_data():
    world = running({"storage": {"size": "1Gi"}})
    before = {host.disk.node_id: host.pod.ip for host in world.hosts.values()}
    for name in list(world.hosts):
        world.delete(name)
    world.converge()
    after = {host.disk.node_id: host.pod.ip for host in world.hosts.values()}
    assert sorted(before) == sorted(after)
    assert all(before[node_id] != after[node_id] for node_id in before)
    assert [world.master(shard).server.keys for shard in range(3)] == [100, 100, 100]
    assert world.condition("DataLost") == "False"


def test_members_with_new_addresses_are_met_again_by_id():
    world = running({"storage": {"size": "1Gi"}})
    for name in list(world.hosts):
        world.delete(name)
    world.log.clear()
    world.converge()
    met = {action.ip for action in world.log if isinstance(action, Meet)}
    assert met <= {host.pod.ip for host in world.hosts.values()}
    assert len(met) >= 3


def test_a_lone_master_without_replicas_gets_its_role_back():
    world = running({**LONE, "storage": {"size": "1Gi"}})
    world.kill("demo-0-0")
    world.converge()
    assert world.master(0).server.keys == 100
    assert world.condition("DataLost") == "False"


def test_a_deleted_pod_is_replaced_and_its_id_forgotten():
    world = running()
    gone = world.hosts["demo-1-1"].disk.node_id
    world.delete("demo-1-1")
    world.converge()
    assert world.status["members"] == "3/3"
    assert all(gone not in server.lines for server in world.plane.running())


def remember_dead_master(world, ahead):
    """demo-0-1 comes back with the claim of a dead master of shard 1, `ahead` of the one that serves."""
    server = world.hosts["demo-0-1"].server
    serving = world.master(1).server
    server.lines[serving.node_id].slots = 0
    server.lines["id-dead"] = Line("10.9.9.9", "", serving.config_epoch + ahead, serving.slots, True)


@pytest.mark.parametrize("ahead", [0, 1])
def test_the_claim_of_a_dead_master_to_slots_that_another_serves_is_forgotten(ahead):
    world = running()
    remember_dead_master(world, ahead)
    [forget] = kinds(look(world), Forget)
    assert (forget.target.pod, forget.node_id) == ("demo-0-1", "id-dead")
    world.converge()
    serving = world.master(1).server
    assert world.hosts["demo-0-1"].server.lines[serving.node_id].slots == serving.slots


def test_a_dead_owner_of_unserved_slots_is_not_forgotten():
    world = running()
    remember_dead_master(world, 1)
    serving = world.master(1).server
    serving.slots &= serving.slots - 1  # without the first
    assert kinds(look(world), Forget) == []


def test_no_id_is_forgotten_while_any_member_is_not_seen():
    world = running()
    world.delete("demo-1-1")
    for _ in range(6):
        world.hosts["demo-2-1"].is_silent = True
        wanted = world.reconcile()
        assert kinds(wanted, Forget) == []
        world.step()


def test_no_id_is_forgotten_while_its_volume_exists():
    world = running({"storage": {"size": "1Gi"}})
    world.delete("demo-1-1")
    for _ in range(6):
        assert kinds(world.reconcile(), Forget) == []
        world.step()


def test_an_evicted_pod_is_deleted_and_replaced():
    world = running()
    world.evict("demo-0-1")
    wanted = look(world)
    assert [one.pod for one in kinds(wanted, DeletePod)] == ["demo-0-1"]
    assert "Evicted" in kinds(wanted, DeletePod)[0].because
    assert [one.manifest["metadata"]["name"] for one in kinds(wanted, CreatePod)] == ["demo-0-2"]
    world.converge()


def test_the_pods_of_a_deleted_node_are_removed_by_force_and_failover_does_not_wait():
    world = running(elects=False)
    node = world.hosts["demo-0-0"].pod.node
    world.lose_node(node)
    wanted = look(world)
    doomed = sorted(name for name, host in world.hosts.items() if host.pod.node == node)
    assert sorted(one.pod for one in kinds(wanted, DeletePod)) == doomed
    assert all(one.grace_period_s == 0 for one in kinds(wanted, DeletePod))
    assert 0 in [one.shard for one in kinds(wanted, ForceFailover, AssignMaster)]


def test_one_bad_shard_does_not_stop_the_others():
    world = running(elects=False)
    world.hosts["demo-0-0"].is_silent = world.hosts["demo-0-1"].is_silent = True
    world.kill("demo-1-0")
    world.evict("demo-2-1")
    wanted = world.reconcile()
    assert [one.shard for one in kinds(wanted, ForceFailover)] == [1]
    assert [one.shard for one in kinds(wanted, CreatePod)] == [2]


def test_a_silent_voter_is_counted_until_an_election_had_its_time():
    world = running(elects=False)
    world.hosts["demo-0-0"].is_silent = True
    world.kill("demo-1-0", down_for=9)
    assert [one.shard for one in kinds(world.reconcile(prefix=0), ForceFailover)] == [1]
    world.now_s += 4
    wanted = look(world)
    assert kinds(wanted, ForceFailover) == []
    assert [one.target.pod for one in kinds(wanted, AssignMaster)] == ["demo-1-1"]


def test_a_new_leader_raises_the_lease_before_its_first_role():
    world = running(elects=False)
    world.lease_transitions = 7
    world.kill("demo-0-0")
    lane = [action for action in look(world).actions if action.shard == 0]
    raised = [action.target.pod for action in lane if isinstance(action, RaiseLease)]
    assert raised == ["demo-0-1"]
    assert [type(one) for one in lane].index(RaiseLease) < [type(one) for one in lane].index(ForceFailover)


def test_a_replica_of_the_wrong_master_is_reassigned():
    world = running(elects=False)
    server = world.hosts["demo-0-1"].server
    server.master_id = "id-elsewhere"
    assert [one.target.pod for one in kinds(look(world), AssignReplica)] == ["demo-0-1"]


def test_a_member_that_follows_another_shards_master_is_brought_back():
    world = running()
    # It was a master, was killed, and took who had got some of its slots for its successor.
    other, lost = world.hosts["demo-2-0"].server, world.hosts["demo-0-1"].server
    other.config_epoch = 11
    world.step()
    lost.master_id = other.node_id
    world.reconcile()
    assert world.status["shards"][0]["members"][1]["state"] == "Astray"
    world.converge()
    assert lost.master_id == world.hosts["demo-0-0"].server.node_id
    assert world.condition("Ready") == "True"


def test_a_pod_that_cannot_be_created_keeps_no_failover_from_happening():
    world = running(elects=False)
    world.delete("demo-0-0", is_forced=True)
    wanted = look(world)
    [create], [promote] = kinds(wanted, CreatePod), kinds(wanted, ForceFailover, AssignMaster)
    assert (lane_of(create), lane_of(promote)) == (("objects", 0), ("servers", 0))


def test_a_replica_that_does_not_find_back_to_its_master_is_replaced() -> None:
    world = running({"replicasPerShard": 2})
    strayed = world.hosts["demo-0-1"].server
    assert strayed is not None
    strayed.link_up = False
    world.reconcile()
    world.now_s += 59
    assert kinds(look(world), DeletePod) == [], "it may be a full sync that begins, or the network"
    world.now_s += 2
    host = world.hosts["demo-0-1"]
    started_before, restarted = host.pod.container, replace(host.pod.container, started_at_s=world.now_s - 30)
    host.pod = replace(host.pod, container=restarted)
    assert kinds(look(world), DeletePod) == [], "it has just been restarted"
    host.pod = replace(host.pod, container=started_before)
    [deleted] = kinds(look(world), DeletePod)
    assert deleted.pod == "demo-0-1"
    assert (
        deleted.because
        == "Deleted Pod demo-0-1 because its replication link to master demo-0-0 was down for a minute."
    )


def test_the_only_replica_stays_though_it_has_no_link() -> None:
    world = running({"replicasPerShard": 1})
    strayed = world.hosts["demo-0-1"].server
    assert strayed is not None
    strayed.link_up = False
    world.reconcile()
    world.now_s += 600
    assert kinds(look(world), DeletePod) == [], "its copy may be all that is left one day"


def test_masters_that_were_restarted_count_as_voters() -> None:
    world = running(elects=False)
    for name in ("demo-0-0", "demo-1-0"):
        world.kill(name)
    world.step()
    seen = world.observe()
    assert isinstance(world.spec, ClusterSpec)
    assert not isinstance(seen.pods, Unknown) and not isinstance(seen.claims, Unknown)
    view = build_view(world.spec, seen, seen.pods, seen.claims)
    assert sum(one.is_serving_master for one in view.servers) == 1
    able = able_voters(view, counts_unreachable=False)
    assert not votes_missing(view, able), "with the two that yield they are three of three"
