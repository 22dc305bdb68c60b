"""A replica that is cut off is not in sync, and does not replace a newer copy that can return."""

import re

import pytest

from redoubt.resp.replies import OK
from testbed.simulator.world import World
from tests.marks import SLOW_MODULE
from tests.sim.copies import Audited
from tests.sim.machines import Machines
from tests.sim.seeds import seeds

pytestmark = SLOW_MODULE
each_seed = pytest.mark.parametrize("seed", seeds(5, 1))

AOF = {"persistence": {"mode": "aof"}, "storage": {"size": "1Gi"}}
PAIR = {"topology": "Replicated", **AOF}
TRIO = {**PAIR, "replicasPerShard": 2}
SHARDS = {"shards": 3, **AOF}


class Cut(Audited):
    """A cluster whose last replica of shard 0 has missed 12 seconds of writes."""

    def __init__(self, seed, *, has_operator=True, writes=True, **spec):
        super().__init__(seed, count=1, **spec)
        self.master, *_, self.replica = self.members(self.primary)
        if not has_operator:
            self.primary.operator.stop()
        self.isolate_member(self.primary, self.replica)
        for _ in range(12):
            self.witnessed |= self.write(size=100) if writes else set()
            self.run(1_000)

    def power_off(self):
        """Stop the master's machine, and repair the replica's link at the same moment."""
        self.isolate_member(self.primary, self.master)
        self.strike(self.primary, "shut_down_node", [self.master])
        self.world.run(10)
        self.heal()

    def power_on(self):
        self.world.read_slice_bytes = 16  # Loading takes longer than an election.
        self.primary.kubernetes.release(self.master.pod.name)

    def state_of_replica(self):
        members = self.primary.kubernetes.status["shards"][0]["members"]
        return next(one["state"] for one in members if one["pod"] == self.replica.pod.name)

    def is_promoted(self):
        return self.replica.address in self.primary.masters()


@pytest.mark.parametrize(
    ("spec", "writes"), [(PAIR, True), (TRIO, False), (SHARDS, True)], ids=["pair", "idle trio", "shards"]
)
def test_a_replica_behind_a_cut_link_is_not_in_sync_until_the_link_returns(spec, writes):
    stage = Cut(1, writes=writes, **spec)
    site = stage.primary
    assert site.condition("Ready") == ("False", "ReplicasNotInSync")
    assert stage.state_of_replica() == "LinkDown"
    lagging = [one for one in site.kubernetes.pods.values() if one.pod.role_label == "late-replica"]
    assert lagging == [stage.replica]
    assert spec is TRIO or site.kubernetes.budgets()[0]["status"]["disruptionsAllowed"] == 0
    stage.settle()
    assert (stage.state_of_replica(), stage.replica.pod.role_label) == ("InSync", "replica")


def test_a_stall_of_the_master_does_not_count_against_its_replicas():
    stage = Audited(count=1, **PAIR)
    master, replica = stage.members(stage.primary)
    for one in (master, replica):
        stage.world.freeze(one.address)
    stage.world.run(8_000)
    stage.world.thaw(master.address)
    stage.world.run(200)
    replication = stage.primary.states()[master.address].replication
    assert dict(replication.copy_status())["in-sync-replicas"] == 1
    stage.world.run(6_000)
    assert dict(replication.copy_status())["in-sync-replicas"] == 0


@each_seed
@pytest.mark.parametrize("spec", [PAIR, SHARDS], ids=["pair", "shards"])
def test_a_rebooted_master_is_preferred_to_a_stale_replica(seed, spec):
    stage = Cut(seed, **spec)
    stage.power_off()
    stage.run(25_000)
    assert not stage.is_promoted() and "NewerCopyAwaited" in stage.primary.blockers()
    stage.power_on()
    stage.wait(lambda: stage.served(stage.primary) == stage.acknowledged, "every write is served")
    stage.wait(lambda: stage.state_of_replica() == "InSync", "the replica replaces its dead link", 8_000)
    assert stage.primary.condition("DataLost")[0] == "False"


@each_seed
@pytest.mark.parametrize("spec", [PAIR, SHARDS], ids=["pair", "shards"])
def test_the_servers_hold_back_a_stale_replica_that_no_operator_has_seen(seed, spec):
    stage = Cut(seed, has_operator=False, **spec)
    stage.power_off()
    stage.run(8_000)
    stage.power_on()
    stage.run(8_000)
    site = stage.primary
    site.operator = type(site.operator)(stage.world, site.kubernetes, site.operator.spec, 2)
    stage.wait(lambda: stage.served(site) == stage.acknowledged, "every write is served", 15_000)


@pytest.mark.parametrize("writes", [True, False])
def test_an_operator_that_has_not_seen_the_lag_respects_the_voters(writes):
    stage = Cut(1, has_operator=False, writes=writes, **SHARDS)
    site = stage.primary
    stage.power_off()
    site.operator = type(site.operator)(stage.world, site.kubernetes, site.operator.spec, 2)
    stage.run(5_000)
    site.kubernetes.taint(stage.master.pod.node)  # The operator can now force an election.
    stage.wait(lambda: stage.served(site) == stage.acknowledged, "every write is served", 15_000)
    assert stage.is_promoted() != writes


@pytest.mark.parametrize(
    "spec",
    [{**SHARDS, "writes": False}, {**SHARDS, "memory": {"evictionPolicy": "allkeys-lru"}}],
    ids=["nothing missed", "cache"],
)
def test_a_shard_does_not_wait_for_a_copy_that_is_not_worth_it(spec):
    stage = Cut(1, **spec)
    stage.power_off()
    stage.wait(stage.is_promoted, "the failover", 12_000)


def test_a_current_sibling_of_a_stale_replica_takes_over_at_once():
    stage = Cut(1, **TRIO)
    stage.power_off()
    stage.wait(lambda: stage.served(stage.primary) == stage.acknowledged, "the failover", 12_000)


@pytest.mark.parametrize(
    "spec", [{"shards": 3}, pytest.param(SHARDS, marks=pytest.mark.proof)], ids=["no volume", "aof"]
)
def test_a_stale_replica_is_promoted_in_the_end_and_the_status_says_what_it_lacks(spec):
    stage = Cut(1, **spec)
    site = stage.primary
    newer, older = (site.states()[one.address].replication.offset for one in (stage.master, stage.replica))
    stage.power_off()
    site.operator.queue_ms = 3_000
    stage.wait(lambda: site.condition("DataLost")[0] == "True", "the report", 320_000)
    [message] = [one["message"] for one in site.kubernetes.status["conditions"] if one["type"] == "DataLost"]
    reported = int(re.search(r"at least ([\d,]+) bytes", message)[1].replace(",", ""))
    assert stage.is_promoted() and (newer - older) / 2 < reported <= newer - older


@pytest.mark.parametrize("is_acknowledged", [False, True])
def test_a_stalled_master_reports_only_acknowledged_writes_as_lost(is_acknowledged):
    stage = Audited(count=1, **TRIO)
    site, world = stage.primary, stage.world
    site.operator.stop()
    master = stage.members(site)[0]
    stage.isolate_member(site, master)
    assert not is_acknowledged or stage.write()
    world.stall_disk(master.address)
    assert not stage.write()
    stage.wait(lambda: set(site.masters()) - {master.address}, "the failover")
    world.resume_disk(master.address)
    stage.heal()
    files = site.states()[master.address].replication.replica.diverged_files
    stage.wait(lambda: files.names, "the diverged file")
    assert bool(files.discarded_ms) == is_acknowledged


def test_a_synchronous_trio_that_lost_its_only_other_member_names_the_way_out():
    stage = Cut(1, durability={"mode": "Synchronous"}, **TRIO)
    site, node = stage.primary, stage.master.pod.node
    stage.power_off()
    stage.wait(lambda: "WritesBlocked" in site.blockers(), "the blocker")
    [hint] = [one["hint"] for one in site.kubernetes.status["blockers"] if one["reason"] == "WritesBlocked"]
    assert f"kubectl taint node {node} " in hint and "loses no acknowledged write" in hint
    assert all(stage.client.ask(one, "SET", "key", "value") != OK for one in site.states())
    site.kubernetes.taint(node)
    stage.wait(stage.write, "writes resume")
    assert stage.served(site) == stage.acknowledged


@pytest.mark.parametrize(("replicas", "fields"), [(3, {}), (2, {"whenUnavailable": "Degrade"})])
def test_a_fourth_member_or_degrading_lets_a_synchronous_shard_survive_both_faults(replicas, fields):
    stage = Cut(1, durability={"mode": "Synchronous", **fields}, replicasPerShard=replicas, **PAIR)
    stage.power_off()
    stage.wait(stage.write, "writes resume", 15_000)
    assert stage.served(stage.primary) == stage.acknowledged


class SlowStream(World):
    """From `since_ms` on, replicas receive their master's stream at half its rate."""

    since_ms = 0

    def _across(self, near, far, event):
        if self.since_ms and getattr(near.link, "is_replica", False):
            far.deliver_ms = max(far.deliver_ms, 2 * self.now_ms - self.since_ms)
        super()._across(near, far, event)


def lagging(lag_ms, **spec):
    stage = Machines(0, 1, 2, "abc", SlowStream(0), topology="Replicated", **spec)
    stage.world.since_ms = stage.world.now_ms
    stage.world.run(2 * lag_ms)
    return stage


@pytest.mark.parametrize(("lag_ms", "is_in_sync"), [(3_000, True), (7_000, False)])
def test_a_replica_that_progresses_is_in_sync_only_while_it_is_close_behind(lag_ms, is_in_sync):
    stage = lagging(lag_ms)
    master = stage.master_of(0)
    status = dict(stage.cluster(master).state.replication.copy_status())
    assert status["in-sync-replicas"] == 2 * is_in_sync
    if not is_in_sync:
        assert stage.client.ask(master, "REDOUBT", "HANDOVER").text.startswith(b"NOREPLICA")


@pytest.mark.parametrize(("lag_ms", "is_reported"), [(500, False), (4_000, True)])
def test_a_promoted_replica_reports_announced_writes_that_were_not_just_in_transit(lag_ms, is_reported):
    stage = lagging(lag_ms)
    stage.operator.stop()
    lost = [stage.machine_of(stage.master_of(0))]
    stage.isolate(lost)
    stage.power_off(lost)
    stage.world.since_ms = 0
    stage.world.run(8_000)
    stage.lead()
    stage.world.run(2_000)
    assert stage.writers.missing(0)
    assert stage.loss_is_told(0) == is_reported
