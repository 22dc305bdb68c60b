"""An authority that signs certificates for tests, by the openssl command, and clients that trust it.

Keys are elliptic curves, which take some 20 ms each.
"""

from __future__ import annotations

import ssl
import subprocess
from pathlib import Path
from typing import Any

from testbed.processes import Connection

CURVE = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")
VALID = ("-days", "2")


class Authority:
    """The authority `ca`, and whatever it has signed: NAME.crt and NAME.key in its directory."""

    def __init__(self, directory: Path, name: str = "ca") -> None:
        self.directory = directory
        self.name = name
        self.run("req", "-x509", *CURVE, "-nodes", "-keyout", f"{name}.key", "-out", f"{name}.crt",
                 "-subj", f"/CN=authority {name}", "-addext", "keyUsage=keyCertSign", *VALID)  # fmt: skip

    def run(self, *words: str) -> None:
        """Run openssl in the directory."""
        done = subprocess.run(["openssl", *words], cwd=self.directory, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr

    def sign(
        self, name: str, valid: tuple[str, ...] = VALID, extensions: str = "subjectAltName=DNS:localhost"
    ) -> None:
        """Make a key and its certificate; valid: words of `openssl x509` for its days."""
        self.run("req", "-new", *CURVE, "-nodes", "-keyout", f"{name}.key", "-out", f"{name}.csr",
                 "-subj", f"/CN={name}")  # fmt: skip
        (self.directory / f"{name}.ext").write_text(extensions + "\n")
        self.run("x509", "-req", "-in", f"{name}.csr", "-CA", f"{self.name}.crt", "-CAkey",
                 f"{self.name}.key", "-CAcreateserial", "-extfile", f"{name}.ext", *valid,
                 "-out", f"{name}.crt")  # fmt: skip

    def path(self, name: str) -> str:
        """Return the path of one of the files."""
        return str(self.directory / name)

    def directives(self, name: str = "server") -> list[str]:
        """Return the words that make a server show this certificate and trust the authority."""
        return [
            "--tls-cert-file",
            self.path(f"{name}.crt"),
            "--tls-key-file",
            self.path(f"{name}.key"),
            "--tls-ca-cert-file",
            self.path(f"{self.name}.crt"),
        ]

    def cli_words(self, name: str = "client") -> list[str]:
        """Return the words that make redis-cli show this certificate and trust the authority."""
        files = ("--cacert", f"{self.name}.crt", "--cert", f"{name}.crt", "--key", f"{name}.key")
        return ["--tls", *(word if word.startswith("--") else self.path(word) for word in files)]

    def redis_py_options(self, name: str = "client") -> dict[str, Any]:
        """Return what makes a client of redis-py do the same."""
        return {
            "ssl": True,
            "ssl_ca_certs": self.path(f"{self.name}.crt"),
            "ssl_certfile": self.path(f"{name}.crt"),
            "ssl_keyfile": self.path(f"{name}.key"),
        }

    def client_context(self, name: str = "") -> ssl.SSLContext:
        """Return how a client connects that trusts the authority and shows a certificate, if one is named."""
        context = ssl.create_default_context(cafile=self.path(f"{self.name}.crt"))
        if name:
            context.load_cert_chain(self.path(f"{name}.crt"), self.path(f"{name}.key"))
        return context

    def connect(self, port: int, name: str = "client") -> EncryptedConnection:
        """Connect to a server of this machine, showing a certificate unless the name is empty."""
        return EncryptedConnection(port, self.client_context(name))


class EncryptedConnection(Connection):
    """A blocking client that speaks TLS."""

    def __init__(self, port: int, context: ssl.SSLContext, session: ssl.SSLSession | None = None) -> None:
        """session: that of an earlier connection with the same context, to shake hands in short."""
        super().__init__(port)
        self.context = context
        self.tls = context.wrap_socket(self.socket, server_hostname="localhost", session=session)
        self.socket = self.tls

    def server_name(self) -> str:
        """Return the common name in the server's certificate."""
        found = self.tls.getpeercert() or {}
        return dict(pair for part in found["subject"] for pair in part)["commonName"]
