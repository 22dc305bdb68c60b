"""Parse and validate the certificate in a Secret before any server receives it.

A server with an invalid certificate does not start, and members that do not trust each other cannot form a
cluster. OpenSSL then logs only `unknown ca`. This module therefore checks the key, the chain, the DNS names
and the key usages first, and reports the exact cause. A handshake then finds any other cause.
`Certificate.fault` checks the dates later.
"""

import base64
import binascii
import codecs
import hashlib
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID

from redoubt_operator.certificates.handshake import handshake_error
from redoubt_operator.model.certificate import CA_BUNDLE, CERTIFICATE, KEY, Certificate, data_of

BYTE_ORDER_MARKS: Final = (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
# These checks block the operator for all clusters, so their input is limited.
CERTIFICATES_MAX: Final = 500  # A bundle of all public CAs has about 150.
CHAIN_LENGTH_MAX: Final = 10
RSA_BITS_MAX: Final = 16384  # OpenSSL's own limit.


class UnusableCertificate(Exception):
    """A Secret's certificate is unusable. The message completes a sentence that begins with the Secret."""


def read_certificate(secret: Mapping[str, Any], dns_name: str, changed_at_s: float = 0.0) -> Certificate:
    """Read the members' certificate, which must cover `dns_name`."""
    metadata = secret["metadata"]
    name, version = str(metadata["name"]), str(metadata.get("resourceVersion", ""))
    try:
        chain = certificates_of(secret, CERTIFICATE)
        _check_order(chain)
        _check_key(secret, chain[0])
        authorities = certificates_of(secret, CA_BUNDLE)
        signers = _signers(chain, sorted(authorities, key=_preference, reverse=True))
        _check_use(chain[0], dns_name)
        if refusal := handshake_error(secret):
            raise UnusableCertificate(f"has a certificate that fails a TLS handshake ({refusal})")
    except UnusableCertificate as error:
        return Certificate(name, version, str(error), changed_at_s=changed_at_s)
    return Certificate(
        name,
        version,
        digest=hashlib.sha256(join_pem(chain) + _key_pem(secret)).hexdigest(),
        signed_by=digest_of(signers[-1]),
        trusted_cas=tuple(digest_of(one) for one in authorities),
        lacks_root=not _has_root(signers[-1], chain, authorities),
        dns_names=_alternative_names(chain[0], x509.DNSName),
        ips=_alternative_names(chain[0], x509.IPAddress),
        fingerprint=digest_of(chain[0]),
        not_before_s=max(one.not_valid_before_utc.timestamp() for one in signers),
        not_after_s=min(one.not_valid_after_utc.timestamp() for one in signers),
        changed_at_s=changed_at_s,
    )


def normalized(secret: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a Secret with its files in canonical PEM, or the Secret itself if a file is unreadable.

    This module's parser accepts indentation, CR line ends and a missing line break. OpenSSL does not.
    """
    with suppress(UnusableCertificate):
        files = {name: join_pem(certificates_of(secret, name)) for name in (CERTIFICATE, CA_BUNDLE)}
        files[KEY] = _key_pem(secret)
        return {**secret, "data": {name: base64.b64encode(pem).decode() for name, pem in files.items()}}
    return secret


def read_ca(secret: Mapping[str, Any]) -> Certificate:
    """Read the certificate of the operator-managed CA, and check its key."""
    metadata = secret["metadata"]
    name, version = str(metadata["name"]), str(metadata.get("resourceVersion", ""))
    try:
        [own] = certificates_of(secret, CERTIFICATE)[:1]
        _check_key(secret, own)
    except UnusableCertificate as error:
        return Certificate(name, version, str(error))
    return Certificate(
        name,
        version,
        digest=digest_of(own),
        signed_by=digest_of(own),
        trusted_cas=(digest_of(own),),
        not_before_s=own.not_valid_before_utc.timestamp(),
        not_after_s=own.not_valid_after_utc.timestamp(),
    )


def certificates_of(secret: Mapping[str, Any], key: str) -> list[x509.Certificate]:
    """Return the certificates under a Secret key. Raises UnusableCertificate if there are none."""
    text = _decoded(secret, key)
    if text.count(b"-----BEGIN") > CERTIFICATES_MAX:
        raise UnusableCertificate(f"has more than {CERTIFICATES_MAX} certificates in {key}")
    try:
        found: list[x509.Certificate] = x509.load_pem_x509_certificates(text)
    except ValueError:
        raise UnusableCertificate(f"has no PEM certificate in {key}") from None
    return found


def digest_of(certificate: x509.Certificate) -> str:
    """Return a certificate's SHA-256 fingerprint."""
    return hashlib.sha256(certificate.public_bytes(Encoding.DER)).hexdigest()


def join_pem(certificates: Sequence[x509.Certificate]) -> bytes:
    """Concatenate certificates as PEM, without duplicates."""
    by_digest = {digest_of(one): one for one in certificates}
    return b"".join(one.public_bytes(Encoding.PEM) for one in by_digest.values())


def _decoded(secret: Mapping[str, Any], key: str) -> bytes:
    text = data_of(secret).get(key)
    if not text:
        raise UnusableCertificate(f"has no {key}")
    try:
        data = base64.b64decode(text, validate=True)
    except binascii.Error:
        raise UnusableCertificate(f"has invalid base64 in {key}") from None
    if data.startswith(BYTE_ORDER_MARKS):
        raise UnusableCertificate(
            f"has a {key} that begins with a byte order mark (save the file without it)"
        )
    return data


def _check_order(chain: Sequence[x509.Certificate]) -> None:
    """Check that each certificate precedes its issuer. Servers do not start otherwise."""
    subjects: set[x509.Name] = set()
    for one in chain:
        subjects.add(one.subject)
        if one.issuer != one.subject and one.issuer in subjects:
            raise UnusableCertificate(
                f"has the certificates in {CERTIFICATE} in the wrong order: "
                f"'{one.subject.rfc4514_string()}' must come before its issuer "
                f"'{one.issuer.rfc4514_string()}'"
            )


def _key_pem(secret: Mapping[str, Any]) -> bytes:
    return _private_key(secret).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _private_key(secret: Mapping[str, Any]) -> PrivateKeyTypes:
    text = _decoded(secret, KEY)
    try:
        # The library's primality tests take many seconds for a large key. This object never signs.
        key = load_pem_private_key(text, None, unsafe_skip_rsa_key_validation=True)
    except TypeError:
        raise UnusableCertificate(f"has a passphrase-protected {KEY}") from None
    except ValueError:
        raise UnusableCertificate(f"has no PEM private key in {KEY}") from None
    if isinstance(key, rsa.RSAPrivateKey) and not _is_intact(key.private_numbers()):
        raise UnusableCertificate(f"has a damaged RSA key in {KEY}")
    return key


def _check_key(secret: Mapping[str, Any], own: x509.Certificate) -> None:
    key = _private_key(secret)
    form = Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    if key.public_key().public_bytes(*form) != own.public_key().public_bytes(*form):
        raise UnusableCertificate(f"has a {KEY} that does not match the certificate")


def _is_intact(key: rsa.RSAPrivateNumbers) -> bool:
    """Return whether the numbers of an RSA key belong together."""
    n, e = key.public_numbers.n, key.public_numbers.e
    if not all(1 < one < 1 << RSA_BITS_MAX for one in (n, e, key.d, key.p, key.q)):
        return False
    return key.p * key.q == n and all(e * key.d % (prime - 1) == 1 for prime in (key.p, key.q))


def _preference(authority: x509.Certificate) -> tuple[bool, float]:
    """Rank the copies of a renewed CA. OpenSSL also passes over an expired copy, wherever it stands."""
    has_begun = authority.not_valid_before_utc.timestamp() <= time.time()
    return has_begun, authority.not_valid_after_utc.timestamp()


def _signers(
    chain: Sequence[x509.Certificate], authorities: Sequence[x509.Certificate]
) -> list[x509.Certificate]:
    """Return the certificate and its issuers, up to the first one that is in ca.crt."""
    found = [chain[0]]
    while found[-1] not in authorities:
        issuer = next((one for one in authorities if _has_signed(one, found[-1])), None)
        issuer = issuer or next(
            (one for one in chain if one not in found and _has_signed(one, found[-1])), None
        )
        if issuer is None:
            name = found[-1].issuer.rfc4514_string()
            raise UnusableCertificate(
                f"has a certificate signed by '{name}', which is not in its {CA_BUNDLE}"
            )
        found.append(issuer)
        if len(found) > CHAIN_LENGTH_MAX:
            raise UnusableCertificate(f"has a chain of more than {CHAIN_LENGTH_MAX} certificates")
    return found


def _has_root(
    signer: x509.Certificate, chain: Sequence[x509.Certificate], authorities: Sequence[x509.Certificate]
) -> bool:
    """Return whether the chain reaches a self-signed certificate in ca.crt."""
    passed = []
    while signer.issuer != signer.subject or signer not in authorities:
        passed.append(signer)
        issuers = (one for one in (*authorities, *chain) if one not in passed and _has_signed(one, signer))
        issuer = next(issuers, None)
        if issuer is None or len(passed) > CHAIN_LENGTH_MAX:
            return False
        signer = issuer
    return True


def _has_signed(issuer: x509.Certificate, other: x509.Certificate) -> bool:
    try:
        other.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def _alternative_names(own: x509.Certificate, kind: type[x509.GeneralName]) -> tuple[str, ...]:
    try:
        named = own.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    return tuple(str(one.value) for one in named if isinstance(one, kind))


def _check_use(own: x509.Certificate, dns_name: str) -> None:
    """Check the DNS name, and that the certificate is valid for both TLS servers and TLS clients."""
    dns_names = _alternative_names(own, x509.DNSName)
    if dns_name.lower() not in (one.lower() for one in dns_names):
        names = ", ".join(dns_names) or "no DNS names (subjectAltName)"
        raise UnusableCertificate(f"has a certificate for {names}, but the members need {dns_name}")
    try:
        uses = list(own.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value)
    except x509.ExtensionNotFound:
        return
    needed = {"server auth": ExtendedKeyUsageOID.SERVER_AUTH, "client auth": ExtendedKeyUsageOID.CLIENT_AUTH}
    lacking = [use for use, oid in needed.items() if oid not in uses]
    if lacking and ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE not in uses:
        raise UnusableCertificate(
            f"has a certificate whose extended key usage lacks {' and '.join(lacking)}: members act as both "
            "TLS servers and TLS clients"
        )
