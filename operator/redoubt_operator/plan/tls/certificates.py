"""Provide and rotate the members' certificate and trusted CAs.

Members mount the operator's copy of the certificate, never the user's Secret. If that Secret expires, is
deleted or has a mismatched key, the operator reports a blocker and the members keep their certificate. A new
Secret name restarts nothing.

Each kubelet updates the mounted files, and each server reloads them, at its own pace. A CA rotation therefore
has three steps, `PROPAGATION_S` apart:

1. Trust the new CA in addition to the old CA.
2. Present the new certificate.
3. Stop trusting the old CA.
"""

from typing import Final

from redoubt_operator.certificates.host_names import address_names, lacks_domain, lacks_names
from redoubt_operator.model import names
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.certificate import Certificate, format_time
from redoubt_operator.model.certificate_actions import RestoreCertificate, SignAuthority, StoreCertificate
from redoubt_operator.model.condition_type import Condition
from redoubt_operator.model.conditions import CertificateExpires, TLSApplied
from redoubt_operator.model.issuance import Issuance
from redoubt_operator.model.observation import Certificates, Manifest, Observation, Pod, Unknown
from redoubt_operator.plan.core.conditions import previous_condition
from redoubt_operator.plan.core.draft import UNHURRIED_S, WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.messages import named
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.tls.cert_manager import request_certificate
from redoubt_operator.plan.tls.client_names import dropped_name
from redoubt_operator.plan.tls.phases import phases_reached, written_phase
from redoubt_operator.plan.tls.retained_ca import restore_retained_ca, update_retained_ca
from redoubt_operator.resource.expose import external_dns_names
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.tls import PARTIAL_CHAIN, TlsMode
from redoubt_operator.resource.topology import optional_services

# A kubelet updates mounted files within two minutes, and a server reloads its files every minute.
PROPAGATION_S: Final = 300.0
EXPIRY_WARNING_S: Final = 21 * 86400.0  # Automatic renewal has happened by then.


def reconcile_certificate(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Take the next step towards the wanted certificate. `spec` must come from `with_tls_phase`."""
    certificates = view.seen.certificates
    if certificates is None:
        return
    if isinstance(certificates, Unknown):
        draft.requeue(WAITING_S)
        return
    mounted = certificates.mounted
    if spec.tls.is_mounted and (mounted is None or mounted.fault(now_s)):
        draft.can_create_pods = False
    if spec.tls.mode is TlsMode.OFF or _has_name_conflict(view):
        return
    _await_reload(view.seen, mounted, draft, now_s)
    if _must_restore(certificates, now_s):
        because = (
            f"Recreating Secret {names.certificate_name(view.seen.meta.name)}, which was deleted while the "
            "members use it."
        )
        draft.do(RestoreCertificate(because), WAITING_S)
        return
    kept = "The Pods have no certificate until this is fixed."
    if mounted is not None and not mounted.fault(now_s):
        expiry = format_time(mounted.not_after_s)
        kept = f"The members keep their current certificate, which expires on {expiry}."
    if (given := spec.tls.certificate_secret_name) is not None:
        hint = (
            f"Put a valid certificate into Secret {given} (see docs/how-to/tls.md), or change "
            "spec.tls.certificateSecretName."
        )
        if blocker := _lost_name(spec, view.seen, certificates, kept, now_s):
            draft.block(blocker)
        else:
            _reconcile_provided(given, view, certificates, kept, hint, draft, now_s)
    elif (issuer := spec.tls.issuer_ref) is None:
        live = () if isinstance(view.seen.services, Unknown) else view.seen.services
        found = [one["metadata"]["name"] for one in live]
        services = optional_services(view.seen.meta.name, spec.topology, spec.shards, found)
        services += external_dns_names(spec.expose)
        shards = spec.shards if spec.network.stable_addresses else 0
        services += address_names(view.seen.meta, shards, spec.members_per_shard, live)
        ips = _client_service_ips(view.seen.meta.name, live) if shards else ()
        if not restore_retained_ca(view.seen.meta, certificates, draft):
            _reconcile_self_signed(view, certificates, services, ips, draft, now_s)
            update_retained_ca(spec, view.seen.meta, certificates, draft)
    elif request_certificate(
        spec.tls, spec.object_metadata.secrets, certificates.issuance or Issuance(), view, kept, draft, now_s
    ):
        hint = (
            f"Configure {issuer.kind} {issuer.name} to issue certificates for server and client "
            "authentication and to provide ca.crt, or change spec.tls.issuerRef."
        )
        _reconcile_provided(
            names.issued_name(view.seen.meta.name), view, certificates, kept, hint, draft, now_s
        )


def _await_reload(seen: Observation, mounted: Certificate | None, draft: Draft, now_s: float) -> None:
    if mounted is None or not (behind := _pods_with_other_certificate(seen, mounted)):
        return
    draft.requeue(UNHURRIED_S)  # No watch event reports a reload.
    if now_s - mounted.changed_at_s >= PROPAGATION_S:
        evidence = f"Pod {behind[0]} has not loaded the certificate in Secret {mounted.secret}."
        hint = f"Find the cause with `kubectl logs {behind[0]}`, and correct the certificate of spec.tls."
        draft.block(Blocker(BlockerReason.TLS_REFUSED, evidence, hint))


def _pods_with_other_certificate(seen: Observation, mounted: Certificate | None) -> list[str]:
    """Return the members that report another certificate. An older server reports no certificate."""
    if mounted is None or isinstance(seen.pods, Unknown):
        return []
    loaded = {
        one.pod_uid: one.status.certificate for one in seen.members if not isinstance(one.status, Unknown)
    }
    staying = (one for one in seen.pods if not one.is_terminating)
    return sorted(one.name for one in staying if loaded.get(one.uid, "") not in ("", mounted.fingerprint))


def _client_service_ips(cluster: str, live: tuple[Manifest, ...]) -> tuple[str, ...]:
    """Return the IPs of the client Service. ioredis resolves its first host, and then verifies the IP."""
    own = (one for one in live if one["metadata"]["name"] == names.client_service_name(cluster))
    return tuple(ip for one in own for ip in one["spec"].get("clusterIPs") or ())


def _must_restore(certificates: Certificates, now_s: float) -> bool:
    """Return whether to restore the deleted Secret that the members mount, instead of issuing a new one.

    Running Pods still have the old files and would not trust a certificate from another CA. During a CA
    rotation, some Pods also still present the earlier certificate.
    """
    source, lost = certificates.source, certificates.lost
    if lost is None or lost.fault(now_s):
        return False
    is_usable = source is not None and not source.fault(now_s)
    return source is None or not is_usable or set(source.trusted_cas) != set(lost.trusted_cas)


def _reconcile_self_signed(
    view: ClusterView,
    certificates: Certificates,
    services: tuple[str, ...],
    ips: tuple[str, ...],
    draft: Draft,
    now_s: float,
) -> None:
    """Issue the certificate from the operator's own CA, and create or renew that CA."""
    authority, mounted = certificates.source, certificates.mounted
    if authority is None or authority.problem or authority.is_renewal_due(now_s):
        version = "" if authority is None else authority.resource_version
        why = (
            "does not exist"
            if authority is None
            else authority.problem or "has reached two thirds of its lifetime"
        )
        because = f"Creating a CA because Secret {names.ca_secret_name(view.seen.meta.name)} {why}."
        draft.do(SignAuthority(version, because), WAITING_S)
        return
    is_old = mounted is not None and (
        mounted.signed_by != authority.digest
        or mounted.is_renewal_due(now_s)
        or lacks_names(mounted.dns_names, view.seen.meta.namespace, services)
        or not set(ips) <= set(mounted.ips)
        or lacks_domain(mounted.dns_names, view.seen.meta.cluster_domain)
    )
    _rotate(authority, mounted, draft, now_s, is_signed=True, is_old=is_old, services=services, ips=ips)


def _reconcile_provided(
    name: str,
    view: ClusterView,
    certificates: Certificates,
    kept: str,
    hint: str,
    draft: Draft,
    now_s: float,
) -> None:
    """Copy the certificate from a Secret that a user or cert-manager provides, if the certificate is valid.

    Otherwise add a blocker with the sentence `kept` and with `hint`.
    """
    given, mounted = certificates.source, certificates.mounted
    cluster = view.seen.meta.name
    fault = "does not exist" if given is None else given.fault(now_s)
    if name in (names.certificate_name(cluster), names.ca_secret_name(cluster)):
        fault = "is reserved for the operator"
    if given is None or fault:
        draft.block(Blocker(BlockerReason.CERTIFICATE_UNUSABLE, f"Secret {name} {fault}. {kept}", hint))
        return
    if given.lacks_root and (pod := _pod_that_needs_root(view)):
        evidence = f"Secret {name} has only an intermediate CA in ca.crt, but Pod {pod} needs the root CA."
        hint = f"Add the root CA to ca.crt, or run a server image with {PARTIAL_CHAIN} enabled."
        draft.block(Blocker(BlockerReason.CERTIFICATE_UNUSABLE, evidence, hint))
        return
    is_old = mounted is not None and mounted.digest != given.digest
    _rotate(given, mounted, draft, now_s, is_signed=False, is_old=is_old)


def _lost_name(
    spec: ClusterSpec, seen: Observation, certificates: Certificates, kept: str, now_s: float
) -> Blocker | None:
    """Object to a certificate that would fail clients for which the current certificate still works."""
    given, mounted = certificates.source, certificates.mounted
    if given is None or mounted is None or given.fault(now_s) or mounted.fault(now_s):
        return None
    if not (host := dropped_name(spec, seen, mounted, given)):
        return None
    evidence = f"Secret {given.secret} has a certificate without the name {host}, which clients may verify."
    hint = f"Issue the certificate with the name {host}."
    if set(given.trusted_cas) == set(mounted.trusted_cas):  # Otherwise `_must_restore` undoes the deletion.
        hint += f" If no client uses that name, delete Secret {mounted.secret} to accept the certificate."
    return Blocker(BlockerReason.CERTIFICATE_UNUSABLE, f"{evidence} {kept}", hint)


def _pod_that_needs_root(view: ClusterView) -> str:
    """Return a member that would reject its peers if ca.crt lacked the root CA, as earlier releases do."""
    for one in view.reachable_servers:
        if not isinstance(one.config, Unknown) and one.config.get(PARTIAL_CHAIN) != "yes":
            return one.pod.name
    return ""


def _rotate(
    source: Certificate,
    mounted: Certificate | None,
    draft: Draft,
    now_s: float,
    *,
    is_signed: bool,
    is_old: bool,
    services: tuple[str, ...] = (),
    ips: tuple[str, ...] = (),
) -> None:
    """Take one rotation step on the mounted Secret. `is_old` means that the certificate must be replaced."""

    def store(because: str, *, is_replaced: bool, keeps_trusted_cas: bool) -> None:
        version = "" if mounted is None else mounted.resource_version
        draft.do(
            StoreCertificate(
                source.secret,
                source.resource_version,
                version,
                because,
                is_signed=is_signed,
                is_replaced=is_replaced,
                keeps_trusted_cas=keeps_trusted_cas,
                services=services,
                ips=ips,
            ),
            WAITING_S,
        )

    if mounted is None or mounted.problem:
        why = "the members have none" if mounted is None else f"the mounted Secret {mounted.problem}"
        store(f"Installed a certificate because {why}.", is_replaced=True, keeps_trusted_cas=False)
        return
    spread_in_s = mounted.changed_at_s + PROPAGATION_S - now_s
    trusts_new = set(source.trusted_cas) <= set(mounted.trusted_cas)
    if mounted.fault(now_s):  # The certificate is already invalid, so waiting gains nothing.
        store(
            f"Replaced the certificate because Secret {mounted.secret} {mounted.fault(now_s)}.",
            is_replaced=True,
            keeps_trusted_cas=True,
        )
    elif not trusts_new:
        because = (
            f"Added the CA of Secret {source.secret} to the trusted CAs before rotating the certificate."
        )
        store(because, is_replaced=False, keeps_trusted_cas=True)
    elif is_old and (mounted.signed_by == source.signed_by or spread_in_s <= 0):
        store(
            f"Rotated the members' certificate using Secret {source.secret}.",
            is_replaced=True,
            keeps_trusted_cas=True,
        )
    elif is_old:
        draft.requeue(spread_in_s)
    elif set(mounted.trusted_cas) != set(source.trusted_cas):
        if spread_in_s <= 0:
            because = "Removed the previous CA from the trusted CAs because no member uses it."
            store(because, is_replaced=False, keeps_trusted_cas=False)
        else:
            draft.requeue(spread_in_s)


def _has_name_conflict(view: ClusterView) -> bool:
    """Return whether a foreign Secret or Certificate is in the way. owned/name_conflicts.py reports it."""
    return any(one.kind in ("Secret", "Certificate") for one in view.seen.foreign)


# --- Conditions -------------------------------------------------------------------------------------------


def tls_conditions(spec: ClusterSpec, seen: Observation, now_s: float) -> tuple[Condition, ...]:
    """Return TLSApplied and CertificateExpires, or () for a cluster without TLS."""
    certificates = seen.certificates
    if certificates is None:
        return ()
    mounted = None if isinstance(certificates, Unknown) else certificates.mounted
    return (_applied(spec, seen, mounted), _expires(mounted, now_s))


def _applied(spec: ClusterSpec, seen: Observation, mounted: Certificate | None) -> Condition:
    mode = spec.tls.mode
    pods = () if isinstance(seen.pods, Unknown) else seen.pods
    own = [one for one in pods if one.owner_uid == seen.meta.uid and not one.is_finished]
    if mode is TlsMode.OFF:
        message = "TLS is being disabled. A final rolling update removes the certificates from the Pods."
        return TLSApplied.TURNS_OFF(message)
    checked = own
    if previous_condition(seen, TLSApplied.name).get("reason") in (
        mode,
        TLSApplied.CERTIFICATE_NOT_LOADED.name,
    ):
        # A member that stops replying has not changed its mode. The plugin scrapes by this reason.
        checked = [one for one in own if not one.has_certificate or _has_replied(seen, one)] or own
    if (
        phases_reached(seen, checked) == {spec.tls.phase_wanted}
        and written_phase(seen) is spec.tls.phase_wanted
    ):
        if behind := _pods_with_other_certificate(seen, mounted):
            return TLSApplied.CERTIFICATE_NOT_LOADED(
                f"Waiting for {named('Pod', behind)} to load the new certificate."
            )
        taken = "only TLS" if mode is TlsMode.REQUIRED else "both TLS and plaintext"
        return TLSApplied.reasons[mode](f"Every member accepts {taken} connections.")
    without = sum(not one.has_certificate for one in own)
    if without:
        message = f"The certificate is not mounted yet in {without} of {len(own)} Pods."
        return TLSApplied.CERTIFICATES_MISSING(message)
    unseen = sorted(one.name for one in own if None in phases_reached(seen, [one]))
    waiting = f" Waiting for {named('Pod', unseen)} to respond." if unseen else ""
    message = f"The members are changing their TLS mode.{waiting}"
    return TLSApplied.MEMBERS_CHANGE(message)


def _has_replied(seen: Observation, pod: Pod) -> bool:
    member = seen.member(pod)
    return member is not None and not any(isinstance(one, Unknown) for one in (member.status, member.config))


def _expires(mounted: Certificate | None, now_s: float) -> Condition:
    if mounted is None or mounted.problem:
        return CertificateExpires.NO_CERTIFICATE("The members have no certificate yet.")
    is_soon = now_s >= mounted.not_after_s - EXPIRY_WARNING_S
    expires = "expired" if now_s >= mounted.not_after_s else "expires"
    message = f"The members' certificate {expires} on {format_time(mounted.not_after_s)}."
    return (CertificateExpires.SOON if is_soon else CertificateExpires.VALID)(message)
