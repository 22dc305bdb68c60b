"""Certificates and keys that cannot serve: each is refused, and the text names the file and the cause."""

from __future__ import annotations

import asyncio
import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from redoubt.config.config import Config
from redoubt.runtime.tls.context import TlsError, server_context
from redoubt.runtime.tls.credentials import Credentials, check_ports, conflicting_directives
from redoubt.runtime.tls.pem import check_own_certificate, format_time, read_certificates
from tests.redoubt.authority import Authority


def expired() -> tuple[str, ...]:
    """Return the `openssl x509` options for an expired certificate. They differ from OpenSSL 3.4 on."""
    usage = subprocess.run(["openssl", "x509", "-help"], capture_output=True, text=True)
    if "-not_after" in usage.stdout + usage.stderr:
        return ("-not_before", "20200101000000Z", "-not_after", "20200102000000Z")
    return ("-days", "-1")


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    """Make the files that all tests of this module read."""
    authority = Authority(tmp_path_factory.mktemp("tls"))
    for name in ("server", "other"):
        authority.sign(name)
    authority.sign("old", expired())
    authority.run("ec", "-in", "server.key", "-aes256", "-passout", "pass:pä ss", "-out", "locked.key")
    authority.run("x509", "-in", "server.crt", "-outform", "der", "-out", "server.der")
    authority.sign("nameless", extensions="keyUsage=digitalSignature")
    Authority(authority.directory, "stranger").sign("strange")
    own, issuer = (Path(authority.path(name)).read_bytes() for name in ("server.crt", "ca.crt"))
    for name, data in {
        "mark.crt": b"\xef\xbb\xbf" + own,
        "crlf.crt": own.replace(b"\n", b"\r\n"),
        "crlf.key": Path(authority.path("server.key")).read_bytes().replace(b"\n", b"\r\n"),
        "chain.crt": own + issuer,
        "turned.crt": issuer + own,
        "cut.crt": own[:200] + own[-30:],
        "empty.crt": b"\n",
        "words.crt": b"see the other file",
    }.items():
        Path(authority.path(name)).write_bytes(data)
    (authority.directory / "none").mkdir()
    return authority


def refusal(made: Authority, *words: str) -> str:
    """Return why a server with these files besides the good ones cannot be; without the directory."""
    config = Config()
    pairs = [*made.directives(), *words]
    for name, value in zip(pairs[::2], pairs[1::2], strict=True):
        config.assign([(name.removeprefix("--"), [value.replace("@", f"{made.directory}/")])], is_start=True)
    try:
        _, warned = server_context(config, config.tls_auth_clients)
    except TlsError as error:
        warned = [str(error)]
    return " ".join(warned).replace(f"{made.directory}/", "")


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("tls-cert-file", "@old.crt", r": the certificate expired on 2\d{3}-\d\d-\d\d \d\d:\d\d UTC"),
        ("tls-cert-file", "@gone.crt", ": No such file or directory"),
        (
            "tls-cert-file",
            "@mark.crt",
            r" starts with a byte order mark \(BOM\). Save the file without a BOM",
        ),
        (
            "tls-cert-file",
            "@turned.crt",
            " has its certificate chain in the wrong order: 'server' must come before .* 'authority ca'",
        ),
        ("tls-cert-file", "@cut.crt", ": certificate 1 is corrupt"),
        ("tls-cert-file", "@empty.crt", " is empty"),
        ("tls-cert-file", "@words.crt", " contains no certificate in PEM format"),
        ("tls-cert-file", "@server.der", " is in DER format. Convert the file to PEM with openssl"),
        ("tls-cert-file", "@server.key", " contains a private key instead of a certificate"),
        ("tls-key-file", "@server.crt", " contains a certificate instead of a private key"),
        ("tls-key-file", "@other.key", " does not match the certificate in 'server.crt'"),
        ("tls-key-file", "@locked.key", " is encrypted. Set tls-key-file-pass to its passphrase"),
        ("tls-key-file", "@gone.key", ": No such file or directory"),
        ("tls-ca-cert-file", "@gone.crt", ": No such file or directory"),
        (
            "tls-ca-cert-dir",
            "@none",
            " contains no hashed certificate names. Run openssl rehash on the directory",
        ),
        ("tls-ca-cert-dir", "@gone", ": No such file or directory"),
        ("tls-dh-params-file", "@gone", ": No such file or directory"),
        ("tls-dh-params-file", "@server.crt", ": no start line"),
        ("tls-protocols", "TLSv1.4", r" is not a combination of 'TLSv1', 'TLSv1.1', 'TLSv1.2' and 'TLSv1.3'"),
        ("tls-ciphers", "rot13", " contains no supported cipher"),
        ("tls-ciphersuites", "rot13", " contains an unknown cipher suite"),
    ],
)
def test_an_unusable_tls_file_is_refused_with_its_name_and_the_cause(
    made: Authority, name: str, value: str, text: str
) -> None:
    found = refusal(made, name, value)
    assert re.fullmatch(f"{name} '{value.removeprefix('@')}'{text}", found), found


def test_a_certificate_that_peers_may_reject_causes_a_warning(made: Authority) -> None:
    own = ("tls-cert-file", "@nameless.crt", "tls-key-file", "@nameless.key")
    assert refusal(made, *own) == (
        "tls-cert-file 'nameless.crt': the certificate has no subjectAltName, so clients "
        "that verify hostnames will reject it"
    )
    own = ("tls-cert-file", "@strange.crt", "tls-key-file", "@strange.key")
    assert refusal(made, *own) == "", "clients may trust another authority"
    assert refusal(made, *own, "tls-replication", "yes") == (
        "tls-cert-file 'strange.crt' is signed by 'authority stranger', which is not in tls-ca-cert-file "
        "'ca.crt'. Servers that use this CA file will reject the certificate"
    )


def test_a_missing_tls_setting_is_named_in_the_error(made: Authority) -> None:
    assert refusal(made, "tls-cert-file", "") == "tls-cert-file is not set"
    assert refusal(made, "tls-key-file", "") == "tls-key-file is not set"
    assert refusal(made, "tls-ca-cert-file", "").startswith(
        "no CA is configured to verify peer certificates. Set tls"
    )
    wrong = refusal(made, "tls-key-file", "@locked.key", "tls-key-file-pass", "x")
    assert wrong == "tls-key-file 'locked.key' cannot be decrypted with the passphrase in tls-key-file-pass"


@pytest.mark.parametrize(
    "words",
    [
        [],
        ["tls-cert-file", "@crlf.crt", "tls-key-file", "@crlf.key"],
        ["tls-cert-file", "@chain.crt"],
        ["tls-key-file", "@locked.key", "tls-key-file-pass", "pä ss"],
        ["tls-ca-cert-file", "", "tls-auth-clients", "no"],
        ["tls-protocols", "TLSv1.2", "tls-ciphers", "HIGH"],
    ],
)
def test_file_formats_that_openssl_reads_are_accepted(made: Authority, words: list[str]) -> None:
    assert refusal(made, *words) == ""


def test_a_chain_is_parsed_with_issuers_and_validity_dates(made: Authority) -> None:
    found = read_certificates("tls-cert-file", made.path("chain.crt"))
    assert [found[0].issuer, found[1].issuer] == [found[1].subject, found[1].subject]
    assert format_time(found[0].begins) < format_time(found[0].ends)


def test_a_failed_reload_keeps_the_current_certificates(
    made: Authority, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    config = Config()
    config.tls_port, config.tls_ca_cert_file = 6379, made.path("ca.crt")
    config.tls_cert_file, config.tls_key_file = f"{tmp_path}/own.crt", f"{tmp_path}/own.key"
    for ending in ("crt", "key"):
        shutil.copy(made.path(f"server.{ending}"), tmp_path / f"own.{ending}")
    loop = asyncio.new_event_loop()
    credentials = Credentials(config, loop)
    credentials.begin()
    first = credentials.for_clients
    for ending in ("crt", "key"):
        shutil.copy(made.path(f"other.{ending}"), tmp_path / f"own.{ending}")
    credentials.reload()
    second = credentials.for_clients
    assert second is not None and second is not first
    (tmp_path / "own.key").unlink()
    credentials.reload()
    assert credentials.for_clients is second
    cause = f"tls-key-file '{tmp_path}/own.key': No such file or directory"
    assert caplog.messages[-1] == f"TLS reload failed, the current certificates stay in use: {cause}"
    loop.close()


def test_a_node_of_a_cluster_needs_a_port_that_it_can_name() -> None:
    config = Config()
    config.tls_cluster = "yes"
    with pytest.raises(TlsError, match="tls-cluster yes requires a tls-port to advertise to other nodes"):
        check_ports(config)
    config.port, config.tls_port, config.tls_cluster = 0, 6379, "no"
    with pytest.raises(TlsError, match="port 0 in cluster mode requires tls-cluster yes"):
        check_ports(config)
    config.tls_cluster, config.cluster_enabled = "yes", True
    check_ports(config)
    assert conflicting_directives(config) == [
        "replicas cannot connect to a node with port 0 while tls-replication is no. Set tls-replication yes"
    ]
    config.tls_replication = True
    assert conflicting_directives(config) == []


def test_configured_protocols_and_ciphersuites_apply(made: Authority) -> None:
    config = Config()
    words = [*made.directives(), "--tls-protocols", "TLSv1.3", "--tls-ciphersuites", "TLS_AES_128_GCM_SHA256"]
    for name, value in zip(words[::2], words[1::2], strict=True):
        config.assign([(name.removeprefix("--"), [value])], is_start=True)
    context, _ = server_context(config, "yes")
    assert context.minimum_version == context.maximum_version
    assert [one["name"] for one in context.get_ciphers() if one["protocol"] == "TLSv1.3"] == [
        "TLS_AES_128_GCM_SHA256"
    ]


def test_a_certificate_that_is_not_valid_yet_is_served_with_a_warning(made: Authority) -> None:
    own = made.path("server.crt")
    begins = read_certificates("tls-cert-file", own)[0].begins
    text = f"tls-cert-file '{own}': the certificate is not valid before {format_time(begins)}"
    assert check_own_certificate("tls-cert-file", own, time.time() - 86_400) == text
