"""The TLS client context for connections to members.

A member must present a certificate from the cluster's CA for its Pod's DNS name. The operator connects by IP
address, so it passes that name separately. The operator presents the members' own certificate, because
`clientAuthentication: Required` also applies to the operator.

Python loads certificates only from files, so the key is written to an anonymous file in memory.
"""

import base64
import os
import ssl
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from typing import IO, Any

from redoubt_operator.model.certificate import CA_BUNDLE, CERTIFICATE, KEY, data_of


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """The TLS settings for connecting to one member."""

    context: ssl.SSLContext
    host: str  # The DNS name that the member's certificate must cover.


def client_context(secret: Mapping[str, Any]) -> ssl.SSLContext:
    """Build a context from the Secret that members mount. Raises ValueError or OSError if it is invalid."""
    return member_context(secret, ssl.Purpose.SERVER_AUTH)


def member_context(secret: Mapping[str, Any], peer: ssl.Purpose) -> ssl.SSLContext:
    """Build the context for either end of a connection between members."""
    data = {key: base64.b64decode(value) for key, value in data_of(secret).items()}
    if not {CERTIFICATE, KEY, CA_BUNDLE} <= data.keys():
        raise ValueError(f"Secret {secret['metadata']['name']} lacks {CERTIFICATE}, {KEY} or {CA_BUNDLE}")
    context = ssl.create_default_context(peer, cadata=data[CA_BUNDLE].decode("ascii"))
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # ca.crt may hold only an intermediate CA.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Accept the same CAs as the members, on every Python.
    with _file_in_memory() as file:
        file.write(data[CERTIFICATE] + b"\n" + data[KEY])
        file.flush()
        # Without a password, OpenSSL would ask the terminal for that of an encrypted key.
        context.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password=b"")
    return context


def _file_in_memory() -> IO[bytes]:
    if hasattr(os, "memfd_create"):
        return open(os.memfd_create("certificate"), "wb")
    return tempfile.TemporaryFile(dir="/dev/shm")  # conda's Python is built without memfd_create.
