"""Single plans for synchronous shards. tests/sim/test_durability.py runs the rules against real servers."""

from dataclasses import replace
from typing import Any

import pytest

from redoubt.hooks import synchronous as hooks
from redoubt_operator.kubectl.cluster_page import durability_line
from redoubt_operator.model import actions as do
from redoubt_operator.model.names import Key
from redoubt_operator.model.observation import MemberStatus
from redoubt_operator.plan.durability.reasons import Reason, reason_of
from redoubt_operator.plan.failover.next_master import TURN_S
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource.durability import DURABILITY_DIRECTIVES, Durability, DurabilityMode
from redoubt_operator.telemetry.metrics import Metrics
from tests.redoubt_operator.world import World, running

ON = {"mode": "Synchronous"}
DIRECTIVES = Durability(DurabilityMode.SYNCHRONOUS).directives()
MASTER, FIRST, SECOND = "demo-0-0", "demo-0-1", "demo-0-2"
UNPROVEN = {"synchronous_blocker": "run REDOUBT ACCEPT-DATA-LOSS"}


@pytest.fixture
def world() -> World:
    world = running({"shards": 1, "replicasPerShard": 2}, elects=False)
    world.edit(durability=ON)
    for server in world.plane.running():
        server.config |= DIRECTIVES
    return world


def planned(world: World, *pods: str, **reported: Any) -> tuple[do.Action, ...]:
    """Plan with a full roster on every member, and with further status fields on these Pods."""
    seen = world.observe()
    roster = ",".join(host.disk.node_id for host in world.hosts.values())
    members = []
    for name, member in zip(world.hosts, seen.members, strict=True):
        status = member.status
        if isinstance(status, MemberStatus):
            status = replace(status, synchronous_replicas=1, synchronous_members=roster)
            status = replace(status, **reported) if name in pods else status
        members.append(replace(member, status=status))
    wanted = plan(world.spec, replace(seen, members=tuple(members)), world.now_s)
    world.status = wanted.status or world.status
    world.now_s += 6
    return wanted.actions


def of(actions: tuple[do.Action, ...], kind: Any) -> list[Any]:
    return [one for one in actions if isinstance(one, kind)]


def test_the_mode_starts_only_after_the_last_older_server_is_replaced() -> None:
    world = running({"shards": 1})
    world.edit(durability=ON)
    world.reconcile()
    assert [one["reason"] for one in world.status["blockers"]] == ["DurabilityUnsupported"]
    assert (world.condition("Stalled"), world.condition("Ready")) == ("True", "False")
    world.edit(image="redoubt-server:newer")
    for _ in range(60):
        if all(DURABILITY_DIRECTIVES[0] in one.config for one in world.plane.running()):
            break
        world.reconcile()
        assert "synchronous" not in str([*world.objects.values(), *of(tuple(world.log), do.SetConfig)])
        world.step()
    for _ in range(10):
        world.reconcile()
        world.step()
    assert [DIRECTIVES.items() <= one.config.items() for one in world.plane.running()] == [True, True]
    assert "synchronous-replicas 1" in str(world.objects)


def test_the_successor_that_a_candidate_names_is_promoted(world: World) -> None:
    world.kill(MASTER)
    actions = planned(world, FIRST, synchronous_successor=world.hosts[SECOND].disk.node_id)
    assert [one.target.pod for one in of(actions, do.AssignMaster)] == [SECOND]


def test_a_candidate_and_a_successor_that_both_refused_take_turns(world: World) -> None:
    world.kill(MASTER)
    refusal = {"synchronous_successor": world.hosts[SECOND].disk.node_id, **UNPROVEN}
    proposed = []
    for now_s in (world.now_s, world.now_s + TURN_S):
        world.now_s = now_s
        proposed += [one.target.pod for one in of(planned(world, FIRST, SECOND, **refusal), do.AssignMaster)]
    assert sorted(proposed) == [FIRST, SECOND]


def test_a_member_that_started_with_an_outdated_file_is_not_promoted(world: World) -> None:
    world.kill(MASTER)
    assert of(planned(world, FIRST, synchronous_replicas=0), do.AssignMaster | do.ForceFailover) == []


@pytest.mark.parametrize("edit", [{"replicasPerShard": 1}, {"image": "redoubt-server:newer"}])
def test_no_member_is_removed_while_the_master_lacks_a_proof(world: World, edit: dict[str, Any]) -> None:
    world.edit(**edit)
    assert of(planned(world, MASTER, synchronous_state="blocked", **UNPROVEN), do.DeletePod) == []
    assert [one.pod for one in of(planned(world), do.DeletePod)] == [SECOND]


def test_a_blocked_master_with_an_override_gets_only_the_waiver(world: World) -> None:
    for request in ("", "", "0", "0"):
        world.annotate(**{"accept-data-loss": request})
        actions = planned(world, MASTER, synchronous_state="blocked", **UNPROVEN)
    assert [one.target.pod for one in of(actions, do.AcceptDataLoss | do.AssignMaster)] == [MASTER]
    world.now_s += 30
    assert of(planned(world, MASTER, synchronous_state="blocked", **UNPROVEN), do.AcceptDataLoss) == []
    assert world.status["lastDataLossOverride"]["result"] == "Failed"


@pytest.mark.parametrize(("request_", "words"), [("0", "may still be running"), ("all", "a shard number")])
def test_an_unsafe_override_is_refused(world: World, request_: str, words: str) -> None:
    world.hosts[MASTER].is_silent = True
    for value in ("", "", request_, request_):
        world.annotate(**{"accept-data-loss": value})
        assert of(planned(world, FIRST, **UNPROVEN), do.AcceptDataLoss | do.AssignMaster) == []
    row = world.status["lastDataLossOverride"]
    assert row["result"] == "Refused" and words in row["message"]


@pytest.mark.parametrize(
    ("state", "event"), [("degraded", "DurabilityDegraded"), ("blocked", "WritesBlocked")]
)
def test_a_shortage_is_reported_once(world: World, state: str, event: str) -> None:
    actions = tuple(one for _ in range(3) for one in planned(world, MASTER, synchronous_state=state))
    assert [one.reason for one in of(actions, do.RecordEvent)].count(event) == 1
    assert world.condition("DurabilityHealthy") == "False"
    assert durability_line(dict(world.status)) == f"Durability: {state.capitalize()} (shard 0)"


def test_a_master_that_waits_for_a_replica_explains_how_to_give_up_a_lost_node(world: World) -> None:
    missing = world.hosts[FIRST].disk.node_id
    for _ in range(3):
        planned(world, MASTER, synchronous_state="blocked", synchronous_missing=missing)
    [blocker] = [one for one in world.status["blockers"] if one["reason"] == "WritesBlocked"]
    assert f"waiting for Pod {FIRST}" in blocker["evidence"]
    assert "node.kubernetes.io/out-of-service" in blocker["hint"]


@pytest.mark.parametrize("is_silent", [True, False])
def test_an_unproven_shard_offers_the_taint_only_for_an_unreachable_member(world: World, is_silent) -> None:
    if is_silent:
        world.hosts[MASTER].is_silent = True
    else:
        world.kill(MASTER)
    for _ in range(3):
        world.now_s += 10
        planned(world, FIRST, SECOND, **UNPROVEN)
    (hint,) = [one["hint"] for one in world.status["blockers"] if one["reason"] == "PromotionUnproven"]
    assert ("kubectl taint node" in hint.partition("Warning:")[0]) == is_silent


def test_the_metric_has_only_the_current_states() -> None:
    metrics = Metrics()
    metrics.durability.set(Key("ns", "demo"), {0: "Blocked", 1: "Synchronous"})
    metrics.durability.set(Key("ns", "demo"), {0: "Degraded"})
    assert [line for line in metrics.render().decode().splitlines() if "shard_durability{" in line] == [
        'redoubt_operator_shard_durability{cluster="demo",namespace="ns",shard="0",state="Degraded"} 1.0'
    ]


def test_the_operator_knows_every_reason_of_the_server() -> None:
    codes = (hooks.NOT_BLOCKED, hooks.REPLICAS, hooks.PROVING, hooks.SUCCESSOR, hooks.UNPROVEN)
    assert codes == tuple(Reason)


@pytest.mark.parametrize(
    ("code", "text", "reason"),
    [
        ("unproven", "any new wording", Reason.UNPROVEN),
        ("replicas", "mentions REDOUBT ACCEPT-DATA-LOSS", Reason.REPLICAS),
        ("a future code", "", Reason.PROVING),
        ("", "", Reason.NONE),
        ("", "this replica has never joined its master. Run REDOUBT ACCEPT-DATA-LOSS", Reason.UNPROVEN),
        ("", "0 of 1 required replicas are available", Reason.REPLICAS),
        ("", "this master has not proven its term", Reason.PROVING),
        ("", "this node is loading its dataset", Reason.PROVING),
    ],
)
def test_the_code_decides_and_nothing_unknown_is_a_proof(
    world: World, code: str, text: str, reason: Reason
) -> None:
    status = world.observe().members[0].status
    assert isinstance(status, MemberStatus)
    assert reason_of(replace(status, synchronous_reason=code, synchronous_blocker=text)) is reason


def test_the_hints_for_a_lost_replica_offer_the_taint_first(world: World) -> None:
    world.hosts[FIRST].is_silent = True
    for _ in range(4):
        planned(world, MASTER, synchronous_state="blocked", synchronous_reason="replicas")
    hints = {one["reason"]: one["hint"] for one in world.status["blockers"]}
    assert "kubectl taint node" in hints["WritesBlocked"]
    assert 0 < hints["NotAnswering"].index("kubectl taint node") < hints["NotAnswering"].index("delete pod")


def test_a_busy_master_does_not_look_like_a_change_of_the_settings(world: World) -> None:
    del world.hosts[MASTER].server.config["synchronous-replicas"]
    planned(world, MASTER, busy=True)
    assert world.condition("DurabilityHealthy") == "True"
