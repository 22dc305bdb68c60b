"""When the members of a Replicated cluster elect their master by themselves, and who is told of it first."""

from __future__ import annotations

from typing import Any

import pytest

from redoubt_operator.model.actions import AssignMaster, ForceFailover, NameVoters
from redoubt_operator.model.tie_breaker import Entry, Record, State, format_record
from tests.redoubt_operator.views import kinds, look, rounds
from tests.redoubt_operator.world import World, running

THREE = {"topology": "Replicated", "replicasPerShard": 2}


def voters(world: World) -> dict[str, tuple[str, ...]]:
    """The list that each running member has, by the names of the pods on it."""
    pods = {host.server.node_id: name for name, host in world.hosts.items() if host.server}
    return {
        name: tuple(sorted(pods.get(one, "gone") for one in host.server.voters))
        for name, host in sorted(world.hosts.items())
        if host.server
    }


def told(world: World) -> list[tuple[str, int]]:
    """Whom the next plan tells about voters, and of how many."""
    return [(one.target.pod, len(one.node_ids)) for one in kinds(look(world), NameVoters)]


def test_three_members_vote_and_the_master_gets_the_list_first() -> None:
    world = running(THREE)
    members = ("demo-0-0", "demo-0-1", "demo-0-2")
    assert voters(world) == dict.fromkeys(members, members)
    orders = [one.target.pod for one in world.log if isinstance(one, NameVoters)]
    assert orders == ["demo-0-0", "demo-0-1", "demo-0-2"]
    assert told(world) == []


@pytest.mark.parametrize(
    "spec", [{"topology": "Replicated"}, {"shards": 1, "replicasPerShard": 2}, {"replicasPerShard": 2}]
)
def test_two_members_and_clusters_of_masters_have_no_list(spec: dict[str, Any]) -> None:
    world = running(spec)
    assert [one for one in world.log if isinstance(one, NameVoters)] == []


def test_a_member_that_is_gone_for_good_ends_the_list_at_the_master_last() -> None:
    world = running(THREE)
    world.delete("demo-0-1", is_forced=True)
    assert told(world) == [("demo-0-2", 0), ("demo-0-0", 0)]
    world.converge()
    assert voters(world) == dict.fromkeys(world.hosts, tuple(sorted(world.hosts)))


def test_an_unreachable_voter_keeps_the_voter_list_unchanged() -> None:
    world = running(THREE)
    world.hosts["demo-0-2"].is_silent = True
    world.delete("demo-0-1", is_forced=True)
    assert told(world) == []


@pytest.mark.parametrize(("state", "is_cleared"), [(State.FENCED, True), (State.EXCLUDED, False)])
def test_an_interrupted_clearing_continues_only_if_the_lost_majority_is_fenced(state, is_cleared) -> None:
    world = running({**THREE, "replicasPerShard": 4})
    lost = [world.hosts[f"demo-0-{serial}"] for serial in (2, 3, 4)]
    for host in lost:
        host.is_silent = True
    entries = tuple(Entry(one.disk.node_id, one.pod.name, one.pod.uid, "b", state) for one in lost)
    world.status = {**world.status, "tieBreaker": format_record(Record(99, entries))}
    expected = [("demo-0-1", 0), ("demo-0-0", 0)] if is_cleared else []
    assert told(world) == expected
    world.apply(kinds(look(world), NameVoters)[:1])
    assert told(world) == expected


def test_a_restarted_member_keeps_its_vote() -> None:
    world = running(THREE)
    world.kill("demo-0-1", down_for=3)
    assert told(world) == []
    rounds(world)
    assert voters(world)["demo-0-1"] == ("demo-0-0", "demo-0-1", "demo-0-2")


def test_the_voter_list_is_cleared_when_both_replicas_are_dead() -> None:
    world = running(THREE)
    for name in ("demo-0-1", "demo-0-2"):
        world.kill(name, down_for=5)
    assert told(world) == []  # it has not missed them yet, and they may be back in a moment
    master = world.hosts["demo-0-0"].server
    assert master is not None
    master.cluster_ok = False
    assert told(world) == [("demo-0-0", 0)]


def test_outdated_and_half_cleared_voter_lists_converge() -> None:
    world = running(THREE)
    late = world.hosts["demo-0-2"].server
    assert late is not None
    late.voters_version, late.voters = 0, ()
    assert told(world) == [("demo-0-2", 3)]
    late.voters_version = 7
    assert told(world) == [("demo-0-1", 0), ("demo-0-2", 0), ("demo-0-0", 0)]
    world.converge()
    assert voters(world) == dict.fromkeys(world.hosts, tuple(sorted(world.hosts)))


def test_more_replicas_vote_after_the_old_list_has_ended() -> None:
    world = running(THREE)
    world.edit(replicasPerShard=4)
    world.converge()
    assert voters(world) == dict.fromkeys(world.hosts, tuple(sorted(world.hosts)))
    assert len(world.hosts) == 5
    world.edit(replicasPerShard=1)
    world.converge()
    assert set(voters(world).values()) == {()}


def test_a_member_of_an_earlier_version_ends_the_list() -> None:
    world = running(THREE)
    older = world.hosts["demo-0-2"].server
    assert older is not None
    older.voters_version, older.voters = -1, ()
    assert told(world) == [("demo-0-1", 0), ("demo-0-0", 0)]


def test_voters_are_helped_to_an_election_and_get_no_master_by_order() -> None:
    world = running(THREE, elects=False)
    world.kill("demo-0-0", down_for=5)
    wanted = look(world)
    assert [one.target.pod for one in kinds(wanted, ForceFailover)] == ["demo-0-1"]
    assert kinds(wanted, AssignMaster) == []


def test_a_silent_master_is_left_to_three_voters() -> None:
    world = running(THREE, elects=False)
    world.hosts["demo-0-0"].is_silent = True
    for _ in range(8):
        assert kinds(world.reconcile(), ForceFailover, AssignMaster) == []
        world.now_s += 1
    assert "MasterSilent" not in [one["reason"] for one in world.status["blockers"]]


def test_without_a_majority_of_voters_the_operator_decides() -> None:
    world = running(THREE, elects=False)
    for name in ("demo-0-0", "demo-0-1"):
        world.kill(name, down_for=9)
    [role] = kinds(look(world), AssignMaster)
    assert role.target.pod == "demo-0-2"
    world.converge()
    assert voters(world) == dict.fromkeys(world.hosts, tuple(sorted(world.hosts)))
