"""A TLS session that takes and returns bytes.

OpenSSL never sees a socket, so the owner reads and writes the connection as if it were plaintext. The
handshake uses two memory buffers. `redoubt.runtime.tls.records` takes over afterwards, if it can.
Source: SSL_read(3).
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import Final

from redoubt.resp.bulks import take_joined
from redoubt.runtime.tls.records import Records, take_over

# The record type of a handshake (RFC 8446, 5.1). No command, bus message or HTTP request starts with it.
HANDSHAKE_BYTE: Final = b"\x16"
# OpenSSL returns at most one record of 16 KiB per read. Allocating that much costs more than decrypting a
# short record, so the buffer is sized to the pending ciphertext, which is longer than its plaintext.
READ_BYTES_MIN: Final = 256
READ_BYTES_MAX: Final = 16 * 1024
# The memory of a session before, during and after its handshake, measured with OpenSSL 3.0 and 3.5.
_EXTRA_BYTES: Final[int] = 11 * 1024 if ssl.OPENSSL_VERSION_NUMBER >= 0x30500000 else 0
NEW_SESSION_BYTES: Final[int] = 10 * 1024 + _EXTRA_BYTES
HANDSHAKE_SESSION_BYTES: Final[int] = 48 * 1024 + _EXTRA_BYTES
IDLE_SESSION_BYTES: Final[int] = 16 * 1024 + _EXTRA_BYTES
# Bound once, because compiled code would otherwise look up these methods on every call.
_decrypt: Final = Records.decrypt
_encrypt: Final = Records.encrypt


class TlsBuffers:
    """The ciphertext buffers that the sessions of one thread share.

    A memory buffer of OpenSSL never shrinks, so a connection with its own buffers would keep the size of its
    largest exchange. Every method of `TlsSession` leaves both buffers empty, even if it fails. OpenSSL keeps
    an incomplete record in a buffer of the session, and frees that buffer when the record is complete.
    """

    def __init__(self) -> None:
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        self.take_over: Callable[[ssl.SSLObject, list[bytes]], Records | None] = take_over


class TlsSession:
    """The TLS state of one connection."""

    def __init__(
        self, context: ssl.SSLContext, buffers: TlsBuffers, is_server: bool, server_name: str = ""
    ) -> None:
        self._incoming = buffers.incoming
        self._outgoing = buffers.outgoing
        self.tls = context.wrap_bio(buffers.incoming, buffers.outgoing, is_server, server_name or None)
        self.is_established = False  # the handshake has completed
        self.is_peer_closed = False  # the peer has sent close_notify
        # Handshake messages, session tickets and alerts that the owner has yet to send.
        self._records: list[bytes] = []
        self._take_over = buffers.take_over
        self._direct: Records | None = None

    def receive(self, ciphertext: bytes) -> bytes:
        """Advance the handshake and return the plaintext, or raise SSLError. Call `take_records` next."""
        direct = self._direct
        if direct is not None:
            plaintext = _decrypt(direct, ciphertext)
            self.is_peer_closed = direct.is_peer_closed
            return plaintext
        was_established = self.is_established
        plaintext = self._receive_buffered(ciphertext)
        if self.is_established != was_established and not self.is_peer_closed:
            self._direct = self._take_over(self.tls, self._records)
        return plaintext

    def _receive_buffered(self, ciphertext: bytes) -> bytes:
        try:
            self._incoming.write(ciphertext)
            if not self.is_established:
                self.tls.do_handshake()
                self.is_established = True
            return self._decrypt()
        except ssl.SSLWantReadError:
            return b""
        finally:
            self._empty_buffers()

    def encrypt(self, plaintext: bytes) -> bytes:
        """Return the records for this plaintext, or raise SSLError."""
        if self._direct is not None:
            return _encrypt(self._direct, plaintext)
        try:
            self.tls.write(plaintext)
            return self._outgoing.read()
        except ssl.SSLError, MemoryError:
            self._empty_buffers()
            raise

    def shut_down(self) -> None:
        """Queue close_notify for `take_records`, without waiting for the peer's response."""
        if self._direct is not None:
            self._direct.shut_down()
            return
        try:
            self.tls.unwrap()
        except ssl.SSLError:
            pass
        finally:
            self._empty_buffers()

    def take_records(self) -> bytes:
        """Return the output of the TLS protocol itself, which must be sent before any later record."""
        return take_joined(self._records) if self._records else b""

    def _empty_buffers(self) -> None:
        while self._incoming.pending:  # input after close_notify or after an error
            self._incoming.read(READ_BYTES_MAX)
        while self._outgoing.pending:
            self._records.append(self._outgoing.read(READ_BYTES_MAX))

    def _decrypt(self) -> bytes:
        """Decrypt all available input, or raise SSLError.

        No later event would announce plaintext that is left inside OpenSSL.
        """
        tls = self.tls
        incoming = self._incoming
        pieces: list[bytes] = []
        while True:
            try:
                room = min(max(incoming.pending, READ_BYTES_MIN), READ_BYTES_MAX)
                piece = tls.read(room)
            except ssl.SSLWantReadError:
                break  # the rest of the record has not arrived
            if not piece:
                self.is_peer_closed = True
                break
            pieces.append(piece)
            if not incoming.pending and (len(piece) < room or not tls.pending()):
                break
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)
