"""Two operators manage a primary and a standby site. See `managed_sites.py`."""

from __future__ import annotations

from random import Random

import pytest

from redoubt_operator.model import actions as do
from redoubt_operator.model.names import ANNOTATION_FORCE_PROMOTION, ANNOTATION_REBALANCE, ANNOTATION_RESYNC
from redoubt_operator.plan.core.completeness import data_gaps
from tests.marks import SLOW_MODULE
from tests.sim.life.volumes import UNKNOWN, SizedWorld
from tests.sim.managed_sites import TAGS, ManagedSite, Pair

pytestmark = SLOW_MODULE

ALL = len(TAGS)


def linked(**spec) -> tuple[Pair, ManagedSite, ManagedSite]:
    pair = Pair(**spec)
    eu, us = pair.add("eu"), pair.add("us")
    pair.wait_linked()
    assert eu.write("first") == ALL
    pair.wait_linked()
    return pair, eu, us


def done(site: ManagedSite, kind: type) -> list[do.Action]:
    return [one for one in site.operator.done if isinstance(one, kind)]


def full_syncs(site: ManagedSite) -> int:
    return sum(dict(state.sites.status())["site-full-syncs"] for state in site.states().values())


def test_a_running_cluster_becomes_a_primary_and_its_new_standby_never_accepts_a_write():
    pair = Pair()
    eu = pair.add("eu", primary="")
    pair.wait(eu.is_idle, "eu runs")
    assert eu.write("old") == ALL
    processes = list(eu.states().values())
    us = pair.add("us")
    written = []
    pair.world.watchers.append(lambda _: us.accepts_writes() and written.append(pair.world.now_ms))
    pair.wait(lambda: "SiteRefused" in us.blockers(), "us names the cause")
    assert us.condition("Ready") == ("False", "AwaitingPrimarySite")
    eu.edit(primary="eu")
    pair.wait_linked()
    assert (us.keys(), us.write("stray"), written) == (ALL, 0, [])
    assert list(eu.states().values()) == processes
    assert (eu.sites["role"], us.sites["role"], us.sites["lagSeconds"]) == ("Primary", "Standby", 0)


def test_each_member_of_an_idle_standby_saves_its_full_sync():
    pair = Pair(storage={"size": "1Gi"}, persistence={"mode": "rdb"})
    eu = pair.add("eu")
    pair.wait(eu.accepts_writes, "eu runs")
    assert eu.write("old") == ALL
    us = pair.add("us")
    pair.wait_linked()
    pair.run(1_000)
    pair.cut()
    for address in us.states():
        pair.world.kill(address)
    pair.run(10_000)
    assert sum(len(state.keyspaces[0]) for state in us.states().values()) == 2 * ALL


@pytest.mark.parametrize("order", ["data, size, link", "data, link, size", "size, link, data"])
def test_a_standby_without_room_for_another_snapshot_takes_over_only_after_an_expansion(order):
    world = SizedWorld(1)
    pair = Pair(world=world, shards=1, storage={"size": "1Gi"}, persistence={"mode": "rdb"})
    eu = pair.add("eu")
    pair.wait(eu.accepts_writes, "eu runs")
    for step in order.split(", "):
        if step == "data":
            pair.client.ask(eu.masters()[0], "SET", "large", Random(1).randbytes(100_000))
        elif step == "size":
            world.size_of = lambda host: UNKNOWN if host.address in eu.states() else 150_000
        else:
            us = pair.add("us")
        pair.run(8_000 if step == "link" else 500)
    assert (eu.condition("SwitchoverReady")[1] == "WritesRefused") is order.endswith("link")
    for site in (eu, us):
        site.edit(primary="us")
    pair.run(6_000)
    assert eu.write("first") == ALL
    assert eu.condition("SwitchoverReady") == ("False", "WritesRefused")
    world.size_of = lambda host: UNKNOWN
    pair.wait_linked("us")
    assert us.write("second") == ALL


@pytest.mark.parametrize(
    ("spec", "order"),
    [
        ({}, ("eu", "us")),
        ({"durability": {"mode": "Synchronous"}}, ("us", "eu")),
        ({"topology": "Replicated", "shards": 1}, ("eu", "us")),
    ],
    ids=["cluster", "synchronous", "replicated"],
)
def test_the_primary_serves_until_both_sites_agree(spec, order):
    pair, eu, us = linked(**spec)
    first, second = (pair.sites[name] for name in order)
    syncs = full_syncs(us)
    first.edit(primary="us")
    pair.run(6_000)
    assert first.condition("PrimarySiteApplied") == ("False", "SwitchoverPending")
    assert (eu.write("second"), us.write("stray")) == (ALL, 0)
    second.edit(primary="us")
    pair.wait_linked("us")
    assert (us.write("third"), eu.write("stray"), us.keys()) == (ALL, 0, 3 * ALL)
    assert (full_syncs(eu), full_syncs(us)) == (0, syncs)
    assert eu.condition("PrimarySiteApplied")[0] == us.condition("PrimarySiteApplied")[0] == "True"


def test_a_forced_promotion_needs_a_new_request_with_the_epoch_and_reports_the_loss():
    pair, eu, us = linked()
    pair.cut()
    assert eu.write("lost") == ALL
    pair.wait(lambda: us.sites.get("lagSeconds", 0) >= 5 and eu.sites["link"] == "Down", "both report it")
    assert (us.condition("Ready")[0], us.condition("SitesLinked")) == ("True", ("False", "LinkDown"))

    def request(value: str) -> dict[str, str]:
        us.annotate(ANNOTATION_FORCE_PROMOTION, value)
        pair.wait(lambda: us.sites.get("lastPromotion", {}).get("request") == value, "a decision")
        pair.wait(lambda: us.sites["lastPromotion"]["result"] != "Accepted", "a result")
        return us.sites["lastPromotion"]

    assert "spec.sites.primary" in request("1")["message"]
    us.edit(primary="us")
    pair.run(2_000)
    assert us.write("early") == 0, "a forgotten annotation must not act"
    assert "which is 1" in request("7")["message"]
    assert "every write from before" in request("1 again")["message"]
    assert (us.write("new"), us.keys()) == (ALL, 2 * ALL)
    assert all("completeUntil" in row for row in us.sites["shards"])
    pair.world.heal()
    pair.wait_linked("us")
    assert (eu.write("stray"), eu.condition("PrimarySiteApplied")) == (0, ("False", "Superseded"))
    us.edit(primary="eu")
    pair.wait_linked("eu")
    assert eu.keys() == 2 * ALL


def test_the_primary_waits_for_the_standbys_new_shard_and_only_the_primary_moves_slots():
    pair, eu, us = linked()
    eu.edit(shards=3)
    pair.wait(lambda: "same spec.shards" in eu.blockers().get("MoveWaits", ""), "eu waits")
    assert not done(eu, do.MigrateSlots)
    us.edit(shards=3)
    pair.wait(lambda: len(us.masters()) == 3, "us follows")
    pair.wait_linked()
    us.edit(shards=2)
    us.annotate(ANNOTATION_REBALANCE, "now")
    pair.run(3_000)
    assert (len(us.masters()), us.kubernetes.status["lastRebalance"]["result"]) == (3, "Refused")
    eu.edit(shards=2)
    pair.wait(lambda: len(us.kubernetes.pods) == len(eu.kubernetes.pods) == 4, "both remove the shard")
    pair.wait_linked()
    assert (us.keys(), done(us, do.MigrateSlots), us.operator.refusals) == (ALL, [], [])


def with_missing_shard() -> tuple[Pair, ManagedSite]:
    pair = Pair(replicasPerShard=0)
    eu, us = pair.add("eu"), pair.add("us", shards=1)
    pair.wait(eu.is_idle, "eu runs")
    assert eu.write("first") == ALL
    pair.wait(lambda: "SiteWaitingForShard" in us.blockers(), "us names the remedy")
    assert 0 < us.keys() < ALL
    return pair, us


def test_a_standby_with_fewer_shards_is_incomplete_until_it_has_them():
    pair, us = with_missing_shard()
    assert [us.condition(name) for name in ("Ready", "SitesLinked", "SwitchoverReady")] == [
        ("False", "AwaitingPrimarySite"),
        ("False", "SlotsMissing"),
        ("False", "NotCaughtUp"),
    ]
    [gap] = data_gaps(us.operator.spec, us.kubernetes.status)
    assert "only 8192 of" in gap.message
    us.edit(shards=2)
    pair.wait_linked()
    assert (us.keys(), data_gaps(us.operator.spec, us.kubernetes.status)) == (ALL, ())


def test_a_standby_with_fewer_shards_is_promoted_only_with_consent_and_claims_no_complete_copy():
    pair, us = with_missing_shard()
    pair.cut()
    us.edit(primary="us")
    us.annotate(ANNOTATION_FORCE_PROMOTION, "1")
    pair.wait(lambda: "lastPromotion" in us.sites, "a decision")
    assert us.sites["lastPromotion"]["result"] == "Refused"
    assert "only 8192 of" in us.sites["lastPromotion"]["message"]
    us.annotate(ANNOTATION_FORCE_PROMOTION, "1 accept-stale")
    pair.wait(lambda: us.sites["lastPromotion"]["result"] == "Done", "the promotion ends")
    message = us.sites["lastPromotion"]["message"]
    assert "No complete copy" in message and "every write" not in message
    assert "completeUntil" not in us.sites["shards"][0] and us.write("new") == ALL


def test_rolling_updates_at_both_sites_need_no_full_sync():
    pair, eu, us = linked()
    before = {one.pod.uid for site in (eu, us) for one in site.kubernetes.pods.values()}
    for site in (eu, us):
        site.edit(image="redoubt-server:next")

    def are_replaced() -> bool:
        eu.write(str(pair.world.now_ms))
        return all(one.pod.uid not in before for site in (eu, us) for one in site.kubernetes.pods.values())

    pair.wait(are_replaced, "all Pods are new", 120_000)
    pair.wait_linked()
    assert full_syncs(us) == 0


def test_a_standby_keeps_its_data_when_the_primary_is_recreated_empty():
    pair, eu, us = linked(replicasPerShard=0)
    for name in list(eu.kubernetes.pods):
        eu.kubernetes.delete(name, 0)
    pair.wait(
        lambda: "SiteDifferentData" in us.blockers() and "SiteStandbyHasData" in eu.blockers(),
        "us refuses the empty primary",
    )
    pair.run(3_000)
    assert (us.keys(), eu.keys(), us.condition("Stalled")[0]) == (ALL, 0, "True")
    assert (eu.write("stray"), eu.condition("DataLost")) == (0, ("True", "LostAtThisSite"))
    us.annotate(ANNOTATION_RESYNC, "1")
    pair.wait_linked()
    assert (us.keys(), us.sites["lastResync"]["result"]) == (0, "Done")


def test_a_standby_without_spec_sites_becomes_an_ordinary_cluster_with_its_data():
    pair, _, us = linked()
    us.edit(primary="")
    pair.wait(lambda: not any(one.sites.is_active for one in us.states().values()), "all members leave")
    pair.wait(lambda: us.is_idle() and not us.sites, "the status follows")
    assert (us.write("own"), us.keys(), us.operator.refusals) == (ALL, 2 * ALL, [])


def test_a_recreated_primary_that_names_the_other_site_waits_for_the_promotion_of_that_site():
    pair, eu, us = linked(replicasPerShard=0)
    eu.operator.stop()
    for name in list(eu.kubernetes.pods):
        eu.kubernetes.delete(name, 0)
    eu = pair.add("eu", primary="us")
    pair.wait(lambda: "force its promotion" in eu.blockers().get("SiteRefused", ""), "eu names the remedy")
    assert (eu.write("stray"), eu.condition("Ready")[0], us.keys()) == (0, "False", ALL)
    us.edit(primary="us")
    us.annotate(ANNOTATION_FORCE_PROMOTION, "1")
    pair.wait_linked("us")
    assert eu.keys() == ALL
