"""A volume on a lost node or with damaged files is replaced, but only if the master has the data."""

import re
from dataclasses import replace

import pytest

from redoubt_operator.model.actions import DeleteClaim, PatchClaim
from redoubt_operator.model.observation import Container, ContainerState, Termination
from redoubt_operator.plan.members.volume_replacement import PERIOD_S, REPLACEMENTS_MAX
from redoubt_operator.plan.planner import plan
from tests.redoubt_operator.judge import Judge, keys_of
from tests.redoubt_operator.world import SMALL

FATAL = "1:S 30 Dec 2026 10:00:00.000 # Fatal error loading the DB, check server logs. Exiting. "
RELEASED_DAMAGE = f"{FATAL}/data/a.aof at byte 9: expected a command, which begins with *, found the byte 0"
DAMAGE = f"{FATAL}the new words of a later version [FilesDamaged]"


class Volumes(Judge):
    """A world in which no Pod can start on the volumes in `pinned` and `crashing`."""

    def __init__(self, **storage):
        super().__init__({**SMALL, "shards": 1, "storage": {"size": "1Gi", **storage}})
        self.pinned, self.crashing = set(), {}
        self.converge()
        self.write(100)
        self.converge()

    def observe(self):
        pending = {host.pod.claim for host in self.hosts.values() if host.pod.unschedulable}
        stranded = {self.volumes[name][0].uid: "node-9" for name in self.pinned & pending}
        return replace(super().observe(), stranded=stranded)

    def _scheduled(self, pod):
        return (
            replace(pod, unschedulable="no node fits")
            if pod.claim in self.pinned
            else super()._scheduled(pod)
        )

    def _start(self, host):
        if ending := self.crashing.get(host.pod.claim):
            last = Termination(ending[0], ending[1], self.now_s, self.now_s, ending[2])
            host.pod = replace(
                host.pod, container=Container(ContainerState.WAITING, "CrashLoopBackOff", "", None, 2, last)
            )
        else:
            super()._start(host)

    @property
    def replica(self):
        return next(one for one in self.shard(0) if one is not self.master(0))

    def damage(self, log=DAMAGE, code=1, reason="Error"):
        pod = self.replica.pod
        self.crashing[pod.claim] = (code, reason, log)
        self.kill(pod.name)
        self.step()
        return pod.claim

    def strand(self):
        pod = self.replica.pod
        self.pinned.add(pod.claim)
        self.lose_node(pod.node)
        return pod.claim

    def run(self, steps=10):
        for _ in range(steps):
            self.reconcile()
            self.step()

    def retired(self):
        return [name for name, (claim, _) in self.volumes.items() if claim.is_retired]

    def blocker(self, reason="VolumeUnusable"):
        return next(one for one in self.status["blockers"] if one["reason"] == reason)

    def follow_hint(self, reason="VolumeUnusable"):
        [name] = re.findall(
            r"`kubectl label pvc (\S+) redoubt.dev/retired=true`", self.blocker(reason)["hint"]
        )
        claim, disk = self.volumes[name]
        self.volumes[name] = replace(claim, is_retired=True), disk

    def assert_repaired(self):
        self.converge()
        assert keys_of(self) == self.replica.server.keys == 100 and len(self.hosts) == 2
        assert self.condition("DataLost") == "False" and not self.status["blockers"]


FAULTS = {
    "NodeLost": Volumes.strand,
    "FilesDamaged": Volumes.damage,
    "FilesDamaged, as a released server says it": lambda world: world.damage(RELEASED_DAMAGE),
}


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("reclaim", ["Retain", "Delete"])
def test_a_new_member_replaces_the_volume_and_reclaim_decides_about_the_old_one(fault, reclaim):
    world = Volumes(reclaim=reclaim)
    old = FAULTS[fault](world)
    while len([one for one in world.shard(0) if one.server and one.server.keys]) < 2:
        assert old in world.volumes and world.now_s < 1_700_000_200
        world.run(1)
    world.assert_repaired()
    assert world.retired() == ([old] if reclaim == "Retain" else [])
    assert [(one["claim"], one["reason"]) for one in world.status["replacedVolumes"]] == [
        (old, fault.partition(",")[0])
    ]
    assert [one.reason for one in world.events].count("VolumeReplaced") == 1


@pytest.mark.parametrize("prefix", range(3))
def test_an_operator_that_keeps_crashing_replaces_one_volume(prefix):
    world = Volumes()
    old = world.damage()
    for _ in range(6):
        world.reconcile(prefix, loses_status=True)
        world.step()
    world.assert_repaired()
    assert world.retired() == [old] and len(world.volumes) == 3 and len(world.status["replacedVolumes"]) == 1


@pytest.mark.parametrize(
    ("log", "code", "reason"),
    [
        (DAMAGE, 137, "OOMKilled"),
        (DAMAGE, 143, "Unknown"),
        (f"{FATAL}/data/dump.rdb: Permission denied", 1, "Error"),
        (f"{FATAL}/data/a.aof at byte 9: expected a known command, found b'NEW'", 1, "Error"),
        ("exec format error", 1, "Error"),
    ],
)
def test_no_other_crash_replaces_a_volume(log, code, reason):
    world = Volumes()
    world.damage(log, code, reason)
    world.run()
    assert world.retired() == [] and len(world.volumes) == 2 and world.blocker("ContainerCrashes")


def test_files_that_only_another_image_rejects_are_kept():
    world = Volumes()
    world.damage()
    world.replica.pod = replace(world.replica.pod, image="redoubt-server:older")
    world.run()
    assert world.retired() == [] and "may be intact" in world.blocker()["evidence"]


@pytest.mark.parametrize("fault", FAULTS)
def test_the_opt_out_leaves_the_repair_to_the_hint(fault):
    world = Volumes(autoReplace=False, reclaim="Delete")
    old = FAULTS[fault](world)
    world.run()
    assert world.retired() == [] and world.condition("Stalled") == "True"
    assert "Warning" not in world.blocker()["hint"]
    world.follow_hint()
    world.assert_repaired()
    assert world.retired() == [old] and not any(isinstance(one, DeleteClaim) for one in world.log)


def test_without_a_master_the_operator_only_reports_and_the_hint_warns():
    world = Volumes()
    master = world.master(0).pod.name
    world.damage()
    world.kill(master)
    world.run(30)
    assert world.master(0) is None and world.retired() == []
    assert "Warning" in world.blocker()["hint"]
    world.follow_hint()
    world.assert_repaired()


@pytest.mark.parametrize(
    ("reason", "is_replaced"), [("replicas", True), ("proving", False), ("unproven", False)]
)
def test_a_synchronous_master_that_waits_for_the_lost_member_needs_its_proof(reason, is_replaced):
    world = Volumes()
    waiting = {"synchronous_state": "blocked", "synchronous_missing": world.replica.server.node_id}
    world.strand()
    while not (seen := world.observe()).stranded:
        world.run(1)
    [master] = seen.members
    master = replace(master, status=replace(master.status, synchronous_reason=reason, **waiting))
    actions = plan(world.spec, replace(seen, members=(master,)), world.now_s).actions
    assert any(isinstance(one, PatchClaim) for one in actions) == is_replaced


def test_without_permission_to_read_volumes_the_hint_repairs_a_stranded_volume():
    world = Volumes()
    world.observe = lambda: Judge.observe(world)
    world.strand()
    world.run()
    assert world.retired() == []
    world.follow_hint("PodCannotStart")
    world.assert_repaired()


def test_replacements_are_bounded_even_if_the_old_claims_are_deleted():
    world = Volumes(reclaim="Delete")
    for _ in range(REPLACEMENTS_MAX):
        world.damage()
        world.run(3)
        world.crashing.clear()
        world.assert_repaired()
    world.damage()
    world.run()
    assert world.retired() == [] and "within an hour" in world.blocker()["evidence"]
    world.now_s += PERIOD_S
    world.assert_repaired()


def test_lost_nodes_count_towards_the_bound_only_while_no_replacement_works():
    world = Volumes()
    nodes = dict(world.nodes)
    for _ in range(REPLACEMENTS_MAX + 1):
        world.strand()
        world.assert_repaired()
        world.nodes |= nodes
    world.pinned |= {f"data-demo-0-{serial}" for serial in range(20)}
    world.strand()
    world.run(30)
    assert "within an hour" in world.blocker()["evidence"]
    assert len(world.retired()) == 2 * REPLACEMENTS_MAX + 1


def test_the_label_on_the_volume_of_a_serving_pod_is_removed():
    world = Volumes()
    for name, (claim, disk) in world.volumes.items():
        world.volumes[name] = replace(claim, is_retired=True), disk
    assert {type(one) for one in world.reconcile().actions} == {PatchClaim}
    world.assert_repaired()
    assert world.retired() == []


def restart_on_damaged_files(world):
    """Let the kubelet restart the crashing replica, whose server does not reply yet."""
    pod = world.replica.pod
    container = replace(pod.container, state=ContainerState.RUNNING, reason="", started_at_s=world.now_s)
    world.replica.pod = replace(pod, container=container)


def test_the_blocker_stays_while_the_container_restarts_on_the_same_files():
    world = Volumes(autoReplace=False)
    world.damage()
    world.run()
    before = world.status["blockers"]
    restart_on_damaged_files(world)
    world.reconcile()
    assert world.status["blockers"] == before and world.condition("Stalled") == "True"
    world.now_s += 60
    world.reconcile()
    assert world.condition("Stalled") == "False"


def test_files_with_a_database_that_the_spec_lacks_are_given_up_only_beside_a_master():
    log = f"{FATAL}/data/dump.rdb at byte 9: expected a database below 1, found 1 [FilesDamaged]"
    world = Volumes()
    claim = world.damage(log)
    world.run()
    assert world.retired() == [claim]

    world = Volumes()
    for host in world.shard(0):
        world.crashing[host.pod.claim] = (1, "Error", log)
        world.kill(host.pod.name)
    world.run()
    hints = {one["reason"]: one["hint"] for one in world.status["blockers"]}
    assert "VolumeUnusable" not in hints and "spec.topology" in hints["ContainerCrashes"]


def test_the_evidence_quotes_only_the_line_about_the_damage():
    world = Volumes(autoReplace=False)
    world.damage(f"1:S 30 Dec 2026 10:00:00.000 # Cluster state changed: fail\n{DAMAGE}")
    world.run()
    assert "cannot load its files: Fatal error" in world.blocker()["evidence"]


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("is_automatic", [True, False])
def test_hibernation_waits_for_the_repair_so_that_the_shard_wakes(fault, is_automatic):
    world = Volumes(autoReplace=is_automatic)
    FAULTS[fault](world)
    world.edit(hibernate=True)
    if not is_automatic:
        world.run(20)
        assert world.master(0) is not None and world.blocker("CannotHibernate")
        world.follow_hint()
    world.run(30)
    assert world.status["phase"] == "Hibernated"
    world.edit(hibernate=False)
    world.assert_repaired()


def test_hibernation_does_not_begin_between_two_crashes():
    world = Volumes(autoReplace=False)
    world.damage()
    world.run()
    restart_on_damaged_files(world)
    world.edit(hibernate=True)
    world.reconcile()
    assert world.condition("Hibernated") is None


def test_a_replica_that_fails_during_hibernation_keeps_its_shard_running():
    world = Volumes()
    world.replica.is_silent = True
    world.edit(hibernate=True)
    world.run(2)
    world.replica.is_silent = False
    old = world.damage()
    world.run()
    assert world.master(0) is not None and old in world.blocker("HibernationWaits")["evidence"]


def test_the_hint_for_a_crash_on_a_full_volume_repairs_the_shard():
    world = Volumes()
    world.damage("Cannot write the cluster configuration to /data/nodes.conf: No space left on device.")
    world.run()
    assert "spec.storage.size" in world.blocker("ContainerCrashes")["hint"]
    world.follow_hint("ContainerCrashes")
    world.assert_repaired()
