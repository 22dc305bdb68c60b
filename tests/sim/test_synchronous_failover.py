"""The promotion rule of synchronous replication, one story at a time."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK, ErrorReply, Reply
from tests.sim.linearizability import NotLinearizable, Operation, Recorder, check
from tests.sim.seeds import seeds
from tests.sim.synchronous_shards import DEGRADE, FSYNC, KEY, SynchronousShards
from tests.sim.test_voters import name_voters


def error_of(reply: Reply) -> str:
    assert isinstance(reply, ErrorReply), reply
    return reply.text.decode()


@pytest.mark.parametrize(
    "wrong",
    [Operation(b"", 3, 4, b""), Operation(b"", 3, 4, b"0002,"), Operation(b"0002,", 3, 4, 10)],
    ids=["stale read", "dirty read", "lost write"],
)
def test_the_check_finds_each_anomaly(wrong: Operation) -> None:
    history = [Operation(b"0001,", 1, 2, 5), Operation(b"", 1, 4, b""), Operation(b"0003,", 1)]
    check(history, b"0001,")
    with pytest.raises(NotLinearizable):
        check([*history, wrong], b"0001,")


@pytest.mark.parametrize("seed", seeds(10))
def test_writes_resume_within_300_simulated_milliseconds_of_a_crash(seed: int) -> None:
    shards = SynchronousShards(seed, 1, 2, cluster_protocol="no")
    name_voters(shards)
    shards.world.run(600)
    shards.write(0)
    shards.world.kill(shards.master_of(0))
    assert shards.write(0) < 300
    assert shards.lost() == []


def test_a_refusal_names_the_missing_members_and_only_the_override_loses_the_write() -> None:
    shards = SynchronousShards(0, 1, 2)
    master, current, stale = shards.members[0]
    shards.isolate(stale)
    shards.write(0)
    missing = sorted([shards.lose_host(0, master), shards.lose_host(0, current)])
    assert error_of(shards.promote(stale)) == (
        f"UNPROVEN acknowledged writes may exist only on unreachable member {' or '.join(missing)}. "
        "To continue with this node's data, run REDOUBT ACCEPT-DATA-LOSS"
    )
    assert shards.status(stale, "missing") == ",".join(missing)
    shards.must(stale, "REDOUBT", "ACCEPT-DATA-LOSS")
    shards.must(stale, "CLUSTER", "FAILOVER", "TAKEOVER")
    assert shards.client.ask(stale, "DBSIZE") == 0


def test_a_takeover_waits_for_the_claim_of_the_new_master() -> None:
    """Otherwise the replica would become a master without slots."""
    shards = SynchronousShards(0, 1, 1, await_role="no")
    [replica] = shards.replicas_of(0)
    shards.isolate(replica)
    topology = shards.cluster(replica).topology
    topology.set_owners(topology.myself.master.slots, None)
    assert "does not know its new master's slots" in error_of(shards.promote(replica))
    shards.world.heal()
    shards.world.run_until(topology.owned_by_shard, 5_000)
    assert shards.promote(replica) == OK


def only_one_replica_is_intact() -> tuple[SynchronousShards, str, str]:
    shards = SynchronousShards(0, 1, 2, await_role="no")
    master, restarted, intact = shards.members[0]
    shards.write(0)
    shards.world.run(100)
    for step in (shards.world.kill, shards.world.start):
        step(master)
        step(restarted)
    shards.world.run(2_000)
    return shards, master, intact


def test_an_empty_master_directs_the_override_to_the_intact_replica() -> None:
    shards, master, intact = only_one_replica_is_intact()
    assert error_of(shards.client.ask(master, "DBSIZE")).endswith(
        f"Member {shards.node_id(intact)} has the newest intact copy. "
        "To continue with that copy, run REDOUBT ACCEPT-DATA-LOSS on that member"
    )
    assert error_of(shards.client.ask(master, "REDOUBT", "ACCEPT-DATA-LOSS")) == (
        f"ERR this master is empty and would erase the intact copy on member {shards.node_id(intact)}. "
        "Run REDOUBT ACCEPT-DATA-LOSS on that member"
    )
    shards.world.run(10_000)
    shards.must(intact, "REDOUBT", "ACCEPT-DATA-LOSS")
    shards.must(intact, "CLUSTER", "FAILOVER", "TAKEOVER")
    shards.wait_healthy()
    assert shards.lost() == []


def test_an_empty_master_accepts_the_override_once_the_intact_replica_is_lost() -> None:
    shards, master, intact = only_one_replica_is_intact()
    shards.lose_host(0, intact)
    shards.world.run(20_000)
    shards.must(master, "REDOUBT", "ACCEPT-DATA-LOSS")
    shards.world.run(10_000)
    assert shards.client.ask(master, "DBSIZE") == 0


def test_a_master_that_is_cut_off_serves_no_read_after_its_successors_first_write() -> None:
    shards = SynchronousShards(0, 1, 2)
    master, successor, _ = shards.members[0]
    shards.world.run(100)
    shards.must(master, "SET", "key", "old")
    shards.world.run(5)
    shards.isolate(master)
    assert shards.client.ask(master, "GET", "key") == b"old"
    shards.must(successor, "CLUSTER", "FAILOVER", "TAKEOVER")
    shards.must(successor, "SET", "key", "new")
    assert shards.client.ask(master, "EXISTS", "key", limit_ms=500) is None


def test_a_master_that_restarts_empty_hands_over_instead_of_emptying_its_replica() -> None:
    shards = SynchronousShards(0, 1, 1, await_role="no")
    master, replica = shards.members[0]
    shards.write(0)
    shards.world.kill(master)
    shards.world.start(master)
    shards.wait_healthy()
    assert (shards.master_of(0), shards.lost()) == (replica, [])


@pytest.mark.parametrize(
    ("config", "is_clean", "is_proven"),
    [
        (FSYNC, False, True),
        ({"save": "900 1"}, True, True),
        ({"appendonly": "yes"}, True, True),
        ({"appendonly": "yes"}, False, False),
        ({}, True, False),
    ],
)
def test_a_restarted_shard_serves_only_from_complete_files(
    config: dict[str, str], is_clean: bool, is_proven: bool
) -> None:
    shards = SynchronousShards(0, 1, 2, await_role="no", **config)
    shards.write(0)
    for address in shards.addresses():
        (shards.world.terminate if is_clean else shards.world.kill)(address)
    shards.world.run_until(lambda: not any(map(shards.is_running, shards.addresses())), 15_000)
    for address in shards.addresses():
        shards.world.start(address)
    shards.world.run(10)
    if not is_proven:
        assert "ACCEPT-DATA-LOSS" in error_of(shards.client.ask(shards.master_of(0), "DBSIZE"))
        shards.must(shards.master_of(0), "REDOUBT", "ACCEPT-DATA-LOSS")
    shards.wait_healthy()
    assert shards.client.ask(shards.master_of(0), "DBSIZE") == int(bool(config))


def test_a_restarted_master_without_slots_needs_no_override() -> None:
    shards = SynchronousShards(0, 1, 1, await_role="no")
    master, replica = shards.add_member(0), shards.add_member(0)
    shards.attach(replica, master)
    shards.world.run(300)
    shards.world.kill(master)
    shards.world.start(master)
    shards.world.run(2_000)
    assert shards.status(master, "state") == "active"


def test_a_full_sync_carries_the_open_slot_grants() -> None:
    shards = SynchronousShards(0, 3, 1, cluster_node_timeout="5000")
    source, target, added = shards.master_of(0), shards.master_of(1), shards.add_member(0)
    shards.must(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 1, 1, "NODE", shards.node_id(target))
    shards.world.run_until(lambda: bool(shards.cluster(source).topology.grants), 2_000)
    shards.world.freeze(target)
    shards.attach(added, source)
    shards.world.run_until(lambda: shards.cluster(added).state.replication.link_is_up, 2_000)
    assert shards.cluster(added).topology.granted() == 1 << 1


def test_without_its_crashed_replica_a_master_serves_reads_and_refuses_writes() -> None:
    shards = SynchronousShards(0, 1, 1)
    master, replica = shards.members[0]
    shards.write(0)
    shards.world.kill(replica)
    shards.world.run(10)
    assert error_of(shards.client.ask(master, "SET", "key", 1)).startswith("NOREPLICAS")
    assert shards.lost() == []


@pytest.mark.parametrize("seed", seeds(20, test=2))
def test_the_voters_never_elect_a_replica_that_a_degraded_master_left_behind(seed: int) -> None:
    shards = SynchronousShards(seed, 3, 1, **DEGRADE)
    master, replica = shards.members[0]
    shards.isolate(replica)
    shards.write(0)
    assert shards.status(master, "state") == "degraded"
    shards.lose_host(0, master)
    shards.world.drop_unsent()
    shards.world.heal()
    for voter in (shards.master_of(1), shards.master_of(2)):
        shards.must(voter, "REDOUBT", "HANDOVER")
    shards.world.run(4_000)
    assert error_of(shards.promote(replica)).startswith("UNPROVEN")
    assert shards.master_of(0) == ""


def test_a_master_without_voters_degrades_only_once_its_unreachable_replica_is_forgotten() -> None:
    shards = SynchronousShards(0, 1, 1, **DEGRADE)
    master, replica = shards.members[0]
    replica_id = shards.lose_host(0, replica)
    assert shards.client.ask(master, "SET", "key", 1) is None
    assert shards.status(master, "missing") == replica_id
    shards.forget(replica_id)
    shards.write(0)
    assert shards.status(master, "state") == "degraded"


@pytest.mark.parametrize("replicas", [1, 2])
@pytest.mark.parametrize("seed", seeds(20))
def test_switching_on_over_and_off_costs_no_reply_and_no_full_sync(seed: int, replicas: int) -> None:
    shards = SynchronousShards(seed, 1, replicas, synchronous_replicas="0")
    world, history = shards.world, list[Operation]()
    clients = [Recorder(world, lambda: shards.master_of(0), KEY, history, 0.5) for _ in range(8)]
    for count in (1, 0):
        for address in world.random.sample(shards.addresses(), replicas + 1):
            shards.must(address, "CONFIG", "SET", "synchronous-replicas", count)
            world.run(150)
        shards.wait_healthy()
        shards.must(shards.master_of(0), "REDOUBT", "HANDOVER")
        shards.wait_healthy()
    for client in clients:
        client.is_stopped = True
    world.run(200)
    check(history, shards.client.ask(shards.master_of(0), "GET", KEY))
    failed = [one.reply for one in history if one.token and not isinstance(one.reply, int)]
    assert all(error_of(reply).startswith("MOVED") for reply in failed)
    assert sum(shards.cluster(one).state.statistics.sync_full for one in shards.addresses()) == replicas
    assert not any(b"synchronous" in disk["nodes.conf"] for disk in world.disks)


def test_key_by_key_migration_and_malformed_requests_are_refused() -> None:
    shards = SynchronousShards(0, 1, 1)
    master, sender = shards.master_of(0), shards.node_id(shards.replicas_of(0)[0])
    assert "MIGRATESLOTS" in error_of(shards.client.ask(master, "CLUSTER", "SETSLOT", 1, "MIGRATING", sender))
    for request in ("", f"store {sender} a/1/1/1:5:0:b", f"record {sender} 1 -1", f"dance {sender}"):
        assert error_of(shards.client.ask(master, "REPLCONF", "MEMBER", request)).startswith("ERR invalid")
    assert shards.is_healthy()
