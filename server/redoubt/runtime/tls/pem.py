"""Checks PEM files before OpenSSL loads them, so that errors name the file and the cause.

OpenSSL reports only `no start line` or `key values mismatch`, and accepts an expired certificate. This module
checks that a file is readable and has the expected content, that the server's certificate is currently valid,
and that the chain is in order. It parses only names and dates. OpenSSL verifies the signatures.

Sources: RFC 7468 (PEM), RFC 5280 (certificates), X.690 (DER).
"""

from __future__ import annotations

import binascii
import codecs
import os
import re
import time
from typing import Final

CERTIFICATE: Final = "certificate"
KEY: Final = "private key"

_CERTIFICATES: Final = re.compile(
    rb"^-----BEGIN (X509 |TRUSTED |)CERTIFICATE-----(.*?)^-----END \1CERTIFICATE-----",
    re.MULTILINE | re.DOTALL,
)
_KEYS: Final = re.compile(rb"^-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----", re.MULTILINE)
# The DER-encoded OID of commonName (2.5.4.3).
_COMMON_NAME: Final = b"\x06\x03\x55\x04\x03"
# The DER-encoded OID of subjectAltName (2.5.29.17).
_ALTERNATIVE_NAMES: Final = b"\x06\x03\x55\x1d\x11"
_SEQUENCE: Final = 0x30
_VERSION: Final = 0xA0
_TIME_OF_TWO_DIGITS: Final = 0x17


class UnusableFile(Exception):
    """A PEM file cannot be used. The text names the file and the cause."""


class Certificate:
    """The names and the validity period of a certificate.

    `subject` and `issuer` are DER. `begins` and `ends` are YYYYMMDDhhmmss in UTC. `has_hosts` is true if
    there is a subjectAltName.
    """

    def __init__(self, subject: bytes, issuer: bytes, begins: str, ends: str, has_hosts: bool) -> None:
        self.subject = subject
        self.issuer = issuer
        self.begins = begins
        self.ends = ends
        self.has_hosts = has_hosts


def read_pem(directive: str, path: str, kind: str) -> bytes:
    """Read a file that must contain a CERTIFICATE or a KEY. Raise UnusableFile otherwise."""
    place = f"{directive} '{path}'"
    try:
        with open(path, "rb") as file:
            data = file.read()
    except OSError as error:
        raise UnusableFile(f"{place}: {os.strerror(error.errno or 0)}") from None
    if data.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise UnusableFile(f"{place} starts with a byte order mark (BOM). Save the file without a BOM")
    has_certificate, has_key = _CERTIFICATES.search(data) is not None, _KEYS.search(data) is not None
    if has_certificate if kind == CERTIFICATE else has_key:
        return data
    if not data.strip():
        raise UnusableFile(f"{place} is empty")
    if has_certificate or has_key:
        other = CERTIFICATE if has_certificate else KEY
        raise UnusableFile(f"{place} contains a {other} instead of a {kind}")
    if data[0] == _SEQUENCE:
        raise UnusableFile(f"{place} is in DER format. Convert the file to PEM with openssl")
    raise UnusableFile(f"{place} contains no {kind} in PEM format")


def check_own_certificate(directive: str, path: str, now_s: float) -> str:
    """Check the chain order and the expiry of this server's certificate. Raise UnusableFile on failure.

    A certificate that is not valid yet only returns a warning, because time solves that problem.
    """
    chain = read_certificates(directive, path)
    own = chain[0]
    for at, certificate in enumerate(chain):
        earlier = [one.subject for one in chain[:at]]
        if certificate.issuer != certificate.subject and certificate.issuer in earlier:
            raise UnusableFile(
                f"{directive} '{path}' has its certificate chain in the wrong order: "
                f"'{common_name(certificate.subject)}' must come before its issuer "
                f"'{common_name(certificate.issuer)}'"
            )
    now = time.strftime("%Y%m%d%H%M%S", time.gmtime(now_s))
    if own.ends < now:
        raise UnusableFile(f"{directive} '{path}': the certificate expired on {format_time(own.ends)}")
    if own.begins > now:
        return f"{directive} '{path}': the certificate is not valid before {format_time(own.begins)}"
    return ""


def certificate_warnings(path: str, ca_path: str) -> list[str]:
    """Return reasons why peers may reject the certificate in `tls-cert-file`.

    `ca_path` is `tls-ca-cert-file` if other servers verify the certificate against it, and otherwise empty.
    """
    place = f"tls-cert-file '{path}'"
    found = []
    try:
        chain = read_certificates("tls-cert-file", path)
        if not chain[0].has_hosts:
            found.append(
                f"{place}: the certificate has no subjectAltName, so clients that verify hostnames will "
                "reject it"
            )
        if ca_path:
            trusted = [one.subject for one in read_certificates("tls-ca-cert-file", ca_path)]
            signers = [one.issuer for one in chain]
            if not any(signer in trusted for signer in signers):
                found.append(
                    f"{place} is signed by '{common_name(signers[-1])}', which is not in tls-ca-cert-file "
                    f"'{ca_path}'. Servers that use this CA file will reject the certificate"
                )
    except UnusableFile:
        pass  # OpenSSL has accepted both files, and supports more formats than this module
    return found


def read_certificates(directive: str, path: str) -> list[Certificate]:
    """Parse all certificates in a file. Raise UnusableFile if there is none or one is corrupt."""
    found = []
    for match in _CERTIFICATES.finditer(read_pem(directive, path, CERTIFICATE)):
        try:
            found.append(decoded(binascii.a2b_base64(match[2])))
        except ValueError, IndexError:
            raise UnusableFile(f"{directive} '{path}': certificate {len(found) + 1} is corrupt") from None
    return found


def fingerprint(path: str) -> str:
    """Return the SHA-256 fingerprint of the first certificate in a file, or "" if it is unreadable."""
    import hashlib  # Only a server with a certificate needs the module in memory.

    try:
        found = _CERTIFICATES.search(read_pem("tls-cert-file", path, CERTIFICATE))
        return "" if found is None else hashlib.sha256(binascii.a2b_base64(found[2])).hexdigest()
    except UnusableFile, ValueError:
        return ""


def decoded(der: bytes) -> Certificate:
    """Parse the names and dates of a DER certificate. Raise ValueError or IndexError if it is malformed."""
    _, at, _ = _element(der, 0)
    _, at, _ = _element(der, at)  # tbsCertificate
    tag, _, end = _element(der, at)
    if tag == _VERSION:
        _, _, end = _element(der, end)
    _, _, issuer_at = _element(der, end)  # the signature algorithm, after the serial number
    _, _, validity_at = _element(der, issuer_at)
    _, begins_at, subject_at = _element(der, validity_at)
    _, _, ends_at = _element(der, begins_at)
    _, _, subject_end = _element(der, subject_at)
    return Certificate(
        der[subject_at:subject_end],
        der[issuer_at:validity_at],
        _parse_time(der, begins_at),
        _parse_time(der, ends_at),
        _ALTERNATIVE_NAMES in der[subject_end:],
    )


def _element(der: bytes, at: int) -> tuple[int, int, int]:
    """Return the tag of the DER element at `at`, and the start and end of its content."""
    size = der[at + 1]
    start = at + 2
    if size & 0x80:
        length = size & 0x7F
        size = int.from_bytes(der[start : start + length], "big")
        start += length
    if start + size > len(der):
        raise ValueError("cut off")
    return der[at], start, start + size


def _parse_time(der: bytes, at: int) -> str:
    tag, start, end = _element(der, at)
    digits = der[start:end].decode("ascii").removesuffix("Z")
    if tag == _TIME_OF_TWO_DIGITS:
        digits = ("19" if digits[:2] >= "50" else "20") + digits
    if len(digits) != len("YYYYMMDDhhmmss") or not digits.isdigit():
        raise ValueError("no time")
    return digits


def common_name(name: bytes) -> str:
    """Return the last common name in a subject or issuer, or an empty string."""
    at = name.rfind(_COMMON_NAME)
    if at < 0:
        return ""
    _, start, end = _element(name, at + len(_COMMON_NAME))
    return name[start:end].decode("utf-8", "replace")


def format_time(moment: str) -> str:
    """Format a YYYYMMDDhhmmss time for a message."""
    year, month, day, hour, minute = moment[:4], moment[4:6], moment[6:8], moment[8:10], moment[10:12]
    return f"{year}-{month}-{day} {hour}:{minute} UTC"
