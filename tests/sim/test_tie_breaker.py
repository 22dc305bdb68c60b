"""Faults of machines and zones that leave the servers without a majority. All times are simulated.

`single_writer.py` checks throughout that two masters never acknowledge writes for one slot.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any, Final

import pytest

from redoubt.cluster.failover.witness_lease import REVOKED_MS
from redoubt.resp.replies import ErrorReply
from redoubt_operator.model import actions as do
from redoubt_operator.model.names import ANNOTATION_PAUSED
from redoubt_operator.model.observation import HostNode
from redoubt_operator.resource.failover import Failover
from tests.marks import SLOW_MODULE
from tests.sim.machines import CONTROL_PLANE, Machines
from tests.sim.seeds import seeds
from tests.sim.shards import fields_of

pytestmark = SLOW_MODULE

# The goals through a Service are 6, 8 and 12 s. These limits leave time for the Service and the client.
WITH_QUORUM_MS: Final = 5_000
WITHOUT_QUORUM_MS: Final = 6_500
WITHOUT_LEADER_MS: Final = 10_500
UNINTERRUPTED_MS: Final = 300
LONG_MS: Final = 10_000


class Pair(Machines):
    def __init__(self, seed: int = 0, **spec: Any) -> None:
        super().__init__(seed, 1, 1, "ab", topology="Replicated", **spec)
        self.master, (self.replica,) = self.master_of(0), self.replicas_of(0)
        self.near, self.far = [self.machine_of(self.master)], [self.machine_of(self.replica)]

    def pause_ms(self) -> int:
        """Run for a while, and return the longest time without a write."""
        began_ms = self.world.now_ms
        self.world.run(LONG_MS)
        return self.writers.longest_pause_ms(0, began_ms)

    def blockers(self) -> list[str]:
        return [one["reason"] for one in self.kubernetes.status["blockers"]]


def recover(stage: Machines, lost: list[str], limit_ms: int) -> None:
    """Require that writes return in time, and that they survive the return of the lost members."""
    began_ms = stage.world.now_ms
    stage.world.run(limit_ms + 1_000)
    pauses_ms = [stage.writers.longest_pause_ms(one, began_ms, lost) for one in range(stage.shards)]
    assert max(pauses_ms) <= limit_ms
    stage.repair()
    stage.wait_healthy()
    stage.wait_armed()
    assert [one for one in stage.writers.missing(began_ms) if one.address not in lost] == []


def test_a_cut_link_excludes_the_side_whose_master_still_has_a_replica() -> None:
    stage = Machines(206, 2, 1, "aaa")
    first, second = ([stage.machine_of(stage.master_of(shard))] for shard in range(2))
    assert [stage.machine_of(stage.replicas_of(0)[0])] == second
    assert [stage.machine_of(stage.replicas_of(1)[0])] not in (first, second)
    stage.block(first, second)
    stage.block(second, first)
    recover(stage, stage.addresses_on(second), WITHOUT_LEADER_MS)


class TwoMastersOnOneMachine(Machines):
    """Machine 1 has the masters of shards 0 and 2. Shard 1 runs on machines 2 and 3."""

    def __init__(self, last_replica: int, **spec: Any) -> None:
        self.places = ((1, 0), (3, 2), (1, last_replica))
        super().__init__(0, 3, 1, "abcd", **spec)

    def _schedule(self, shard: int) -> HostNode:
        name = f"machine-{self.places[shard][len(self.pods_of(shard))]}"
        return HostNode(name, zone=self.zones[name])

    def cut_shard_from_majority(self) -> None:
        self.block(["machine-1"], ["machine-2", "machine-3"])
        self.block(["machine-2", "machine-3"], ["machine-1"])


@pytest.mark.parametrize("leader", [CONTROL_PLANE, "machine-3"])
@pytest.mark.parametrize("mode", ["rdb", "aof"])
def test_a_master_with_both_leases_is_not_given_up_for_a_replica_that_it_cannot_reach(
    mode: str, leader: str
) -> None:
    stage = TwoMastersOnOneMachine(last_replica=2, persistence={"mode": mode})
    stage.move_leader(leader)
    began_ms = stage.world.now_ms
    stage.cut_shard_from_majority()
    stage.world.run(4 * LONG_MS)
    assert max(stage.writers.longest_pause_ms(one, began_ms) for one in (0, 2)) <= UNINTERRUPTED_MS
    [blocker] = [one for one in stage.kubernetes.status["blockers"] if one["reason"] == "LinksBroken"]
    assert "machine-1 and machine-3" in blocker["evidence"]
    stage.repair()
    stage.wait_healthy()
    assert stage.writers.missing(0) == []


def test_a_replica_that_fell_behind_before_its_master_went_silent_is_called_stale() -> None:
    stage = TwoMastersOnOneMachine(last_replica=2)
    stage.operator.resync_ms = 5_000
    stage.block(["machine-1"], ["machine-2"])
    stage.world.run(2 * LONG_MS)
    stage.block(["machine-1"], ["machine-3", CONTROL_PLANE])
    stage.world.run(LONG_MS)
    evidence = " ".join(one["evidence"] for one in stage.kubernetes.status["blockers"])
    assert "demo-2-1 is stale" in evidence and "demo-0-1 is in sync" in evidence


def test_masters_with_both_leases_are_given_up_for_replicas_that_they_reach() -> None:
    stage = TwoMastersOnOneMachine(last_replica=0)
    stage.cut_shard_from_majority()
    recover(stage, stage.addresses_on(["machine-1"]), 2 * LONG_MS)
    assert stage.writers.missing(0) == []
    assert "LinksBroken" not in [one.reason for one in stage.kubernetes.events]


@pytest.mark.parametrize("seed", seeds(4))
@pytest.mark.parametrize("fault", [Machines.power_off, Machines.isolate])
def test_a_pair_replaces_a_master_whose_machine_is_lost(fault, seed: int) -> None:
    pair = Pair(seed)
    fault(pair, pair.near)
    recover(pair, [pair.master], WITHOUT_QUORUM_MS)
    reasons = [one.reason for one in pair.kubernetes.events if one.reason.startswith("Members")]
    assert reasons == ["MembersExcluded", "MembersReadmitted"]


def test_a_master_with_a_stalled_disk_is_replaced_and_never_acknowledges_the_blocked_write() -> None:
    pair = Pair()
    pair.world.stall_disk(pair.master)
    pair.world.run_until(lambda: pair.host(pair.master).is_blocked, LONG_MS)
    recover(pair, [pair.master], WITHOUT_QUORUM_MS)
    assert pair.writers.missing(0) == []


def test_the_writers_catch_a_promotion_that_does_not_wait_for_the_lease() -> None:
    pair = Pair()
    pair.invariants.look = lambda: None  # It would report the two masters before any client does.
    pair.isolate(pair.near)
    pair.must(pair.replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    with pytest.raises(AssertionError, match="follows"):
        pair.world.run(LONG_MS)


def test_a_brief_disk_stall_only_delays_the_reply() -> None:
    pair = Pair()
    pair.world.stall_disk(pair.master)
    pair.world.after(1_500, lambda: pair.world.resume_disk(pair.master))
    pair.must(pair.master, "SET", "key", "value")
    assert pair.states() == ["Armed", "Armed"]


@pytest.mark.parametrize(("shards", "zones"), [(2, "ab"), (3, "abc"), (4, "aabb")])
def test_a_cluster_survives_the_zone_with_most_of_its_masters(shards: int, zones: str) -> None:
    stage = Machines(0, shards, 1, zones)
    by_zone = [[one for one in stage.zones if stage.zones[one] == zone] for zone in zones]
    machines = max(by_zone, key=lambda ones: len(stage.pods_on(ones)))
    stage.gather_masters(machines)
    stage.isolate(machines)
    recover(stage, stage.addresses_on(machines), WITHOUT_QUORUM_MS)


@pytest.mark.parametrize("is_master_lost", [True, False])
def test_a_trio_survives_the_zone_with_two_members(is_master_lost: bool) -> None:
    stage = Machines(0, 1, 2, "ab", topology="Replicated")
    small, large = sorted(([one] for one in stage.zones), key=lambda ones: len(stage.pods_on(ones)))
    stage.gather_masters(large if is_master_lost else small)
    stage.isolate(large)
    recover(stage, stage.addresses_on(large), WITHOUT_QUORUM_MS)


def test_a_synchronous_survivor_without_a_proof_is_not_promoted() -> None:
    stage = Machines(0, 1, 2, "ab", topology="Replicated", durability={"mode": "Synchronous"})
    large = max(([one] for one in stage.zones), key=lambda ones: len(stage.pods_on(ones)))
    stage.gather_masters(large)
    stage.isolate(large)
    stage.world.run(LONG_MS)
    assert stage.master_of(0) in stage.addresses_on(large)
    stage.repair()
    stage.writers.wait_for_writes([0], [], LONG_MS)
    assert stage.writers.missing(0) == []


def test_three_zones_need_no_operator() -> None:
    stage = Machines(0, 1, 2, "abc", topology="Replicated")
    stage.operator.stop()
    master = stage.master_of(0)
    stage.power_off([stage.machine_of(master)])
    recover(stage, [master], WITH_QUORUM_MS)


@pytest.mark.parametrize("side", ["near", "far"])
def test_writes_return_if_the_leader_is_lost_with_a_member(side: str) -> None:
    pair = Pair()
    machines = getattr(pair, side)
    pair.move_leader(*machines)
    pair.power_off(machines)
    recover(pair, pair.addresses_on(machines), WITHOUT_LEADER_MS)


@pytest.mark.parametrize("seed", seeds(4))
def test_the_loss_of_a_replicas_machine_pauses_no_write(seed: int) -> None:
    pair = Pair(seed)
    pair.power_off(pair.far)
    assert pair.pause_ms() <= UNINTERRUPTED_MS


@pytest.mark.parametrize("fault", ["kill", "hold", "delete"])
def test_a_replica_that_exits_while_no_operator_runs_pauses_no_write(fault: str) -> None:
    pair = Pair()
    pair.operator.stop()
    getattr(pair.kubernetes, fault)(pair.pods_on(pair.far)[0].pod.name)
    assert max(pair.pause_ms(), pair.pause_ms()) <= UNINTERRUPTED_MS


@pytest.mark.parametrize(("cut_ms", "is_excluded"), [(2_500, False), (LONG_MS, True)])
def test_a_replica_that_answers_the_operator_is_excluded_only_after_the_node_timeout(
    cut_ms: int, is_excluded: bool
) -> None:
    pair = Pair()
    began_ms = pair.world.now_ms
    pair.block(pair.near, pair.far)
    pair.world.run(cut_ms)
    assert (pair.states() != ["Armed", "Armed"]) == is_excluded
    assert pair.writers.longest_pause_ms(0, began_ms) <= UNINTERRUPTED_MS


@pytest.mark.parametrize(("cut_ms", "is_excluded"), [(4_000, False), (LONG_MS, True)])
def test_a_master_with_a_symptom_loses_its_replica_only_to_a_lasting_cut(
    cut_ms: int, is_excluded: bool
) -> None:
    pair = Pair()
    pair.host(pair.master).fsync_ms = pair.host(pair.replica).fsync_ms = 4_000
    pair.world.run(LONG_MS)
    assert fields_of(pair.client.ask(pair.master, "REDOUBT", "STATUS"))["symptom"]
    pair.block(pair.near, pair.far)
    pair.world.run(cut_ms)
    assert (pair.states() != ["Armed", "Armed"]) == is_excluded


def test_a_master_that_only_the_operator_cannot_reach_stays() -> None:
    pair = Pair()
    pair.block(pair.near, [CONTROL_PLANE])
    pair.move_leader(CONTROL_PLANE)
    assert pair.pause_ms() <= UNINTERRUPTED_MS
    assert (pair.master_of(0), pair.states()) == (pair.master, ["Armed", "Armed"])


def test_a_restarted_replica_is_a_witness_again() -> None:
    pair = Pair()
    pair.kubernetes.kill(pair.pods_on(pair.far)[0].pod.name)
    pair.world.run(4_000)
    pair.isolate(pair.near)
    recover(pair, [pair.master], WITHOUT_QUORUM_MS)


def lose_zone_and_restart(count: int, shards: list[int], after_ms: int, fault: str) -> tuple[Machines, int]:
    """Power off the zone of all masters, and restart the replicas of these shards meanwhile."""
    stage, zone = Machines(0, count, 1, "ab"), ["machine-0"]
    stage.gather_masters(zone)
    lost, began_ms = stage.addresses_on(zone), stage.world.now_ms
    stage.power_off(zone)
    stage.world.run(after_ms)
    for name in [one.pod.name for shard in shards for one in stage.pods_of(shard) if one.address not in lost]:
        getattr(stage.kubernetes, fault)(name)
        if fault == "hold":
            stage.world.after(1_500, partial(stage.kubernetes.release, name))
    stage.world.run(14_000)
    return stage, stage.writers.longest_pause_ms(0, began_ms, lost)


@pytest.mark.parametrize(("after_ms", "fault"), [(300, "hold"), (4_000, "hold"), (2_500, "delete")])
def test_a_witness_that_restarts_only_delays_the_fence(after_ms: int, fault: str) -> None:
    stage, pause_ms = lose_zone_and_restart(3, [1], after_ms, fault)
    # The new process cannot know when its predecessor last renewed a lease, and waits for a whole one.
    assert after_ms + REVOKED_MS < pause_ms < after_ms + 2 * REVOKED_MS
    stage.repair()
    stage.wait_healthy()
    stage.wait_armed()


def test_a_shard_that_waits_for_its_copies_says_that_the_other_shard_needs_it() -> None:
    stage, _ = lose_zone_and_restart(2, [1], 2_500, "hold")
    assert stage.states().count("Fenced") == 2
    [hint] = [one["hint"] for one in stage.kubernetes.status["blockers"] if one["reason"] == "CopiesNotSeen"]
    assert "the other masters have no majority" in hint and "kubectl delete pod" in hint


def test_a_master_that_may_have_seen_all_its_witnesses_exit_is_not_fenced() -> None:
    stage, _ = lose_zone_and_restart(2, [0, 1], 2_500, "hold")
    assert stage.states().count("Excluded") == 2 and "Fenced" not in stage.states()


def test_a_witness_that_is_gone_for_good_voids_the_fence() -> None:
    stage = Machines(0, 2, 1, "abb")
    stage.gather_masters(["machine-0"])
    stage.power_off(["machine-0"])
    stage.world.run_until(lambda: "Fencing" in stage.states(), LONG_MS)
    witness = next(one for one in stage.pods_of(1) if one.pod.node != "machine-0")
    stage.kubernetes.delete_claim(witness.pod.claim)
    stage.kubernetes.delete(witness.pod.name, grace_ms=0)
    stage.world.run(LONG_MS)
    assert stage.states().count("Excluded") == 2 and "Fenced" not in stage.states()


@pytest.mark.parametrize(
    ("replicas", "zones", "is_noted"), [(2, "aab", True), (2, "abc", False), (1, "ab", False)]
)
def test_the_status_says_when_a_quorum_needs_the_operator(replicas: int, zones: str, is_noted: bool) -> None:
    stage = Machines(0, 1, replicas, zones, topology="Replicated")
    notes = " ".join(stage.kubernetes.status.get("notes", ()))
    assert ("two failure domains, a and b" in notes and "tieBreaker" in notes) == is_noted


def test_a_master_without_witness_and_operator_pauses_until_it_is_released_by_hand() -> None:
    pair = Pair()
    pair.operator.stop()
    pair.power_off(pair.far)
    pair.world.run(LONG_MS)
    assert not pair.write_at(pair.master, 0)
    assert pair.client.ask(pair.master, "EXISTS", "key") == 0
    version = pair.kubernetes.status["tieBreaker"]["version"]
    pair.must(pair.master, "REDOUBT", "WITNESSES", version, pair.operator.lease)
    assert pair.write_at(pair.master, 0)


def test_a_takeover_by_hand_needs_no_witness() -> None:
    pair = Pair()
    pair.operator.stop()
    pair.power_off(pair.near)
    pair.world.run(LONG_MS)
    pair.must(pair.replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    assert pair.pause_ms() <= UNINTERRUPTED_MS


def test_a_fenced_master_stays_fenced_when_its_successor_crashes() -> None:
    pair = Pair()
    pair.isolate(pair.near)
    pair.world.run(LONG_MS)
    successor = pair.pods_on(pair.far)[0].pod.name
    pair.kubernetes.hold(successor)
    pair.world.drop_unsent()
    pair.repair()
    pair.world.run(LONG_MS)
    pair.kubernetes.release(successor)
    pair.wait_healthy()
    assert [one for one in pair.writers.missing(0) if one.address == pair.replica] == []


def test_an_excluded_replica_does_not_replace_the_master_that_continued_without_it() -> None:
    pair = Pair()
    pair.isolate(pair.far)
    pair.world.run(LONG_MS)
    pair.world.cuts.clear()
    pair.isolate(pair.near)
    assert pair.pause_ms() <= UNINTERRUPTED_MS
    assert pair.master_of(0) == pair.master


def test_a_promotion_that_arrives_after_the_readmission_is_refused() -> None:
    pair = Pair()
    pair.isolate(pair.near)
    pair.world.run_until(lambda: "Fencing" in pair.states(), LONG_MS)
    late = ("TIE-BREAK", pair.kubernetes.status["tieBreaker"]["version"])
    pair.repair()
    pair.wait_armed()
    for words in (("ROLE", "MASTER", 1, pair.operator.lease), ("FAILOVER", pair.node_id(pair.master))):
        reply = pair.client.ask(pair.replica, "REDOUBT", *words, *late)
        assert isinstance(reply, ErrorReply) and reply.text.startswith(b"STALE this node has witness list")


def test_no_member_learns_of_a_decision_that_the_api_server_has_not_stored() -> None:
    pair = Pair()
    pair.operator.can_write_status = False
    pair.operator.done.clear()
    pair.power_off(pair.near)
    pair.world.run(LONG_MS)
    assert not any(isinstance(one, do.NameWitnesses | do.AssignMaster) for one in pair.operator.done)


def test_a_lost_record_is_rebuilt() -> None:
    pair = Pair()
    pair.kubernetes.status = {**pair.kubernetes.status, "tieBreaker": {}}
    pair.move_leader(CONTROL_PLANE)
    pair.wait_armed()
    pair.isolate(pair.near)
    recover(pair, [pair.master], WITHOUT_QUORUM_MS)


@pytest.mark.parametrize("cause", ["opt-out", "older member", "paused"])
def test_without_the_tie_breaker_an_isolated_master_keeps_writing_and_is_not_replaced(cause: str) -> None:
    pair = Pair()
    if cause == "opt-out":
        pair.spec = replace(pair.spec, failover=Failover(tie_breaker=False))
    elif cause == "older member":
        pair.downgrade(pair.replica)
    pair.move_leader(CONTROL_PLANE)
    if cause == "paused":
        pair.operator.meta = replace(pair.operator.meta, annotations={ANNOTATION_PAUSED: "true"})
        pair.kubernetes.changes += 1
        pair.world.run(500)
    pair.isolate(pair.near)
    assert pair.pause_ms() <= UNINTERRUPTED_MS
    assert (pair.master_of(0), pair.states()) == (pair.master, [])
    assert ("MasterSilent" in pair.blockers()) == (cause != "paused")


def test_a_healthy_cluster_does_not_wake_the_operator() -> None:
    pair = Pair()
    pair.world.run(2_000)
    before = pair.operator.reconciles
    pair.world.run(LONG_MS)
    assert pair.operator.reconciles == before


def test_a_switchover_waits_for_the_readmission_of_its_target() -> None:
    pair = Pair()
    pair.isolate(pair.far)
    pair.world.run_until(lambda: "Fencing" in pair.states(), LONG_MS, "the replica is excluded")
    pair.operator.meta = replace(pair.operator.meta, annotations={"redoubt.dev/switchover": "0"})
    pair.repair()
    assert pair.pause_ms() <= 2 * UNINTERRUPTED_MS
    assert pair.master_of(0) == pair.replica


def test_a_returning_replica_is_no_witness_until_it_has_answered() -> None:
    pair = Pair()
    name = pair.kubernetes.find(pair.replica).pod.name
    pair.kubernetes.hold(name)
    pair.world.run(5_000)
    pair.kubernetes.release(name)
    pair.world.run_until(lambda: pair.host(pair.replica).node is not None, LONG_MS, "the replica starts")
    pair.block(pair.near, pair.far)
    pair.world.run(2_000)
    pair.repair()
    pair.wait_armed()
    assert "MembersExcluded" not in [one.reason for one in pair.kubernetes.events]
