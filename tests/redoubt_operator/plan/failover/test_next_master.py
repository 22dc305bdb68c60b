"""One function decides a shard's next master, and one module acts on the decision."""

from __future__ import annotations

import ast
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import redoubt_operator
from redoubt_operator.model.observation import MemberStatus, Unknown
from redoubt_operator.model.tie_breaker import Entry, Record, State, format_record
from redoubt_operator.plan.core.view_builder import build_view
from redoubt_operator.plan.failover.next_master import Assign, Decision, Elect, Wait, next_master
from redoubt_operator.resource.spec import ClusterSpec
from tests.redoubt_operator.world import World, running

MASTER, REPLICA = "demo-0-0", "demo-0-1"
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


@pytest.mark.parametrize(("state", "expected"), [(State.ARMED, Elect), (State.FENCED, Assign)])
def test_an_excluded_voter_does_not_count_although_the_operator_reaches_it(state, expected):
    world = running(TRIO, elects=False)
    world.kill(MASTER, down_for=5)
    record(world, state, "demo-0-2")
    assert type(decide(world)) is expected
