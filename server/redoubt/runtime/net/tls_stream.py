"""A stream that decrypts its input and encrypts its output.

OpenSSL never sees the socket (`redoubt.runtime.tls.session`). Writes, pauses, limits and unsent-byte counts
therefore work as on a plaintext stream. All input is decrypted immediately, which one socket read bounds.

As in Redis, an incoming connection has a link and counts as a client before its handshake. No output is
written until the handshake completes, which may take up to `HANDSHAKE_S_MAX`. An outgoing link is open after
its handshake, and fails if the handshake times out.

Sources: SSL_read(3), SSL_shutdown(3), and Redis's tls.c for the log messages.
"""

from __future__ import annotations

import asyncio
import logging
import os
import ssl
from typing import Any, Final

from redoubt.interfaces import LISTEN_CLIENT, LISTEN_EXTERNAL, LISTEN_SENTINEL, Link
from redoubt.runtime.net.stream import Network, Stream, report_dial_failure
from redoubt.runtime.net.transport import Transport
from redoubt.runtime.system.logfile import VERBOSE
from redoubt.runtime.tls.context import error_reason
from redoubt.runtime.tls.session import BUFFERED_BYTES_MAX, TlsSession

log = logging.getLogger("redoubt")

# Generous for any TLS client. Without a limit, a plaintext client that waits for a greeting would stay
# forever.
HANDSHAKE_S_MAX: Final = 60.0
# Bytes encrypted at a time, so that a huge reply is not in memory three times.
ENCRYPT_BYTES_MAX: Final = 1024 * 1024
# Listeners whose connections may authenticate by certificate, and whose handshakes are rate-limited.
FOR_CLIENTS: Final = (LISTEN_CLIENT, LISTEN_SENTINEL, LISTEN_EXTERNAL)


class TlsStream(Stream):
    """A stream that uses TLS."""

    def __init__(
        self,
        network: Network,
        link: Link | None,
        kind: int,
        context: ssl.SSLContext,
        handshake_s_max: float = HANDSHAKE_S_MAX,
        server_name: str = "",
    ) -> None:
        super().__init__(network, link, kind)
        self.handshake_s_max = handshake_s_max
        self.session = TlsSession(context, link is None, server_name)
        self.tls = self.session.tls
        self.outgoing = self.session.outgoing
        self.is_established = False  # the handshake has completed
        # Whether a handshake step is queued in `Handshakes.waiting`, and whether an earlier step has run.
        self.is_waiting = False
        self.has_begun = False
        self.timeout: asyncio.TimerHandle | None = None

    # Called by the transport.

    def connection_made(self, transport: Transport) -> None:
        super().connection_made(transport)
        self.begin_handshake()

    def take_over(self, other: Stream) -> None:
        super().take_over(other)
        self.begin_handshake()

    def begin_handshake(self) -> None:
        """Mark the link as encrypted, and start the handshake timeout."""
        if self.link is not None:
            self.link.is_encrypted = True
        self.timeout = self.reactor.loop.call_later(self.handshake_s_max, self.on_handshake_timeout)

    def data_received(self, data: bytes) -> None:
        """Process input. A client's handshake step is queued instead."""
        if self.is_established or self.kind not in FOR_CLIENTS:
            self.process(data)
            return
        self.session.incoming.write(data)
        if not self.is_waiting:
            self.is_waiting = True
            self.transport.pause_reading()
            self.network.handshakes.add(self.resume_handshake, self.has_begun)

    def resume_handshake(self) -> None:
        """Run the queued handshake step."""
        self.is_waiting = False
        self.has_begun = True
        if self.link is not None and not self.transport.is_closing():
            self.transport.resume_reading()
            self.process(b"")

    def process(self, data: bytes) -> None:
        """Decrypt input and pass it to the node."""
        plaintext = self.take(data)
        if plaintext:
            super().data_received(plaintext)
        if self.session.is_peer_closed:
            super().eof_received()

    def eof_received(self) -> bool:
        """Flush and then close. During the handshake, close immediately."""
        return super().eof_received() if self.is_established else False

    def connection_lost(self, error: Exception | None) -> None:
        """Notify the node. An outgoing link without a completed handshake counts as a failed attempt."""
        self.cancel_timeout()
        link = self.link
        has_failed = self.kind < 0 and not self.is_established
        if has_failed:
            self.link = None
        super().connection_lost(error)
        if has_failed and link is not None:
            report_dial_failure(self.reactor, link, False)

    # Handshake.

    def on_dialed(self, link: Link, now_ms: int) -> None:
        """Start the handshake of an outgoing link."""
        try:
            self.advance_handshake(link)
        except ssl.SSLError as error:
            self.refuse(link, error)

    def advance_handshake(self, link: Link) -> None:
        """Advance the handshake as far as the input allows. Raise SSLError if it fails."""
        try:
            self.tls.do_handshake()
        except ssl.SSLWantReadError:
            self.send_outgoing()
            return
        self.is_established = True
        self.cancel_timeout()
        self.send_outgoing()
        if self.kind < 0:
            self.reactor.node.opened(link, self.reactor.begin_iteration())
            return
        login = self.reactor.config.tls_auth_clients_user
        if self.kind in FOR_CLIENTS:
            names = [] if login == "off" else certificate_names(self.tls, login)
            self.reactor.node.certificate_verified(link, names, certificate_names(self.tls, "URI"))
        self.flush_early_output(link)

    def refuse(self, link: Link, error: ssl.SSLError) -> None:
        """Log a protocol or certificate error, send the TLS alert, and close."""
        reason = error_reason(error)
        if self.is_established:
            log.warning("Error on the TLS connection with %s: %s", link.peer, reason)
        elif self.kind < 0:
            log.warning("TLS handshake with %s failed: %s", link.peer, reason)
        else:
            log.log(
                VERBOSE,
                "Error accepting a client connection: %s (addr=%s laddr=%s)",
                reason,
                link.peer,
                link.local,
            )
        self.send_outgoing()
        link.is_closed = self.kind >= 0 or self.is_established
        self.is_ended = True
        self.transport.close()

    def on_handshake_timeout(self) -> None:
        self.timeout = None
        if not self.is_established:
            self.abort()

    def cancel_timeout(self) -> None:
        if self.timeout is not None:
            self.timeout.cancel()
            self.timeout = None

    # Data.

    def take(self, data: bytes) -> bytes:
        """Feed input to OpenSSL, and return the plaintext."""
        link = self.link
        if link is None or link.is_closed or self.is_ended:
            return b""
        if len(data) > BUFFERED_BYTES_MAX:
            starts = range(0, len(data), BUFFERED_BYTES_MAX)
            return b"".join([self.take(data[start : start + BUFFERED_BYTES_MAX]) for start in starts])
        self.session.incoming.write(data)
        plaintext = b""
        try:
            if not self.is_established:
                self.advance_handshake(link)
            if self.is_established:
                plaintext = self.session.decrypt()
        except ssl.SSLError as error:
            self.refuse(link, error)
        if self.outgoing.pending:
            self.send_outgoing()  # a response of the TLS protocol itself
        return plaintext

    def flush(self) -> None:
        """Write the link's output, once the handshake has completed."""
        if self.is_established:
            super().flush()

    def write(self, link: Link, data: bytes) -> None:
        """Encrypt and write, in chunks of at most `ENCRYPT_BYTES_MAX`."""
        size = len(data)
        if size <= ENCRYPT_BYTES_MAX:
            self.write_encrypted(link, data)
            return
        view = memoryview(data)
        for start in range(0, size, ENCRYPT_BYTES_MAX):
            self.write_encrypted(link, view[start : start + ENCRYPT_BYTES_MAX])
            if self.is_write_failed or self.is_ended or link.is_closed:
                return

    def write_encrypted(self, link: Link, piece: bytes | memoryview) -> None:
        try:
            records = self.session.encrypt(piece)
        except ssl.SSLError:
            self.give_up_writing()  # the peer has ended the session with an error
            return
        super().write(link, records)
        # Count plaintext bytes, not TLS records.
        overhead = len(records) - len(piece)
        self.reactor.statistics.net_output_bytes -= overhead
        link.net_output_bytes -= overhead

    def send_outgoing(self) -> None:
        """Send OpenSSL's own records: handshake messages, session tickets and alerts."""
        data = self.outgoing.read()
        if not data or self.is_ended or self.descriptor < 0:
            return
        taken = 0
        if not self.is_backed_up:
            try:
                taken = os.write(self.descriptor, data)
            except BlockingIOError:
                pass
            except OSError:
                return  # the peer is gone, which the event loop will notice
        if taken < len(data):
            self.transport.write(data[taken:])
            self.is_backed_up = self.transport.get_write_buffer_size() > 0
            if self.is_backed_up:
                self.sample()

    def finish(self) -> None:
        """Send close_notify, and close after the output is sent."""
        self.session.shut_down()
        self.send_outgoing()
        self.transport.close()


def certificate_names(tls: ssl.SSLObject, field: str) -> list[bytes]:
    """Return the first common name (CN) or all URIs of the peer's certificate.

    The list is empty if the peer presented no verified certificate.
    """
    certificate: Any = tls.getpeercert() or {}
    if field == "URI":
        found = [value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI"]
    else:
        pairs = [pair for part in certificate.get("subject", ()) for pair in part]
        found = [value for kind, value in pairs if kind == "commonName"][:1]
    return [name.encode() for name in found]
