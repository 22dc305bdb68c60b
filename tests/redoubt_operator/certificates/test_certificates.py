"""Certificates in Secrets: what is wrong with one is said by its cause, and OpenSSL takes what we sign."""

from __future__ import annotations

import base64
import codecs
import ssl
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from redoubt_operator.certificates.reading import certificates_of, join_pem, read_ca, read_certificate
from redoubt_operator.certificates.signing import make_ca, sign_member_certificate
from redoubt_operator.model.certificate import member_dns_name
from tests.redoubt_operator.certificate_secrets import YEAR_S, members_secret, secret

NOW_S = 1_800_000_000.0
MEMBERS = member_dns_name("demo", "default")


def decoded(made: dict[str, Any], key: str) -> bytes:
    return base64.b64decode(made["data"][key])


def locked(made: dict[str, Any]) -> bytes:
    key = load_pem_private_key(decoded(made, "tls.key"), None)
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret"))


def test_a_good_certificate_is_read_with_its_dates():
    found = read_certificate(members_secret(NOW_S), MEMBERS)
    assert (found.secret, found.resource_version, found.problem) == ("web", "7", "")
    assert found.not_after_s == NOW_S + YEAR_S
    assert found.fault(NOW_S) == ""
    assert (found.is_renewal_due(NOW_S + 0.6 * YEAR_S), found.is_renewal_due(NOW_S + 0.7 * YEAR_S)) == (
        False,
        True,
    )


def test_a_certificate_outside_its_validity_is_reported_with_the_date():
    found = read_certificate(members_secret(NOW_S), MEMBERS)
    assert found.fault(NOW_S + YEAR_S) == "has a certificate that expired on 2028-01-15 08:00 UTC"
    assert found.fault(NOW_S - 3600) == "has a certificate that is not valid before 2027-01-15 07:55 UTC"


GOOD = members_secret(NOW_S)
OTHER = members_secret(NOW_S)
PARTS = {key.replace(".", "_"): decoded(GOOD, key) for key in GOOD["data"]}


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"tls_crt": b""}, "has no tls.crt"),
        ({"tls_crt": b"\x30\x82"}, "has no PEM certificate in tls.crt"),
        ({"tls_key": b""}, "has no tls.key"),
        ({"tls_key": b"sesame"}, "has no PEM private key in tls.key"),
        ({"tls_key": locked(GOOD)}, "has a passphrase-protected tls.key"),
        ({"tls_key": decoded(OTHER, "tls.key")}, "has a tls.key that does not match the certificate"),
        ({"ca_crt": b""}, "has no ca.crt"),
        (
            {"ca_crt": decoded(OTHER, "ca.crt")},
            "has a certificate signed by 'CN=demo authority', which is not in its ca.crt",
        ),
        (
            {"tls_crt": PARTS["ca_crt"] + PARTS["tls_crt"]},
            (
                "has the certificates in tls.crt in the wrong order: 'CN=demo' must come before "
                "its issuer 'CN=demo authority'"
            ),
        ),
        *(
            (
                {name: codecs.BOM_UTF8 + PARTS[name]},
                (
                    f"has a {name.replace('_', '.')} that begins with a byte order mark (save the file "
                    "without it)"
                ),
            )
            for name in PARTS
        ),
        ({name: text.replace(b"\n", b"\r\n") for name, text in PARTS.items()}, ""),
    ],
)
def test_an_invalid_certificate_secret_is_reported_with_the_cause(changes, problem):
    assert read_certificate(secret("web", **{**PARTS, **changes}), MEMBERS).fault(NOW_S) == problem


def test_invalid_base64_is_reported_as_a_problem():
    broken = {**GOOD, "data": {**GOOD["data"], "tls.key": "%"}}
    assert read_certificate(broken, MEMBERS).problem == "has invalid base64 in tls.key"


def test_a_certificate_for_other_names_is_refused_with_the_name_that_is_missing():
    found = read_certificate(members_secret(NOW_S, names=["demo", "shop.example"]), MEMBERS)
    assert found.problem == (
        "has a certificate for demo, shop.example, but the members need *.demo-members.default.svc"
    )


def self_signed(*extensions: x509.ExtensionType) -> dict[str, Any]:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, MEMBERS)])
    begins = datetime.fromtimestamp(NOW_S, UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, begins, begins + timedelta(days=1))
    for one in extensions:
        builder = builder.add_extension(one, critical=False)
    own = builder.sign(key, SHA256()).public_bytes(Encoding.PEM)
    plain = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return secret("web", tls_crt=own, tls_key=plain, ca_crt=own)


def test_a_certificate_without_subject_alt_names_is_refused():
    assert read_certificate(self_signed(), MEMBERS).problem == (
        "has a certificate for no DNS names (subjectAltName), but the members need *.demo-members.default.svc"
    )


def test_a_certificate_for_servers_only_is_refused_since_members_are_clients_too():
    named = x509.SubjectAlternativeName([x509.DNSName(MEMBERS)])
    for_servers = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    assert read_certificate(self_signed(named, for_servers), MEMBERS).problem == (
        "has a certificate whose extended key usage lacks client auth: members act as both TLS servers "
        "and TLS clients"
    )


Signer = tuple[x509.Certificate, ec.EllipticCurvePrivateKey]


def authority(name: str, signer: Signer | None = None) -> Signer:
    """An authority that another one has signed, or itself."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    issuer, signs = (signer[0].subject, signer[1]) if signer else (subject, key)
    begins = datetime.now(UTC)
    builder = x509.CertificateBuilder(
        issuer, subject, key.public_key(), 1, begins, begins + timedelta(days=1)
    )
    extended = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    return extended.sign(signs, SHA256()), key


def are_trusted(made: dict[str, Any], tmp_path: Path) -> bool:
    """Whether members with this Secret take one another for members, as OpenSSL judges."""
    shown = tmp_path / "shown.pem"
    shown.write_bytes(decoded(made, "tls.crt") + decoded(made, "tls.key"))
    serving, dialling = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    serving.load_cert_chain(shown)
    dialling.load_verify_locations(cadata=decoded(made, "ca.crt").decode())
    try:
        shake_hands(serving, dialling)
    except ssl.SSLCertVerificationError:
        return False
    return True


@pytest.mark.parametrize(
    ("shown", "trusted", "is_good"),
    [
        (["lower"], ["root"], True),
        ([], ["lower", "root"], True),
        (["lower"], ["lower", "root"], True),
        (["lower"], ["lower"], False),
        ([], ["lower"], False),
        (["lower", "root"], ["lower"], False),
    ],
)
def test_a_missing_root_ca_is_detected_as_openssl_does_without_partial_chains(
    tmp_path: Path, shown: list[str], trusted: list[str], is_good: bool
) -> None:
    root = authority("root")
    lower, key = authority("lower", root)
    texts = {"root": root[0].public_bytes(Encoding.PEM), "lower": lower.public_bytes(Encoding.PEM)}
    plain = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    own, own_key = sign_member_certificate(lower, plain, "demo", [MEMBERS], time.time())
    chain, authorities = (b"".join(texts[name] for name in names) for names in (shown, trusted))
    made = secret("web", tls_crt=own + chain, tls_key=own_key, ca_crt=authorities)
    found = read_certificate(made, MEMBERS)
    assert (found.problem, found.lacks_root) == ("", not is_good)
    assert are_trusted(made, tmp_path) is is_good


def test_a_ca_secret_is_parsed_and_needs_its_key():
    certificate, key = make_ca("demo", NOW_S)
    found = read_ca(secret("demo-ca", tls_crt=certificate, tls_key=key))
    assert (found.problem, found.trusted_cas) == ("", (found.digest,))
    assert read_ca(secret("demo-ca", tls_crt=certificate)).problem == "has no tls.key"


def test_a_ca_bundle_has_no_duplicates():
    one, other = (certificates_of(made, "ca.crt") for made in (GOOD, OTHER))
    both = secret("both", ca_crt=join_pem([*one, *other, *one]))
    assert certificates_of(both, "ca.crt") == [*one, *other]


def shake_hands(serving: ssl.SSLContext, dialling: ssl.SSLContext) -> tuple[ssl.SSLObject, ssl.SSLObject]:
    """Let one member connect to another, without a socket."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    host = "demo-0-0.demo-members.default.svc"
    client = dialling.wrap_bio(to_client, to_server, server_hostname=host)
    server = serving.wrap_bio(to_server, to_client, server_side=True)
    for _ in range(3):
        for side in (client, server):
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                pass
    return client, server


def context(tmp_path: Path, made: dict[str, Any], purpose: ssl.Purpose) -> ssl.SSLContext:
    shown = tmp_path / "shown.pem"
    shown.write_bytes(decoded(made, "tls.crt") + decoded(made, "tls.key"))
    made_context = ssl.create_default_context(purpose, cadata=decoded(made, "ca.crt").decode())
    made_context.load_cert_chain(shown)
    made_context.verify_mode = ssl.CERT_REQUIRED
    made_context.verify_flags |= ssl.VERIFY_X509_STRICT
    return made_context


def test_members_accept_one_another_also_when_openssl_is_strict(tmp_path):
    made = members_secret(time.time())
    purposes = ssl.Purpose.CLIENT_AUTH, ssl.Purpose.SERVER_AUTH
    serving, dialling = (context(tmp_path, made, purpose) for purpose in purposes)
    assert all(side.getpeercert() for side in shake_hands(serving, dialling))
