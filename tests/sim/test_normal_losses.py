"""The normal loss of a failover needs no person. Any larger loss does, unless its copy has expired."""

import re

import pytest

from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan import planner
from redoubt_operator.plan.core.conditions import ANNOTATION_ACKNOWLEDGE_LOSS
from tests.marks import SLOW_MODULE
from tests.sim.copies import Audited
from tests.sim.test_copies import AOF, CACHE, kept, lose_newest_member

pytestmark = SLOW_MODULE


def kinds(site):
    return [one.get("writes") for one in site.kubernetes.status.get("keptCopies", ())]


def age_copies(stage, hours):
    kubernetes = stage.primary.kubernetes
    for row in kubernetes.status["keptCopies"]:
        row["since"] = rfc3339(seconds(row["since"]) - 3600 * hours)
    kubernetes.changes += 1
    stage.run(6_000)


@pytest.mark.parametrize("spec", [AOF, AOF | {"durability": {"mode": "Synchronous"}}])
def test_a_write_in_flight_at_a_crash_raises_no_alarm_and_expires_after_a_day(spec):
    stage = Audited(count=1, topology="Replicated", replicasPerShard=2, **spec)
    eu = stage.primary
    master = stage.members(eu)[0]
    stage.isolate_member(eu, master)
    stage.world.send(stage.world.connect(master.address), b"SET unanswered 1\r\n")
    stage.world.run(20)
    stage.strike(eu, "kill", [master])
    stage.settle()
    stage.check_reported()
    assert (kinds(eu), eu.condition("CopiesKept")[0] == "True") == (["InFlight"], False)
    age_copies(stage, 23)
    assert kinds(eu) == ["InFlight"]
    assert stage.client.ask(master.address, "REDOUBT", "DISCARD", "nodes.conf") == 0
    age_copies(stage, 1)
    assert (kept(eu), [path for path in master.disk if "diverged" in path]) == ([], [])


def test_the_last_seconds_of_a_partitioned_master_are_reported_but_delay_no_update():
    stage = Audited(count=1, topology="Replicated", replicasPerShard=2)
    eu = stage.primary
    master = stage.members(eu)[0]
    stage.isolate_member(eu, master)
    stage.witnessed = stage.write(size=1_000)
    stage.run(10_000)
    stage.settle()
    stage.check_reported()
    assert (kinds(eu), eu.condition("CopiesKept")[0]) == (["Recent"], "True")
    size = re.search(r"had ([\d,]+) bytes of writes", str(eu.kubernetes.status["conditions"]))[1]
    assert int(size.replace(",", "")) // 1_000 == len(stage.witnessed)
    eu.edit(image="redoubt-server:next")
    stage.wait(
        lambda: master.pod.uid not in {one.pod.uid for one in eu.kubernetes.pods.values()}, "the update"
    )


@pytest.mark.parametrize(("fault", "spec"), [("kill", CACHE), ("shut_down_node", AOF)])
def test_a_larger_loss_expires_only_on_request_and_after_its_acknowledgement(fault, spec):
    stage, eu = lose_newest_member(fault, **spec)
    eu.edit(failover={"keepCopiesFor": "1h"})
    age_copies(stage, 48)
    eu.edit(failover={})
    eu.annotate(ANNOTATION_ACKNOWLEDGE_LOSS, "2100-01-01T00:00:00Z")
    stage.run(3_000)
    eu.edit(failover={"keepCopiesFor": "3d"})
    stage.run(3_000)
    assert (kinds(eu), eu.condition("DataLost")[0]) == ([None], "False")
    stage.surviving &= stage.served(eu)
    age_copies(stage, 24)
    assert (kept(eu), len(eu.kubernetes.volumes), eu.condition("CopiesKept")[0]) == ([], 2, "False")


def test_the_audit_notices_an_invented_loss(monkeypatch):
    stage = Audited(count=1)
    monkeypatch.setattr(
        planner, "record_discarded_writes", lambda view, draft: draft.discards.append((0, "?"))
    )
    stage.primary.kubernetes.changes += 1
    stage.run(1_000)
    with pytest.raises(AssertionError, match="no-loss-is-invented"):
        stage.check_reported()


@pytest.mark.parametrize("spec", [AOF, CACHE], ids=["aof", "no files"])
@pytest.mark.parametrize("is_partitioned", [True, False])
def test_a_master_that_restarts_before_it_rejoins_still_reports_its_last_seconds(spec, is_partitioned):
    stage = Audited(count=1, topology="Replicated", replicasPerShard=2, **spec)
    eu = stage.primary
    master = stage.members(eu)[0]
    eu.operator.can_write_status = False  # Only the server remembers.
    if is_partitioned:
        stage.isolate_member(eu, master)
    stage.witnessed = stage.write(size=1_000)
    stage.run(10_000)
    stage.strike(eu, "kill", [master])
    eu.operator.can_write_status = True
    stage.settle()
    assert eu.condition("DataLost")[0] == str(is_partitioned)
    assert "InFlight" not in kinds(eu)
    assert [path for one in stage.members(eu) for path in one.disk if "unreplicated" in path] == []
