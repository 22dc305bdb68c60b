"""The member keys and the exempt IPs that the planner sends, and the condition that reports them."""

from dataclasses import replace

from redoubt_operator.model.actions import TrustMembers
from redoubt_operator.model.identity import key_id, member_key
from redoubt_operator.model.observation import Unknown
from redoubt_operator.plan.planner import plan
from tests.redoubt_operator.world import running

OLDER, UNREACHABLE = "older", "unreachable"


def planned(first, second, *, is_second_exempt=False, **changes):
    """Plan for two members with these keys. Return each action's ADD flag and exemptions, and the reason."""
    world = running({"shards": 1})
    seen = world.observe()
    current = key_id(seen.meta.uid, seen.passwords.record.working)
    members = []
    for pod, keys in zip(seen.pods, (first, second), strict=True):
        member = seen.member(pod)
        status = replace(
            member.status,
            pod_uid="" if keys == OLDER else pod.uid,
            member_keys=keys.replace("current", current),
            exempt_ips=seen.pods[1].ip if is_second_exempt else "",
        )
        members.append(
            replace(member, status=Unknown("timed out", world.now_s) if keys == UNREACHABLE else status)
        )
    wanted = plan(world.spec, replace(seen, members=tuple(members), **changes), world.now_s)
    sent = [
        (one.keeps_other_keys, len(one.exempt_ips)) for one in wanted.actions if isinstance(one, TrustMembers)
    ]
    reasons = {one["type"]: one["reason"] for one in (wanted.status or seen.status)["conditions"]}
    return sent, reasons["MembersAuthenticated"]


def test_the_key_depends_on_the_resource_and_on_the_password():
    assert len({member_key(uid, password) for uid in "ab" for password in "xy"}) == 4


def test_a_previous_key_stays_until_every_member_has_the_current_key():
    assert planned("previous", "") == ([(True, 0)] * 2, "Enforced")
    assert planned("previous,current", "previous") == ([(True, 0)], "Enforced")
    assert planned("previous,current", UNREACHABLE) == ([], "Enforced")
    assert planned("previous,current", "current") == ([(False, 0)], "Enforced")
    assert planned("current", "current") == ([], "Enforced")


def test_lost_secrets_change_no_key():
    assert planned("current", "current", passwords=None, auth=None) == ([], "Enforced")


def test_an_older_member_is_exempt_until_it_is_replaced():
    assert planned("", OLDER) == ([(True, 1)], "OlderMembers")
    assert planned("current", UNREACHABLE, is_second_exempt=True) == ([], "OlderMembers")
    assert planned("current", "current", is_second_exempt=True) == ([(False, 0)] * 2, "Enabling")
