"""Clusters that get TLS, change their certificate and give TLS up again, while nobody is cut off."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import CreatePod, DeletePod, RecordEvent, StoreCertificate
from redoubt_operator.model.certificate import format_time
from redoubt_operator.resource.tls import Phase
from tests.redoubt_operator.certificate_model import LIFE_S
from tests.redoubt_operator.views import message, phases, pod_uids
from tests.redoubt_operator.world import SMALL, World, running

DAY_S = 86400.0


def lived_phases(world: World) -> list[set[Phase]]:
    """Let the cluster converge; returns the phases that its members went through together."""
    lived = [phases(world)]
    for _ in range(60):
        wanted = world.reconcile()
        world.step()
        if phases(world) != lived[-1]:
            lived.append(phases(world))
        if not wanted.actions and wanted.status is None and world.condition("TLSApplied") in ("True", None):
            return lived
    raise AssertionError(world.status["message"])


def blocker(world: World, reason: str) -> str:
    return next((one["evidence"] for one in world.status["blockers"] if one["reason"] == reason), "")


def test_a_cluster_gets_tls_phase_by_phase_and_loses_it_the_same_way():
    world = running({"shards": 1})
    up = [{one} for one in Phase]
    world.edit(tls={"mode": "Required"})
    assert [one for one in lived_phases(world) if len(one) == 1] == up
    assert message(world, "TLSApplied") == "Every member accepts only TLS connections."
    pods = pod_uids(world)
    world.edit(tls={"mode": "Allowed"})
    assert lived_phases(world) == [{Phase.REQUIRES}, {Phase.DIALS}]
    assert pod_uids(world) == pods, "nothing is rolled for it"
    world.edit(tls={"mode": "Off"})
    assert [one for one in lived_phases(world) if len(one) == 1] == up[2::-1]
    assert world.condition("TLSApplied") is None
    [config] = [one for (kind, _), one in world.objects.items() if kind == "ConfigMap"]
    assert list(config["data"]) == ["redoubt.conf"]


def test_a_cluster_that_is_created_with_tls_never_speaks_plainly():
    world = World({**SMALL, "tls": {"mode": "Required"}})
    while not world.hosts or not phases(world):
        world.reconcile()
        world.step()
    assert lived_phases(world) == [{Phase.REQUIRES}]


def test_no_phase_begins_while_a_member_is_not_seen():
    world = running({"tls": {"mode": "Allowed"}})
    silent = next(iter(world.hosts.values()))
    silent.is_silent = True
    world.edit(tls={"mode": "Required"})
    for _ in range(5):
        world.reconcile()
        world.step()
    assert phases(world) == {Phase.DIALS}
    assert world.condition("TLSApplied") == "False"
    silent.is_silent = False
    world.converge()
    assert phases(world) == {Phase.REQUIRES}


def test_a_deleted_redis_conf_comes_back_when_a_member_is_seen_and_in_its_phase():
    world = running({"shards": 1, "tls": {"mode": "Allowed"}})
    del world.objects["ConfigMap", "demo-config"]
    world.edit(tls={"mode": "Required"})
    for host in world.hosts.values():
        host.is_silent = True
    world.reconcile()
    assert ("ConfigMap", "demo-config") not in world.objects
    for host in world.hosts.values():
        host.is_silent = False
    world.reconcile()
    assert ("ConfigMap", "demo-config") in world.objects
    assert lived_phases(world) == [{Phase.DIALS}, {Phase.REQUIRES}]


def test_without_a_certificate_a_new_cluster_waits_and_a_plain_one_runs_on():
    new = World({**SMALL, "tls": {"mode": "Allowed", "certificateSecretName": "web"}})
    plain = running()
    plain.edit(tls={"mode": "Allowed", "certificateSecretName": "web"})
    pods = pod_uids(plain)
    for world in (new, plain):
        for _ in range(5):
            world.reconcile()
            world.step()
        assert blocker(world, "CertificateUnusable") == (
            "Secret web does not exist. The Pods have no certificate until this is fixed."
        )
    assert not any(isinstance(one, CreatePod) for one in new.log)
    assert (pod_uids(plain), phases(plain), plain.condition("Ready")) == (pods, {Phase.PLAIN}, "True")
    plain.kill("demo-0-1")
    plain.delete("demo-1-1")
    for _ in range(5):
        plain.reconcile()
        plain.step()
    assert len(pod_uids(plain)) == 6, "its pods are replaced as before"
    for world in (new, plain):
        world.certificates.write("web", "theirs", world.now_s)
        world.converge(rounds=120)
        assert phases(world) == {Phase.DIALS}


@pytest.mark.parametrize("what", ["expired", "early", "broken", "deleted"])
def test_an_unusable_secret_is_reported_and_members_keep_their_certificate(what):
    world = World({**SMALL, "tls": {"mode": "Required", "certificateSecretName": "web"}})
    world.certificates.write("web", "theirs", world.now_s)
    world.converge()
    kept = world.certificates.secrets["demo-tls"]
    fault = {
        "expired": f"has a certificate that expired on {format_time(world.now_s)}",
        "early": f"has a certificate that is not valid before {format_time(world.now_s + DAY_S)}",
        "broken": "has no ca.crt",
        "deleted": "does not exist",
    }[what]
    if what == "deleted":
        del world.certificates.secrets["web"]
    else:
        begins_s = world.now_s + {"expired": -LIFE_S, "early": DAY_S}.get(what, 0.0)
        world.certificates.write("web", "theirs", begins_s, problem=fault if what == "broken" else "")
    pods = pod_uids(world)
    for _ in range(5):
        world.reconcile()
        world.step()
    assert blocker(world, "CertificateUnusable") == (
        f"Secret web {fault}. The members keep their current certificate, "
        f"which expires on {format_time(kept.not_after_s)}."
    )
    assert (world.certificates.secrets["demo-tls"], pod_uids(world)) == (kept, pods)
    assert (phases(world), world.condition("Ready")) == ({Phase.REQUIRES}, "True")


HOST, PRIMARY = "demo.default.svc", "demo-primary.default.svc"


def renewed(authority, *hosts):
    """Return a world whose certificate had the names of two Services and of a former Service."""
    world = World({**SMALL, "shards": 1, "tls": {"mode": "Required", "certificateSecretName": "web"}})
    secrets = world.certificates.secrets
    for signer, covered in (("theirs", ("demo", HOST, PRIMARY, "gone.default.svc")), (authority, hosts)):
        world.certificates.write("web", signer, world.now_s)
        secrets["web"] = replace(secrets["web"], dns_names=covered)
        for _ in range(10):
            world.reconcile()
            world.step()
            world.now_s += 100.0
    return world


def is_rotated(world):
    return world.certificates.secrets["demo-tls"].digest == world.certificates.secrets["web"].digest


@pytest.mark.parametrize(
    ("authority", "hosts", "lost"),
    [
        ("theirs", (), HOST),
        ("theirs", ("demo", HOST), PRIMARY),
        ("theirs", (HOST, PRIMARY), "demo"),
        ("theirs", ("demo", HOST, PRIMARY), ""),
        ("theirs", ("demo", "*.default.svc"), ""),
        ("other", (PRIMARY,), HOST),
        ("other", ("demo",), ""),
    ],
)
def test_a_certificate_must_keep_the_names_of_the_services(authority, hosts, lost):
    world = renewed(authority, *hosts)
    assert (is_rotated(world), world.condition("Stalled")) == (not lost, str(bool(lost)))
    assert not lost or f"without the name {lost}," in blocker(world, "CertificateUnusable")


@pytest.mark.parametrize("way", ["deletion", "expiry"])
def test_a_certificate_with_fewer_names_is_accepted_in_place_of_none(way):
    world = renewed("theirs", HOST)
    if way == "deletion":
        del world.certificates.secrets["demo-tls"]
    else:
        world.now_s = world.certificates.secrets["demo-tls"].not_after_s
    world.reconcile()
    assert is_rotated(world)


def test_a_secret_that_the_operator_writes_cannot_be_given():
    world = running()
    world.edit(tls={"mode": "Allowed", "certificateSecretName": "demo-tls"})
    world.reconcile()
    assert blocker(world, "CertificateUnusable").startswith("Secret demo-tls is reserved for the operator")


def test_a_new_ca_is_trusted_before_its_certificate_is_used():
    world = World({**SMALL, "tls": {"mode": "Required", "certificateSecretName": "web"}})
    world.certificates.write("web", "old", world.now_s)
    world.converge()
    pods = pod_uids(world)
    world.certificates.write("web", "new", world.now_s)
    seen = []
    for _ in range(8):
        world.reconcile()
        mounted = world.certificates.secrets["demo-tls"]
        seen.append((mounted.signed_by, set(mounted.trusted_cas)))
        world.now_s += 100.0
    steps = [one for at, one in enumerate(seen) if at == 0 or seen[at - 1] != one]
    assert steps == [("old", {"old", "new"}), ("new", {"old", "new"}), ("new", {"new"})]
    assert pod_uids(world) == pods


def test_a_deleted_certificate_comes_back_when_the_next_one_is_not_trusted_yet():
    world = running({"tls": {"mode": "Required"}})
    kept = world.certificates.secrets.pop("demo-tls")
    world.certificates.write("web", "theirs", world.now_s)
    world.edit(tls={"mode": "Required", "certificateSecretName": "web"})
    world.reconcile()
    assert world.certificates.secrets["demo-tls"].digest == kept.digest
    for _ in range(4):
        world.converge()
        world.now_s += 301.0
    assert world.certificates.secrets["demo-tls"].trusted_cas == ("theirs",)


def test_an_operator_signed_certificate_is_renewed_at_two_thirds_of_its_lifetime():
    world = running({"tls": {"mode": "Allowed"}})
    first = world.certificates.secrets["demo-tls"]
    world.now_s = first.not_before_s + 0.66 * LIFE_S
    world.converge()
    assert world.certificates.secrets["demo-tls"] == first
    world.now_s = first.not_before_s + 0.67 * LIFE_S
    world.converge()
    second = world.certificates.secrets["demo-tls"]
    assert (second.digest != first.digest, second.trusted_cas) == (True, first.trusted_cas)
    del world.certificates.secrets["demo-tls"]
    world.converge()
    assert world.certificates.secrets["demo-tls"].trusted_cas == first.trusted_cas


def test_a_warning_appears_three_weeks_before_a_certificate_expires():
    world = World({**SMALL, "tls": {"mode": "Allowed", "certificateSecretName": "web"}})
    world.certificates.write("web", "theirs", world.now_s)
    world.converge()
    ends_s = world.certificates.secrets["demo-tls"].not_after_s
    assert world.condition("CertificateExpires") == "False"
    world.now_s = ends_s - 20 * DAY_S
    world.events.clear()
    world.converge()
    assert world.condition("CertificateExpires") == "True"
    told = f"The members' certificate expires on {format_time(ends_s)}."
    assert RecordEvent("Warning", "CertificateExpires", told) in world.events
    world.certificates.write("web", "theirs", world.now_s)
    world.converge()
    assert world.condition("CertificateExpires") == "False"


def test_a_first_certificate_causes_a_warning_only_if_it_expires_soon():
    for life_s, is_told in ((10 * DAY_S, True), (LIFE_S, False)):
        world = World({**SMALL, "tls": {"mode": "Allowed", "certificateSecretName": "web"}})
        world.certificates.write("web", "theirs", world.now_s, life_s=life_s)
        world.converge()
        assert ("CertificateExpires" in [one.reason for one in world.events]) == is_told


def test_a_foreign_secret_with_the_tls_name_is_left_alone():
    world = running()
    world.take_name("Secret", "demo-tls")
    world.edit(tls={"mode": "Allowed"})
    for _ in range(3):
        world.reconcile()
    assert blocker(world, "NameTaken").startswith("Secret demo-tls belongs to Deployment web")
    assert not any(isinstance(one, StoreCertificate | DeletePod) for one in world.log)


def test_an_unreachable_member_does_not_look_like_a_change_of_the_mode():
    world = running({"tls": {"mode": "Required"}})
    world.hosts["demo-0-1"].is_silent = True
    world.reconcile()
    assert world.condition("TLSApplied") == "True"
    world.edit(tls={"mode": "Allowed"})
    world.reconcile()
    assert world.condition("TLSApplied") == "False"
