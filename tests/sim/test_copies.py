"""The newest copy survives, one case at a time. `life/` combines the faults at random."""

import pytest

from redoubt.replication import diverged
from redoubt.replication.history import STREAMS_MAX
from redoubt.sites.full_sync import SLOT_WAIT_MS
from redoubt_operator.plan import planner
from testbed.simulator.world import World
from tests.marks import SLOW_MODULE
from tests.sim.copies import Audited, on_disk
from tests.sim.operator_model import OperatorModel

pytestmark = SLOW_MODULE

# A master notices a silent replica, and the modelled operator reconciles, within this time.
NOTICE_MS = 9_000
# Longer than any wait of a standby for one of its shards.
UNEQUAL_MS = SLOT_WAIT_MS + NOTICE_MS
AOF = {"persistence": {"mode": "aof"}, "storage": {"size": "1Gi", "reclaim": "Delete"}}
RDB = {**AOF, "persistence": {"mode": "rdb"}}
# Only a cache promotes a stale replica although its master returns with newer data.
CACHE = {**AOF, "memory": {"evictionPolicy": "allkeys-lru"}}


def kept(site):
    return [one.get("file") or one["claim"] for one in site.kubernetes.status.get("keptCopies", ())]


def events(site):
    return [one.reason for one in site.kubernetes.events]


def lose_newest_member(fault="shut_down_node", **spec):
    stage = Audited(count=1, is_local=True, topology="Replicated", **spec)
    eu = stage.primary
    master, replica = stage.members(eu)
    stage.isolate_member(eu, replica)
    stage.witnessed = stage.write()
    stage.run(NOTICE_MS)
    stage.strike(eu, fault, [master])
    stage.settle()
    stage.check_reported()
    return stage, eu


def lose_diverged_files(world, host, node, effect, fulfil=World._fulfil):
    """Break the servers' rule in the simulator, because compiled code cannot be patched."""
    fulfil(world, host, node, effect)
    for path in [path for path in host.disk if diverged.PREFIX in path]:
        del host.disk[path]


def split_and_force(stage, site):
    stage.isolate(stage.primary)
    stage.witnessed |= stage.write()
    assert stage.force(site)["result"] == "Done"
    stage.name_primary(site)


@pytest.mark.parametrize(
    ("owner", "name", "broken", "fault", "invariant"),
    [
        (planner, "guard", lambda spec, view, now_s, action: action, "lose_node", "newest-copy-is-kept"),
        (World, "_fulfil", lose_diverged_files, "kill", "newest-copy-is-kept"),
        (planner, "record_discarded_writes", lambda view, draft: None, "lose_node", "known-loss-is-reported"),
    ],
)
def test_the_audit_notices_a_broken_rule(monkeypatch, owner, name, broken, fault, invariant):
    monkeypatch.setattr(owner, name, broken)
    with pytest.raises(AssertionError, match=invariant):
        lose_newest_member(fault, **(CACHE if fault == "kill" else AOF))


@pytest.mark.parametrize("reclaim", ["Delete", "Retain"])
def test_the_volume_of_a_lost_master_is_kept_and_named_until_a_person_deletes_it(reclaim):
    stage, eu = lose_newest_member(**AOF | {"storage": {"size": "1Gi", "reclaim": reclaim}})
    assert any("kubectl taint" in one for one in stage.story)
    [claim] = kept(eu)
    assert on_disk(eu.kubernetes.volumes[claim][1]) == stage.acknowledged
    assert eu.condition("DataLost") == ("True", "WritesDiscarded")
    assert (events(eu).count("DataLost"), events(eu).count("CopyKept")) == (1, 1)
    with stage.excused("a person deletes the claim"):
        eu.kubernetes.delete_claim(claim)
    stage.wait(lambda: eu.condition("CopiesKept")[0] == "False", "the condition clears")


def test_a_kept_volume_outlasts_synchronous_replication_and_the_loss_of_the_status():
    stage, eu = lose_newest_member(**AOF)
    [claim] = kept(eu)
    eu.edit(durability={"mode": "Synchronous"})
    stage.wait(lambda: eu.condition("DurabilityHealthy")[0] == "True", "synchronous replication")
    eu.kubernetes.status = {}  # As after --cascade=orphan.
    stage.run(10_000)
    assert (claim in eu.kubernetes.volumes, kept(eu)) == (True, [claim])


@pytest.mark.parametrize("has_write", [False, True])
def test_only_a_write_of_a_client_counts_as_lost_on_a_partitioned_master(has_write):
    stage = Audited(count=1, topology="Replicated", replicasPerShard=2)
    eu = stage.primary
    master = stage.members(eu)[0]
    stage.client.ask(master.address, "SET", "session", 1, "PX", 700)
    stage.client.ask(master.address, "HSETEX", "tokens", "PX", 700, "FIELDS", 1, "a", 1)
    stage.run(200)
    stage.isolate_member(eu, master)
    assert stage.client.ask(master.address, "PUBLISH", "chat", "hello") == 0
    if has_write:
        assert stage.write()
    stage.run(10_000)
    stage.settle()
    assert (eu.condition("DataLost")[0], len(kept(eu))) == (str(has_write), has_write)


@pytest.mark.parametrize(("fault", "member"), [("lose_node", 1), ("kill", 0)])
def test_a_contained_copy_is_neither_kept_nor_reported(fault, member):
    stage = Audited(count=1, is_local=True, **AOF)
    eu = stage.primary
    stage.strike(eu, fault, [stage.members(eu)[member]])
    stage.settle()
    assert (len(eu.kubernetes.volumes), kept(eu), eu.condition("DataLost")[0]) == (2, [], "False")


@pytest.mark.parametrize("topology", ["Cluster", "Replicated"])
@pytest.mark.parametrize("is_drained", [True, False])
def test_a_switchover_that_no_operator_saw_leaves_no_kept_volume(topology, is_drained):
    stage = Audited(count=1, is_local=True, topology=topology, **AOF)
    eu = stage.primary
    master = stage.members(eu)[0]
    stage.run(NOTICE_MS)
    eu.operator.stop()
    if is_drained:
        master.is_held = True
        stage.world.terminate(master.address)
        stage.run(8_000)
    stage.strike(eu, "lose_node", [master])
    eu.operator = OperatorModel(stage.world, eu.kubernetes, eu.operator.spec, 2)
    stage.settle()
    assert kept(eu) == ([] if is_drained else [master.pod.claim])


@pytest.mark.parametrize("replicas", [0, 1])
def test_the_data_moves_off_deleted_claims_before_hibernation(replicas):
    stage = Audited(count=1, replicasPerShard=replicas, **RDB)
    eu = stage.primary
    for name in list(eu.kubernetes.volumes):
        eu.kubernetes.delete_claim(name)
    eu.edit(hibernate=True)
    stage.wait(lambda: eu.condition("Hibernated")[0] == "True", "the hibernation")
    eu.edit(hibernate=False)
    stage.settle()
    assert stage.served(eu) == stage.acknowledged
    assert "VolumeDeleted" in events(eu)


def test_a_refusal_outlasts_restarts_at_both_sites_and_the_primarys_history():
    stage = Audited(replicasPerShard=0, **RDB)
    eu, us = stage.sites.values()
    stage.client.ask(eu.masters()[0], "SAVE")
    precious = stage.write()
    stage.run(500)
    stage.strike(eu, "kill", stage.members(eu))
    stage.wait(lambda: "SiteDifferentData" in us.blockers(), "the refusal")
    for site in [eu] * (STREAMS_MAX + 1) + [us]:
        stage.write(size=1_000)
        stage.client.ask(site.masters()[0], "SAVE")
        stage.strike(site, "kill", stage.members(site))
        stage.wait(site.masters, "the restart")
    stage.run(8_000)
    assert precious <= stage.served(us) and "SiteDifferentData" in us.blockers()


def test_the_hint_for_a_replaced_volume_mentions_its_diverged_file():
    stage = Audited(replicasPerShard=0, **AOF)
    eu, us = stage.sites.values()
    split_and_force(stage, us)
    stage.settle()
    [row] = eu.kubernetes.status["keptCopies"]
    eu.edit(storage={**AOF["storage"], "className": "other"})
    stage.wait(lambda: row["claim"] in kept(eu), "the volume is retired")
    [message] = [one["message"] for one in eu.kubernetes.status["conditions"] if one["type"] == "CopiesKept"]
    assert "kubectl delete pvc" in message and "diverged-*.rdb" in message


def test_each_failback_keeps_its_own_file_and_reports_its_loss_up_to_the_bound():
    stage = Audited(replicasPerShard=0, **AOF)
    eu, us = stage.sites.values()
    for count in range(1, diverged.FILES_MAX + 1):
        split_and_force(stage, us)
        stage.settle()
        stage.check_reported()
        assert len(kept(eu)) == events(eu).count("DataLost") == count
        stage.name_primary(eu)
        stage.settle()
    assert eu.condition("CopiesKept") == ("True", "LimitReached")
    split_and_force(stage, us)
    stage.heal()
    stage.wait(lambda: "SiteSaveFailed" in eu.blockers(), "eu keeps its dataset")


def test_a_forced_promotion_that_lost_nothing_reports_nothing():
    stage = Audited(**AOF)
    eu, us = stage.sites.values()
    stage.isolate(eu)
    stage.strike(eu, "kill", stage.members(eu))
    stage.force(us)
    stage.name_primary(us)
    stage.settle()
    assert (kept(eu), eu.condition("DataLost")[0]) == ([], "False")


def test_an_update_waits_for_a_diverged_file_that_has_no_volume():
    stage = Audited(replicasPerShard=0)
    eu, us = stage.sites.values()
    split_and_force(stage, us)
    stage.settle()
    eu.edit(image="redoubt-server:next")
    stage.wait(lambda: "LastCopy" in eu.blockers(), "the blocker")
    stage.settle()
    assert kept(eu) == []


def test_the_newer_standby_is_named_and_keeps_its_writes_if_it_is_passed_over():
    stage = Audited(count=3, replicasPerShard=0, **AOF)
    eu, us, ap = stage.sites.values()
    stage.world.cut(eu.masters()[0], us.masters()[0])
    newer = stage.write()
    stage.run(500)
    stage.isolate(eu)
    stage.wait(lambda: "SiteUnreachable" in us.blockers(), "the hint")
    assert "promote demo --force` at site ap" in us.kubernetes.status["blockers"][0]["hint"]
    assert (us.sites["newerStandby"], ap.sites.get("newerStandby")) == ("ap", None)
    assert "Promote site ap instead" in stage.force(us)["message"]
    assert stage.force(us, "accept-stale")["result"] == "Done"
    stage.wait(lambda: ap.condition("DataLost")[0] == "True", "ap reports its loss")
    assert newer <= on_disk(stage.members(ap)[0].disk, *kept(ap))


@pytest.mark.parametrize(
    ("fault", "replicas", "chosen"), [("kill", 0, "us"), ("delete", 1, "us"), ("kill", 1, "eu")]
)
def test_an_empty_primary_accepts_no_write_until_a_person_chooses_a_site(fault, replicas, chosen):
    stage = Audited(replicasPerShard=replicas)
    eu, site, before = stage.primary, stage.sites[chosen], set(stage.acknowledged)
    stage.strike(eu, fault, stage.members(eu))
    stage.world.watchers.append(lambda _: eu.accepts_writes() and pytest.fail("eu accepts writes"))
    stage.wait(lambda: "SiteStandbyHasData" in eu.blockers(), "the blocker")
    assert eu.condition("DataLost") == ("True", "LostAtThisSite")
    stage.world.watchers.clear()
    assert stage.force(site)["result"] == "Done"
    stage.name_primary(site)
    stage.settle()
    assert stage.served(eu) == (before if chosen == "us" else set())


def test_a_reverted_manifest_causes_no_failback_but_a_later_request_does():
    stage = Audited(replicasPerShard=0)
    eu, us = stage.sites.values()
    split_and_force(stage, us)
    for site in (eu, us):
        site.edit(primary="eu")
    stage.run(2_000)
    stage.settle()
    stage.run(10_000)
    us.kubernetes.status = {}
    stage.run(10_000)
    assert us.accepts_writes() and us.condition("PrimarySiteApplied") == ("False", "StaleRequest")
    for site in (us, eu):
        stage.name_primary(site)
        stage.settle()


def test_a_failback_that_is_requested_while_the_former_primary_hibernates_happens_when_it_wakes():
    stage = Audited(replicasPerShard=0, **AOF)
    eu, us = stage.sites.values()
    split_and_force(stage, us)
    stage.settle()
    eu.edit(hibernate=True)
    stage.wait(lambda: not eu.kubernetes.pods and us.sites["link"] == "Down", "eu hibernates")
    stage.name_primary(eu)
    stage.run(2_000)
    assert us.condition("PrimarySiteApplied") == ("False", "SwitchoverPending")
    written = stage.write(us)
    eu.edit(hibernate=False)
    stage.settle()
    assert written and written <= stage.served(eu)


def test_a_standby_keeps_its_complete_copy_until_it_has_the_shard_that_was_added_during_an_outage():
    stage = Audited(replicasPerShard=0, config={"repl-backlog-size": "16384"})
    eu, us = stage.sites.values()
    before = stage.served(us)
    stage.isolate(us)
    stage.wait(lambda: eu.sites["link"] == "Down", "eu notices the outage")
    stage.client.ask(eu.masters()[0], "CLIENT", "KILL", "TYPE", "replica")  # The backlog stops growing.
    eu.edit(shards=2)
    stage.wait(lambda: len(eu.masters()) == 2 and eu.is_idle(), "eu scales out")
    for _ in range(3):
        stage.write(size=200_000)
        stage.run(1_000)
    stage.heal()
    stage.run(UNEQUAL_MS)
    assert stage.served(us) == before and "SiteWaitingForShard" in us.blockers()
    assert us.condition("SitesLinked")[0] == us.condition("SwitchoverReady")[0] == "False"
    us.edit(shards=2)
    stage.settle()
    assert (stage.served(us), kept(us)) == (stage.acknowledged, [])


def test_a_change_of_the_persistence_mode_during_hibernation_loads_the_newest_files():
    stage = Audited(count=1, topology="Replicated", **AOF)
    eu = stage.primary
    for mode, appendonly in (("rdb", "no"), ("aof", "yes")):
        eu.edit(hibernate=True)
        stage.wait(lambda: not eu.kubernetes.pods, "the cluster hibernates")
        eu.edit(persistence={"mode": mode})
        stage.run(1_000)
        eu.edit(hibernate=False)
        stage.settle()
        assert {one.config.appendonly for one in eu.states().values()} == {appendonly}
        assert (stage.served(eu), eu.condition("DataLost")[0]) == (stage.acknowledged, "False")
        stage.write()


def test_a_standby_drops_the_shards_that_were_removed_during_an_outage():
    stage = Audited(shards=3, **AOF)
    eu, us = stage.sites.values()
    stage.isolate(us)
    for site in (eu, us):
        site.edit(shards=1)
    stage.wait(lambda: len(eu.kubernetes.pods) == 2, "eu scales in")
    stage.settle()
    assert (len(us.kubernetes.pods), len(us.kubernetes.volumes), kept(us)) == (2, 2, [])
    for site in (eu, us):
        site.edit(shards=2)
    stage.settle()
    assert stage.served(us) == stage.acknowledged


def test_a_standby_that_is_only_behind_needs_no_file_after_failovers():
    stage = Audited(config={"repl-backlog-size": "16384", "diverged-file-max-size": "10"}, **AOF)
    eu, us = stage.sites.values()
    stage.isolate(us)
    for _ in range(2):
        stage.write(size=100_000)
        stage.strike(eu, "kill", stage.members(eu)[:1])
        stage.run(5_000)
    stage.settle()
    assert "lastResync" not in us.sites
    assert (stage.served(us), kept(us)) == (stage.acknowledged, [])


def test_a_removed_shard_with_writes_of_its_own_leaves_a_kept_volume():
    stage = Audited(shards=2, replicasPerShard=0, **AOF)
    eu, us = stage.sites.values()
    split_and_force(stage, us)
    us.edit(shards=1)
    stage.wait(lambda: len(us.kubernetes.pods) == 1, "us scales in")
    stage.heal()
    stage.wait(lambda: eu.sites["role"] == "Standby", "eu steps down")
    eu.edit(shards=1)
    stage.settle()
    stage.check_reported()
    assert "data-demo-1-0" in kept(eu)


@pytest.mark.parametrize(
    ("spec", "report"), [(CACHE, ("True", "WritesDiscarded")), (AOF, ("False", "NoLoss"))]
)
def test_a_stale_replica_yields_to_its_restarted_master_or_is_a_reported_loss(spec, report):
    stage = Audited(count=1, topology="Replicated", **spec)
    eu = stage.primary
    master, replica = stage.members(eu)
    stage.world.freeze(replica.address)
    stage.client.ask(master.address, "CLIENT", "KILL", "TYPE", "replica")
    stage.witnessed = stage.write()
    stage.strike(eu, "kill", [master])
    stage.run(NOTICE_MS)
    stage.world.thaw(replica.address)
    stage.settle()
    stage.check_reported()
    assert eu.condition("DataLost") == report


def test_a_shard_does_not_wait_for_a_pending_pod_whose_claim_is_gone():
    stage = Audited(count=1, is_local=True, **AOF)
    eu = stage.primary
    master, replica = stage.members(eu)
    stage.strike(eu, "lose_node", [master])
    stage.strike(eu, "kill", [replica])
    stage.wait(lambda: "VolumeUnusable" in eu.blockers(), "the Pod is pending")
    eu.kubernetes.delete_claim(master.pod.claim)
    stage.settle()
    assert stage.served(eu) == stage.acknowledged
