"""Real servers, the operator and the plugin's commands trust a ca.crt that holds only an intermediate CA."""

import os
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from redoubt_operator.certificates.signing import sign_member_certificate
from redoubt_operator.kubectl.passthrough import CLIENT, CUTOVER
from redoubt_operator.servers.tls import client_context
from testbed.ports import free_port
from testbed.processes import PROCESS_TIMEOUT_S, server_process
from tests.redoubt_operator.certificate_secrets import secret
from tests.redoubt_operator.certificates.test_certificates import authority, decoded

pytestmark = pytest.mark.process

ROOT = authority("root")
OURS, SIBLING = authority("ours", ROOT), authority("sibling", ROOT)


def issued_by(signer):
    key = signer[1].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    own, own_key = sign_member_certificate(signer[0], key, "demo", ["demo"], time.time())
    chain = own + signer[0].public_bytes(Encoding.PEM)
    return secret("web", tls_crt=chain, tls_key=own_key, ca_crt=OURS[0].public_bytes(Encoding.PEM))


@pytest.fixture(scope="module")
def mounted(tmp_path_factory):
    folder, issued = tmp_path_factory.mktemp("mounted"), issued_by(OURS)
    for name in issued["data"]:
        (folder / name).write_bytes(decoded(issued, name))
    (folder / "password").write_text("sesame")
    return folder


def tls_options(folder):
    files = {"cert": "tls.crt", "key": "tls.key", "ca-cert": "ca.crt"}
    return [word for kind, name in files.items() for word in (f"--tls-{kind}-file", str(folder / name))]


@pytest.fixture(scope="module")
def port(mounted):
    """The TLS port of a master that requires a password and a client certificate."""
    port = free_port()
    with server_process(
        "--tls-port", str(port), "--tls-auth-clients", "yes", *tls_options(mounted)
    ) as server:
        server.connect().ask("CONFIG", "SET", "requirepass", "sesame", "repl-diskless-sync-delay", "0")
        yield port


def authenticate(port, issued):
    with (
        socket.create_connection(("127.0.0.1", port), PROCESS_TIMEOUT_S) as plain,
        client_context(issued).wrap_socket(plain, server_hostname="demo") as connection,
    ):
        try:
            connection.sendall(b"AUTH sesame\r\n")
            return connection.recv(100)
        except OSError:
            return b""


def in_pod(script, mounted, port, *words):
    for path in ("/etc/redoubt-tls", "/etc/redoubt-auth"):
        script = script.replace(path, str(mounted))
    variables = {"POD_IP": "127.0.0.1", "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    command = ["sh", "-c", script.replace(":6379", f":{port}"), "sh", *words]
    done = subprocess.run(
        command, env=os.environ | variables, capture_output=True, text=True, timeout=PROCESS_TIMEOUT_S
    )
    return done.stdout + done.stderr


def test_the_intermediate_ca_is_trusted_and_its_sibling_is_not(port):
    assert authenticate(port, issued_by(OURS)) == b"+OK\r\n"
    assert authenticate(port, issued_by(SIBLING)) == b""


def test_the_client_and_replication_work_with_an_intermediate_ca(mounted, port):
    assert in_pod(CLIENT, mounted, port, "-p", str(port), "SET", "key", "value") == "OK\n"
    follows = ("--replicaof", "127.0.0.1", str(port), "--tls-replication", "yes", "--masterauth", "sesame")
    with server_process(*follows, *tls_options(mounted)) as replica:
        client, until_s = replica.connect(), time.monotonic() + PROCESS_TIMEOUT_S
        while b"master_link_status:up" not in client.ask("INFO", "replication"):
            assert time.monotonic() < until_s
            time.sleep(0.05)
        assert client.ask("GET", "key") == b"value"


def test_cutover_passes_mtls_and_finds_no_migration(mounted, port):
    assert in_pod(CUTOVER, mounted, port).startswith("NotRunning: ")
