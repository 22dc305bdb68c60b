"""Rules of users as text: what may not be written, and what a server prints means what was written."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import redoubt.node  # noqa: F401 - declares every command, which rules are checked against
from redoubt.access.selector import RuleError
from redoubt.access.user import User
from redoubt_operator.resource.acl_rules import fault_of, normal_form, split_rules
from tests.effort import effort

WORDS = st.sampled_from(
    [
        *("~app:*", "~b*", "%R~b*", "%W~b*", "%RW~*", "%r~app:*", "~*", "allkeys", "resetkeys"),
        *("&news.*", "&*", "allchannels", "resetchannels"),
        *("+get", "-get", "+GET", "+@read", "-@read", "+@all", "-@all", "allcommands", "nocommands"),
        *("+config", "+config|get", "-config|get", "-config", "+select|0", "-select"),
        *("sanitize-payload", "skip-sanitize-payload", "clearselectors"),
        *("(~x* +get)", "(%R~x* +@read -get &c)", "(+@all allkeys)", "()"),
    ]
)


@given(rules=st.lists(WORDS, max_size=8), sees_all=st.booleans())
@settings(max_examples=effort(test=100, proof=400), deadline=None)
def test_rules_and_the_server_output_have_the_same_normal_form(rules: list[str], sees_all: bool) -> None:
    user = User(b"app", has_all_channels=sees_all)
    taken = []
    for rule in rules:
        try:
            user.apply(rule.encode())
        except RuleError:
            continue
        taken.append(rule)
    flags, _, printed = user.describe().decode().partition(" ")
    assert flags == "off"
    assert normal_form(split_rules(printed)) == normal_form(taken, sees_all_channels=sees_all)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (["~a", "+get"], ["~b", "+get"]),
        (["~a", "+get"], ["%R~a", "+get"]),
        (["+@all", "-get"], ["+@all"]),
        (["+get"], ["+get", "(~a +set)"]),
        (["&a"], ["&*"]),
        (["+get"], ["+get", "nopass"]),
    ],
)
def test_other_permissions_have_another_form(one: list[str], other: list[str]) -> None:
    assert normal_form(one) != normal_form(other)


@pytest.mark.parametrize(
    ("rule", "fault"),
    [
        (">hunter2", "is a password rule"),
        ("<hunter2", "is a password rule"),
        ("#" + "0" * 64, "is a password rule"),
        ("!" + "0" * 64, "is a password rule"),
        ("(~a >hunter2)", "is a password rule"),
        ("NoPass", "is a password rule"),
        ("resetpass", "is a password rule"),
        ("on", "is on, off or reset"),
        ("OFF", "is on, off or reset"),
        ("reset", "is on, off or reset"),
        (" ", "is empty"),
    ],
)
def test_rules_of_the_operators_own_are_refused_and_not_repeated(rule: str, fault: str) -> None:
    assert fault_of(rule).startswith(fault) and "hunter2" not in fault_of(rule)


@pytest.mark.parametrize(
    "rule", ["~on", "+@all", "-get", "%R~>a", "&#news", "(~a +get)", "allkeys", "resetkeys"]
)
def test_permission_rules_are_accepted(rule: str) -> None:
    assert fault_of(rule) == ""
