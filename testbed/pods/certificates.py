"""The TLS files of members, signed by the operator's code. All members of one test run share a CA."""

from __future__ import annotations

import ssl
import time
from functools import cache
from pathlib import Path

from cryptography import x509

from redoubt_operator.certificates.signing import make_ca, sign_member_certificate
from testbed.pods.profile import NAME


def write_certificates(directory: Path) -> dict[str, str]:
    """Write the files of the TLS Secret, and return the directives that name the files."""
    for directive, content in _secret().items():
        (directory / f"{directive}.pem").write_bytes(content)
    return {directive: str(directory / f"{directive}.pem") for directive in _secret()}


@cache
def client_context() -> ssl.SSLContext:
    """Return the context of a client that trusts the CA."""
    context = ssl.create_default_context(cadata=_secret()["tls-ca-cert-file"].decode())
    # Each server's OpenSSL and openssl.cnf would otherwise choose a group, and their costs differ sixfold.
    context.set_ecdh_curve("prime256v1")
    return context


@cache
def _secret() -> dict[str, bytes]:
    ca, ca_key = make_ca(NAME, time.time())
    issuer = x509.load_pem_x509_certificate(ca)
    certificate, key = sign_member_certificate(issuer, ca_key, NAME, ["localhost"], time.time())
    return {"tls-cert-file": certificate, "tls-key-file": key, "tls-ca-cert-file": ca}
