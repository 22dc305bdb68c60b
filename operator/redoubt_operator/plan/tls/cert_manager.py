"""Request the members' certificate from cert-manager (`tls.issuerRef`).

Once the Certificate is Ready, certificates.py treats its Secret like a user-provided Secret. Until then the
members keep their current certificate, and a blocker says whether to install cert-manager or fix the issuer.

The default key type and common name satisfy the defaults of a Vault PKI role. Source: the API references of
cert-manager.io/v1 and of Vault.
"""

from dataclasses import asdict, replace
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.actions import ApplyObject
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.custom_metadata import is_record_outdated, with_metadata
from redoubt_operator.model.issuance import Issuance
from redoubt_operator.model.observation import ClusterMeta, Manifest
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests import objects
from redoubt_operator.resource.object_metadata import Metadata
from redoubt_operator.resource.tls import IssuerRef, KeyType, Tls

API: Final = "cert-manager.io/v1"
ISSUE_TIMEOUT_S: Final = 10.0  # An in-cluster issuer has signed by then.
RETRY_S: Final = 5.0  # The operator does not watch Certificates.


def request_certificate(
    tls: Tls, secret: Metadata, issuance: Issuance, view: ClusterView, kept: str, draft: Draft, now_s: float
) -> bool:
    """Apply the Certificate, and return whether it is Ready. `kept` is the sentence that ends each
    blocker.
    """
    issuer = tls.issuer_ref
    assert issuer is not None
    if tls.key_type is None and tls.common_name is None and _has_earlier_defaults(issuer, issuance):
        tls = replace(tls, key_type=KeyType.ECDSA_256, common_name="")
    wanted = certificate(issuer, view.seen.meta, issuance.dns_names, tls.key_type, tls.common_name)
    if template := {part: entries for part, entries in secret.custom.items() if entries}:
        wanted["spec"]["secretTemplate"] = template
        wanted = with_metadata(wanted, {"secretTemplate": template})
    name = wanted["metadata"]["name"]
    hint = f"Check {issuer.kind} {issuer.name}, or change spec.tls.issuerRef."

    def block(evidence: str, hint: str, *, is_stalling: bool = True) -> None:
        blocker = Blocker(
            BlockerReason.CERTIFICATE_NOT_ISSUED, sentences(evidence, kept), hint, needs_action=is_stalling
        )
        draft.block(blocker)
        draft.requeue(RETRY_S)

    if not issuance.is_installed:
        evidence = f"Certificate {name} cannot be created because the Kubernetes API does not serve {API}."
        block(evidence, "Install cert-manager, or remove spec.tls.issuerRef to use the operator's own CA.")
    elif issuance.forbidden:
        evidence = f"Certificate {name} cannot be read: {issuance.forbidden}"
        block(evidence, "Grant this permission to the operator's ServiceAccount (see manifests/rbac.yaml).")
    elif issuance.live is None:
        draft.do(ApplyObject(wanted, f"Certificate {name} does not exist."), WAITING_S)
    elif (
        not objects.contains(issuance.live, wanted)
        or is_record_outdated(issuance.live, wanted)
        or _common_name(issuance.live) != _common_name(wanted)
    ):
        draft.do(ApplyObject(wanted, f"Certificate {name} differs from the desired state."), WAITING_S)
    elif issuance.is_ready:
        if issuance.is_refused:
            block(f"Certificate {name} was not renewed: {issuance.message}", hint, is_stalling=False)
        return True
    elif issuance.is_refused or now_s - issuance.since_s >= ISSUE_TIMEOUT_S:
        evidence = f"Certificate {name} is not Ready: {issuance.message}"
        block(evidence, hint, is_stalling=issuance.is_refused)
    else:
        draft.requeue(WAITING_S)
    return False


def certificate(
    issuer: IssuerRef,
    meta: ClusterMeta,
    dns_names: tuple[str, ...],
    key_type: KeyType | None = None,
    common_name: str | None = None,
) -> dict[str, Any]:
    """Build the cert-manager Certificate of a cluster."""
    name = names.issued_name(meta.name)
    algorithm, size = (key_type or KeyType.RSA_2048).split("-")
    spec = {
        "secretName": name,
        "issuerRef": asdict(issuer),
        "dnsNames": list(dns_names),
        "usages": ["digital signature", "server auth", "client auth"],
        "privateKey": {"algorithm": algorithm, "size": int(size), "rotationPolicy": "Always"},
    }
    if common_name != "":
        spec["commonName"] = common_name or meta.name
    return objects.owned_object(API, "Certificate", name, meta, {"spec": spec})


def _has_earlier_defaults(issuer: IssuerRef, issuance: Issuance) -> bool:
    """Return whether this issuer signed an earlier release's request. It might refuse today's defaults."""
    live = issuance.live
    if live is None or _common_name(live):
        return False
    was_issued = issuance.is_ready or "revision" in (live.get("status") or {})
    earlier = {"issuerRef": asdict(issuer), "privateKey": {"algorithm": "ECDSA", "size": 256}}
    return was_issued and objects.contains(live["spec"], earlier)


def _common_name(manifest: Manifest) -> str:
    return str(manifest["spec"].get("commonName", ""))
