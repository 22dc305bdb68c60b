"""Login by client certificate: which URI logs in as which user, as judged by the server's own ACL."""

from __future__ import annotations

from dataclasses import replace

import pytest

import redoubt.node  # noqa: F401 - registers the commands
from redoubt.access.user import User
from redoubt_operator.resource.acl_rules import normal_form, split_rules
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from tests.redoubt_operator.plan.auth.test_requested_users import NAME, SHOP, request
from tests.redoubt_operator.plan.auth.test_users import accepted, rules, with_app
from tests.redoubt_operator.views import pod_uids
from tests.redoubt_operator.world import World, running

POLICY = {"certificateUri": "spiffe://cluster.local/ns/$(NAMESPACE)/sa/$(NAME)"}
RULE = "cert=spiffe://cluster.local/ns/default/sa/shop"


def certificates(world: World, name: str = NAME) -> set[str]:
    return {rule for shown in rules(world, name) for rule in shown.split() if rule.startswith("cert=")}


def message(world: World) -> str:
    report = world.reconcile().users
    assert report is not None
    return report.decisions[NAME].message


def test_a_requested_user_gets_only_the_uri_of_the_policy() -> None:
    world = running()
    before = pod_uids(world)
    world.edit(userPolicy=POLICY)
    assert (request(world, SHOP), certificates(world)) == (["Applied"], {RULE})
    request(world, is_complete=False)
    assert certificates(world) == {RULE}
    other = replace(SHOP, acl=("+get", "cert=spiffe://cluster.local/ns/billing/sa/api"))
    assert (request(world, other), certificates(world)) == (["RulesNotAllowed"], {RULE})
    world.edit(userPolicy={})
    assert (request(world, SHOP), certificates(world), pod_uids(world)) == (["Applied"], set(), before)


def test_a_requested_user_cannot_share_the_uri_of_a_listed_user() -> None:
    world = running()
    world.edit(userPolicy=POLICY, users=[{"name": "admin", "acl": [RULE, "+@all"]}])
    assert request(world, SHOP) == ["Applied"]
    assert (certificates(world), certificates(world, "admin")) == (set(), {RULE})
    assert "spec.users has the same URI" in message(world)


def test_a_requested_user_keeps_its_password_on_older_servers() -> None:
    world = running()
    request(world, SHOP)
    world.users.refused_rules[RULE] = "ERR Syntax error"
    world.edit(userPolicy=POLICY)
    assert (request(world, SHOP), accepted(world, NAME)) == (["Applied"], {("one",)})
    assert "a server does not support it" in message(world)


def test_a_listed_user_loses_its_password_with_its_secret_name() -> None:
    world = with_app()
    world.edit(users=[{"name": "app", "acl": [RULE, "+get"]}])
    world.converge()
    assert (accepted(world), certificates(world, "app")) == ({()}, {RULE})
    assert (world.condition("UsersApplied"), world.status["blockers"]) == ("True", [])


@pytest.mark.parametrize(
    "uri",
    ["spiffe://a/$(NAME)", "spiffe://a/$(NAMESPACE)", "a://$(NAMESPACE)-$(NAME)", "$(NAMESPACE)/$(NAME)", ""],
)
def test_a_template_that_two_users_could_share_is_invalid(uri: str) -> None:
    assert isinstance(read_spec({"userPolicy": {"certificateUri": uri}}), InvalidSpec)


def test_certificate_rules_normalize_like_the_server_output() -> None:
    acl, user = ["cert=a:1", "+get", "resetcerts", "CERT=b:X", "~a*", "cert=a:2", "cert=b:X"], User(b"app")
    for rule in acl:
        user.apply(rule.encode())
    assert normal_form(split_rules(user.describe().decode())[1:]) == normal_form(acl)
    assert normal_form(["cert=b:X"]) != normal_form(["cert=b:x"])
