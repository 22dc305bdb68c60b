"""`spec.tls`: the TLS mode, the certificate source and client authentication.

This module also defines the directives of each TLS phase. plan/tls/phases.py moves members between the
phases.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum
from typing import Any, Final

from redoubt_operator.model.names import PORT_CLIENT
from redoubt_operator.resource import references
from redoubt_operator.resource.field_metadata import about


class TlsMode(StrEnum):
    """Whether TLS is off, optional or mandatory for clients."""

    OFF = "Off"
    ALLOWED = "Allowed"
    REQUIRED = "Required"


class ClientAuthentication(StrEnum):
    """Whether clients must present a certificate (mTLS)."""

    NONE = "None"
    OPTIONAL = "Optional"
    REQUIRED = "Required"


class KeyType(StrEnum):
    """The algorithm and size of the private key that cert-manager generates."""

    RSA_2048 = "RSA-2048"
    RSA_3072 = "RSA-3072"
    RSA_4096 = "RSA-4096"
    ECDSA_256 = "ECDSA-256"
    ECDSA_384 = "ECDSA-384"


class Phase(IntEnum):
    """A member's step between plaintext and TLS. Members in adjacent phases can connect to each other."""

    PLAIN = 0  # The Pod has no certificate.
    ACCEPTS = 1  # Accepts TLS and plaintext. Connects with plaintext.
    DIALS = 2  # Accepts TLS and plaintext. Connects with TLS.
    REQUIRES = 3  # Accepts and connects with TLS only.


SET_BY_TLS: Final = (
    "tls-auth-clients",
    "tls-ca-cert-dir",
    "tls-ca-cert-file",
    "tls-cert-file",
    "tls-client-cert-file",
    "tls-client-key-file",
    "tls-client-key-file-pass",
    "tls-key-file",
    "tls-key-file-pass",
)
"""Directives that `spec.config` must not set while TLS is enabled."""

PARTIAL_CHAIN: Final = "tls-partial-chain"

ONE_SOURCE: Final = "certificateSecretName and issuerRef are mutually exclusive"
NEEDS_ISSUER: Final = "commonName and keyType require issuerRef"


@dataclass(frozen=True, slots=True)
class IssuerRef:
    """A reference to a cert-manager issuer."""

    name: str = field(
        default="",
        metadata=about("Name of the issuer.", required=True, refers_to=references.OBJECT, max_length=253),
    )
    kind: str = field(
        default="Issuer",
        metadata=about(
            "Kind of the issuer: `Issuer` (in the cluster's namespace), `ClusterIssuer`, or an external "
            "issuer kind in `group`.",
            refers_to=references.KIND,
            max_length=63,
        ),
    )
    group: str = field(
        default="cert-manager.io",
        metadata=about("API group of the issuer.", refers_to=references.OBJECT, max_length=253),
    )


@dataclass(frozen=True, slots=True)
class Tls:
    """The TLS settings, and the planner's current TLS state."""

    mode: TlsMode = field(
        default=TlsMode.OFF,
        metadata=about(
            "`Allowed` accepts TLS and plaintext on the client and metrics ports, and encrypts traffic "
            "between members. `Required` accepts only TLS. `Off` disables TLS and needs quotes in YAML. You "
            "must set `mode` if you set any other `tls` field."
        ),
    )
    certificate_secret_name: str | None = field(
        default=None,
        metadata=about(
            "Name of a `kubernetes.io/tls` Secret with `tls.crt`, `tls.key` and `ca.crt` for the members. "
            "If neither this field nor `issuerRef` is set, the operator issues a certificate from a "
            "self-signed CA.",
            refers_to=references.OBJECT,
            max_length=253,
        ),
    )
    issuer_ref: IssuerRef | None = field(
        default=None,
        metadata=about(
            "cert-manager issuer for the members' certificate. Mutually exclusive with "
            "`certificateSecretName`."
        ),
    )
    common_name: str | None = field(
        default=None,
        metadata=about(
            "Common name to request from `issuerRef`. An empty string requests none. If unset, a new "
            "Certificate uses the name of the cluster.",
            max_length=64,
        ),
    )
    key_type: KeyType | None = field(
        default=None,
        metadata=about(
            "Algorithm and size of the private key for `issuerRef`. If unset, a new Certificate uses "
            "`RSA-2048`."
        ),
    )
    client_authentication: ClientAuthentication = field(
        default=ClientAuthentication.NONE,
        metadata=about(
            "Client certificate authentication (mTLS). `Required` makes TLS clients present a certificate "
            "signed by `ca.crt`. `Optional` verifies a certificate only if the client presents one. Clients "
            "still need a password, unless their user has a certificate URI."
        ),
    )
    # These fields are not part of the resource. plan/tls/phases.py sets them.
    phase: Phase | None = Phase.PLAIN
    """The phase in which a member with a certificate starts. PLAIN if no member has one, None if unknown."""
    is_mounted: bool = False
    """Whether new Pods mount the certificate."""

    @property
    def phase_wanted(self) -> Phase:
        """The target phase of members that have a certificate."""
        return {TlsMode.OFF: Phase.ACCEPTS, TlsMode.ALLOWED: Phase.DIALS}.get(self.mode, Phase.REQUIRES)


def phase_directives(tls: Tls, phase: Phase) -> dict[str, str]:
    """Return the directives of a phase. CONFIG SET can apply all of them."""
    serves, metrics = _BY_PHASE[phase], "yes" if phase is Phase.REQUIRES else "allow"
    return {
        "port": "0" if phase is Phase.REQUIRES else str(PORT_CLIENT),
        "tls-port": str(PORT_CLIENT),
        "tls-cluster": serves,
        "tls-replication": "no" if phase is Phase.ACCEPTS else "yes",
        "metrics-tls": metrics,
        "tls-auth-clients": _AUTH_CLIENTS[tls.client_authentication],
    }


def phase_of(config: Mapping[str, str]) -> Phase | None:
    """Return the phase that a configuration matches, or None if it is incomplete or between phases."""
    for phase in _BY_PHASE:
        wanted = phase_directives(Tls(), phase)
        if all(config.get(name) == wanted[name] for name in wanted if name != "tls-auth-clients"):
            return phase
    return None


_BY_PHASE: Final = {Phase.ACCEPTS: "allow", Phase.DIALS: "prefer", Phase.REQUIRES: "yes"}  # tls-cluster
_AUTH_CLIENTS: Final = {
    ClientAuthentication.NONE: "no",
    ClientAuthentication.OPTIONAL: "optional",
    ClientAuthentication.REQUIRED: "yes",
}
PHASE_NAMES: Final = tuple(phase_directives(Tls(), Phase.ACCEPTS))
"""The directives that identify a member's phase."""


def check_tls(raw: Mapping[str, Any], faults: list[str]) -> None:
    """Add a fault for each conflict within the raw `spec.tls`."""
    if raw and raw.get("mode") is None:
        faults.append(f"spec.tls.mode: is required when you set {', '.join(sorted(raw))}")
    if raw.get("issuerRef") and raw.get("certificateSecretName"):
        faults.append(f"spec.tls: {ONE_SOURCE}")
    if not raw.get("issuerRef") and any(raw.get(name) is not None for name in ("commonName", "keyType")):
        faults.append(f"spec.tls: {NEEDS_ISSUER}")
