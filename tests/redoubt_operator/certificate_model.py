"""The simulated world's certificates: Secrets, trusted CAs, and which members can talk to each other.

Certificates and CAs are plain strings. A Secret that the operator writes reaches each member at a different
time within SPREAD_MAX_S, so every version that a member may still have must work with the newest version.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from redoubt_operator.model import actions as do
from redoubt_operator.model.certificate import Certificate
from redoubt_operator.model.issuance import Issuance, read_issuance
from redoubt_operator.model.observation import Certificates
from redoubt_operator.plan.manifests.objects import CONFIG_FILE, TLS_CONFIG_FILE
from redoubt_operator.resource.tls import Phase, Tls, TlsMode, phase_of
from testbed.data_plane.model import Refusal
from testbed.data_plane.state import Host

if TYPE_CHECKING:
    from tests.redoubt_operator.world import World

LIFE_S = 365 * 86400.0
SPREAD_MAX_S = 180.0


class CertificateModel:
    """The certificate Secrets of one cluster."""

    def __init__(self) -> None:
        self.secrets: dict[str, Certificate] = {}
        self.version = 0
        self.history: list[Certificate] = []  # The versions of the Secret that members mount.
        self.is_manager_installed = True
        self.issuer = "issuer"  # cert-manager's CA. Empty if the issuer is missing.
        self.issued_for: Any = None  # The last issued Certificate spec, and its CA.
        self.renewal: Any = None  # The Issuing condition and the requests of a renewal.

    def write(
        self, name: str, authority: str, now_s: float, *, problem: str = "", life_s: float = LIFE_S
    ) -> None:
        """Write a new certificate from this CA to a Secret."""
        self.version += 1
        version = str(self.version)
        self.secrets[name] = Certificate(
            name, version, problem, f"certificate-{version}", authority, (authority,), now_s, now_s + life_s
        )

    def issue(self, objects: Mapping[tuple[str, str], Mapping[str, Any]], now_s: float) -> None:
        """Issue the cluster's Certificate, as cert-manager does."""
        live = objects.get(("Certificate", "demo-issued"))
        if live is not None and self.issuer and self.issued_for != (live["spec"], self.issuer):
            self.issued_for = live["spec"], self.issuer
            self.write(live["spec"]["secretName"], self.issuer, now_s)

    def issuance(self, objects: Mapping[tuple[str, str], Mapping[str, Any]]) -> Issuance:
        names = ("demo", "*.demo-members.default.svc")
        live = objects.get(("Certificate", "demo-issued"))
        if live is None or not self.is_manager_installed:
            return Issuance(names, is_installed=self.is_manager_installed)
        is_ready = self.issued_for == (live["spec"], self.issuer)
        told = {"message": "Issuing certificate as Secret does not exist"}
        ready = {"type": "Ready", "status": str(is_ready), **({} if is_ready else told)}
        metadata = {**live["metadata"], "uid": "uid-1"}
        answer = {"type": "Ready", "status": "False", "message": 'Referenced "Issuer" not found'}
        request = {
            "metadata": {"ownerReferences": [{"uid": "uid-1"}]},
            "status": {"conditions": [answer]},
        }
        issuing, requests = self.renewal or ({}, [] if is_ready else [request])
        shown = {**live, "metadata": metadata, "status": {"conditions": [ready, issuing]}}
        return read_issuance(shown, requests, names)

    def observe(
        self,
        tls: Tls | None,
        hosts: Iterable[Host],
        objects: Mapping[tuple[str, str], Mapping[str, Any]],
    ) -> Certificates | None:
        if (tls is None or tls.mode is TlsMode.OFF) and not any(one.pod.has_certificate for one in hosts):
            return None
        given = None if tls is None else tls.certificate_secret_name
        mounted = self.secrets.get("demo-tls")
        lost = self.history[-1] if self.history and mounted is None else None
        if tls is not None and tls.issuer_ref is not None:
            return Certificates(self.secrets.get("demo-issued"), mounted, self.issuance(objects), lost)
        return Certificates(self.secrets.get(given or "demo-ca"), mounted, lost=lost)

    def redis_conf(self, host: Host, objects: Mapping[tuple[str, str], Mapping[str, Any]]) -> dict[str, str]:
        """Return a container's startup configuration, if everything that its Pod mounts exists."""
        if host.pod.has_certificate and "demo-tls" not in self.secrets:
            return {}
        file = TLS_CONFIG_FILE if host.pod.has_certificate else CONFIG_FILE
        written = objects.get(("ConfigMap", "demo-config"), {}).get("data", {}).get(file, "")
        pairs = (line.partition(" ") for line in written.splitlines())
        return {name: "" if value == '""' else value for name, _, value in pairs}

    def write_own(
        self, action: do.SignAuthority | do.StoreCertificate | do.RestoreCertificate, now_s: float
    ) -> None:
        """Apply a certificate action, as act/certificate_steps.py does."""
        if isinstance(action, do.SignAuthority):
            self._sign_authority(action, now_s)
        elif isinstance(action, do.RestoreCertificate):
            self._check("demo-tls", "")
            self.version += 1
            again = replace(self.history[-1], resource_version=str(self.version), changed_at_s=now_s)
            self.secrets["demo-tls"] = again
            self.history.append(again)
        else:
            self._store(action, now_s)

    def _sign_authority(self, action: do.SignAuthority, now_s: float) -> None:
        self._check("demo-ca", action.resource_version)
        self.version += 1
        name = f"authority-{self.version}"
        self.secrets["demo-ca"] = Certificate(
            "demo-ca", str(self.version), "", name, name, (name,), now_s, now_s + 10 * LIFE_S
        )

    def _store(self, action: do.StoreCertificate, now_s: float) -> None:
        self._check(action.source, action.source_version)
        self._check("demo-tls", action.mounted_version)
        self.version += 1
        version = str(self.version)
        source, mounted = self.secrets[action.source], self.secrets.get("demo-tls")
        shown = source if action.is_replaced or mounted is None else mounted
        if action.is_signed and action.is_replaced:
            shown = replace(
                shown, digest=f"certificate-{version}", not_before_s=now_s, not_after_s=now_s + LIFE_S
            )
        kept = mounted.trusted_cas if action.keeps_trusted_cas and mounted is not None else ()
        services = action.services if action.is_signed and action.is_replaced else ()
        inside = [one if "." in one else f"{one}.default.svc" for one in services]
        written = replace(
            shown,
            dns_names=tuple(inside) or shown.dns_names,
            secret="demo-tls",
            resource_version=version,
            trusted_cas=tuple(dict.fromkeys((*source.trusted_cas, *kept))),
            changed_at_s=now_s,
        )
        self.secrets["demo-tls"] = written
        self.judge(written)
        self.history.append(written)

    def judge(self, newest: Certificate) -> None:
        """no-member-cut-off: every version still in use and the newest version trust each other."""
        for at, older in enumerate(self.history):
            until_s = [*self.history, newest][at + 1].changed_at_s + SPREAD_MAX_S
            if newest.changed_at_s <= until_s and not older.fault(newest.changed_at_s):
                assert newest.signed_by in older.trusted_cas, f"{newest} is not trusted by {older}"
                assert older.signed_by in newest.trusted_cas, f"{older} is not trusted by {newest}"

    def _check(self, name: str, version: str) -> None:
        found = self.secrets.get(name)
        if version != ("" if found is None else found.resource_version):
            raise Refusal("Conflict")


def phase(host: Host) -> Phase:
    """Return the TLS phase of a host's server."""
    assert host.server is not None
    if not host.pod.has_certificate:
        return Phase.PLAIN
    found = phase_of(host.server.config)
    assert found is not None, host.server.config
    return found


# --- For properties ---------------------------------------------------------------------------------------

FAULTS = ("tls", "certificate", "bad certificate", "certificate deleted", "issuer", "time passes")


def strike_certificates(world: World, what: str, pick: int) -> None:
    """Inject a TLS change or fault."""
    certificates, name = world.certificates, f"web-{pick % 3}"
    match what:
        case "tls":
            given: dict[str, Any] = {"certificateSecretName": name}
            if pick % 2:
                given = {} if pick % 3 else {"issuerRef": {"name": "ours"}}
            world.edit(tls={"mode": ("Off", "Allowed", "Required")[pick // 4], **given})
        case "certificate":  # The CA may be the same as before.
            certificates.write(name, f"theirs-{pick // 3}", world.now_s)
        case "bad certificate":
            certificates.write(name, "theirs", world.now_s, problem="has no ca.crt")
        case "certificate deleted":
            certificates.secrets.pop(("demo-tls", "demo-ca", "web-0", "web-1", "web-2")[pick % 5], None)
        case "issuer":
            certificates.issuer = ("", "issuer", "another issuer")[pick % 3]
        case "time passes":
            world.now_s += 100 * pick


def recover_certificates(world: World) -> None:
    """Provide a valid certificate, and check that all members reach the wanted TLS mode."""
    tls = world._valid_spec().tls
    if tls.mode is TlsMode.OFF and not any(host.pod.has_certificate for host in world.hosts.values()):
        return
    if tls.certificate_secret_name and tls.mode is not TlsMode.OFF:
        world.certificates.write(tls.certificate_secret_name, "restored", world.now_s)
    world.certificates.issuer = "restored"
    for _ in range(4):  # A change of CA takes several steps.
        world.converge(rounds=120)
        world.now_s += 301.0
    wanted = Phase.PLAIN if tls.mode is TlsMode.OFF else tls.phase_wanted
    assert {phase(host) for host in world.hosts.values() if host.server} == {wanted}
    assert world.condition("TLSApplied") == (None if tls.mode is TlsMode.OFF else "True")


def requiring(world: World) -> set[str]:
    """Return the Pods that require TLS."""
    running = (one for one in world.hosts.values() if one.server is not None)
    return {one.pod.uid for one in running if phase(one) is Phase.REQUIRES}


def judge_phases(world: World, action: do.Action, required: set[str]) -> None:
    """no-member-cut-off, and nothing-falls-back-to-plain-text while TLS is required."""
    phases = {phase(host) for host in world.hosts.values() if host.server is not None}
    assert not phases or max(phases) - min(phases) <= 1, f"{phases} do not understand each other: {action}"
    if world._valid_spec().tls.mode is TlsMode.REQUIRED and isinstance(action, do.SetConfig):
        running = {one.pod.uid for one in world.hosts.values() if one.server is not None}
        assert not required & running - requiring(world), f"plain text is taken again: {action}"
