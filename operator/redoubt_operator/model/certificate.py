"""The properties of a certificate that the planner needs. The private key is never among them.

This module does not import `cryptography`, which takes 20 MiB. Only an operator with a TLS cluster loads that
package, through `certificates/`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from redoubt_operator.model.names import member_host

CERTIFICATE: Final = "tls.crt"
KEY: Final = "tls.key"
CA_BUNDLE: Final = "ca.crt"
RENEWED_AFTER: Final = 2 / 3  # A fraction of the lifetime, as in cert-manager.


@dataclass(frozen=True, slots=True)
class Certificate:
    """The certificate of a Secret of type kubernetes.io/tls."""

    secret: str
    resource_version: str = ""
    problem: str = ""
    """Why the certificate is unusable at any date. Completes a sentence that begins with the Secret."""
    digest: str = ""  # Covers the certificate, its chain and its key.
    signed_by: str = ""  # Digest of the CA in ca.crt that signed it, directly or through intermediates.
    trusted_cas: tuple[str, ...] = ()  # Digests of the certificates in ca.crt.
    not_before_s: float = 0.0
    not_after_s: float = 0.0  # The earliest expiry in the chain.
    changed_at_s: float = 0.0  # When the operator last wrote the mounted Secret.
    dns_names: tuple[str, ...] = ()
    lacks_root: bool = False  # ca.crt has an intermediate CA of the chain, but not the root CA.
    fingerprint: str = ""  # Of the certificate alone, as the servers report it.
    ips: tuple[str, ...] = ()

    def fault(self, now_s: float) -> str:
        """Return why the certificate is unusable now, in the form of `problem`, or an empty string."""
        if self.problem:
            return self.problem
        if now_s >= self.not_after_s:
            return f"has a certificate that expired on {format_time(self.not_after_s)}"
        if now_s < self.not_before_s:
            return f"has a certificate that is not valid before {format_time(self.not_before_s)}"
        return ""

    def covers(self, host: str) -> bool:
        """Return whether a client accepts the certificate for a DNS name."""
        return host in self.dns_names or f"*.{host.partition('.')[2]}" in self.dns_names

    def is_renewal_due(self, now_s: float) -> bool:
        """Return whether the issuer should renew the certificate."""
        return now_s >= self.not_before_s + (self.not_after_s - self.not_before_s) * RENEWED_AFTER


@dataclass(frozen=True, slots=True)
class RetainedCa:
    """The copy of the operator's CA (plan/tls/retained_ca.py)."""

    resource_version: str
    cluster_uid: str  # The cluster that last wrote the copy.
    is_current: bool  # The copy equals the CA.
    outlives_cluster: bool


def format_time(at_s: float) -> str:
    """Format a time for a message, to the minute and in UTC."""
    return datetime.fromtimestamp(at_s, UTC).strftime("%Y-%m-%d %H:%M UTC")


def data_of(secret: Mapping[str, Any]) -> Mapping[str, str]:
    """Return a Secret's data, still in base64."""
    data: Mapping[str, str] = secret.get("data") or {}
    return data


def member_dns_name(cluster: str, namespace: str) -> str:
    """Return the wildcard DNS name that covers every member Pod."""
    return member_host("*", cluster, namespace)
