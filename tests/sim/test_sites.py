"""Replication between sites, one behavior at a time. `life/group.py` combines them at random."""

from __future__ import annotations

import re
from itertools import count

import pytest

from redoubt.resp.replies import OK, ErrorReply
from redoubt.sites.downstream import Downstream
from redoubt.sites.slots import SlotFollower
from tests.marks import SLOW_MODULE
from tests.sim.shards import tag_in
from tests.sim.sites import Group, SiteCluster

pytestmark = SLOW_MODULE

KEY = "{" + tag_in(100, 199) + "}"


def filled(shards: int = 3, replicas: int = 1, **options) -> Group:
    """Return a group whose primary had keys before it got a site name."""
    group = Group(1, shards=shards, replicas=replicas, **options)
    for shard in range(shards):
        group.eu.write(shard)
    group.eu.must(group.eu.master_of(0), "SET", KEY, "old")
    return group


def get(site: SiteCluster, key: str = KEY):
    return site.client.ask(site.master_of(site.owner_of(100)), "GET", key)


def error_code(reply) -> bytes:
    assert isinstance(reply, ErrorReply), reply
    return reply.text.split()[0]


def restart(site: SiteCluster, addresses: list[str]) -> None:
    for address in addresses:
        site.world.kill(address)
    for address in addresses:
        site.world.start(address)


def wait_for_problem(group: Group, site: SiteCluster, reason: str) -> None:
    group.wait(lambda: site.masters() and site.status(site.masters()[0])["problem"] == reason, 20_000, reason)


def test_a_standby_serves_reads_refuses_writes_and_leaves_expiry_to_the_primary():
    group = filled().join()
    eu, us = group.sites
    eu.must(eu.master_of(0), "SET", KEY + "ttl", "1", "PX", 2_000)
    group.wait_equal()
    assert get(us) == b"old"
    assert error_code(us.client.ask(us.master_of(0), "SET", KEY, "new")) == b"READONLY"
    assert eu.client.ask(eu.master_of(0), "WAIT", 2, 300) == 1
    group.isolate(us)
    keys = us.client.ask(us.master_of(0), "DBSIZE")
    group.world.run(5_000)
    assert get(us, KEY + "ttl") is None
    assert us.client.ask(us.master_of(0), "DBSIZE") == keys
    assert us.status(us.master_of(0))["lag-ms"] >= 5_000
    group.world.heal()
    group.wait_equal()


@pytest.mark.parametrize("config", [{"save": "3600 1"}, {"appendonly": "yes"}], ids=["rdb", "aof"])
def test_failovers_restarts_resharding_and_switchovers_need_no_full_sync(config):
    group = filled(sites=3, **config).join()
    before = group.full_syncs()
    for site in group.sites[:2]:
        for stop in (group.world.terminate, group.world.kill):
            master = site.master_of(0)
            group.eu.write(0)
            stop(master)
            group.world.run_until(lambda: not site.is_running(master), 10_000)  # noqa: B023
            group.world.start(master)
            group.wait_settled(group.eu)
    assert group.eu.migrate(100, 199, 1) == OK
    group.wait(lambda: group.us.owner_of(100) == 1, 5_000, "the standby follows the migration")
    group.switch_over(group.us)
    group.us.must(group.us.master_of(1), "SET", KEY, "new")
    group.switch_over(group.eu)
    group.wait_equal()
    assert (get(group.eu), group.full_syncs()) == (b"new", before)


@pytest.mark.parametrize("is_held_back", [True, False])
def test_a_standby_is_never_ahead_of_the_replicas_that_can_take_over(monkeypatch, is_held_back):
    if not is_held_back:
        monkeypatch.setattr(Downstream, "_horizon", lambda self, current, offsets: -1)
    group = filled().join()
    eu, before = group.eu, group.full_syncs()
    master, replica = eu.members[0]
    group.world.cut(master, replica)
    eu.must(master, "SET", KEY, "lost in the failover")
    group.world.run(300)
    group.world.kill(master)
    group.world.drop_unsent()
    group.world.heal()
    group.world.start(master)
    if is_held_back:
        group.wait_equal(30_000)
    else:
        wait_for_problem(group, group.us, "DifferentData")
    assert get(group.us) == (b"old" if is_held_back else b"lost in the failover")
    assert group.full_syncs() == before


def test_the_primary_serves_until_both_sites_agree():
    group = filled().join()
    eu, us = group.sites
    for first, second, to in ((eu, us, us), (eu, us, eu)):
        primary = eu if to is us else us
        first.configure(site_primary=to.name)
        group.world.run(3_000)
        assert primary.all_masters(role="primary")
        second.configure(site_primary=to.name)
        group.world.run_until(lambda: not primary.accepts_writes(), 5_000)  # noqa: B023
        pause_ms = group.world.run_until(lambda: to.all_masters(role="primary"), 5_000)  # noqa: B023
        assert pause_ms < 500  # Simulated time, in which a round trip takes 80 ms.
        group.wait_settled(to)


@pytest.mark.parametrize("waits_for_recipient", [True, False])
def test_a_standby_shard_keeps_moved_slots_until_another_shard_has_them(monkeypatch, waits_for_recipient):
    if not waits_for_recipient:
        monkeypatch.setattr(SlotFollower, "orphaned_by", lambda self, later: 0)
    group = filled().join()
    eu, us = group.sites
    group.isolate(us, us.members[1])
    assert eu.migrate(100, 199, 1) == OK
    group.world.run(2_000)
    assert (us.status(us.master_of(0))["problem"] == "WaitingForShard") == waits_for_recipient
    group.isolate(eu)
    group.force(us)
    assert (get(us) == b"old") == waits_for_recipient


def test_a_replaced_primary_stops_saves_its_writes_and_follows():
    group = filled().join()
    eu, us = group.sites
    group.isolate(eu)
    isolated_ms = group.world.now_ms
    group.world.run(100)
    eu.must(eu.master_of(0), "SET", KEY, "only in eu")
    assert error_code(us.client.ask(us.master_of(0), "REDOUBT", "SITE-PROMOTE", 1)) == b"ERR"
    assert group.force(us) < 500
    assert isolated_ms - 500 < us.status(us.master_of(0))["complete-until-ms"] <= isolated_ms
    group.world.heal()
    group.wait_settled(us)  # site-primary still names eu there.
    group.wait_equal()
    [saved] = [data for path, data in eu.host(eu.master_of(0)).disk.items() if "diverged-" in path]
    assert b"only in eu" in saved
    assert get(eu) == b"old"


def test_a_forced_promotion_does_not_wait_for_a_shard_that_is_down():
    group = filled().join()
    us = group.us
    group.isolate(group.eu)
    for address in us.members[2]:
        group.world.kill(address)
    us.configure(site_primary="us")
    us.must(us.master_of(0), "REDOUBT", "SITE-PROMOTE", 1)
    us.write(0, limit_ms=10_000)


def test_a_primary_that_lost_its_data_erases_nothing_without_the_override():
    group = filled(shards=1, replicas=0).join()
    eu, us = group.sites
    restart(eu, eu.addresses())
    wait_for_problem(group, us, "DifferentData")
    assert get(us) == b"old"
    us.must(us.master_of(0), "REDOUBT", "SITE-RESYNC")
    group.wait_equal()
    assert get(us) is None


def test_a_dead_address_does_not_hide_a_refusal_but_a_lost_site_does():
    group = filled(shards=1, replicas=0).join()
    eu, us = group.sites
    master = us.master_of(0)
    us.configure(site_members=f"eu={eu.master_of(0)}:6379 eu=10.1.9.9:6379")
    restart(eu, eu.addresses())
    wait_for_problem(group, us, "DifferentData")
    for _ in range(40):
        group.world.run(250)
        assert us.status(master)["problem"] == "DifferentData"
    group.isolate(eu)
    wait_for_problem(group, us, "Unreachable")


def test_an_old_primary_erases_nothing_for_a_promoted_site_that_lost_its_data():
    group = filled(shards=2, replicas=0).join()
    eu, us = group.sites
    group.isolate(eu)
    group.force(us)
    restart(us, us.members[0])
    group.wait(lambda: us.all_masters(role="primary", has_data=1), 20_000, "the empty shard serves")
    group.world.heal()
    wait_for_problem(group, eu, "DifferentData")
    assert get(eu) == b"old"


def test_a_cluster_with_data_of_its_own_erases_nothing_without_the_override():
    group = filled(shards=1, replicas=0)
    eu, us = group.sites
    us.must(us.master_of(0), "SET", KEY, "mine")
    for site in group.sites:
        group.enroll(site, eu)
    wait_for_problem(group, us, "DifferentData")
    assert get(us) == b"mine"


def test_two_primaries_of_different_groups_keep_serving_until_one_is_overridden():
    group = filled(shards=1)
    eu, us = group.sites
    group.isolate(us)
    for site in group.sites:
        group.enroll(site, site)
    group.wait(lambda: all(site.all_masters(has_data=1) for site in group.sites), 10_000, "two groups")
    group.world.heal()
    us.configure(site_primary="eu")
    wait_for_problem(group, us, "DifferentGroup")
    us.must(us.master_of(0), "SET", KEY, "mine")
    us.must(us.master_of(0), "REDOUBT", "SITE-RESYNC")
    group.wait_settled(eu)
    group.wait_equal()
    assert get(us) == b"old"


def test_a_recreated_old_primary_joins_as_a_standby():
    group = filled(shards=1, replicas=0).join()
    eu, us = group.sites
    [address] = eu.addresses()
    group.world.kill(address)
    group.force(us)
    group.world.lose_disk(address)
    group.world.start(address)
    group.world.watchers.append(lambda world: eu.accepts_writes() and pytest.fail("eu accepts writes"))
    eu.form()
    group.wait_equal()
    assert get(eu) == b"old"


def test_a_standby_without_its_directives_stays_read_only_until_it_leaves():
    group = filled(shards=1, replicas=0, appendonly="yes").join()
    us, [address] = group.us, group.us.addresses()
    group.world.run(1_000)
    us.host(address).config = {
        name: one for name, one in us.host(address).config.items() if "site" not in name
    }
    restart(us, [address])
    wait_for_problem(group, us, "Misconfigured")
    assert error_code(us.client.ask(address, "SET", KEY, "new")) == b"READONLY"
    us.must(address, "REDOUBT", "SITE-LEAVE")
    us.must(address, "APPEND", KEY, " and new")
    restart(us, [address])
    group.world.run(1_000)
    assert (get(us), us.status(address)) == (b"old and new", {})
    group.enroll(us, group.eu)  # Its own write must not pass for the primary's data.
    wait_for_problem(group, us, "DifferentData")


def test_a_standby_that_has_half_of_a_run_continues_exactly():
    """Cut a standby master's AOF at each command of its last run."""
    group = filled(shards=1, replicas=0, appendonly="yes", cluster_databases="4").join()
    eu, us = group.sites
    [address], before = us.addresses(), group.full_syncs()
    for cut_commands in range(1, 5):
        end = group.world.connect(eu.master_of(0))
        group.world.send(end, b"INCR a\r\nSELECT 2\r\nINCR b\r\nINCR b\r\nSELECT 0\r\nINCR a\r\n")
        group.wait_equal()
        group.world.run(200)
        group.world.kill(address)
        disk = us.host(address).disk
        path = max(one for one in disk if one.endswith(".incr.aof"))
        for _ in range(cut_commands):
            disk[path] = disk[path][: disk[path].rindex(b"*2\r\n")]
        group.world.start(address)
        group.wait_equal()
    assert group.full_syncs() == before


@pytest.mark.parametrize(("replicas", "is_promoted"), [(0, True), (1, True), (0, False)])
def test_an_interrupted_full_sync_that_dropped_the_old_dataset_loses_nothing(replicas, is_promoted):
    group = filled(shards=1, replicas=replicas, repl_backlog_size="16384")
    eu, us = group.sites
    if replicas:  # A single shard elects its master only among three members.
        us.configure(cluster_replica_no_failover="yes")
    numbers = count()

    def fill(keys: int) -> None:
        for _ in range(keys):
            number = next(numbers) % 300
            eu.must(eu.master_of(0), "SET", f"{KEY}{number}", group.world.random.randbytes(5_000).hex())

    fill(300)
    group.join()
    master = us.master_of(0)
    us.configure(maxmemory="3500000")
    group.isolate(us)
    group.world.run(5_000)
    fill(50)
    group.world.heal()
    group.world.run_until(lambda: us.cluster(master).state.replication.is_dataset_dropped, 60_000)
    group.isolate(us)
    if is_promoted:
        us.configure(site_primary="us")
        us.must(master, "REDOUBT", "SITE-PROMOTE", 1)
    group.world.run_until(lambda: not us.is_running(master), 10_000 if is_promoted else 90_000, "the exit")
    if replicas:
        [master] = us.replicas_of(0)[-1:]
        us.must(master, "REDOUBT", "ROLE", "MASTER", 100, us.lease)
    else:
        group.world.start(master)
    role = "primary" if is_promoted else "standby"
    group.wait(lambda: us.all_masters(role=role, has_data=1), 10_000, "the shard serves")
    assert us.client.ask(master, "DBSIZE") == 302


def test_the_old_primary_continues_although_the_new_primary_writes_more_than_its_backlog_holds():
    group = filled(shards=1).join()
    eu, us = group.sites
    before = group.full_syncs()
    for site in group.sites:
        site.configure(site_primary="us")
    group.world.run_until(lambda: us.all_masters(role="primary"), 10_000, "the switchover")
    group.isolate(eu)
    for _ in range(30):
        us.must(us.master_of(0), "SET", KEY, "x" * 100_000)
    group.world.run(2_000)
    group.world.heal()
    group.wait_settled(us)
    assert group.full_syncs() == before
    group.world.run(1_000)
    assert us.cluster(us.master_of(0)).state.replication.stream.backlog.size_bytes < 1_500_000


def test_the_primary_reports_the_outage_that_its_backlog_covers_and_no_silent_standby():
    group = filled(shards=1).join()
    eu = group.eu
    for _ in range(70):
        eu.must(eu.master_of(0), "SET", KEY, "x" * 10_000)
        group.world.run(1_000)
    status = eu.status(eu.master_of(0))
    assert 95 < status["backlog-seconds"] < 110
    assert status["standbys"].startswith("us=")
    group.isolate(group.us)
    group.world.run(4_000)
    assert eu.status(eu.master_of(0))["standbys"] == ""


@pytest.mark.parametrize("has_unsaved_writes", [False, True])
def test_a_standby_keeps_the_writes_that_its_primary_lost_in_a_crash(has_unsaved_writes):
    group = filled(shards=1, replicas=0, save="3600 1").join()
    eu, us = group.sites
    [master] = eu.masters()
    eu.must(master, "SAVE")
    if has_unsaved_writes:
        eu.must(master, "SET", KEY, "unsaved")
    group.world.run(25_000)  # Pings advance the stream too.
    restart(eu, [master])
    if has_unsaved_writes:
        wait_for_problem(group, us, "DifferentData")
        eu.must(master, "SET", KEY + "later", "x" * 10_000)
        group.world.run(5_000)
        assert (get(us), eu.status(master)["standbys"]) == (b"unsaved", "")
        us.must(us.master_of(0), "REDOUBT", "SITE-RESYNC")
    group.wait_settled(eu)
    group.wait_equal()
    assert get(us) == b"old"


def test_a_standby_does_not_take_its_own_stall_for_a_silent_primary(caplog):
    group = filled().join()
    node = group.us.cluster(group.us.master_of(0)).state
    node.sites.tick(node.now_ms + 5_000)  # The timer fires before the process reads its sockets.
    assert "has sent nothing" not in caplog.text
    group.isolate(group.us)
    group.world.run(10_000)
    assert "has sent nothing" in caplog.text


def test_a_standby_vouches_to_an_archiver_only_for_the_primarys_last_heartbeat():
    group = filled(shards=1, replicas=0, appendonly="yes").join()
    eu, us = group.sites
    [master], mark = us.masters(), ("REPLCONF", "MARK", "now")
    group.world.run(1_000)
    group.isolate(us)
    cut_ms = group.world.now_ms
    eu.must(eu.master_of(0), "SET", KEY, "during the outage")
    group.world.run(2_000)
    assert cut_ms - 500 < us.client.ask(master, *mark)[3] <= cut_ms
    group.world.run(5_000)
    assert error_code(us.client.ask(master, *mark)) == b"MASTERDOWN"
    group.world.heal()
    group.wait_equal()
    [log] = [data for data in us.host(master).disk.values() if b"during the outage" in data]
    stamps = re.findall(rb"redoubt-time:\d+:\d+:(\d+)", log.partition(b"during the outage")[0])
    assert max(map(int, stamps)) <= cut_ms
