"""`auth.defaultUser: Disabled`: the operator and the members get users of their own; none is refused."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import DeletePod
from redoubt_operator.model.names import MEMBER_USER, OPERATOR_USER
from redoubt_operator.model.password_record import InternalUserStage
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from tests.redoubt_operator.password_model import REFRESH_STEPS, accepts
from tests.redoubt_operator.plan.auth.test_passwords import accepted, blockers
from tests.redoubt_operator.views import pod_uids, sent
from tests.redoubt_operator.world import World, running

DISABLED = {"auth": {"defaultUser": "Disabled"}}


def states(world: World) -> set[tuple[str, bool]]:
    """As whom the running servers log in to others, and whether `default` may log in to them."""
    return {(host.server.sent_as, host.server.is_on) for host in world.hosts.values() if host.server}


def stage(world: World) -> InternalUserStage:
    return world.passwords.kept.record.accounts


def test_default_is_turned_off_step_by_step_without_a_restart_and_on_again():
    world = running()
    before = pod_uids(world)
    world.edit(**DISABLED)
    world.reconcile()
    assert (states(world), world.condition("UsersApplied")) == ({("", True)}, "False")
    world.converge()
    assert (states(world), stage(world)) == ({(MEMBER_USER, False)}, InternalUserStage.ALONE)
    assert (pod_uids(world), world.condition("UsersApplied")) == (before, "True")
    world.edit(auth={})
    world.converge()
    assert (states(world), stage(world)) == ({("", True)}, InternalUserStage.MADE)
    assert pod_uids(world) == before and world.condition("UsersApplied") is None


def test_new_and_restarted_members_start_with_default_disabled():
    world = running(DISABLED)
    for name in ("demo-0-0", "demo-1-0"):
        world.hosts[name].age = REFRESH_STEPS - 1
    world.kill("demo-0-0")
    world.delete("demo-1-0", is_forced=True)
    world.reconcile()
    world.step()
    assert states(world) == {(MEMBER_USER, False)}, "by its file, before anybody tells it"
    world.edit(replicasPerShard=2)
    world.converge()
    assert states(world) == {(MEMBER_USER, False)}


def test_a_container_with_an_older_file_is_put_right():
    world = running()
    world.edit(**DISABLED)
    world.converge()
    world.hosts["demo-0-0"].age = 0
    world.kill("demo-0-0")
    world.step()
    assert ("", True) in states(world)
    world.converge()
    assert states(world) == {(MEMBER_USER, False)}


def test_a_silent_member_keeps_default_on_and_nothing_keeps_it_off():
    world = running()
    silent = world.hosts["demo-0-1"]
    silent.is_silent = True
    world.edit(**DISABLED)
    for _ in range(6):
        world.reconcile()
        world.step()
    assert states(world) == {("", True)}
    silent.is_silent = False
    world.converge()
    silent.is_silent = True
    world.edit(auth={})
    for _ in range(3):
        world.reconcile()
        world.step()
    assert {host.server.is_on for host in world.hosts.values() if host is not silent} == {True}


def test_an_unreachable_member_is_not_said_to_have_default_enabled():
    world = running()
    world.edit(**DISABLED)
    world.reconcile()
    assert "default user is still enabled" in str(world.status)
    world.converge()
    world.hosts["demo-0-1"].is_silent = True
    for _ in range(6):
        world.reconcile()
        world.step()
    assert "cannot confirm that the default user is disabled" in str(world.status)


def test_a_password_changes_for_the_own_users_as_it_does_for_default():
    world = running({"auth": {"defaultUser": "Disabled", "keepPreviousFor": 0}})
    world.passwords.write("demo-auth", "new")
    world.converge()
    assert (accepted(world), sent(world)) == ({("new",)}, {"new"})
    for host in world.hosts.values():
        for name in (OPERATOR_USER, MEMBER_USER):
            assert host.server.users[name].digests == ("new",)


def test_pods_that_would_start_without_their_users_are_rolled_before():
    world = running()
    for host in world.hosts.values():
        host.pod = replace(host.pod, template=2)
    before = pod_uids(world)
    world.converge()
    assert pod_uids(world) == before, "nobody asks for it"
    world.edit(**DISABLED)
    while not before.isdisjoint(pod_uids(world)):
        assert states(world) == {("", True)} and stage(world) <= InternalUserStage.MADE
        world.reconcile()
        world.step()
    world.converge(rounds=120)
    assert states(world) == {(MEMBER_USER, False)}
    assert any(
        "requires a Pod template newer" in one.because for one in world.log if isinstance(one, DeletePod)
    )
    assert world.condition("DataLost") == "False"


def test_refused_internal_users_keep_default_enabled_and_cause_blockers():
    world = running()
    world.users.refused_rules["+psync"] = "ERR Error in ACL SETUSER modifier '+psync': Unknown command"
    world.edit(**DISABLED)
    for _ in range(5):
        world.reconcile()
        world.step()
    assert (states(world), blockers(world)) == ({("", True)}, ["UserRefused"] * len(world.hosts))


def test_a_lost_record_is_made_again_as_the_members_are():
    world = running(DISABLED)
    world.passwords.kept = None
    world.reconcile()
    assert stage(world) is InternalUserStage.ALONE
    world.converge()
    assert states(world) == {(MEMBER_USER, False)}
    assert all(accepts(host.server, OPERATOR_USER, {host.server.sent}) for host in world.hosts.values())


def test_the_names_of_the_own_users_are_taken_only_while_default_is_off():
    users = [{"name": MEMBER_USER, "passwordSecretName": "s"}]
    assert not isinstance(read_spec({"users": users}), InvalidSpec)
    spec = read_spec({"users": users, **DISABLED})
    assert isinstance(spec, InvalidSpec)
    assert spec.messages == (f"spec.users: {MEMBER_USER} is reserved while defaultUser is Disabled",)


@pytest.mark.parametrize("value", ["Off", False])
def test_other_words_for_it_are_refused(value):
    assert isinstance(read_spec({"auth": {"defaultUser": value}}), InvalidSpec)
