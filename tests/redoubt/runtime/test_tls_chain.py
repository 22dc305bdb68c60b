"""The server builds its certificate chain once, and sends the chain that OpenSSL would build each time."""

from __future__ import annotations

import shutil
import ssl
from pathlib import Path

import pytest

from redoubt.config.config import Config
from redoubt.runtime.tls.context import server_context
from redoubt.runtime.tls.session import TlsBuffers, TlsSession
from tests.redoubt.authority import Authority


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    authority = Authority(tmp_path_factory.mktemp("chain"), "root")
    authority.sign("middle", extensions="basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign")
    authority.name = "middle"
    authority.sign("server")
    Authority(authority.directory, "stranger")
    return authority


def bundle(files: Authority, names: str) -> str:
    path = files.directory / f"{names}.pem"
    path.write_text("".join(Path(files.path(f"{name}.crt")).read_text() for name in names.split()))
    return str(path)


def context_of(files: Authority, own: str, ca_file: str = "", ca_directory: str = "") -> ssl.SSLContext:
    config = Config()
    config.tls_cert_file, config.tls_key_file = bundle(files, own), files.path("server.key")
    config.tls_ca_cert_file, config.tls_ca_cert_dir = ca_file, ca_directory
    return server_context(config, "no")[0]


def sent_chain(context: ssl.SSLContext) -> str:
    for_client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for_client.check_hostname, for_client.verify_mode = False, ssl.CERT_NONE
    client, server = TlsSession(for_client, TlsBuffers(), False), TlsSession(context, TlsBuffers(), True)
    for _ in range(3):
        client.receive(server.take_records())
        server.receive(client.take_records())
    chain = client.tls._sslobj.get_unverified_chain()
    return " ".join(one.get_info()["subject"][0][0][1].removeprefix("authority ") for one in chain)


@pytest.mark.parametrize(
    ("own", "trusted", "sent"),
    [
        ("server", "root middle", "server middle root"),
        ("server", "middle", "server middle"),
        ("server", "stranger", "server"),
        ("server", "", "server"),
        ("server middle", "root", "server middle"),
        ("server middle", "stranger", "server middle"),
        ("server middle stranger", "root middle", "server middle stranger"),
    ],
)
def test_only_a_lone_certificate_is_completed(files: Authority, own: str, trusted: str, sent: str) -> None:
    assert sent_chain(context_of(files, own, trusted and bundle(files, trusted))) == sent


def test_a_handshake_does_not_search_for_issuers(files: Authority, tmp_path: Path) -> None:
    shutil.copy(files.path("middle.crt"), tmp_path)
    files.run("rehash", str(tmp_path))
    context = context_of(files, "server", ca_directory=str(tmp_path))
    (tmp_path / "middle.crt").unlink()
    assert sent_chain(context) == "server middle"
