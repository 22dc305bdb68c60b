"""Encrypts and decrypts the records of an established TLS session by calling OpenSSL directly.

Python's `ssl` needs about ten calls for a request and its reply, and copies each byte through a memory
buffer. The kernel instead lets OpenSSL read the received bytes and write into the bytes to send. Unlike
OpenSSL on the socket, that takes one system call for any number of records.

This twin takes over no session. `redoubt.runtime.tls.session` then continues with `ssl`.
"""

from __future__ import annotations

import ssl


class Records:
    """The record layer of one session. The methods append OpenSSL's own records to `protocol_out`."""

    # The peer has sent close_notify.
    is_peer_closed = False

    def decrypt(self, ciphertext: bytes) -> bytes:
        """Return all available plaintext, or raise SSLError."""
        raise AssertionError

    def encrypt(self, plaintext: bytes) -> bytes:
        """Return the records for this plaintext, or raise SSLError."""
        raise AssertionError

    def shut_down(self) -> None:
        """Send close_notify, without waiting for the peer's response."""
        raise AssertionError


def take_over(tls: ssl.SSLObject, protocol_out: list[bytes]) -> Records | None:
    """Detach a session from its empty memory buffers. Return None if this Python hides its OpenSSL."""
    return None
