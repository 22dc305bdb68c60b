"""The members of one shard elect their master without an operator (`REDOUBT VOTERS`).

The clients have no cluster support. A write counts as promised once a replica has it (WAIT 1).
"""

from __future__ import annotations

import pytest

from redoubt.resp.replies import ErrorReply
from tests.sim.seeds import sampled, seeds
from tests.sim.shards import NODE_TIMEOUT_MS, Shards

SEEDS = seeds(4)
# The time to replace an unreachable master: the node timeout, some pings and an election.
SILENCE_MS_MAX = NODE_TIMEOUT_MS + 2_500


def name_voters(shards: Shards, version: int = 1, lease: int = 1) -> None:
    """Make all members voters, starting with the master as the operator does."""
    ids = sorted(shards.node_id(address) for address in shards.members[0])
    for address in (shards.master_of(0), *shards.replicas_of(0)):
        shards.must(address, "REDOUBT", "VOTERS", version, lease, *ids)


def begin(seed: int, replicas: int = 2) -> Shards:
    shards = Shards(seed, 1, replicas, cluster_protocol="no")
    name_voters(shards)
    shards.world.run(shards.world.random.randrange(400))
    for _ in range(5):
        shards.write(0, wait=1)
    return shards


@pytest.mark.parametrize("replicas", sampled([2, 4], 2))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_killed_master_that_stays_dead_is_replaced_at_once(seed: int, replicas: int) -> None:
    shards = begin(seed, replicas)
    shards.invariants.watch_writers()
    before = shards.master_of(0)
    shards.world.kill(before)
    took_ms = shards.world.run_until(lambda: shards.master_of(0) not in ("", before), 2_000, "a successor")
    assert took_ms < 700
    shards.write(0, wait=1)
    assert shards.lost() == []
    shards.world.start(before)
    shards.wait_healthy()
    assert shards.master_of(0) != before
    assert shards.lost() == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_late_failover_request_does_not_depose_the_winner_of_an_election(seed: int) -> None:
    shards = begin(seed)
    dead, replicas = shards.master_of(0), shards.replicas_of(0)
    dead_id = shards.node_id(dead)
    shards.world.kill(dead)
    shards.world.run(300)
    winner = shards.master_of(0)
    [loser] = set(replicas) - {winner}
    stale = ErrorReply(b"STALE the master of this replica is now node %b" % shards.node_id(winner).encode())
    assert shards.client.ask(loser, "REDOUBT", "FAILOVER", dead_id) == stale
    shards.world.run(2_000)
    assert shards.master_of(0) == winner
    serving = ErrorReply(b"STALE the master of this replica is serving")
    assert shards.client.ask(loser, "REDOUBT", "FAILOVER", shards.node_id(winner)) == serving


@pytest.mark.parametrize("seed", SEEDS)
def test_a_frozen_master_is_replaced_and_takes_no_write_when_it_wakes_up(seed: int) -> None:
    shards = begin(seed)
    before = shards.master_of(0)
    shards.world.freeze(before)
    shards.world.run_until(lambda: shards.master_of(0) != "", SILENCE_MS_MAX, "a successor")
    shards.write(0, wait=1)
    client = shards.world.connect(before)
    assert client is not None
    shards.world.send(client, b"SET late x\r\n")
    shards.world.thaw(before)
    shards.wait_healthy()
    assert b"+OK" not in client.inbox
    assert shards.client.ask(shards.master_of(0), "GET", "late") is None
    assert shards.lost() == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_master_that_is_cut_off_holds_writes_and_sends_their_clients_away(seed: int) -> None:
    shards = begin(seed)
    shards.invariants.watch_writers()
    before = shards.master_of(0)
    for other in shards.replicas_of(0):
        shards.world.cut(before, other)
    shards.world.run(NODE_TIMEOUT_MS * 3 // 4)
    early = shards.world.connect(before)
    assert early is not None
    shards.world.send(early, b"SET early x\r\n")
    shards.world.run(100)
    assert (early.inbox, early.is_closed) == (b"", False)
    others = [address for address in shards.members[0] if address != before]
    shards.world.run_until(lambda: any(map(shards.is_serving_master, others)), SILENCE_MS_MAX, "a successor")
    shards.world.run_until(lambda: early.is_closed, 2_000, "the client is sent away")
    assert early.inbox == b""
    assert shards.client.ask(before, "GET", "early") is None  # reads continue
    heir = next(filter(shards.is_serving_master, others))
    assert shards.write_at(heir, 0)
    shards.world.heal()
    shards.wait_healthy()
    assert shards.master_of(0) == heir
    assert shards.lost() == []


@pytest.mark.parametrize("seed", SEEDS)
def test_writes_and_elections_stop_without_a_majority_and_then_resume(seed: int) -> None:
    shards = begin(seed)
    master = shards.master_of(0)
    first, second = shards.replicas_of(0)
    shards.world.kill(first)
    shards.world.kill(second)
    shards.world.run(NODE_TIMEOUT_MS)
    assert not shards.write_at(master, 0)
    shards.world.start(first)
    shards.world.run_until(lambda: shards.write_at(master, 0), 3_000, "writes go on")
    replication = shards.cluster(first).state.replication
    shards.world.run_until(lambda: replication.is_synced, 10_000, "the replica can be elected")
    shards.world.kill(master)
    shards.world.run(NODE_TIMEOUT_MS * 2)
    assert shards.master_of(0) == ""  # one of three
    shards.world.start(second)
    shards.world.start(master)
    shards.wait_healthy()
    assert shards.lost() == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_switchover_among_voters_costs_no_write(seed: int) -> None:
    shards = begin(seed)
    before = shards.master_of(0)
    shards.must(before, "REDOUBT", "HANDOVER")
    assert shards.master_of(0) not in ("", before)
    shards.wait_healthy()
    shards.write(0, wait=2)
    assert shards.lost() == []


@pytest.mark.parametrize("seed", SEEDS)
def test_restarted_replicas_cannot_elect_with_an_outdated_voter_list(seed: int) -> None:
    shards = begin(seed)
    master = shards.master_of(0)
    away = shards.replicas_of(0)
    for address in away:
        shards.world.kill(address)
    shards.must(master, "REDOUBT", "VOTERS", 2, 1)
    assert shards.write_at(master, 0)
    for address in away:
        shards.world.start(address)
    shards.wait_healthy()
    for address in away:
        shards.world.cut(master, address)
    shards.world.run(NODE_TIMEOUT_MS * 3)
    assert shards.write_at(master, 0)
    assert [address for address in away if shards.is_serving_master(address)] == []
    shards.world.heal()
    shards.wait_healthy()
    assert shards.lost() == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_forgotten_voter_ends_the_list_everywhere_and_at_the_master_last(seed: int) -> None:
    shards = begin(seed)
    shards.invariants.watch_writers()
    master = shards.master_of(0)
    gone, left = shards.replicas_of(0)
    gone_id = shards.node_id(gone)
    shards.world.kill(gone)
    shards.must(master, "CLUSTER", "FORGET", gone_id)
    shards.world.run(50)
    assert len(shards.cluster(master).topology.voter_ids) in (0, 3)
    shards.must(left, "CLUSTER", "FORGET", gone_id)
    shards.world.run(1_500)
    assert [shards.cluster(one).topology.voter_ids for one in (master, left)] == [[], []]
    shards.world.kill(left)
    shards.world.run(NODE_TIMEOUT_MS * 2)
    assert shards.write_at(master, 0)


@pytest.mark.parametrize("missed_version", [2, 6])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_member_that_missed_the_end_of_its_list_can_win_in_cluster_mode(seed: int, missed_version) -> None:
    shards = begin(seed, replicas=3)
    master, (away, *others) = shards.master_of(0), shards.replicas_of(0)
    shards.world.kill(away)
    for address in (*others, master):
        shards.must(address, "REDOUBT", "VOTERS", missed_version, 1)
    shards.world.hosts[away].config["cluster-protocol"] = "yes"
    for address in (master, *others):
        shards.world.cut(away, address)
    shards.world.start(away)
    shards.world.run(500)
    shards.world.heal()
    shards.wait_healthy()
    shards.must(away, "CLUSTER", "FAILOVER")
    shards.world.run_until(lambda: shards.is_serving_master(away), 3_000, "the switchover")
    assert shards.lost() == []


def test_orders_about_voters_from_the_past_are_refused() -> None:
    shards = begin(0)
    master = shards.master_of(0)
    ids = sorted(shards.node_id(address) for address in shards.members[0])

    def answer(*words: str | int) -> bytes:
        reply = shards.client.ask(master, "REDOUBT", "VOTERS", *words)
        return reply.text if isinstance(reply, ErrorReply) else b"OK"

    assert answer(1, 1, *ids) == b"OK"
    assert answer(1, 1) == b"STALE this node already has voter list version 1"
    assert answer(0, 1) == b"ERR the voter list version must be a number from 1 to 2147483647"
    assert answer(2, 5, *ids) == b"OK"
    assert answer(3, 4).startswith(b"STALE a newer operator leader (5 lease transitions)")
    assert answer(3, 5, *ids[:2]) == b"ERR 2 voters cannot tolerate a failure: list at least three, or none"
    assert answer(2**31, 5, *ids) == b"ERR the voter list version must be a number from 1 to 2147483647"
    assert answer(3, 5, *ids[:2], "f" * 40) == b"ERR Unknown node " + b"f" * 40
    cluster = Shards(0, 1, 0)
    reply = cluster.client.ask(cluster.master_of(0), "REDOUBT", "VOTERS", 1, 1)
    assert isinstance(reply, ErrorReply) and b"REDOUBT VOTERS requires cluster-protocol no" in reply.text
