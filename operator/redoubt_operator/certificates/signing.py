"""Create a cluster's operator-managed CA, and sign the members' certificate.

Each cluster has its own CA, so a key that leaks from one namespace is useless elsewhere. Keys use the curve
P-256, which every client supports. All members share one wildcard certificate, because Pods change often.

Sources: RFC 5280, and the extensions that OpenSSL requires in strict mode.
"""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

CA_LIFETIME: Final = timedelta(days=3650)
MEMBER_LIFETIME: Final = timedelta(days=365)  # Renewal after eight months tolerates four without an operator.
CLOCK_SKEW: Final = timedelta(minutes=5)  # Backdates certificates for hosts whose clock is behind.


def make_ca(cluster: str, now_s: float) -> tuple[bytes, bytes]:
    """Create a CA, and return its certificate and key as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"{cluster} authority")])
    own = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    builder = (
        _builder(name, name, key.public_key(), now_s, CA_LIFETIME)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .add_extension(own, critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own), critical=False)
    )
    return builder.sign(key, SHA256()).public_bytes(Encoding.PEM), _pem(key)


def sign_member_certificate(
    ca: x509.Certificate,
    ca_key: bytes,
    cluster: str,
    dns_names: list[str],
    now_s: float,
    ips: tuple[str, ...] = (),
) -> tuple[bytes, bytes]:
    """Sign a new certificate for a cluster's members, and return the certificate and key as PEM."""
    signer = load_pem_private_key(ca_key, None, unsafe_skip_rsa_key_validation=True)  # RSA is refused.
    assert isinstance(signer, ec.EllipticCurvePrivateKey)
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, cluster)])
    hosts = [*map(x509.DNSName, dns_names), *(x509.IPAddress(ip_address(one)) for one in ips)]
    uses = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    signed_by = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    own = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    builder = (
        _builder(name, ca.subject, key.public_key(), now_s, MEMBER_LIFETIME)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        .add_extension(x509.SubjectAlternativeName(hosts), critical=False)
        .add_extension(own, critical=False)
        .add_extension(signed_by, critical=False)
    )
    return builder.sign(signer, SHA256()).public_bytes(Encoding.PEM), _pem(key)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey, now_s: float, lifetime: timedelta
) -> x509.CertificateBuilder:
    now = datetime.fromtimestamp(int(now_s), UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_SKEW)
        .not_valid_after(now + lifetime)
    )


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    text: bytes = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return text
