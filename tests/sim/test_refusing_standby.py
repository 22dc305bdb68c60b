"""A standby that has the only copy of a shard's writes keeps serving them while the primary site reshards."""

import pytest

from redoubt.sites.removed_shards import ABSENCE_MS
from redoubt_operator.model.names import ANNOTATION_RESYNC
from tests.marks import SLOW_MODULE
from tests.sim.copies import Audited

pytestmark = SLOW_MODULE
RDB = {"persistence": {"mode": "rdb"}, "storage": {"size": "1Gi"}}


def reshard_during_a_refusal(before, after, has_snapshot):
    """Crash the primary's last shard and reshard. Return the writes that only the standby has."""
    stage = Audited(shards=before, replicasPerShard=0, **RDB)
    eu, us = stage.sites.values()
    for address in eu.masters() if has_snapshot else ():
        stage.client.ask(address, "SAVE")
    stage.write()
    stage.run(500)
    if not has_snapshot:  # A shard that restarts empty accepts writes only if it does not reach its standby.
        stage.isolate(us)
    stage.strike(eu, "kill", stage.members(eu, before - 1))
    stage.wait(lambda: eu.condition("DataLost")[0] == "True" and eu.accepts_writes(), "the restart")
    stage.run(5_000)
    stage.heal()
    stage.wait(lambda: "SiteDifferentData" in us.blockers(), "the refusal")
    precious = stage.served(us) - stage.served(eu)
    assert precious
    for site in (us, eu):
        site.edit(shards=after)
    stage.wait(lambda: len(eu.masters()) == after and eu.is_idle(), "the resharding")
    stage.write()
    stage.client.ask(stage.members(us, before - 1)[0].address, "SAVE")
    stage.strike(us, "kill", stage.members(us, before - 1))
    stage.run(ABSENCE_MS + 2_000 if after < before else 5_000)
    assert precious <= stage.served(us) and "SiteDifferentData" in us.blockers()
    return stage, precious


@pytest.mark.parametrize(("before", "after", "has_snapshot"), [(1, 2, True), (3, 2, True), (2, 1, False)])
def test_a_forced_promotion_keeps_the_writes(before, after, has_snapshot):
    stage, precious = reshard_during_a_refusal(before, after, has_snapshot)
    eu, us = stage.sites.values()
    assert eu.condition("SwitchoverReady")[0] == "False"
    for site in (eu, us):
        site.edit(primary="us")
    stage.run(5_000)
    assert stage.write(eu), "a switchover must not begin"
    assert stage.force(us)["result"] == "Done"
    stage.name_primary(us)
    stage.settle()
    assert stage.write(us)
    stage.settle()
    assert precious <= stage.served(us)
    assert len(us.masters()) == after
    stage.check_reported()


@pytest.mark.parametrize(("before", "after"), [(1, 2), (2, 1)])
def test_a_resync_lets_the_standby_follow_the_slots(before, after):
    stage, _ = reshard_during_a_refusal(before, after, has_snapshot=True)
    stage.sites["us"].annotate(ANNOTATION_RESYNC, "1")
    stage.wait(stage.is_settled, "the standby has the shards and the data of the primary")
    stage.check_reported()
