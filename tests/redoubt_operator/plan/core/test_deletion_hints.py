"""no-advice-loses-a-last-copy: people may follow every hint that does not say what it loses, in any order.

The test follows hints as a person does who copies the commands out of `kubectl describe`: what stands between
backticks is carried out in the world, unless the hint goes on with what would be lost.
"""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt_operator.model.observation import HostNode, Phase
from tests.effort import effort
from tests.redoubt_operator.histories import EXAMPLES
from tests.redoubt_operator.judge import Judge, is_well, keys_of
from tests.redoubt_operator.world import SMALL, World, running

COMMAND = re.compile(r"`kubectl delete (pod|pvc) (\S+?)( --force)?`( loses)?")

SPECS = st.fixed_dictionaries(
    {
        "shards": st.sampled_from([1, 2, 3]),
        "replicasPerShard": st.sampled_from([0, 1, 2]),
        "storage": st.sampled_from([None, {"size": "1Gi"}]),
    }
).map(lambda spec: {**SMALL, **{name: value for name, value in spec.items() if value is not None}})


def commands(world: World) -> list[tuple[str, str, bool]]:
    """The commands that the status advises without a warning: kind, name, whether by force."""
    hints = [one["hint"] for one in world.status.get("blockers", ())]
    found = [match.groups() for hint in hints for match in COMMAND.finditer(hint)]
    return [(kind, name, bool(force)) for kind, name, force, loses in found if not loses]


def follow(world: World, command: tuple[str, str, bool]) -> None:
    kind, name, is_forced = command
    if kind == "pod" and name in world.hosts:
        world.delete(name, is_forced=is_forced)
    elif kind == "pvc":
        world.volumes.pop(name, None)


def strike(world: World, what: str, pick: int) -> None:
    """A fault that alone loses nothing: silence, or the end of a process whose data another member has."""
    names = sorted(world.hosts)
    host = world.hosts[names[pick % len(names)]]
    others = [one for one in world.shard(host.pod.shard or 0) if one is not host]
    match what:
        case "silence":
            host.is_silent = True
        case "speak":
            host.is_silent = False
        case "kill" if any(is_well(one) and not one.pod.is_terminating for one in others):
            world.kill(host.pod.name)
        case "write":
            world.write(10)
        case "shards" if world.raw["shards"] > 1:
            world.edit(shards=world.raw["shards"] - 1)


STEPS = st.tuples(
    st.sampled_from(["silence", "silence", "silence", "speak", "kill", "write", "shards", "nothing"]),
    st.integers(0, 11),
    st.randoms(use_true_random=False),
)


@pytest.mark.slow
@given(spec=SPECS, elects=st.booleans(), history=st.lists(STEPS, max_size=8))
@settings(EXAMPLES, max_examples=effort(test=15, proof=60))
def test_no_advice_loses_a_last_copy(spec, elects, history):
    world = Judge(spec, elects=elects)
    world.converge()
    world.write(100)
    acknowledged = keys_of(world)
    for what, pick, chance in history:
        if what == "write":
            acknowledged += 10 * sum(one.is_serving for one in world.plane.running())
        strike(world, what, pick)
        for _ in range(2):  # the second status shows blockers that have lasted
            world.reconcile()
            world.now_s += 6.0
        advised = commands(world)
        chance.shuffle(advised)
        for command in advised:
            follow(world, command)
        world.step()
        world.reconcile()
        world.step()
    for host in world.hosts.values():
        host.is_silent = False
    world.settle()
    assert keys_of(world) == acknowledged
    assert world.condition("DataLost") == "False"


def hints(world: World) -> dict[str, dict[str, str]]:
    return {one["reason"]: one for one in world.status["blockers"]}


@pytest.mark.parametrize("shards", [1, 3])
def test_a_lone_silent_master_is_named_as_the_only_copy(shards):
    world = running({"shards": shards, "replicasPerShard": 0})
    world.hosts["demo-0-0"].is_silent = True
    for _ in range(2):
        world.reconcile()
        world.now_s += 6.0
    blocker = hints(world)["NotAnswering"]
    assert "demo-0-0 is unreachable and may have the newest copy" in blocker["evidence"]
    assert "`kubectl delete pod demo-0-0` loses any data of shard 0 that only this Pod has" in blocker["hint"]
    assert commands(world) == []


def test_an_unreachable_replica_of_a_serving_master_is_not_called_the_newest_copy():
    world = running({"shards": 1, "replicasPerShard": 1})
    world.hosts["demo-0-1"].is_silent = True
    for _ in range(2):
        world.reconcile()
        world.now_s += 6.0
    evidence = hints(world)["NotAnswering"]["evidence"]
    assert evidence.endswith("demo-0-0 is the master, demo-0-1 is unreachable.")


def test_a_terminating_replica_is_reported_only_after_its_grace_period():
    world = running({"shards": 1, "replicasPerShard": 1})
    host = world.hosts["demo-0-1"]
    host.is_silent = True
    host.pod = replace(host.pod, deleting_since_s=world.now_s, grace_period_s=30)
    for passed_s, is_reported in [(0, False), (10, False), (25, True)]:
        world.now_s += passed_s
        world.reconcile()
        assert ("NotAnswering" in hints(world)) == is_reported


def test_hints_distinguish_a_hung_server_a_failed_node_and_a_network_fault():
    world = running({"shards": 3, "replicasPerShard": 0})
    host = world.hosts["demo-0-0"]
    host.is_silent = True
    for _ in range(2):
        world.reconcile()
        world.now_s += 6.0
    blocker = hints(world)["NotAnswering"]
    assert "The kubelet reports the Pod as ready." in blocker["evidence"]
    assert blocker["hint"].startswith("Check the NetworkPolicies")
    host.server.phase = Phase.RESUMING
    world.now_s += 30  # Until then, the server may be starting.
    world.reconcile()
    assert hints(world)["NotAnswering"]["hint"].startswith(
        "Check the server log with `kubectl logs demo-0-0`"
    )
    world.nodes[host.pod.node] = HostNode(host.pod.node, is_ready=False)
    world.reconcile()
    assert f"Node {host.pod.node} is not ready" in hints(world)["NotAnswering"]["evidence"]


def test_the_hint_warns_about_a_silent_master_although_its_replica_has_not_noticed():
    world = running({"shards": 1, "replicasPerShard": 1}, elects=False)
    master = world.master(0)
    master.is_silent = True
    for _ in range(2):
        world.reconcile()
        world.now_s += 6.0
    [other] = [name for name in world.hosts if name != master.pod.name]
    blocker = hints(world)["MasterSilent"]
    assert blocker["evidence"].endswith(
        f"{master.pod.name} is unreachable and may have the newest copy, {other} is in sync."
    )
    assert f"`kubectl delete pod {master.pod.name}` loses" in blocker["hint"] and not commands(world)
    for _ in range(3):  # its node does not answer either, so it stays until it is deleted by force
        for kind, name, force, _ in COMMAND.findall(hints(world).get("MasterSilent", {}).get("hint", "")):
            follow(world, (kind, name, bool(force)))
        world.step()
        world.reconcile()
    assert world.master(0).pod.name == other
    assert world.master(0).server.keys == 100


def test_a_terminating_master_does_not_make_it_safe_to_delete_its_unreachable_replica():
    world = running({"shards": 1, "replicasPerShard": 1}, elects=False)
    master = world.master(0).pod.name
    [replica] = [name for name in world.hosts if name != master]
    world.hosts[replica].is_silent = True
    world.delete(master)
    for _ in range(2):
        world.reconcile()
        world.now_s += 6.0
    assert f"`kubectl delete pod {replica}` loses any data" in hints(world)["NotAnswering"]["hint"]
    assert commands(world) == []


@pytest.mark.parametrize("is_node_ready", [True, False])
def test_a_container_that_waits_for_its_restart_is_reported_only_on_a_stopped_node(is_node_ready):
    world = running({"shards": 1, "replicasPerShard": 0, "storage": {"size": "1Gi"}})
    node = world.hosts["demo-0-0"].pod.node
    world.kill("demo-0-0")
    world.nodes[node] = HostNode(node, is_ready=is_node_ready)
    world.reconcile()
    hint = hints(world).get("NotAnswering", {}).get("hint", "")
    assert ("Warning: `kubectl delete pod demo-0-0` loses" in hint) != is_node_ready


@pytest.mark.parametrize("is_deleted", [True, False])
def test_the_taint_promises_to_keep_only_a_volume_that_is_not_deleted(is_deleted):
    world = running({"shards": 1, "replicasPerShard": 1, "storage": {"size": "1Gi"}}, elects=False)
    master = world.master(0)
    master.is_silent = True
    claim, disk = world.volumes[master.pod.claim]
    world.volumes[claim.name] = (replace(claim, is_terminating=is_deleted), disk)
    for _ in range(2):
        world.reconcile()
        world.now_s += 6.0
    hint = hints(world)["MasterSilent"]["hint"]
    assert ("Warning: the taint removes" in hint, "the operator keeps" in hint) == (
        is_deleted,
        not is_deleted,
    )
