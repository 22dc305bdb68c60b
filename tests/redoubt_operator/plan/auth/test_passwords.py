"""Passwords that change: who accepts which one when, and what people are told."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import CreateSecret, DeletePod, SetPasswords, StorePasswords
from redoubt_operator.model.password_record import PasswordState
from tests.redoubt_operator.password_model import forgotten
from tests.redoubt_operator.views import message, sent
from tests.redoubt_operator.world import World, running

HOUR_S = 3600


def accepted(world: World) -> set[tuple[str, ...]]:
    """What the running servers accept; one element when they agree."""
    return {tuple(sorted(host.server.accepted)) for host in world.hosts.values() if host.server}


def blockers(world: World) -> list[str]:
    return [one["reason"] for one in world.status["blockers"]]


def test_a_changed_password_is_valid_beside_the_old_one_for_an_hour_and_then_alone():
    world = running()
    [old] = sent(world)
    world.passwords.write("demo-auth", "new")
    pods = set(world.hosts)
    first = world.reconcile()
    assert [type(one) for one in first.actions] == [StorePasswords], "it is written down before it is told"
    assert accepted(world) == {(old,)}
    world.converge()
    assert accepted(world) == {tuple(sorted(("new", old)))}
    assert sent(world) == {"new"}
    assert message(world, "PasswordApplied").startswith(
        "Every member accepts the password in Secret demo-auth. The previous password is valid until"
    )
    assert world.status["auth"]["resourceVersion"] == world.passwords.secrets["demo-auth"].resource_version
    world.now_s += HOUR_S - 30
    world.converge()
    assert accepted(world) == {tuple(sorted(("new", old)))}
    world.now_s += 31
    world.converge()
    assert (accepted(world), sent(world)) == ({("new",)}, {"new"})
    assert message(world, "PasswordApplied") == "Every member accepts the password in Secret demo-auth."
    assert "previousValidUntil" not in world.status["auth"]
    assert set(world.hosts) == pods and not any(isinstance(one, DeletePod) for one in world.log)


def test_no_member_uses_the_new_password_before_every_one_accepts_it():
    world = running()
    [old] = sent(world)
    silent = next(iter(world.hosts.values()))
    silent.is_silent = True
    world.passwords.write("demo-auth", "new")
    for _ in range(5):
        world.reconcile()
        world.step()
    assert sent(world) == {old}
    assert world.condition("PasswordApplied") == "False"
    silent.is_silent = False
    world.converge()
    assert sent(world) == {"new"}


def test_after_a_leak_the_old_password_ends_at_once():
    world = running({"auth": {"keepPreviousFor": 0}})
    world.passwords.write("demo-auth", "new")
    world.converge()
    assert (accepted(world), sent(world)) == ({("new",)}, {"new"})


def test_a_leak_that_is_noticed_late_ends_the_old_password_by_the_spec_alone():
    world = running()
    world.passwords.write("demo-auth", "new")
    world.converge()
    world.edit(auth={"keepPreviousFor": "0"})
    world.converge()
    assert accepted(world) == {("new",)}


@pytest.mark.parametrize("mounted", ["older", "new"])
def test_a_container_that_restarts_with_another_password_converges(mounted):
    world = running({"auth": {"keepPreviousFor": 0}})
    [old] = sent(world)
    world.passwords.write("demo-auth", "new")
    if mounted == "new":  # its kubelet was quicker than the operator
        host = world.hosts["demo-0-1"]
        host.mounted, host.age = "new", 0
        world.kill("demo-0-1")
        world.step()
        assert host.server.accepted == {"new"}
    world.converge()
    if mounted == "older":
        host = world.hosts["demo-0-1"]
        host.mounted, host.age = old, 0
        world.kill("demo-0-1")
        world.step()
        assert host.server.accepted == {old}
    world.converge()
    assert (accepted(world), sent(world)) == ({("new",)}, {"new"})


def test_a_renamed_secret_restarts_no_pod():
    world = running()
    pods = {host.pod.uid for host in world.hosts.values()}
    world.passwords.write("mine", "new")
    world.edit(auth={"secretName": "mine"})
    world.converge()
    del world.passwords.secrets["demo-auth"]
    world.converge()
    assert sent(world) == {"new"}
    assert {host.pod.uid for host in world.hosts.values()} == pods


def made_by_an_earlier_operator(world: World) -> None:
    """Its pods mount people's Secret."""
    for host in world.hosts.values():
        host.pod, host.secret = replace(host.pod, template=1), "demo-auth"


def test_a_renamed_secret_replaces_pods_that_mount_the_secret_directly():
    world = running()
    made_by_an_earlier_operator(world)
    revisions = {host.pod.revision for host in world.hosts.values()}
    world.passwords.write("mine", "new")
    world.edit(auth={"secretName": "mine"})
    while sent(world) != {"new"}:
        world.reconcile()
        assert {host.pod.revision for host in world.hosts.values()} == revisions
        world.step()
    world.converge(rounds=120)
    assert revisions.isdisjoint(host.pod.revision for host in world.hosts.values())
    assert {host.secret for host in world.hosts.values()} == {"demo-auth-in-use"}
    assert world.condition("DataLost") == "False"


def test_a_lost_member_comes_back_while_the_secret_is_missing():
    world = running()
    world.edit(auth={"secretName": "mine"})
    world.reconcile()
    world.delete("demo-0-0", is_forced=True)
    for _ in range(8):
        world.reconcile()
        world.step()
    assert (world.condition("Ready"), blockers(world)) == ("True", ["PasswordMissing"])


def test_a_secret_name_without_a_secret_restarts_nothing_and_may_be_taken_back():
    world = running()
    pods = {host.pod.uid for host in world.hosts.values()}
    world.edit(auth={"secretName": "mine"})
    for _ in range(10):
        world.reconcile()
        world.step()
    assert blockers(world) == ["PasswordMissing"]
    assert (world.condition("Ready"), world.condition("Stalled")) == ("True", "True")
    assert "Secret mine does not exist. The cluster keeps its current password." in message(world, "Stalled")
    world.kill("demo-0-0")
    world.step()
    world.edit(auth={})
    world.converge()
    assert {host.pod.uid for host in world.hosts.values()} == pods


def test_a_deleted_generated_secret_is_written_again_with_the_same_password():
    world = running()
    [old] = sent(world)
    del world.passwords.secrets["demo-auth"]
    world.converge()
    assert world.passwords.secrets["demo-auth"].password_hash == old
    assert accepted(world) == {(old,)}


def test_a_user_provided_secret_is_never_written():
    world = World({"resources": {"limits": {"memory": "256Mi"}}})
    world.passwords.write("demo-auth", "theirs")
    world.converge()
    assert not any(isinstance(one, CreateSecret) for one in world.log)
    del world.passwords.secrets["demo-auth"]
    world.reconcile()
    world.reconcile()
    assert blockers(world) == ["PasswordMissing"] and "demo-auth" not in world.passwords.secrets
    assert world.condition("Ready") == "True"


@pytest.mark.parametrize("problem", ["has an empty password", "has no key password"])
def test_a_bad_secret_is_named_and_the_cluster_runs_on(problem):
    world = running()
    before = accepted(world)
    world.passwords.write("demo-auth", "", problem=problem)
    world.reconcile()
    world.reconcile()
    assert f"Secret demo-auth {problem}" in message(world, "Stalled")
    assert (accepted(world), world.condition("Ready")) == (before, "True")


def test_a_cluster_of_an_earlier_operator_is_taken_over_and_no_pod_restarts():
    world = running()
    world.passwords.kept = None
    made_by_an_earlier_operator(world)
    before, pods = accepted(world), {host.pod.uid for host in world.hosts.values()}
    world.log.clear()
    world.converge()
    assert [type(one) for one in world.log] == [StorePasswords]
    assert (accepted(world), {host.pod.uid for host in world.hosts.values()}) == (before, pods)


@pytest.mark.parametrize(
    ("is_old", "way_out"), [(True, "kill -HUP 1"), (False, "cat /etc/redoubt-auth/password")]
)
def test_pods_that_refuse_all_known_passwords_are_not_deleted(is_old, way_out):
    world = running()
    [had] = sent(world)
    if is_old:
        made_by_an_earlier_operator(world)
    world.passwords.kept = None
    world.passwords.write("demo-auth", "changed while no operator was there")
    for _ in range(3):
        world.reconcile()
        world.step()
    assert set(blockers(world)) == {"PasswordUnknown"}
    assert way_out in world.status["blockers"][0]["hint"] and world.passwords.kept is None
    if is_old:
        for host in world.hosts.values():
            host.server.accepted = {"changed while no operator was there"}
            host.server.sent = "changed while no operator was there"
    else:
        world.passwords.write("demo-auth", had)
    world.converge()
    assert blockers(world) == [] and not any(isinstance(one, DeletePod) for one in world.log)


def test_a_lost_record_is_not_recreated_from_the_secret_before_a_member_has_answered():
    world = running()
    before = accepted(world)
    world.passwords.kept = None
    world.passwords.write("demo-auth", "changed while no operator was there")
    for is_silent in (True, False):
        for host in world.hosts.values():
            host.is_silent = is_silent
        world.reconcile()
        assert world.passwords.kept is None
        assert (world.condition("PasswordApplied"), accepted(world)) == ("Unknown", before)


def test_a_foreign_object_of_the_records_name_is_left_alone():
    world = running()
    world.passwords.kept = forgotten(world.passwords.kept)
    world.passwords.write("demo-auth", world.hosts["demo-0-0"].server.sent)
    world.log.clear()
    world.reconcile()
    assert blockers(world) == ["NameTaken"]
    assert not any(isinstance(one, StorePasswords | SetPasswords) for one in world.log)
    assert world.condition("Ready") == "True"
    world.edit(auth={"secretName": "mine"})
    world.passwords.write("mine", "another")
    for _ in range(5):
        world.reconcile()
        world.step()
    assert not any(isinstance(one, DeletePod) for one in world.log), "pods with it could not join"


def test_the_record_outlives_the_cluster_as_its_volumes_do():
    world = running({"storage": {"size": "1Gi"}})
    [old] = sent(world)
    assert world.passwords.kept.owner_uid == ""
    world.edit(storage={"size": "1Gi", "reclaim": "Delete"})
    world.converge()
    assert world.passwords.kept.owner_uid == "uid-demo"
    world.edit(storage={"size": "1Gi"})
    world.converge()
    again = World({"resources": {"limits": {"memory": "256Mi"}}, "storage": {"size": "1Gi"}})
    again.passwords.kept = world.passwords.kept
    again.converge()
    assert again.passwords.secrets["demo-auth"].password_hash == old


def test_a_secret_that_changes_all_the_time_fills_nothing():
    world = running()
    for number in range(60):
        world.passwords.write("demo-auth", f"pw-{number}")
        world.converge()
    record = world.passwords.kept.record
    assert len(record.passwords) <= 34
    assert record.working == "pw-59"
    assert sum(one.state is PasswordState.PREVIOUS for one in record.passwords) <= 17
    assert accepted(world) == {tuple(sorted(record.valid))}


def test_a_password_that_comes_back_is_the_working_one_again():
    world = running()
    [old] = sent(world)
    world.passwords.write("demo-auth", "new")
    world.reconcile()
    world.step()
    world.reconcile()
    world.passwords.secrets["demo-auth"] = replace(world.passwords.secrets["demo-auth"], password_hash=old)
    world.converge()
    assert sent(world) == {old}
    world.now_s += HOUR_S + 1
    world.converge()
    assert accepted(world) == {(old,)}
