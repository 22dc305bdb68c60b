"""A TLS session between two memory buffers.

OpenSSL never sees a socket, so the owner reads and writes the connection as if it were plaintext. Source:
SSL_read(3).
"""

from __future__ import annotations

import ssl
from typing import Final

# The record type of a handshake (RFC 8446, 5.1). No command, bus message or HTTP request starts with it.
HANDSHAKE_BYTE: Final = b"\x16"
# OpenSSL returns at most one record of 16 KiB per read. Allocating that much costs more than decrypting a
# short record, so the buffer is sized to the pending ciphertext, which is longer than its plaintext.
READ_BYTES_MIN: Final = 256
READ_BYTES_MAX: Final = 16 * 1024
# A memory buffer of OpenSSL never shrinks. Larger data passes through in pieces, so that an idle connection
# does not keep the size of its largest request and reply.
BUFFERED_BYTES_MAX: Final = 32 * 1024


class TlsSession:
    """The TLS state of one connection."""

    def __init__(self, context: ssl.SSLContext, is_server: bool, server_name: str = "") -> None:
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, is_server, server_name or None)
        # The peer has sent close_notify.
        self.is_peer_closed = False

    def encrypt(self, plaintext: bytes | memoryview) -> bytes:
        """Return the records for this plaintext, or raise SSLError."""
        if len(plaintext) <= BUFFERED_BYTES_MAX:
            self.tls.write(plaintext)
            return self.outgoing.read()
        view = memoryview(plaintext)
        starts = range(0, len(view), BUFFERED_BYTES_MAX)
        return b"".join([self.encrypt(view[start : start + BUFFERED_BYTES_MAX]) for start in starts])

    def decrypt(self) -> bytes:
        """Decrypt all available input, or raise SSLError.

        No later event would announce plaintext that is left inside OpenSSL.
        """
        tls = self.tls
        incoming = self.incoming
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

    def shut_down(self) -> None:
        """Queue close_notify, without waiting for the peer's response."""
        try:
            self.tls.unwrap()
        except ssl.SSLError:
            pass
