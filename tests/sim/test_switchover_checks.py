"""A site switchover starts only if it can finish, and backs out if it stalls."""

import pytest

from tests.marks import SLOW_MODULE
from tests.sim.copies import Audited
from tests.sim.test_sites import KEY, filled, get

pytestmark = SLOW_MODULE


def freeze_replica(name):
    def cause(group):
        [replica] = getattr(group, name).replicas_of(0)
        group.world.freeze(replica)
        return lambda: group.world.thaw(replica)

    return cause


def configure_standby(**directives):
    def cause(group):
        group.us.configure(**directives)
        return lambda: group.us.configure(maxmemory="0", min_replicas_to_write="0")

    return cause


def break_reverse_link(group):
    group.eu.configure(site_members="us=10.9.9.9:6379")
    return lambda: group.enroll(group.eu, group.us)


@pytest.mark.parametrize(
    ("cause", "code"),
    [
        (freeze_replica("us"), "ReplicaUnresponsive"),
        (freeze_replica("eu"), "ReplicaUnresponsive"),
        (configure_standby(maxmemory="1"), "TooLittleMemory"),
        (configure_standby(maxmemory="1", maxmemory_policy="allkeys-lru"), "TooLittleMemory"),
        (configure_standby(min_replicas_to_write="2"), "WritesRefused"),
        (break_reverse_link, "ReverseLinkDown"),
    ],
)
def test_the_primary_serves_without_a_pause_until_the_obstacle_is_gone(cause, code):
    group = filled(shards=1).join()
    eu, us = group.sites
    group.wait(lambda: all(one.all_masters(switchover="Ready") for one in group.sites), 5_000, "the checks")
    group.world.run(1_000)
    repair = cause(group)
    group.world.run(10)
    for site in group.sites:
        site.configure(site_primary="us")
    group.world.watchers.append(lambda _: eu.accepts_writes() or pytest.fail("eu refuses writes"))
    group.world.run(6_000)
    assert eu.all_masters(switchover=code)
    group.world.watchers.pop()
    repair()
    group.wait_settled(us)
    assert get(us) == b"old"


def test_a_switchover_waits_for_a_former_master_that_could_return_as_a_writer():
    group = filled(shards=3).join()
    eu, us = group.sites
    former = eu.master_of(0)
    group.world.freeze(former)
    group.world.run(10_000)
    for site in group.sites:
        site.configure(site_primary="us")
    group.world.run(6_000)
    assert eu.master_of(0) != former and not us.accepts_writes()
    group.world.thaw(former)
    for site in group.sites:
        site.configure(site_primary="us")
    group.wait_settled(us)


def test_a_broken_reverse_link_shows_at_both_sites_without_any_request():
    group = filled(shards=1, replicas=0).join()
    break_reverse_link(group)
    group.wait(
        lambda: all(one.all_masters(switchover="ReverseLinkDown") for one in group.sites), 40_000, "both"
    )


def stalled(stall):
    """Return a group that has backed out, after shard 1 stalled at the moment when the writes stopped."""
    group = filled(shards=2).join()
    for site in group.sites:
        site.configure(site_primary="us")
    group.world.run_until(lambda: not group.eu.all_masters(role="primary"), 10_000, "the switchover starts")
    stall(group)
    group.world.run_until(lambda: group.eu.all_masters(role="primary"), 4_000, "eu serves again")
    assert not group.us.accepts_writes()
    group.eu.must(group.eu.master_of(0), "SET", KEY, "after the back-out")
    return group


@pytest.mark.parametrize(
    "stall",
    [
        lambda group: group.isolate(group.us, group.us.members[1]),
        lambda group: group.world.cut(*group.us.members[1]),
    ],
    ids=["link", "replica"],
)
def test_a_stalled_switchover_backs_out_and_succeeds_later_without_a_full_sync(stall):
    group = stalled(stall)
    before = group.full_syncs()
    group.world.heal()
    group.wait_settled(group.us)
    assert (get(group.us), group.full_syncs()) == (b"after the back-out", before)


def test_a_forced_promotion_beats_a_back_out_that_it_has_not_heard_of():
    group = stalled(lambda group: group.isolate(group.us))
    group.force(group.us)
    group.world.heal()
    group.wait_settled(group.us, 15_000)
    assert get(group.us) == b"old"


def test_both_operators_report_the_obstacle(monkeypatch):
    # The simulation creates no ACL users, so the message would name the link's user forever.
    monkeypatch.setattr("redoubt_operator.plan.status.cluster_status.users_applied", lambda *_: ())
    stage = Audited(replicasPerShard=0)
    sites = stage.sites.values()
    stage.wait(lambda: all(one.condition("SwitchoverReady")[0] == "True" for one in sites), "the checks")
    stage.client.ask(stage.sites["us"].masters()[0], "CONFIG", "SET", "maxmemory", 1)
    stage.name_primary(stage.sites["us"])
    stage.wait(lambda: all("exceeds maxmemory" in one.kubernetes.status["message"] for one in sites), "both")
    assert {one.condition("SwitchoverReady") for one in sites} == {("False", "TooLittleMemory")}
