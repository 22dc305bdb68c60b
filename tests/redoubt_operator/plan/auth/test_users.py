"""Users of the spec: who has which passwords and rules when, whose they are, and what people are told."""

from __future__ import annotations

from typing import Any

import pytest

from redoubt_operator.model.actions import (
    AssignMaster,
    AssignReplica,
    DeletePod,
    DeleteUser,
    SetUser,
    StorePasswords,
)
from redoubt_operator.model.password_record import AclUser
from redoubt_operator.plan.manifests.startup_config import MOUNTED_WITHIN_S
from tests.redoubt_operator.password_model import REFRESH_STEPS
from tests.redoubt_operator.plan.auth.test_passwords import blockers
from tests.redoubt_operator.views import message, pod_uids
from tests.redoubt_operator.world import World, running

APP = {"name": "app", "passwordSecretName": "app-password", "acl": ["~app:*", "+@read", "+@write"]}


def with_app(**options: Any) -> World:
    """A running cluster whose user `app` has the password `one`."""
    world = running(**options)
    world.users.write("app-password", "one")
    world.edit(users=[APP])
    world.converge()
    return world


def accepted(world: World, name: str = "app") -> set[tuple[str, ...] | None]:
    """What the running servers accept for a user; one element when they agree, None where it is unknown."""
    servers = [host.server for host in world.hosts.values() if host.server]
    return {tuple(sorted(one.users[name].digests)) if name in one.users else None for one in servers}


def rules(world: World, name: str = "app") -> set[str]:
    return {host.server.users[name].rules for host in world.hosts.values() if host.server}


def test_a_listed_user_is_written_down_and_then_made_on_every_member_without_a_restart() -> None:
    world = running()
    before = pod_uids(world)
    world.users.write("app-password", "one", "two")
    world.edit(users=[APP])
    first = world.reconcile()
    assert [type(one) for one in first.actions] == [StorePasswords], "it is written down before it is told"
    assert world.condition("UsersApplied") == "False"
    world.converge()
    assert accepted(world) == {("one", "two")}
    assert (pod_uids(world), world.condition("UsersApplied")) == (before, "True")
    version = world.users.secrets["app-password"].resource_version
    row = {"name": "app", "secretName": "app-password", "resourceVersion": version}
    assert world.status["users"] == [row]


def test_a_cluster_without_users_has_nothing_of_them() -> None:
    world = running()
    assert "users" not in world.status and world.condition("UsersApplied") is None
    assert not any(isinstance(one, SetUser | DeleteUser) for one in world.log)
    assert world.observe().user_secrets == {} and world.passwords.kept.record.users == ()


def test_new_and_restarted_members_load_their_users_from_the_config() -> None:
    world = with_app()
    world.log.clear()
    world.hosts["demo-0-0"].age = REFRESH_STEPS - 1
    world.kill("demo-0-0")
    world.delete("demo-1-0", is_forced=True)
    world.converge()
    assert accepted(world) == {("one",)}
    assert not any(isinstance(one, SetUser) for one in world.log)


def test_outdated_users_are_updated_before_a_role_is_assigned() -> None:
    world = with_app()
    new = {host.pod.name for host in world.shard(0)}
    for name in new:
        world.hosts[name].age = 0
        world.kill(name)
    world.log.clear()
    world.converge()
    assert accepted(world) == {("one",)}
    told = [one for one in world.log if isinstance(one, SetUser)]
    assert {one.target.pod for one in told} == new
    roles = [one for one in world.log if isinstance(one, AssignMaster | AssignReplica)]
    pairs = [(one, role) for one in told for role in roles if role.target == one.target]
    assert pairs and all(world.log.index(one) < world.log.index(role) for one, role in pairs)


def test_new_passwords_are_valid_everywhere_before_old_ones_end_anywhere() -> None:
    world = with_app()
    silent = world.hosts["demo-0-1"]
    silent.is_silent = True
    world.users.write("app-password", "two")
    for _ in range(5):
        world.reconcile()
        world.step()
    assert accepted(world) == {("one",), ("one", "two")}
    assert world.condition("UsersApplied") == "False"
    silent.is_silent = False
    world.converge()
    assert accepted(world) == {("two",)}


def test_a_password_whose_key_says_until_when_ends_then() -> None:
    world = with_app()
    world.users.write("app-password", "two", ("one", world.now_s + 600))
    world.converge()
    assert accepted(world) == {("one", "two")}
    assert world.reconcile().requeue_after_s <= 600
    world.now_s += 601
    world.converge()
    assert accepted(world) == {("two",)}


def test_ending_the_transition_period_revokes_a_previous_password_for_good() -> None:
    world = with_app()
    world.users.write("app-password", "two", ("one", world.now_s + 600))
    world.converge()
    for period in ("0", "1h"):
        world.edit(auth={"keepPreviousFor": period})
        world.converge()
        assert accepted(world) == {("two",)}
        assert world.condition("UsersApplied") == "True"


def test_a_missing_secret_is_named_and_the_user_keeps_its_passwords_also_on_new_members() -> None:
    world = with_app()
    world.users.write("app-password", "one", "two")
    world.converge()
    del world.users.secrets["app-password"]
    world.delete("demo-0-0", is_forced=True)
    for _ in range(8):
        world.reconcile()
        world.step()
    assert (accepted(world), blockers(world)) == ({("one", "two")}, ["PasswordMissing"])
    text = "Secret app-password does not exist. User app keeps its current passwords."
    assert text in message(world, "Stalled")
    assert world.condition("Ready") == "True"


@pytest.mark.parametrize("has_secret", [False, True])
def test_a_user_without_a_password_is_not_made(has_secret: bool) -> None:
    world = running()
    if has_secret:
        world.users.write("app-password")
    world.edit(users=[APP])
    for _ in range(3):
        world.reconcile()
        world.step()
    assert accepted(world) == {None}
    problem = "has no password" if has_secret else "does not exist"
    text = f"Secret app-password {problem}. User app cannot be created without a password."
    assert text in message(world, "Stalled")


def test_manual_changes_of_a_managed_user_are_reverted() -> None:
    world = with_app()
    one, two, three, four = [host.server for host in world.hosts.values()][:4]
    shown = one.users["app"]
    one.users["app"] = AclUser(True, (*shown.digests, "theirs"), shown.rules)
    two.users["app"] = AclUser(False, shown.digests, shown.rules)
    three.users["app"] = AclUser(True, shown.digests, f"{shown.rules} +@admin")
    del four.users["app"]
    world.converge()
    assert accepted(world) == {("one",)} and rules(world) == {shown.rules}
    assert all(host.server.users["app"].is_on for host in world.hosts.values())


def test_a_removed_user_is_deleted_from_the_servers_and_the_record() -> None:
    world = with_app()
    host = world.hosts["demo-0-0"]
    host.age = REFRESH_STEPS - 1
    world.kill("demo-0-0")
    world.converge()
    silent = world.hosts["demo-0-1"]
    silent.is_silent = True
    world.edit(users=[])
    for _ in range(3):
        world.reconcile()
        world.step()
    assert accepted(world) == {("one",), None}
    silent.is_silent = False
    world.converge()
    assert accepted(world) == {None}
    host.age = 0  # its kubelet has brought it no newer file yet
    world.kill("demo-0-0")
    world.step()
    assert "app" in host.server.users
    world.converge()
    assert accepted(world) == {None}
    world.now_s += MOUNTED_WITHIN_S
    world.converge()
    assert world.passwords.kept.record.users == ()
    assert "users" not in world.status and world.condition("UsersApplied") is None


def test_a_user_that_left_the_list_is_remembered_while_a_member_has_it() -> None:
    world = with_app()
    server = world.hosts["demo-0-1"].server
    assert server is not None
    before = server.users["app"]
    world.edit(users=[])
    world.converge()
    server.users["app"] = before  # from an older file
    world.now_s += MOUNTED_WITHIN_S
    world.reconcile()
    assert [one.name for one in world.passwords.kept.record.users] == ["app"]
    world.converge()
    assert accepted(world) == {None}
    assert world.passwords.kept.record.users == ()


def test_a_manually_created_user_is_never_deleted() -> None:
    world = running()
    for host in world.hosts.values():
        host.server.users["app"] = AclUser(True, ("theirs",), "~* -@all +@all")
        host.server.users["other"] = AclUser(True, ("theirs",), "~* -@all +@all")
    world.users.write("app-password", "one")
    world.edit(users=[APP])
    world.converge()
    assert accepted(world) == {("one",)}
    world.edit(users=[])
    world.converge()
    assert accepted(world) == {("one",)} and accepted(world, "other") == {("theirs",)}
    assert not any(isinstance(one, DeleteUser) for one in world.log)


def test_refused_rules_are_a_blocker_in_the_servers_words_and_the_ones_before_stay() -> None:
    world = with_app()
    before = rules(world)
    world.users.refused_rules["+nonsense"] = "ERR Error in ACL SETUSER modifier '+nonsense': Unknown command"
    world.edit(users=[{**APP, "acl": ["+nonsense"]}])
    world.users.write("app-password", "two")
    world.delete("demo-0-0", is_forced=True)
    for _ in range(10):
        world.reconcile()
        world.step()
    assert (accepted(world), rules(world)) == ({("two",)}, before), "passwords follow, also on a new member"
    assert blockers(world) == ["UserRefused"]
    assert "'+nonsense': Unknown command" in message(world, "Stalled")
    world.log.clear()
    world.reconcile()
    assert world.log == [], "it is not asked for again and again"
    world.edit(users=[{**APP, "acl": ["+get"]}])
    world.converge()
    assert blockers(world) == [] and {one.endswith("+get") for one in rules(world)} == {True}


def test_refused_rules_of_a_new_user_make_none() -> None:
    world = running()
    world.users.refused_rules["+nonsense"] = "ERR Error in ACL SETUSER modifier '+nonsense': Unknown command"
    world.users.write("app-password", "one")
    world.edit(users=[{**APP, "acl": ["+nonsense"]}])
    for _ in range(5):
        world.reconcile()
        world.step()
    assert (accepted(world), blockers(world)) == ({None}, ["UserRefused"])


def test_user_changes_restart_no_pod() -> None:
    world = with_app()
    before = pod_uids(world)
    world.edit(users=[{**APP, "acl": ["~*", "+@all"]}, {**APP, "name": "reader", "acl": ["~*", "+get"]}])
    world.converge()
    assert accepted(world, "reader") == {("one",)} and pod_uids(world) == before
    assert not any(isinstance(one, DeletePod) for one in world.log)


def test_a_member_that_cannot_be_checked_is_named_instead_of_a_password_change() -> None:
    world = with_app()
    world.hosts["demo-0-1"].is_silent = True
    world.reconcile()
    assert message(world, "UsersApplied") == "The operator cannot check user app on Pod demo-0-1."
