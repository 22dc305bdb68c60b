"""Builds OpenSSL contexts from the `tls-*` directives.

Server contexts handle incoming connections, and the client context handles outgoing connections. Errors name
the directive and the file, because OpenSSL's errors name neither. As in Redis, the host name in a peer's
certificate is not checked: nodes are known by address, and any certificate that the CA signed is trusted.

Sources: the TLS page of the Redis documentation, and redis.conf 7.
"""

from __future__ import annotations

import os
import re
import ssl
import time
import warnings
from typing import TYPE_CHECKING, Final

from redoubt.cluster.model.ports import dials_tls
from redoubt.runtime.tls import openssl
from redoubt.runtime.tls.pem import (
    CERTIFICATE,
    KEY,
    UnusableFile,
    certificate_warnings,
    check_own_certificate,
    read_pem,
)

if TYPE_CHECKING:
    from redoubt.config.config import Config

VERIFICATION: Final = {"yes": ssl.CERT_REQUIRED, "optional": ssl.CERT_OPTIONAL, "no": ssl.CERT_NONE}
# By Redis's name: the protocol version, and the option that excludes it from a range of versions.
PROTOCOLS: Final = {
    "tlsv1": (ssl.TLSVersion.TLSv1, ssl.OP_NO_TLSv1),
    "tlsv1.1": (ssl.TLSVersion.TLSv1_1, ssl.OP_NO_TLSv1_1),
    "tlsv1.2": (ssl.TLSVersion.TLSv1_2, ssl.OP_NO_TLSv1_2),
    "tlsv1.3": (ssl.TLSVersion.TLSv1_3, ssl.OP_NO_TLSv1_3),
}
DEFAULT_PROTOCOLS: Final = "TLSv1.2 TLSv1.3"
# OpenSSL's default is two. A ticket can resume any number of connections, and each ticket copies the session.
SESSION_TICKETS: Final = 1
# OpenSSL finds a CA in a directory by this file name: the hash of its subject, and a number.
_HASHED: Final = re.compile(r"[0-9a-f]{8}\.\d+")


class TlsError(Exception):
    """The TLS configuration is unusable. The text names the directive, the file and the cause."""


class Password:
    """Supplies a key's passphrase to OpenSSL, and records whether OpenSSL asked for it."""

    def __init__(self, password: str) -> None:
        self.password = password
        self.is_asked = False

    def provide(self) -> str:
        """Return the passphrase. Without this callback, OpenSSL would prompt on the terminal."""
        self.is_asked = True
        return self.password


def server_context(config: Config, verification: str) -> tuple[ssl.SSLContext, list[str]]:
    """Return a context for incoming connections, and warnings. Raise TlsError on failure.

    `verification` takes the values of `tls-auth-clients`.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    found = _load_own(context, own_identity(config))
    _load_cas(context, config, verification != "no")
    # Other servers see the same certificate, unless a client certificate is configured.
    is_for_servers = config.tls_replication or config.tls_cluster != "no"
    is_checked = is_for_servers and not config.tls_client_cert_file and not config.tls_ca_cert_dir
    found += certificate_warnings(config.tls_cert_file, config.tls_ca_cert_file if is_checked else "")
    context.verify_mode = VERIFICATION[verification]
    _choose_protocols(context, config.tls_protocols)
    _choose_ciphers(context, config)
    if config.tls_prefer_server_ciphers:
        context.options |= ssl.OP_CIPHER_SERVER_PREFERENCE
    else:
        context.options &= ~ssl.OP_CIPHER_SERVER_PREFERENCE
    if config.tls_dh_params_file:
        try:
            context.load_dh_params(config.tls_dh_params_file)
        except OSError as error:
            raise TlsError(
                f"tls-dh-params-file '{config.tls_dh_params_file}': {error_reason(error)}"
            ) from None
    context.num_tickets = SESSION_TICKETS
    try:
        if config.tls_session_caching:
            openssl.set_session_cache(
                context, config.tls_session_cache_size, config.tls_session_cache_timeout
            )
        else:
            openssl.forget_sessions(context)
        openssl.build_chain(context)
    except (AttributeError, OSError) as missing:
        found.append(f"the tls-session-* directives have no effect with this OpenSSL build: {missing}")
    return context, found


def client_context(config: Config) -> tuple[ssl.SSLContext, list[str]]:
    """Return a context for outgoing connections, and warnings. Raise TlsError on failure."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    found = _load_own(context, _client_identity(config))
    _load_cas(context, config, config.tls_replication or dials_tls(config))
    _choose_protocols(context, config.tls_protocols)
    _choose_ciphers(context, config)
    return context, found


def site_context(config: Config) -> ssl.SSLContext:
    """Return a context for connections to other sites. Raise TlsError on failure.

    The server presents its certificate if it has one, in case the other site requires one.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    if config.tls_cert_file or config.tls_client_cert_file:
        _load_own(context, _client_identity(config))
    if config.tls_partial_chain:
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        if config.site_ca_cert:
            context.load_verify_locations(cadata=config.site_ca_cert)
    except OSError, TypeError, ValueError:  # TypeError: the text is not ASCII.
        raise TlsError("site-ca-cert contains no PEM certificate") from None
    try:
        if config.site_ca_cert_file:
            read_pem("site-ca-cert-file", config.site_ca_cert_file, CERTIFICATE)
            context.load_verify_locations(config.site_ca_cert_file)
    except UnusableFile as unusable:
        raise TlsError(str(unusable)) from None
    except OSError as error:
        raise TlsError(f"site-ca-cert-file '{config.site_ca_cert_file}': {error_reason(error)}") from None
    _choose_protocols(context, config.tls_protocols)
    _choose_ciphers(context, config)
    return context


def _client_identity(config: Config) -> Identity:
    if not config.tls_client_cert_file and not config.tls_client_key_file:
        return own_identity(config)
    password = config.tls_client_key_file_pass
    return Identity("tls-client", config.tls_client_cert_file, config.tls_client_key_file, password)


class Identity:
    """A certificate, its private key and the key's passphrase.

    `kind` is the prefix of the directive names before `cert-file`, `key-file` and `key-file-pass`.
    """

    def __init__(self, kind: str, certificate_path: str, key_path: str, password: str) -> None:
        self.kind = kind
        self.certificate_path = certificate_path
        self.key_path = key_path
        self.password = password


def own_identity(config: Config) -> Identity:
    """Return the server identity, which outgoing connections also use unless a client identity is set."""
    return Identity("tls", config.tls_cert_file, config.tls_key_file, config.tls_key_file_pass)


def _load_own(context: ssl.SSLContext, own: Identity) -> list[str]:
    """Load a certificate and its key, and return warnings. Raise TlsError on failure."""
    certificate, key = f"{own.kind}-cert-file", f"{own.kind}-key-file"
    for directive, path in ((certificate, own.certificate_path), (key, own.key_path)):
        if not path:
            raise TlsError(f"{directive} is not set")
    try:
        found = check_own_certificate(certificate, own.certificate_path, time.time())
        read_pem(key, own.key_path, KEY)
    except UnusableFile as unusable:
        raise TlsError(str(unusable)) from None
    password = Password(own.password)
    try:
        context.load_cert_chain(own.certificate_path, own.key_path, password.provide)
    except (OSError, ValueError) as error:
        place = f"{key} '{own.key_path}'"
        reason = error_reason(error)
        if "mismatch" in reason:
            raise TlsError(f"{place} does not match the certificate in '{own.certificate_path}'") from None
        if password.is_asked and not own.password:
            raise TlsError(f"{place} is encrypted. Set {key}-pass to its passphrase") from None
        if password.is_asked:
            raise TlsError(f"{place} cannot be decrypted with the passphrase in {key}-pass") from None
        raise TlsError(
            f"cannot load {place} or the certificate in '{own.certificate_path}': {reason}"
        ) from None
    return [found] if found else []


def _load_cas(context: ssl.SSLContext, config: Config, is_needed: bool) -> None:
    """Load the trusted CA certificates."""
    path, directory = config.tls_ca_cert_file, config.tls_ca_cert_dir
    if not path and not directory:
        if is_needed:
            raise TlsError(
                "no CA is configured to verify peer certificates. Set tls-ca-cert-file or tls-ca-cert-dir, "
                "or disable client certificates with tls-auth-clients no"
            )
        return
    try:
        if path:
            read_pem("tls-ca-cert-file", path, CERTIFICATE)
        if directory and not any(_HASHED.fullmatch(name) for name in os.listdir(directory)):
            raise TlsError(
                f"tls-ca-cert-dir '{directory}' contains no hashed certificate names. Run openssl rehash on "
                "the directory"
            )
        context.load_verify_locations(path or None, directory or None)
        if config.tls_partial_chain:
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    except UnusableFile as unusable:
        raise TlsError(str(unusable)) from None
    except ssl.SSLError as refused:
        raise TlsError(f"tls-ca-cert-file '{path}': {error_reason(refused)}") from None
    except OSError as error:
        raise TlsError(f"tls-ca-cert-dir '{directory}': {error_reason(error)}") from None


def _choose_protocols(context: ssl.SSLContext, words: str) -> None:
    """Allow only the TLS versions in `tls-protocols`."""
    names = (words or DEFAULT_PROTOCOLS).lower().split()
    if not names or any(name not in PROTOCOLS for name in names):
        raise TlsError(
            f"tls-protocols '{words}' is not a combination of 'TLSv1', 'TLSv1.1', 'TLSv1.2' and 'TLSv1.3'"
        )
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # the user has asked for the old version
        for name, (_, leaving_out) in PROTOCOLS.items():
            if name in names:
                context.options &= ~leaving_out
            else:
                context.options |= leaving_out
        chosen = [version for name, (version, _) in PROTOCOLS.items() if name in names]
        context.minimum_version, context.maximum_version = chosen[0], chosen[-1]


def _choose_ciphers(context: ssl.SSLContext, config: Config) -> None:
    """Apply `tls-ciphers` and `tls-ciphersuites`, if set."""
    if config.tls_ciphers:
        try:
            context.set_ciphers(config.tls_ciphers)
        except ssl.SSLError:
            raise TlsError(f"tls-ciphers '{config.tls_ciphers}' contains no supported cipher") from None
    if config.tls_ciphersuites:
        try:
            is_known = openssl.set_cipher_suites(context, config.tls_ciphersuites)
        except (AttributeError, OSError) as error:
            raise TlsError(f"tls-ciphersuites is not supported with this OpenSSL build: {error}") from None
        if not is_known:
            raise TlsError(f"tls-ciphersuites '{config.tls_ciphersuites}' contains an unknown cipher suite")


def error_reason(error: Exception) -> str:
    """Return the reason for an OpenSSL or system error as readable text."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate verify failed: {error.verify_message}"
    # Despite its type, `reason` is None for some errors. A compiled attribute access would then raise.
    reason: object = getattr(error, "reason", None)
    if isinstance(reason, str):
        return reason.replace("_", " ").lower()
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return str(error)
