"""Rolls: gates and order, how they halt on a bad pod and go back; approved templates; refused directives.

Tests that prove a row of README.md here carry its number in their name.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model import names
from redoubt_operator.model.actions import ApplyObject, CreatePod, DeletePod, Handover, RecordEvent, SetConfig
from redoubt_operator.model.observation import Container, ContainerState, Phase, Role, Termination
from redoubt_operator.model.sample import Sample
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.plan.failover.candidates import LAG_BYTES_MAX
from redoubt_operator.plan.manifests import pods
from redoubt_operator.plan.planner import plan
from redoubt_operator.plan.rollout.rolling_update import MIN_READY_S, NEVER_READY_S, START_S
from redoubt_operator.resource.maxmemory import maxmemory_bytes
from tests.redoubt_operator.views import blockers, kinds, look, rounds
from tests.redoubt_operator.world import running

BAD = "redoubt-server:typo"
GOOD = "redoubt-server:0.1.0"
BOTH_ORDERS = pytest.mark.parametrize("surge", [False, True], ids=["remove-first", "add-first"])


def advance_until(world, kind):
    """Reconcile until the next plan has an action of this kind."""
    for _ in range(30):
        if kinds(look(world), kind):
            return
        rounds(world, 1)
    raise AssertionError(f"no {kind.__name__} was planned")


def begin(world):
    """The roll to BAD has begun: its first pod runs."""
    world.edit(image=BAD)
    while all(host.pod.revision != pods.revision(world.spec) for host in world.hosts.values()):
        world.reconcile()
        world.step()
    [new] = [host for host in world.hosts.values() if host.pod.revision == pods.revision(world.spec)]
    return new


def volumes(world):
    return {claim.name: claim.class_name for claim, _ in world.volumes.values()}


@pytest.mark.parametrize("replicas", [0, 1])
def test_storage_is_added_and_changes_its_class_member_by_member(replicas):
    world = running({"replicasPerShard": replicas})
    keys = [world.master(shard).server.keys for shard in range(3)]
    for storage, expected in (({}, "standard"), ({"className": "fast"}, "fast")):
        world.edit(storage={"size": "1Gi", **storage})
        world.converge(rounds=200)
        assert list(volumes(world).values()) == [expected] * 3 * (1 + replicas)
        assert [world.master(shard).server.keys for shard in range(3)] == keys
        assert world.condition("DataLost") == "False"


def test_a_cluster_sleeps_only_on_volumes_that_it_has():
    world = running({"replicasPerShard": 0})
    keys = [world.master(shard).server.keys for shard in range(3)]
    world.edit(storage={"size": "1Gi"}, hibernate=True)
    world.reconcile()
    assert world.status["phase"] != "Hibernating"
    rounds(world, 120)
    assert world.status["phase"] == "Hibernated" and len(volumes(world)) == 3
    world.edit(hibernate=False, storage={"size": "1Gi", "className": "fast"})
    world.converge(rounds=200)  # the only copies lie on volumes of the other class
    assert [world.master(shard).server.keys for shard in range(3)] == keys
    assert set(volumes(world).values()) == {"fast"} and world.condition("DataLost") == "False"


def test_lesson_2_the_members_of_a_shard_never_roll_together():
    world = running({"replicasPerShard": 2})
    world.edit(image="redoubt-server:next")
    for _ in range(60):
        world.reconcile()
        for shard in range(3):
            gone = [host for host in world.shard(shard) if host.pod.is_terminating or host.server is None]
            assert len(gone) <= 1
        world.step()
    assert {host.pod.revision for host in world.hosts.values()} == {pods.revision(world.spec)}


@pytest.mark.parametrize("lag", [LAG_BYTES_MAX, LAG_BYTES_MAX + 1])
def test_lesson_3_a_lagging_replica_delays_a_rolling_update(lag):
    world = running({"shards": 1, "replicasPerShard": 2})
    world.edit(image="redoubt-server:next")
    world.master(0).server.offset += lag
    assert bool(kinds(look(world), DeletePod)) == (lag <= LAG_BYTES_MAX)


def test_lesson_3_a_full_sync_delays_a_rolling_update():
    world = running({"shards": 1, "replicasPerShard": 2})
    world.edit(image="redoubt-server:next")
    world.hosts["demo-0-2"].server.synced = False
    assert kinds(look(world), Handover) == []
    assert [one.pod for one in kinds(look(world), DeletePod)] in ([], ["demo-0-2"])


@BOTH_ORDERS
def test_a_master_is_handed_over_only_to_a_replica_that_all_masters_have_met(surge):
    """Strangers get no votes: one in sync 80 ms after its start waited 412 ms for them, with writes held."""
    world = running({"update": {"surge": surge}})
    world.edit(image="redoubt-server:next")
    advance_until(world, Handover)
    [step] = kinds(look(world), Handover)
    lines = world.master((step.shard + 1) % 3).server.lines
    line = lines.pop(step.to_node_id)
    others = [one.to_node_id for one in kinds(look(world), Handover)]
    assert step.to_node_id not in others and len(others) == surge
    lines[step.to_node_id] = line
    assert kinds(look(world), Handover) == [step]


@BOTH_ORDERS
def test_planned_removals_go_through_the_shards_budget(surge):
    world = running({"update": {"surge": surge}})
    world.edit(image="redoubt-server:next")
    advance_until(world, DeletePod)
    [removal] = kinds(look(world), DeletePod)
    assert removal.uses_eviction
    world.evict_within_budget("demo-0-1")
    assert not world.evict_within_budget("demo-0-0")


@pytest.mark.parametrize(("waited_s", "told"), [(14, []), (15, ["BudgetRefuses"])])
@BOTH_ORDERS
def test_a_blocking_pdb_is_reported_after_fifteen_seconds(surge, waited_s, told):
    world = running({"shards": 1, "update": {"surge": surge}})
    world.edit(image="redoubt-server:next")
    advance_until(world, DeletePod)
    seen = world.observe()
    since = rfc3339(world.now_s - waited_s)
    refuses = {"type": "DisruptionAllowed", "status": "False", "lastTransitionTime": since}
    status = {"disruptionsAllowed": 0, "conditions": [refuses]}
    budgets = tuple({**one, "status": status} for one in seen.budgets)
    wanted = plan(world.spec, replace(seen, budgets=budgets), world.now_s)
    assert kinds(wanted, DeletePod) == []
    assert [one["reason"] for one in (wanted.status or world.status)["blockers"]] == told


@BOTH_ORDERS
def test_an_eviction_that_was_cut_off_before_the_deletion_is_finished(surge):
    world = running({"update": {"surge": surge}})
    world.edit(image="redoubt-server:next")
    advance_until(world, DeletePod)
    world.cut_evictions.add("demo-0-1")  # the operator died in the middle of its request
    [removal] = kinds(look(world), DeletePod)
    assert (removal.pod, removal.uses_eviction) == ("demo-0-1", False)


def test_the_first_pod_serves_for_a_moment_before_others_follow():
    world = running()
    begun_s = world.now_s
    begin(world)
    rounds(world, 1)
    while not kinds(look(world), DeletePod, Handover):
        rounds(world, 1)
    assert world.now_s - begun_s >= MIN_READY_S


@pytest.mark.parametrize(("served_s", "goes_on"), [(2.5, False), (3.0, True)])
def test_the_first_updated_pod_must_serve_for_three_seconds(served_s, goes_on):
    world = running()
    new = begin(world)
    rounds(world, 2)
    assert new.server.synced
    started = replace(new.pod.container, started_at_s=world.now_s - served_s)
    new.pod = replace(new.pod, container=started)
    assert bool(kinds(look(world), DeletePod, Handover)) == goes_on


@pytest.mark.parametrize(("age_s", "told"), [(4.5, []), (5.0, ["PodCannotStart", "RollHalted"])])
def test_a_pod_that_cannot_start_is_reported_after_five_seconds(age_s, told):
    world = running()
    new = begin(world)
    world.kill(new.pod.name, down_for=99)
    new.pod = replace(new.pod, container=WAITING, created_at_s=world.now_s - age_s)
    world.reconcile()
    assert list(blockers(world)) == told


def test_shards_roll_in_parallel_up_to_the_limit():
    world = running({"shards": 5, "update": {"shardsAtOnce": 2}})
    world.edit(image="redoubt-server:next")
    most = 0
    for _ in range(80):
        world.reconcile()
        wanted = pods.revision(world.spec)
        mixed = [
            shard
            for shard in range(5)
            if {host.pod.revision for host in world.shard(shard)} - {wanted}
            and any(host.pod.revision == wanted or host.pod.is_terminating for host in world.shard(shard))
        ]
        most = max(most, len(mixed))
        world.step()
    assert most == 2
    assert {host.pod.revision for host in world.hosts.values()} == {pods.revision(world.spec)}


def most_starting(world):
    """Roll all pods; return the most new ones that were neither in sync nor a master at the same time."""
    world.edit(image="redoubt-server:next")
    wanted = pods.revision(world.spec)
    most = 0
    for _ in range(80):
        world.reconcile()
        new = [host.server for host in world.hosts.values() if host.pod.revision == wanted]
        most = max(most, sum(one is None or not (one.synced or one.slots) for one in new))
        world.step()
    assert {host.pod.revision for host in world.hosts.values()} == {wanted}
    return most


@BOTH_ORDERS
def test_on_one_node_members_start_one_after_the_other(surge):
    """Three containers that started together held up the masters beside them for 0.2 s."""
    assert most_starting(running({"update": {"surge": surge}}, nodes=1)) == 1
    assert most_starting(running({"update": {"surge": surge}}, nodes=3)) > 1


@BOTH_ORDERS
def test_a_start_that_takes_long_holds_the_others_on_its_node_for_a_while_only(surge):
    world = running({"update": {"surge": surge}}, nodes=1)
    world.edit(image="redoubt-server:next")
    wanted = pods.revision(world.spec)
    slow = None
    while not (slow is not None and kinds(look(world), DeletePod)):
        world.reconcile()
        world.step()
        new = [host for host in world.hosts.values() if host.pod.revision == wanted]
        if slow is None and len({host.pod.shard for host in new}) == 2:
            slow = next(
                host for host in new if not (host.server and (host.server.synced or host.server.slots))
            )
        if slow is not None and slow.server is not None:
            slow.server.synced = False
        assert world.now_s - new[0].pod.created_at_s < NEVER_READY_S if new else True
    assert world.now_s - slow.pod.created_at_s >= START_S
    assert {one.shard for one in kinds(look(world), DeletePod)}.isdisjoint({slow.pod.shard})


WAITING = Container(ContainerState.WAITING, "ImagePullBackOff", "no such image")
OUT_OF_MEMORY = Container(
    ContainerState.WAITING, "CrashLoopBackOff", "", None, 3, Termination(137, "OOMKilled", 100.0, 60.0)
)
TOO_LARGE = replace(
    OUT_OF_MEMORY,
    last_termination=Termination(1, "Error", 100.0, 60.0, message="OOM The dataset does not fit"),
)
CRASHING = Container(ContainerState.WAITING, "CrashLoopBackOff", "", None, 3, Termination(1, "Error", 61, 60))


@pytest.mark.parametrize(
    ("container", "said"),
    [
        (WAITING, "ImagePullBackOff"),
        (OUT_OF_MEMORY, "OOMKilled"),
        (TOO_LARGE, "does not fit"),
        (CRASHING, "exit code 1"),
    ],
)
@BOTH_ORDERS
def test_lesson_19_a_bad_pod_halts_the_roll_after_one_and_the_revert_replaces_it_alone(
    surge, container, said
):
    world = running({"update": {"surge": surge}})
    before = {name: host.pod.uid for name, host in world.hosts.items()}
    new = begin(world)
    world.kill(new.pod.name, down_for=999)
    new.pod = replace(new.pod, container=container)
    world.now_s += 10
    rounds(world, 12)
    assert said in blockers(world)["RollHalted"]
    assert new.pod.name in blockers(world)["RollHalted"]
    assert world.condition("Stalled") == "True"
    untouched = {name: uid for name, uid in before.items() if name in world.hosts} | {}
    assert sum(world.hosts[name].pod.uid == uid for name, uid in untouched.items()) == 5 + surge
    world.edit(image=GOOD)
    world.converge()
    assert sum(one in before.values() for one in (host.pod.uid for host in world.hosts.values())) == 5 + surge
    assert {host.pod.revision for host in world.hosts.values()} == {pods.revision(world.spec)}
    assert (world.status["blockers"], world.condition("Stalled")) == ([], "False")


def test_lesson_19_a_pod_that_runs_again_after_a_crash_is_not_proven():
    world = running()
    new = begin(world)
    rounds(world, 2)
    crashed = Termination(137, "OOMKilled", world.now_s, world.now_s - 30)
    new.pod = replace(
        new.pod,
        container=Container(ContainerState.RUNNING, "", "", world.now_s, 1, crashed),
    )
    world.now_s += 10
    assert kinds(look(world), DeletePod, Handover) == []
    world.now_s += 60
    assert kinds(look(world), DeletePod, Handover) != []


@BOTH_ORDERS
def test_the_update_waits_for_search_indexes_however_long_they_take(surge):
    world = running({"shards": 1, "update": {"surge": surge}})
    new = begin(world)
    new.server.indexes_building = 1
    for _ in range(8):
        world.reconcile()
        world.step()
    for _ in range(2):
        world.now_s += NEVER_READY_S
        world.reconcile()
    assert new.server.role is Role.REPLICA
    assert list(blockers(world)) == ["RollWaits"]
    assert f"Pod {new.pod.name} is building its search indexes." in blockers(world)["RollWaits"]
    new.server.indexes_building = 0
    if surge:
        world.reconcile()  # The budget must allow the old replica's eviction first.
    assert len(kinds(look(world), DeletePod if surge else Handover)) == 1


@BOTH_ORDERS
def test_lesson_19_a_pod_that_never_gets_in_sync_halts_the_roll_and_goes_with_the_revert(surge):
    world = running({"update": {"surge": surge}})
    new = begin(world)
    master = world.master(new.pod.shard).server
    new.server.phase, new.server.role, new.server.synced = Phase.ASSIGNED, Role.REPLICA, False
    new.server.master_id = master.node_id
    world.plane.follow = lambda: None  # nobody gets in sync any more
    world.now_s += NEVER_READY_S
    world.reconcile()
    assert "has not completed its sync" in blockers(world)["RollHalted"]
    world.edit(image=GOOD)
    assert [one.pod for one in kinds(look(world), DeletePod)] == [new.pod.name]


@pytest.mark.parametrize("size_gib", [8, 64])
@pytest.mark.parametrize("is_scraped", [True, False])
def test_the_time_for_a_sync_follows_the_size_of_the_shard(size_gib, is_scraped):
    world = running({"shards": 1, "resources": {"limits": {"memory": f"{size_gib}Gi"}}})
    new = begin(world)
    rounds(world, 2)
    master, size_bytes = world.master(0).server, maxmemory_bytes(world.spec)
    master.table[0] = 12_000_000 * size_gib
    master.sample = Sample(world.now_s, size_bytes, size_bytes) if is_scraped else None
    new.server.synced = False
    world.plane.follow = lambda: None
    for reason in ("RollWaits", "RollHalted"):
        world.now_s += 4 * size_bytes / 50e6  # Load the volume, and then save, send and load a snapshot.
        world.reconcile()
        assert [one for one in blockers(world) if one.startswith("Roll")] == [reason]


def test_a_replica_that_lags_late_in_an_update_does_not_halt_the_update():
    world = running({"shards": 1})
    new = begin(world)
    rounds(world, 2)
    assert new.server.synced
    world.plane.follow = lambda: None
    world.master(0).server.offset += 2 * LAG_BYTES_MAX
    world.now_s += NEVER_READY_S
    world.reconcile()
    assert "replication lag" in blockers(world)["RollWaits"] and "RollHalted" not in blockers(world)
    assert kinds(look(world), DeletePod, Handover) == []


@BOTH_ORDERS
def test_a_pod_that_only_we_do_not_reach_stays_though_its_revision_is_withdrawn(surge):
    world = running({"update": {"surge": surge}})
    new = begin(world)
    rounds(world, 2)
    assert new.server.synced
    new.is_silent = True
    for row in world.status["shards"]:  # the operator died before it could write what it saw
        for member in row["members"]:
            if member["pod"] == new.pod.name:
                member.pop("nodeId", None)
    world.edit(image=GOOD)
    assert kinds(look(world), DeletePod) == []


@BOTH_ORDERS
def test_lesson_19_a_pod_that_never_answered_goes_with_the_revert(surge):
    world = running({"update": {"surge": surge}})
    new = begin(world)
    new.is_silent = True
    for row in world.status["shards"]:
        for member in row["members"]:
            if member["pod"] == new.pod.name:
                member.pop("nodeId", None)
    world.edit(image=GOOD)
    assert [one.pod for one in kinds(look(world), DeletePod)] == [new.pod.name]


def test_a_rolling_update_converges_to_the_latest_spec():
    world = running()
    for number in range(5):
        world.edit(image=f"redoubt-server:{number}")
        rounds(world, 4)
    world.converge(rounds=120)
    assert {host.pod.revision for host in world.hosts.values()} == {pods.revision(world.spec)}
    assert {world.master(shard).server.keys for shard in range(3)} == {100}


def test_lesson_15_a_new_template_of_the_operator_restarts_nothing_until_it_is_approved(monkeypatch):
    world = running()
    before = {host.pod.uid for host in world.hosts.values()}
    monkeypatch.setattr(pods, "TEMPLATE", 9)
    world.lease_transitions += 1
    world.converge()
    assert {host.pod.uid for host in world.hosts.values()} == before
    world.annotate(**{"approved-template": "10"})
    world.converge()
    assert {host.pod.uid for host in world.hosts.values()} == before
    world.annotate(**{"approved-template": "9"})
    world.converge(rounds=120)
    assert not before & {host.pod.uid for host in world.hosts.values()}
    assert {host.pod.template for host in world.hosts.values()} == {9}
    assert world.master(0).server.keys == 100


def test_lesson_15_pods_that_are_made_for_another_reason_get_the_new_template(monkeypatch):
    world = running()
    monkeypatch.setattr(pods, "TEMPLATE", 9)
    world.delete("demo-1-1")
    world.step()
    [created] = kinds(look(world), CreatePod)
    assert created.manifest["metadata"]["annotations"][names.ANNOTATION_TEMPLATE] == "9"


def test_lesson_17_a_refused_value_is_a_blocker_in_the_servers_words_and_stays_out_of_redis_conf():
    world = running({"config": {"maxclients": "500", "hz": "10"}})
    text = "ERR CONFIG SET failed (possibly related to argument 'maxclients') - argument must be a number"
    world.refused_directives["maxclients"] = text
    world.edit(config={"maxclients": "many", "hz": "20"})
    rounds(world, 8)
    [blocker] = world.status["blockers"]
    assert blocker["reason"] == "ConfigRefused"
    assert blocker["evidence"].startswith("Directive maxclients cannot be set to 'many'. Pod demo-")
    assert blocker["evidence"].endswith(text)
    assert {host.server.config["hz"] for host in world.hosts.values()} == {"20"}
    conf = world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"].splitlines()
    assert "maxclients 500" in conf
    assert "hz 20" in conf
    assert kinds(look(world), SetConfig) == []
    assert world.condition("ConfigApplied") == "False"


def test_lesson_17_a_restarted_operator_does_not_write_a_refused_directive():
    world = running({"config": {"maxclients": "500"}})
    world.refused_directives["maxclients"] = "ERR no"
    world.edit(config={"maxclients": "many"})
    rounds(world, 10)
    world.refusals.clear()
    assert kinds(look(world), ApplyObject) == []
    world.refused_directives.clear()
    rounds(world, 4)
    assert (world.status["blockers"], "refusedDirectives" in world.status) == ([], False)
    conf = world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"]
    assert "maxclients many" in conf


def test_maxmemory_of_a_pod_follows_the_limit_that_its_container_has():
    world = running()
    for host in world.hosts.values():
        host.pod = replace(host.pod, memory_limit_bytes=256 * 2**20)
    world.edit(resources={"limits": {"memory": "1Gi"}})
    assert kinds(look(world), SetConfig) == []


def test_a_temporary_replica_without_room_is_a_blocker():
    world = running({"shards": 1, "replicasPerShard": 0}, nodes=2)
    for name, node in world.nodes.items():
        world.nodes[name] = replace(node, is_cordoned=True)
    rounds(world, 8)
    assert "cannot be scheduled: 0/2 nodes" in blockers(world)["PodCannotStart"]
    assert world.master(0).server.keys == 100
    world.nodes = {name: replace(node, is_cordoned=False) for name, node in world.nodes.items()}
    world.converge()
    assert world.master(0).server.keys == 100


def test_a_rolling_update_waits_for_a_slot_migration():
    world = running({"shards": 2})
    world.edit(image="redoubt-server:next")
    world.status = {
        **world.status,
        "targetShards": 2,
        "moves": [{"from": 0, "to": 1, "slots": "0-10", "state": "Moving"}],
    }
    assert kinds(look(world), DeletePod, Handover) == []


def test_lesson_18_volumes_grow_online_and_no_pod_restarts():
    world = running({"storage": {"size": "1Gi"}})
    uids = {host.pod.uid for host in world.hosts.values()}
    world.edit(storage={"size": "3Gi"})
    world.converge()
    assert {claim.size_requested for claim, _ in world.volumes.values()} == {"3Gi"}
    assert {host.pod.uid for host in world.hosts.values()} == uids


def test_a_halted_rolling_update_gives_one_event():
    world = running()
    new = begin(world)
    world.kill(new.pod.name, down_for=999)
    new.pod = replace(new.pod, container=CRASHING)
    world.now_s += 10
    rounds(world, 8)
    told = [one.reason for one in world.events if isinstance(one, RecordEvent)]
    assert told.count("RollHalted") == 1
