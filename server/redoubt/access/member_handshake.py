"""The challenge and response with which two members prove that they share a key.

    dialer:    <dialer's nonce>
    listener:  <listener's nonce> <one proof for each key>
    dialer:    <proof>                  only on the cluster bus, because a client port asks for AUTH

A proof is HMAC-SHA256 (RFC 2104) over the sender's role, the kind of port, the listener's IP and both nonces.
The nonces prevent replay, and the role prevents reflection. The IP prevents a Pod that has inherited a
member's address from relaying the handshake to another member.

The handshake authenticates a connection. Only TLS protects the bytes that follow.
"""

from __future__ import annotations

import hmac
from random import Random
from typing import Final

from redoubt.access.member_trust import MemberTrust

BUS_PORT: Final = b"bus"
CLIENT_PORT: Final = b"client"
# Takes the place of the first packet's signature, so Redis and older releases close the link.
BUS_GREETING: Final = b"RDau "
NONCE_LENGTH: Final = 64
# Enough for a nonce and KEYS_MAX proofs, and for the reply to REDOUBT RESERVE.
HANDSHAKE_BYTES_MAX: Final = 1024


class Handshake:
    """One side of one handshake."""

    def __init__(self, trust: MemberTrust, random: Random, port_kind: bytes, listener_ip: str) -> None:
        self._keys = [key.encode() for key in trust.keys.values()]
        self._place = port_kind + b" " + listener_ip.encode()
        # The node's generator is predictable from its output, so the keys hide that output.
        self.nonce = _sign(b"".join(self._keys), b"nonce " + random.randbytes(32))
        self._nonces = b""

    def answer(self, dialer_nonce: bytes) -> bytes:
        """Return the listener's message."""
        self._nonces = dialer_nonce + b" " + self.nonce
        return b" ".join([self.nonce, *[self._proof(key, b"listener") for key in self._keys]])

    def confirm(self, answer: bytes) -> bytes:
        """Return the dialer's proof, or b"" if the listener has not proved a shared key."""
        words = answer.split(b" ")
        self._nonces = self.nonce + b" " + words[0]
        for key in self._keys:
            expected = self._proof(key, b"listener")
            if any(hmac.compare_digest(expected, proof) for proof in words[1:]):
                return self._proof(key, b"dialer")
        return b""

    def accepts(self, proof: bytes) -> bool:
        """Return whether the dialer has proved a shared key."""
        return any(hmac.compare_digest(self._proof(key, b"dialer"), proof) for key in self._keys)

    def _proof(self, key: bytes, role: bytes) -> bytes:
        return _sign(key, b" ".join([role, self._place, self._nonces]))


def _sign(key: bytes, text: bytes) -> bytes:
    return hmac.digest(key, text, "sha256").hex().encode()
