"""The planner grants, limits and revokes RedoubtUsers."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.user_requests import UserRequest, UserRequests
from redoubt_operator.plan.auth import requested_users
from tests.redoubt_operator.plan.auth.test_users import accepted, rules
from tests.redoubt_operator.world import World, running

SHOP = UserRequest("default", "shop", ("~shop:*", "+@read"), "one")
NAME = "redoubtuser.default.shop"


def request(world: World, *items: UserRequest, is_complete: bool = True) -> list[str]:
    """Converge with these RedoubtUsers, and return the reasons of the decisions."""
    world.users.requests = UserRequests(items, is_complete)
    world.converge()
    assert (world.condition("Ready"), world.status["blockers"]) == ("True", [])
    report = world.reconcile().users
    return [] if report is None else [one.reason for one in report.decisions.values()]


@pytest.fixture
def world() -> World:
    world = running()
    assert request(world, SHOP) == ["Applied"]
    return world


def test_a_user_is_created_with_the_denials_and_deleted_with_its_resource(world: World) -> None:
    [shown] = rules(world, NAME)
    assert shown.endswith("~shop:* +@read -@dangerous -script|flush -memory|purge -function -@admin")
    assert request(world, replace(SHOP, digest="two")) == ["Applied"]
    assert accepted(world, NAME) == {("two",)}
    request(world)
    assert accepted(world, NAME) == {None}


def test_another_namespace_has_access_only_while_the_policy_lists_it(world: World) -> None:
    other = replace(SHOP, namespace="web")
    assert request(world, SHOP, other) == ["Applied", "NamespaceNotAllowed"]
    assert accepted(world, other.username) == {None}
    world.edit(userPolicy={"namespaces": ["web"]})
    assert request(world, SHOP, other) == ["NamespaceNotAllowed", "Applied"]
    assert (accepted(world, NAME), accepted(world, other.username)) == ({None}, {("one",)})


@pytest.mark.parametrize(("rule", "reason"), [("+@admin", "RulesNotAllowed"), ("+gte", "RulesRefused")])
def test_a_bad_edit_keeps_the_old_rules_only_while_the_policy_allows_them(
    world: World, rule: str, reason: str
) -> None:
    world.users.refused_rules["+gte"] = "ERR Unknown command"
    before, edited = rules(world, NAME), replace(SHOP, acl=(rule,))
    assert (request(world, edited), rules(world, NAME)) == ([reason], before)
    world.edit(userPolicy={"keys": ["other:*"]})
    assert (request(world, edited), accepted(world, NAME)) == ([reason], {None})


def test_an_unread_list_or_secret_revokes_nothing_but_the_policy_still_applies(world: World) -> None:
    actions = len(world.log)
    request(world, is_complete=False)
    request(world, replace(SHOP, digest=None))
    assert world.log[actions:] == []
    world.edit(userPolicy={"namespaces": []})
    request(world, is_complete=False)
    assert accepted(world, NAME) == {None}


def test_a_user_can_be_revoked_after_the_password_record_was_lost(world: World) -> None:
    world.passwords.kept = None
    assert request(world, SHOP) == ["Applied"]
    request(world)
    assert accepted(world, NAME) == {None}


def test_new_users_never_displace_existing_users(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(requested_users, "USERS_MAX", 2)
    reasons = request(world, replace(SHOP, name="a"), replace(SHOP, name="b"), SHOP)
    assert reasons == ["Applied", "TooManyUsers", "Applied"]


def test_a_misspelled_denial_names_the_policy(world: World) -> None:
    world.users.refused_rules["-flushal"] = "ERR Error in ACL SETUSER modifier '-flushal': Unknown command"
    world.edit(userPolicy={"deniedCommands": ["flushal"]})
    assert request(world, SHOP) == ["RulesRefused"]
    report = world.reconcile().users
    assert report is not None and "spec.userPolicy.deniedCommands" in report.decisions[NAME].message
