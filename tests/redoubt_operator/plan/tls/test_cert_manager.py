"""`tls.issuerRef`: cert-manager is asked, its answers are told, and nothing is done without a certificate."""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CERTIFICATES
from redoubt_operator.model.actions import ApplyObject, CreatePod, RecordEvent
from redoubt_operator.model.issuance import NOT_PROCESSED, Issuance, read_issuance
from redoubt_operator.model.names import LABEL_CLUSTER
from redoubt_operator.model.observation import Certificates, ClusterMeta, Unknown
from redoubt_operator.observe.certificates import CertificateReader, FoundCertificates
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from redoubt_operator.resource.tls import IssuerRef, Phase, Tls, TlsMode
from tests.redoubt_operator.act.test_certificate_steps import answer
from tests.redoubt_operator.certificate_secrets import members_secret
from tests.redoubt_operator.fake_api import FakeApi, run, serve
from tests.redoubt_operator.views import phases, rounds
from tests.redoubt_operator.world import SMALL, World, running

ASKING = {"mode": "Required", "issuerRef": {"name": "ours", "kind": "ClusterIssuer"}}
MINE = {"ownerReferences": [{"uid": "uid-demo"}]}


def told(world: World, reason: str = "CertificateNotIssued") -> tuple[str, str]:
    [found] = [one for one in world.status["blockers"] if one["reason"] == reason]
    return found["evidence"], found["hint"]


def test_cert_manager_is_asked_for_a_certificate_and_members_start_with_it():
    world = World({**SMALL, "tls": ASKING})
    while not phases(world):
        world.reconcile()
        world.step()
    assert phases(world) == {Phase.REQUIRES}
    world.converge()
    assert world.certificates.secrets["demo-tls"].signed_by == "issuer"
    asked = world.objects["Certificate", "demo-issued"]
    assert asked["spec"] == {
        "secretName": "demo-issued",
        "issuerRef": {"name": "ours", "kind": "ClusterIssuer", "group": "cert-manager.io"},
        "dnsNames": ["demo", "*.demo-members.default.svc"],
        "usages": ["digital signature", "server auth", "client auth"],
        "commonName": "demo",
        "privateKey": {"algorithm": "RSA", "size": 2048, "rotationPolicy": "Always"},
    }
    assert "CertificateNotIssued" not in [one.reason for one in world.events if isinstance(one, RecordEvent)]


def requested(world: World) -> tuple[str | None, str, int]:
    spec = world.objects["Certificate", "demo-issued"]["spec"]
    return spec.get("commonName"), spec["privateKey"]["algorithm"], spec["privateKey"]["size"]


def test_the_key_type_and_the_common_name_follow_the_spec():
    world = running({"tls": ASKING | {"keyType": "ECDSA-384", "commonName": "cache.example"}})
    assert requested(world) == ("cache.example", "ECDSA", 384)
    world.edit(tls=ASKING | {"keyType": "ECDSA-384", "commonName": ""})
    rounds(world)
    assert requested(world) == (None, "ECDSA", 384)


@pytest.mark.parametrize(
    ("issuer", "expected"), [("signs", (None, "ECDSA", 256)), ("", ("demo", "RSA", 2048))]
)
def test_the_request_of_an_earlier_release_changes_only_if_it_was_never_signed(issuer, expected):
    world = World({**SMALL, "tls": ASKING | {"keyType": "ECDSA-256", "commonName": ""}})
    world.certificates.issuer = issuer
    rounds(world)
    world.edit(tls=ASKING)
    rounds(world)
    assert requested(world) == expected


def test_an_intermediate_ca_is_mounted_only_if_every_server_can_trust_it():
    world = running({"tls": ASKING})
    secrets = world.certificates.secrets
    world.certificates.write("demo-issued", "intermediate", world.now_s)
    secrets["demo-issued"] = replace(secrets["demo-issued"], lacks_root=True)
    for host in world.hosts.values():
        host.server.config["tls-partial-chain"] = "yes"
    del world.hosts["demo-1-1"].server.config["tls-partial-chain"]
    rounds(world)
    assert told(world, "CertificateUnusable")[0].endswith("but Pod demo-1-1 needs the root CA.")
    assert secrets["demo-tls"].trusted_cas == ("issuer",)
    world.hosts["demo-1-1"].server.config["tls-partial-chain"] = "yes"
    rounds(world)
    assert "intermediate" in secrets["demo-tls"].trusted_cas


def test_an_edited_certificate_resource_is_restored():
    world = running({"tls": ASKING})
    asked = world.objects["Certificate", "demo-issued"]
    world.objects["Certificate", "demo-issued"] = {**asked, "spec": {**asked["spec"], "dnsNames": ["shop"]}}
    world.converge()
    assert world.objects["Certificate", "demo-issued"] == asked


@pytest.mark.parametrize(
    ("lacking", "evidence", "hint"),
    [
        (
            "cert-manager",
            (
                "Certificate demo-issued cannot be created because the Kubernetes API "
                "does not serve cert-manager.io/v1"
            ),
            "Install cert-manager, or remove spec.tls.issuerRef to use the operator's own CA.",
        ),
        (
            "issuer",
            'Certificate demo-issued is not Ready: Referenced "Issuer" not found',
            "Check ClusterIssuer ours, or change spec.tls.issuerRef.",
        ),
    ],
)
def test_without_a_certificate_a_new_cluster_waits_and_a_plain_one_runs_on(lacking, evidence, hint):
    new, plain = World({**SMALL, "tls": ASKING}), running()
    plain.edit(tls=ASKING)
    for world in (new, plain):
        world.certificates.is_manager_installed = lacking != "cert-manager"
        world.certificates.issuer = "" if lacking == "issuer" else "issuer"
        rounds(world, 15)
        assert told(world) == (f"{evidence}. The Pods have no certificate until this is fixed.", hint)
        assert world.condition("Stalled") == "True"
    assert not any(isinstance(one, CreatePod) for one in new.log)
    assert (phases(plain), plain.condition("Ready")) == ({Phase.PLAIN}, "True")
    for world in (new, plain):
        world.certificates.is_manager_installed, world.certificates.issuer = True, "issuer"
        rounds(world, 2)
        world.converge(rounds=120)
        assert phases(world) == {Phase.REQUIRES}


def test_members_keep_their_certificate_until_another_issuer_has_signed():
    world = running({"tls": {"mode": "Required"}})
    kept = world.certificates.secrets["demo-tls"]
    world.certificates.issuer = ""
    world.edit(tls=ASKING)
    rounds(world, 15)
    assert told(world)[0].startswith("Certificate demo-issued is not Ready: Referenced")
    assert ". The members keep their current certificate, which expires on " in told(world)[0]
    assert (world.certificates.secrets["demo-tls"], phases(world)) == (kept, {Phase.REQUIRES})
    world.certificates.issuer = "theirs"
    world.step()
    for _ in range(4):  # all members trust it before it is shown
        world.converge()
        world.now_s += 301.0
    assert world.certificates.secrets["demo-tls"].trusted_cas == ("theirs",)


def test_the_hint_for_a_secret_without_a_ca_names_the_issuer():
    world = running()
    world.edit(tls=ASKING)
    world.reconcile()
    world.step()
    world.certificates.write("demo-issued", "", world.now_s, problem="has no ca.crt")
    rounds(world, 2)
    evidence, hint = told(world, "CertificateUnusable")
    assert evidence == "Secret demo-issued has no ca.crt. The Pods have no certificate until this is fixed."
    assert hint.startswith("Configure ClusterIssuer ours to issue certificates for server and client")


@pytest.mark.parametrize("kind", ["Certificate", "Secret"])
def test_a_foreign_object_with_the_certificate_name_is_left_alone(kind):
    world = running()
    world.take_name(kind, "demo-issued")
    world.edit(tls=ASKING)
    before = len(world.log)
    rounds(world, 3)
    evidence, _ = told(world, "NameTaken")
    assert (
        evidence == f"{kind} demo-issued belongs to Deployment web. The members cannot get a new certificate."
    )
    assert not [one for one in world.log[before:] if isinstance(one, ApplyObject)]


def test_a_certificate_secret_and_an_issuer_are_mutually_exclusive():
    found = read_spec({"tls": {**ASKING, "certificateSecretName": "web"}})
    assert found == InvalidSpec(("spec.tls: certificateSecretName and issuerRef are mutually exclusive",))
    assert read_spec({"tls": {"mode": "Allowed", "issuerRef": {}}}) == InvalidSpec(
        ("spec.tls.issuerRef.name: is required",)
    )


# --- What cert-manager says -------------------------------------------------------------------------------


def condition(type_: str, status: str, message: str = "", **more: Any) -> dict[str, Any]:
    return {"type": type_, "status": status, "message": message, **more}


def live(*conditions: dict[str, Any]) -> dict[str, Any]:
    metadata = {"name": "demo-issued", "uid": "uid-1", "generation": 2}
    return {"metadata": {**metadata, **MINE}, "status": {"conditions": list(conditions)}}


def request(revision: int, *conditions: dict[str, Any], owner: str = "uid-1") -> dict[str, Any]:
    annotations = {"cert-manager.io/certificate-revision": str(revision)}
    metadata = {
        "name": f"demo-issued-{revision}",
        "ownerReferences": [{"uid": owner}],
        "annotations": annotations,
        "labels": {LABEL_CLUSTER: "demo"},
    }
    return {"metadata": metadata, "status": {"conditions": list(conditions)}}


MISSING = condition("Ready", "False", "Issuing certificate as Secret does not exist")
FAILED = condition("Issuing", "False", "The certificate request has failed to complete: no quota")
GRANTED = condition("Ready", "True", "Certificate fetched from issuer successfully")
ORDERED = condition("Ready", "False", "Waiting on certificate issuance from order", reason="Pending")
NOT_FOUND = condition("Ready", "False", 'Referenced "ClusterIssuer" not found', reason="Pending")


@pytest.mark.parametrize(
    ("conditions", "requests", "said", "is_refused"),
    [
        ([], [], NOT_PROCESSED, False),
        ([MISSING], [], "Issuing certificate as Secret does not exist", False),
        ([condition("Ready", "True", "up to date", observedGeneration=1)], [], NOT_PROCESSED, False),
        ([MISSING, FAILED], [], "The certificate request has failed to complete: no quota", True),
        ([MISSING], [request(1, ORDERED)], "Waiting on certificate issuance from order", False),
        ([MISSING], [request(2, NOT_FOUND), request(1, GRANTED)], NOT_FOUND["message"], True),
        ([MISSING], [request(1, NOT_FOUND, owner="another")], MISSING["message"], False),
        (
            [MISSING],
            [request(1, condition("Denied", "True", "not by our policy"))],
            "not by our policy",
            True,
        ),
        ([MISSING], [request(1, condition("Ready", "False", "403", reason="Failed"))], "403", True),
    ],
)
def test_the_most_specific_issuance_message_is_quoted(conditions, requests, said, is_refused):
    found = read_issuance(live(*conditions), requests, ())
    assert (found.is_ready, found.message, found.is_refused) == (False, said, is_refused)


@pytest.mark.parametrize(
    ("issuing", "requests", "said"),
    [
        (FAILED, [], FAILED["message"]),
        (condition("Issuing", "True"), [request(2, NOT_FOUND)], NOT_FOUND["message"]),
        (condition("Issuing", "True"), [request(2, ORDERED)], ""),
    ],
)
def test_a_refused_renewal_is_reported_before_the_certificate_expires(issuing, requests, said):
    found = read_issuance(live(condition("Ready", "True"), issuing), requests, ())
    assert (found.is_ready, found.is_refused, found.message) == (True, bool(said), said)
    world = running({"tls": ASKING})
    world.certificates.renewal = issuing, requests
    world.reconcile()
    blockers = [one["evidence"] for one in world.status["blockers"]]
    told_of = [f"Certificate demo-issued was not renewed: {said}. The members keep"] if said else []
    assert [one.partition(" their current")[0] for one in blockers] == told_of
    assert world.condition("Ready") == "True"


def test_a_certificate_is_ready_when_its_present_spec_is():
    for generation, expected in ((2, True), (1, False)):
        found = read_issuance(live(condition("Ready", "True", observedGeneration=generation)), [], ())
        assert found.is_ready is expected


# --- What the operator sees -------------------------------------------------------------------------------

META = ClusterMeta("default", "demo", "uid-demo", 1)
OURS = Tls(TlsMode.ALLOWED, issuer_ref=IssuerRef("ours"))
SECRETS = "/api/v1/namespaces/default/secrets"
MANAGER = "/apis/cert-manager.io/v1/namespaces/default"


async def look(kube: Kube) -> FoundCertificates:
    return await CertificateReader(kube, answer).observe(META, OURS, ())


async def issuance(kube: Kube) -> Issuance:
    found = (await look(kube)).certificates
    assert isinstance(found, Certificates) and found.issuance is not None
    return found.issuance


def test_cert_manager_is_found_asked_and_quoted() -> None:
    async def scenario() -> None:
        api = FakeApi()
        async with serve(api) as kube:
            api.unknown_groups = {"cert-manager.io"}
            assert not (await issuance(kube)).is_installed
            api.unknown_groups = set()
            absent = await issuance(kube)
            assert (absent.is_installed, absent.live) == (True, None)
            assert "*.demo-members.default.svc" in absent.dns_names
            api.put(f"{MANAGER}/certificates/demo-issued", {"kind": CERTIFICATES.kind, **live(MISSING)})
            api.objects[f"{MANAGER}/certificates/demo-issued"]["metadata"]["uid"] = "uid-1"
            api.put(f"{MANAGER}/certificaterequests/demo-issued-1", request(1, NOT_FOUND))
            assert (await issuance(kube)).message == NOT_FOUND["message"]
            api.put(f"{MANAGER}/certificates/demo-issued", {"kind": CERTIFICATES.kind, **live(GRANTED)})
            api.requests.clear()
            assert (await issuance(kube)).is_ready
            assert not [path for _, path, _ in api.requests if path.endswith("requests")], "nothing to ask"

    run(scenario())


def test_a_forbidden_read_is_reported_and_an_api_outage_is_unknown() -> None:
    async def scenario() -> None:
        api = FakeApi()
        mounted = members_secret(time.time(), "demo-tls")
        api.put(f"{SECRETS}/demo-tls", {**mounted, "metadata": {**MINE}})
        async with serve(api) as kube:
            api.answers_to, api.words = "certificates/demo-issued", "you cannot get certificates"
            api.answers = [(403, {})]
            assert (await issuance(kube)).forbidden == "you cannot get certificates"
            api.answers = [(503, {})] * 4
            assert isinstance((await look(kube)).certificates, Unknown)

    run(scenario())


def test_a_foreign_certificate_or_secret_is_detected() -> None:
    async def scenario() -> None:
        api = FakeApi()
        web = {"metadata": {"ownerReferences": [{"kind": "Deployment", "name": "web", "uid": "uid-web"}]}}
        async with serve(api) as kube:
            api.put(f"{SECRETS}/demo-issued", web)
            assert [str(one.kind) for one in (await look(kube)).foreign] == ["Secret"]
            left = {"metadata": {"annotations": {"cert-manager.io/certificate-name": "demo-issued"}}}
            api.put(f"{SECRETS}/demo-issued", left)
            assert (await look(kube)).foreign == (), "of a cluster of this name that is gone"
            api.put(f"{MANAGER}/certificates/demo-issued", {"kind": CERTIFICATES.kind, **web})
            assert [one.owner for one in (await look(kube)).foreign] == ["belongs to Deployment web"]

    run(scenario())
