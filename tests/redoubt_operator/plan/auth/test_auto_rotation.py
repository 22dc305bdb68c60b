"""`auth.rotateEvery`: generated passwords are replaced when they are old, and those of people never."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import DeletePod, ReplacePassword, StorePasswords
from redoubt_operator.model.timestamps import rfc3339
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from tests.redoubt_operator.views import sent
from tests.redoubt_operator.world import World, running

DAY_S = 86_400.0
MONTHLY = {"auth": {"rotateEvery": "30d"}}


def replaced(world: World) -> int:
    return sum(isinstance(one, ReplacePassword) for one in world.log)


def test_a_generated_password_is_replaced_when_it_has_been_in_use_that_long():
    world = running(MONTHLY)
    [old] = sent(world)
    began_s = world.passwords.kept.record.used_since_s
    assert world.status["auth"]["nextChangeAt"] == rfc3339(began_s + 30 * DAY_S)
    world.now_s = began_s + 30 * DAY_S - 1
    world.reconcile()
    assert replaced(world) == 0
    world.now_s += 1
    pods = set(world.hosts)
    world.converge()
    [new] = sent(world)
    assert (replaced(world), new != old) == (1, True)
    assert {tuple(sorted(host.server.accepted)) for host in world.hosts.values()} == {
        tuple(sorted((old, new)))
    }
    assert world.passwords.secrets["demo-auth"].password_hash == new
    later_s = world.passwords.kept.record.used_since_s
    assert later_s >= began_s + 30 * DAY_S
    assert world.status["auth"]["nextChangeAt"] == rfc3339(later_s + 30 * DAY_S)
    assert "previousValidUntil" in world.status["auth"]
    assert set(world.hosts) == pods and not any(isinstance(one, DeletePod) for one in world.log)


def test_a_manual_password_change_restarts_the_rotation_period():
    world = running(MONTHLY)
    world.now_s += 20 * DAY_S
    world.passwords.write("demo-auth", "theirs")
    world.converge()
    world.now_s += 20 * DAY_S
    world.converge()
    assert (replaced(world), sent(world)) == (0, {"theirs"})
    world.now_s += 10 * DAY_S
    world.converge()
    assert replaced(world) == 1


def test_a_password_of_unknown_age_counts_from_the_first_reconcile():
    world = running()
    record = world.passwords.kept.record
    passwords = tuple(replace(one, used_since_s=0.0) for one in record.passwords)
    world.passwords.kept = replace(world.passwords.kept, record=replace(record, passwords=passwords))
    world.log.clear()
    world.converge()
    assert world.log == [], "an age that nobody asks for is not written"
    world.edit(**MONTHLY)
    world.converge()
    assert [type(one) for one in world.log] == [StorePasswords]
    assert world.passwords.kept.record.used_since_s == pytest.approx(world.now_s, abs=10)
    world.now_s += 30 * DAY_S
    world.converge()
    assert replaced(world) == 1


def test_rotation_waits_for_an_unreachable_member():
    world = running(MONTHLY)
    silent = next(iter(world.hosts.values()))
    silent.is_silent = True
    world.now_s += 31 * DAY_S
    for _ in range(3):
        world.reconcile()
    assert replaced(world) == 0
    silent.is_silent = False
    world.converge()
    assert replaced(world) == 1


@pytest.mark.parametrize("name", ["demo-auth", "mine"])
def test_a_user_provided_secret_is_never_rotated_and_gets_a_note(name):
    auth = {"rotateEvery": "30d", **({"secretName": name} if name == "mine" else {})}
    world = World({"resources": {"limits": {"memory": "256Mi"}}, "auth": auth})
    world.passwords.write(name, "theirs")
    world.converge()
    world.now_s += 365 * DAY_S
    world.converge()
    assert (replaced(world), sent(world)) == (0, {"theirs"})
    [note] = world.status["notes"]
    assert note.startswith(
        f"spec.auth.rotateEvery has no effect because the operator did not create Secret {name}."
    )
    assert "nextChangeAt" not in world.status["auth"]
    world.edit(auth={})
    world.converge()
    assert "notes" not in world.status


@pytest.mark.parametrize("written", ["0", 0, "59s"])
def test_a_password_that_would_change_all_the_time_is_refused(written):
    spec = read_spec({"auth": {"rotateEvery": written}})
    assert isinstance(spec, InvalidSpec)
    [message] = spec.messages
    assert message == (
        f"spec.auth.rotateEvery: expected at least 1m, found {written}. "
        "Remove the field to disable automatic rotation"
    )
