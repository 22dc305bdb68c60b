"""One function decides a shard's next master, and one module acts on the decision."""

from __future__ import annotations

import ast
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import pytest

import redoubt_operator
from redoubt_operator.model.actions import AddSlots, AssignMaster, ForceFailover, Forget
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import MemberStatus, Unknown
from redoubt_operator.model.tie_breaker import Entry, Record, State, format_record
from redoubt_operator.model.timers import RETURN_S
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.failover.next_master import Assign, Decision, Elect, Wait, next_master
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource.spec import ClusterSpec
from tests.redoubt_operator.views import report
from tests.redoubt_operator.world import World, running

MASTER, REPLICA = "demo-0-0", "demo-0-1"
AOF = {"persistence": {"mode": "aof"}, "storage": {"size": "1Gi"}}
TRIO = {"topology": "Replicated", "replicasPerShard": 2}


def decide(world: World, *, assigned: int = 0, **reported: Any) -> Decision:
    """Decide for shard 0, with further status fields on every reachable member."""
    seen = world.observe()
    members = tuple(
        replace(one, status=replace(one.status, **reported)) if isinstance(one.status, MemberStatus) else one
        for one in seen.members
    )
    assert isinstance(world.spec, ClusterSpec)
    assert not isinstance(seen.pods, Unknown) and not isinstance(seen.claims, Unknown)
    view = build_view(world.spec, replace(seen, members=members), seen.pods, seen.claims)
    return next_master(world.spec, view, view.shards[0], world.now_s, is_waived=False, assigned=assigned)


def record(world: World, state: State, *pods: str) -> None:
    """Store version 7 of `status.tieBreaker`, in which these Pods have this state."""
    hosts = [world.hosts[one] for one in pods]
    entries = tuple(Entry(one.disk.node_id, one.pod.name, one.pod.uid, "a", state) for one in hosts)
    world.status = {**world.status, "tieBreaker": format_record(Record(7, entries))}


def test_a_master_whose_reply_predates_its_first_slots_is_not_forgotten() -> None:
    """The members are read one by one, so the others can already name it as the owner."""
    world = running({"shards": 3, "replicasPerShard": 0})
    report(world, [MASTER], slots=0)
    actions = world.reconcile().actions
    assert any(isinstance(one, AddSlots) for one in actions)
    assert not any(isinstance(one, Forget) for one in actions)


def test_only_one_module_promotes() -> None:
    root = Path(redoubt_operator.__file__).parent
    callers = {
        path.relative_to(root).as_posix()
        for path in root.rglob("*.py")
        if "AssignMaster" in (text := path.read_text()) or "ForceFailover" in text
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(("AssignMaster", "ForceFailover"))
    }
    assert callers == {"plan/failover/promotion.py"}


@pytest.mark.parametrize(
    ("shards", "state", "version", "assigned", "expected"),
    [
        (3, State.FENCED, 7, 0, Elect),
        (2, State.FENCED, 7, 0, Assign),
        pytest.param(2, State.FENCED, 7, 1, Wait, id="another promotion restores the majority"),
        pytest.param(2, State.FENCED, 6, 0, Wait, id="the candidate has an older record"),
        pytest.param(2, State.EXCLUDED, 7, 0, Wait, id="the master may still write"),
    ],
)
def test_an_unreachable_master_is_replaced_only_under_its_fence(shards, state, version, assigned, expected):
    world = running({"shards": shards}, elects=False)
    world.hosts[MASTER].is_silent = True
    record(world, state, MASTER)
    decision = decide(world, assigned=assigned, witnesses_version=version)
    assert type(decision) is expected
    assert isinstance(decision, Wait) or (decision.candidate.pod.name, decision.tie_break) == (REPLICA, 7)


@pytest.mark.parametrize(
    ("shards", "is_silent", "is_fenced", "expected"),
    [
        pytest.param(3, True, False, Wait, id="the excluded masters may have elected it"),
        pytest.param(3, True, True, Assign, id="it is fenced too"),
        pytest.param(3, False, False, Assign, id="it answers"),
        pytest.param(2, True, False, Assign, id="the excluded masters are no majority"),
    ],
)
def test_an_assignment_waits_only_for_a_replica_that_may_lead_another_shard(
    shards, is_silent, is_fenced, expected
):
    world = running({"shards": shards}, elects=False)
    masters, replica = [f"demo-{shard}-0" for shard in range(shards - 1)], f"demo-{shards - 1}-1"
    for name in (*masters, *[replica] * is_silent):
        world.hosts[name].is_silent = True
    record(world, State.FENCED, *masters, *[replica] * is_fenced)
    assert type(decide(world, witnesses_version=7)) is expected


@pytest.mark.parametrize(("state", "expected"), [(State.ARMED, Elect), (State.FENCED, Assign)])
def test_an_excluded_voter_does_not_count_although_the_operator_reaches_it(state, expected):
    world = running(TRIO, elects=False)
    world.kill(MASTER, down_for=5)
    record(world, state, "demo-0-2")
    assert type(decide(world)) is expected


@pytest.mark.parametrize("is_fenced", [False, True], ids=["dead", "fenced"])
def test_a_replica_that_reports_itself_stale_waits_for_the_aof_without_a_ledger(is_fenced: bool) -> None:
    world = running(AOF, elects=False)
    if is_fenced:
        world.hosts[MASTER].is_silent = True
    else:
        world.kill(MASTER, down_for=5)
    world.reconcile(prefix=0)
    record(world, State.FENCED if is_fenced else State.ARMED, MASTER)
    assert isinstance(decide(world, witnesses_version=7), Elect)
    wait = decide(world, witnesses_version=7, stale=True)
    assert isinstance(wait, Wait) and wait.blocker.reason is BlockerReason.NEWER_COPY_AWAITED
    assert f"volume {world.hosts[MASTER].pod.claim}." in wait.evidence
    world.now_s += RETURN_S
    assert isinstance(decide(world, witnesses_version=7, stale=True), Elect)


@pytest.mark.parametrize(
    "spec", [{}, {**AOF, "memory": {"evictionPolicy": "allkeys-lru"}}], ids=["no aof", "cache"]
)
def test_a_stale_replica_is_promoted_if_no_newer_copy_is_worth_the_wait(spec: dict[str, Any]) -> None:
    world = running(spec, elects=False)
    world.kill(MASTER, down_for=5)
    assert isinstance(decide(world, stale=True), Elect)


def test_a_stale_replica_does_not_wait_for_the_volume_of_a_sibling() -> None:
    world = running({**AOF, "replicasPerShard": 2}, elects=False)
    for pod in (MASTER, "demo-0-2"):
        world.kill(pod, down_for=5)
    claim, disk = world.volumes[world.hosts[MASTER].pod.claim]
    assert isinstance(decide(world, stale=True), Wait)
    world.volumes[claim.name] = (replace(claim, is_terminating=True), disk)
    assert isinstance(decide(world, stale=True), Elect)


@pytest.mark.parametrize("spec", [TRIO, {"shards": 2, "replicasPerShard": 2}], ids=["trio", "two shards"])
@pytest.mark.parametrize("winner", ["demo-0-1", "demo-0-2"])
@pytest.mark.parametrize("has_crashed", [False, True], ids=["switchover", "failover"])
@pytest.mark.parametrize("is_synced", [False, True], ids=["syncing", "synced"])
def test_no_order_of_replies_around_an_election_deposes_its_winner(spec, winner, has_crashed, is_synced):
    """Members are read one by one, so each reply can be from before or after the election."""
    world = running(spec, elects=False)
    if has_crashed:
        world.kill(MASTER, down_for=5)
    before = world.observe()
    world.plane.promote(world.hosts[winner].server)
    world.plane.gossip()
    world.plane.follow()
    after = world.observe()
    later = [
        replace(one, status=replace(one.status, synced=is_synced))
        if isinstance(one.status, MemberStatus) and one.status.master_id == world.hosts[winner].disk.node_id
        else one
        for one in after.members
    ]
    for members in product(*zip(before.members, later, strict=True)):
        if members != before.members:
            actions = plan(world.spec, replace(after, members=members), world.now_s).actions
            promoted = {one.target.pod for one in actions if isinstance(one, AssignMaster | ForceFailover)}
            assert promoted <= {winner}
