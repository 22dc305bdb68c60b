"""The command-line options for logging in to servers.

A command with a source and a target has the options twice, once with a prefix. Passwords come from files or
from the environment, never from arguments.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Mapping

from redoubt.runtime.system.password_files import whitespace_warning
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.secret_files import check_library_file, read_secret

PASSWORD: str = "REDISCLI_AUTH"


def add_login(
    parser: argparse.ArgumentParser, prefix: str = "", side: str = "", variable: str = f"${PASSWORD}"
) -> None:
    """Add the login options. The prefix `from-` gives the source's options."""
    add = parser.add_argument_group(f"{side} connection options".lstrip()).add_argument
    add(
        f"--{prefix}user",
        metavar="USER",
        default="",
        help="ACL user to authenticate as. A comma-separated list is tried in order (default: default)",
    )
    add(
        f"--{prefix}password-file",
        default="",
        metavar="FILE",
        help=f"file that contains the password (default: {variable})",
    )
    add(f"--{prefix}tls", action="store_true", help="connect with TLS")
    add(f"--{prefix}cacert", default="", metavar="FILE", help="CA certificates that verify the servers (PEM)")
    add(f"--{prefix}cert", default="", metavar="FILE", help="client certificate for mTLS (PEM)")
    add(f"--{prefix}cert-key", default="", metavar="FILE", help="private key of the client certificate (PEM)")


def login_of(
    args: argparse.Namespace, environment: Mapping[str, str], prefix: str = "", variable: str = PASSWORD
) -> ConnectionOptions:
    """Read the login options. The prefix `from_` selects the source's. Raises TransferError."""

    def word(name: str) -> str:
        found: str = getattr(args, prefix + name)
        return found

    password = environment.get(variable, "")
    if word("password_file"):
        password = read_password(word("password_file"))
        if warning := whitespace_warning(word("password_file"), password):
            sys.stderr.write(f"Warning: {warning}\n")
    for name, kind in (("cacert", "CA file"), ("cert", "certificate file"), ("cert_key", "private key file")):
        if word(name):
            check_library_file(word(name), kind, allows_bom=True)
    return ConnectionOptions(
        password=password,
        password_file=word("password_file"),
        user=word("user"),
        protocol=2,
        tls=bool(word("tls") or word("cacert") or word("cert")),
        ca_file=word("cacert"),
        certificate=word("cert"),
        private_key=word("cert_key"),
    )


def read_password(file: str) -> str:
    """Return the current password in a file. Raises TransferError, also if the file is empty."""
    return read_secret(file, "password file")
