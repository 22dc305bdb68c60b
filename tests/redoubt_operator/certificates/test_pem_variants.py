"""A provided certificate reaches the members in a form that OpenSSL accepts, or does not reach them."""

import ssl
import textwrap
import time
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from redoubt_operator.certificates.signing import sign_member_certificate
from tests.redoubt_operator.certificate_secrets import secret
from tests.redoubt_operator.certificates.test_certificates import decoded
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.runtime.test_reconciler import CLUSTER, KEY, world

SECRETS = "/api/v1/namespaces/ns/secrets"
KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("root", "issuer")}
VARIANTS = {
    "no final line break": lambda pem: pem.replace(b"-----\n-----", b"----------").rstrip(),
    "indented": lambda pem: textwrap.indent(pem.decode(), "  ").encode(),
    "CR": lambda pem: pem.replace(b"\n", b"\r"),
    "CRLF": lambda pem: pem.replace(b"\n", b"\r\n"),
    "a comment": lambda pem: "# Zertifikat für demo\n".encode() + pem,
}


def ca(name, *extensions, days=365, path_length=None):
    now = datetime.now(UTC)
    subjects = (x509.Name.from_rfc4514_string(f"CN={one}") for one in ("root", name))
    validity = now - timedelta(100), now + timedelta(days)
    builder = x509.CertificateBuilder(
        *subjects, KEYS[name].public_key(), x509.random_serial_number(), *validity
    )
    for one in (x509.BasicConstraints(True, path_length), *extensions):
        builder = builder.add_extension(one, False)
    return builder.sign(KEYS["root"], SHA256())


def files_of(issuer, *roots):
    key = KEYS["issuer"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    own, own_key = sign_member_certificate(issuer, key, "cache", ["*.cache-members.ns.svc"], time.time())
    trusted = b"".join(one.public_bytes(Encoding.PEM) for one in roots)
    return {"tls_crt": own + issuer.public_bytes(Encoding.PEM), "tls_key": own_key, "ca_crt": trusted}


def applied(files):
    """Return the Secret that the members mount, if any, and the evidence of the blockers."""

    async def scenario():
        async with world({"shards": 1, "tls": {"mode": "Required", "certificateSecretName": "own"}}) as w:
            w.api.put(f"{SECRETS}/own", secret("own", **files))
            for _ in range(3):
                await w.reconciler.reconcile(KEY)
            assert ("PATCH", f"{SECRETS}/cache-tls") not in w.api.writes, "the Secret is written once"
            blockers = w.api.objects[CLUSTER]["status"]["blockers"]
            unusable = [one["evidence"] for one in blockers if one["reason"] == "CertificateUnusable"]
            return w.api.objects.get(f"{SECRETS}/cache-tls"), unusable

    return run(scenario())


@pytest.mark.parametrize("variant", VARIANTS)
def test_files_as_people_save_them_are_normalized(variant, tmp_path):
    files = files_of(ca("issuer"), ca("root"))
    mounted, blockers = applied({name: VARIANTS[variant](pem) for name, pem in files.items()})
    assert blockers == []
    assert decoded(mounted, "tls.crt") == files["tls_crt"]
    for name in mounted["data"]:
        (tmp_path / name).write_bytes(decoded(mounted, name))
    context = ssl.create_default_context(cafile=tmp_path / "ca.crt")
    context.load_cert_chain(tmp_path / "tls.crt", tmp_path / "tls.key")


@pytest.mark.parametrize(
    ("issuer", "root", "cause"),
    [
        (ca("issuer", x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])), ca("root"), "purpose"),
        (ca("issuer"), ca("root", path_length=0), "path length"),
        (ca("issuer", x509.NameConstraints([x509.DNSName("example.com")], None)), ca("root"), "subtree"),
    ],
)
def test_a_chain_that_openssl_refuses_reaches_no_member(issuer, root, cause):
    mounted, [evidence] = applied(files_of(issuer, root))
    assert mounted is None and cause in evidence


def test_an_expired_root_is_harmless_only_beside_its_renewal():
    assert applied(files_of(ca("issuer"), ca("root", days=-1), ca("root")))[1] == []
    assert "expired" in applied(files_of(ca("issuer"), ca("root", days=-1)))[1][0]
