"""A stream that decrypts its input and encrypts its output.

OpenSSL never sees the socket (`redoubt.runtime.tls.session`). Writes, pauses, limits and unsent-byte counts
therefore work as on a plaintext stream. All input is decrypted immediately, which one socket read bounds.
Output waits as plaintext, by reference, and is encrypted only as fast as the socket accepts it.

As in Redis, an incoming connection has a link and counts as a client before its handshake. No output is
written until the handshake completes, which may take up to `HANDSHAKE_S_MAX`. An outgoing link is open after
its handshake, and fails if the handshake times out.

Sources: SSL_read(3), SSL_shutdown(3), and Redis's tls.c for the log messages.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from typing import Any, Final

from redoubt.interfaces import (
    LANE_CLIENT,
    LANE_REPLICA,
    LISTEN_CLIENT,
    LISTEN_EXTERNAL,
    LISTEN_REDIRECT,
    LISTEN_SENTINEL,
    Link,
)
from redoubt.resp.bulks import take_joined
from redoubt.runtime.net.output_queue import OutputQueue, total_bytes
from redoubt.runtime.net.stream import Network, Stream, report_dial_failure
from redoubt.runtime.net.transport import Transport
from redoubt.runtime.system.logfile import VERBOSE
from redoubt.runtime.tls.context import error_reason
from redoubt.runtime.tls.session import (
    HANDSHAKE_SESSION_BYTES,
    IDLE_SESSION_BYTES,
    NEW_SESSION_BYTES,
    TlsSession,
)
from redoubt.runtime.tls.site_trust import is_from_other_site

log = logging.getLogger("redoubt")

# Generous for any TLS client. Without a limit, a plaintext client that waits for a greeting would stay
# forever.
HANDSHAKE_S_MAX: Final = 60.0
# Bytes encrypted at a time, and so the most ciphertext that waits for a full socket.
ENCRYPT_BYTES_MAX: Final = 64 * 1024
# A client's further output waits for the next iteration, because encrypting this much takes milliseconds.
ITERATION_OUTPUT_BYTES_MAX: Final = 4 * 1024 * 1024
# Listeners whose connections may authenticate by certificate, and whose handshakes are rate-limited.
FOR_CLIENTS: Final = (LISTEN_CLIENT, LISTEN_SENTINEL, LISTEN_EXTERNAL, LISTEN_REDIRECT)
_take_joined: Final = take_joined  # Bound once, to avoid a global lookup per call.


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
        self.session = TlsSession(context, network.tls_buffers, link is None, server_name)
        self.tls = self.session.tls
        self.plaintext: OutputQueue | None = None  # the output behind the transport's ciphertext
        self.is_established = False  # the handshake has completed
        # Whether a handshake step is queued in `Handshakes.waiting`, and whether an earlier step has run.
        self.is_waiting = False
        self.has_begun = False
        self.handshake_input = b""  # for the queued step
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
        self.report_size(NEW_SESSION_BYTES)
        self.timeout = self.reactor.loop.call_later(self.handshake_s_max, self.on_handshake_timeout)

    def data_received(self, data: bytes) -> None:
        """Process input. A client's handshake step is queued instead."""
        if self.is_established or self.kind not in FOR_CLIENTS:
            self.process(data)
            return
        self.handshake_input += data
        if not self.is_waiting:
            self.is_waiting = True
            self.transport.pause_reading_briefly()
            self.network.handshakes.add(self.resume_handshake, self.has_begun)

    def resume_handshake(self) -> None:
        """Run the queued handshake step."""
        self.is_waiting = False
        self.has_begun = True
        data, self.handshake_input = self.handshake_input, b""
        if self.link is not None and not self.transport.is_closing():
            self.report_size(HANDSHAKE_SESSION_BYTES)
            self.transport.resume_reading()
            self.process(data)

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
        self.plaintext = None
        link = self.link
        has_failed = self.kind < 0 and not self.is_established
        if has_failed:
            self.link = None
        super().connection_lost(error)
        if has_failed and link is not None:
            report_dial_failure(self.reactor, link, False)

    def resume_writing(self) -> None:
        """Encrypt more output. Notify the node when none is left."""
        link = self.link
        if link is not None and self.plaintext is not None:
            self.send_plaintext(link, self.plaintext)
            if self.is_ended:
                self.finish()
        if not self.buffered_bytes():
            super().resume_writing()

    # Handshake.

    def on_dialed(self, link: Link, now_ms: int) -> None:
        """Start the handshake of an outgoing link."""
        self.take(b"")

    def on_established(self, link: Link) -> None:
        """Report the completed handshake to the node."""
        self.is_established = True
        self.report_size(IDLE_SESSION_BYTES)
        self.cancel_timeout()
        if self.kind < 0:
            self.reactor.node.opened(link, self.reactor.begin_iteration())
            return
        login = self.reactor.config.tls_auth_clients_user
        if self.kind in FOR_CLIENTS:
            names = [] if login == "off" else certificate_names(self.tls, login)
            self.reactor.node.certificate_verified(link, names, certificate_names(self.tls, "URI"))
        self.flush_early_output(link)

    def report_size(self, size_bytes: int) -> None:
        """Report the memory of a client's TLS state to the node, which may refuse the client."""
        if self.link is not None and self.kind in FOR_CLIENTS:
            self.reactor.begin_iteration()
            self.reactor.node.tls_resized(self.link, size_bytes)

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
        self.plaintext = None
        self.send_protocol_records()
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
        try:
            plaintext = self.session.receive(data)
        except ssl.SSLError as error:
            self.refuse(link, error)
            return b""
        self.send_protocol_records()
        if self.session.is_established and not self.is_established:
            self.on_established(link)
        return plaintext

    def flush(self) -> None:
        """Write the link's output, once the handshake has completed."""
        if self.is_established:
            super().flush()

    def write(self, link: Link) -> None:
        out = link.out
        size = total_bytes(out)
        self.count_output(link, size)
        if size <= ENCRYPT_BYTES_MAX and not self.is_backed_up:
            self.send_encrypted(_take_joined(out))
        else:
            plaintext = self.plaintext or OutputQueue()
            self.plaintext = plaintext
            plaintext.extend(out)
            out.clear()
            self.send_plaintext(link, plaintext)
        if self.buffered_bytes():
            self.note_backlog(link)
        elif link.lane == LANE_REPLICA:
            self.sample_if_needed(link)

    def send_plaintext(self, link: Link, plaintext: OutputQueue) -> None:
        """Encrypt and send the queued output until the socket is full."""
        transport = self.transport
        yield_at_bytes = plaintext.size_bytes - ITERATION_OUTPUT_BYTES_MAX if link.lane == LANE_CLIENT else 0
        while plaintext.size_bytes and not self.is_write_failed and not transport.is_closing():
            if transport.unsent is not None or plaintext.size_bytes <= yield_at_bytes:
                transport.resume_writing_later()
                return
            self.send_encrypted(plaintext.take(ENCRYPT_BYTES_MAX))
        self.plaintext = None

    def send_encrypted(self, data: bytes) -> None:
        try:
            self.send_records(self.session.encrypt(data))
        except ssl.SSLError:
            self.give_up_writing()  # the peer has ended the session with an error

    def send_protocol_records(self) -> None:
        """Send OpenSSL's own records: handshake messages, session tickets and alerts."""
        records = self.session.take_records()
        if len(records) > 0 and not self.transport.is_closing():
            self.send_records(records)
            if self.buffered_bytes():
                self.is_backed_up = True
                self.sample()

    def send_records(self, records: bytes) -> None:
        taken = self.send_now(records) if self.transport.unsent is None else 0
        if 0 <= taken < len(records):
            self.transport.writelines([records], taken)

    def buffered_bytes(self) -> int:
        return super().buffered_bytes() + (0 if self.plaintext is None else self.plaintext.size_bytes)

    def waiting_pieces(self) -> OutputQueue | None:
        return self.plaintext

    def finish(self) -> None:
        """Send close_notify after all output, and close. `resume_writing` calls again if output waits."""
        if self.plaintext is None:
            self.session.shut_down()
            self.send_protocol_records()
            self.transport.close()

    def is_idle(self) -> bool:
        return self.is_established and super().is_idle()

    def abort(self) -> None:
        self.plaintext = None
        super().abort()


def certificate_names(tls: ssl.SSLObject, field: str) -> list[bytes]:
    """Return the first common name (CN) or all URIs of the peer's certificate.

    The list is empty if the peer presented no certificate that a CA of this site has signed.
    """
    certificate: Any = {} if is_from_other_site(tls) else tls.getpeercert() or {}
    if field == "URI":
        found = [value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI"]
    else:
        pairs = [pair for part in certificate.get("subject", ()) for pair in part]
        found = [value for kind, value in pairs if kind == "commonName"][:1]
    return [name.encode() for name in found]
