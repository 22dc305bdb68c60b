"""The HTTP port: /metrics for Prometheus, and /livez and /readyz for the kubelet.

The port runs on the node's event loop, because a response from another thread would not prove that the node
responds. During a script, `redoubt.runtime.busy.heartbeat` drives the port.

- /livez ignores role, loading and links, so that a slow command cannot get a healthy master killed.
- /readyz asks `redoubt.reports.readiness`. With `?wait=SECONDS`, a starting node responds as soon as it is
  ready, so the kubelet need not poll often.
- /primary-site also fails at a standby site, for global load balancers and DNS failover.
- /metrics is rendered in time slices, as OpenMetrics if the client accepts that. `?name[]=a&name[]=b` selects
  metric families.

With `metrics-tls`, the first byte shows whether a connection uses TLS. Probes are always allowed in
plaintext, because the kubelet does not use TLS and probes reveal nothing. The port is read-only, shows no
keys and needs no password. Connection count, request size, request time and idle time are limited.

Sources: RFC 9112, the Prometheus text format, OpenMetrics, and Kubernetes probes.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Iterator
from time import perf_counter
from typing import Final
from urllib.parse import parse_qs, urlsplit

import h11

from redoubt.reports import metrics, readiness
from redoubt.runtime.net.transport import Receiver, Transport
from redoubt.runtime.system.logfile import VERBOSE
from redoubt.runtime.tls.context import error_reason
from redoubt.runtime.tls.credentials import Credentials
from redoubt.runtime.tls.handshakes import Handshakes
from redoubt.runtime.tls.session import HANDSHAKE_BYTE, TlsBuffers, TlsSession
from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# Prometheus, the operator and the kubelet need only a few. Further connections are closed immediately.
CONNECTIONS_MAX: Final = 64
REQUEST_BYTES_MAX: Final = 16 * 1024
# The time allowed to send a request, from the connection or its first byte, and to read the response.
REQUEST_S_MAX: Final = 10.0
# The keep-alive idle timeout. Longer than the usual Prometheus scrape interval.
IDLE_S_MAX: Final = 90.0
# The longest time that one slice of rendering may block the event loop.
SLICE_S_MAX: Final = 0.0002
# The maximum `wait` of /readyz, and the polling interval during the wait.
WAIT_S_MAX: Final = 5.0
WAIT_POLL_S: Final = 0.02
TEXT: Final = b"text/plain; version=0.0.4; charset=utf-8"
OPEN: Final = b"application/openmetrics-text; version=1.0.0; charset=utf-8"
PLAIN: Final = b"text/plain; charset=utf-8"


class HealthPort:
    """Creates and tracks the HTTP connections."""

    def __init__(
        self,
        state: ServerState,
        loop: asyncio.AbstractEventLoop,
        clock_ms: Callable[[], int],
        credentials: Credentials | None = None,
        handshakes: Handshakes | None = None,
    ) -> None:
        self.state = state
        self.credentials = credentials
        self.handshakes = handshakes
        self.tls_buffers = TlsBuffers()
        self.loop = loop
        self.clock_ms = clock_ms
        self.connections: set[HealthConnection] = set()
        # Only a node that has never been ready may delay /readyz. Lost readiness is reported immediately.
        self.has_been_ready = False
        # A script is blocking the event loop, so no work can be deferred.
        self.is_busy = False

    def make(self) -> HealthConnection:
        return HealthConnection(self)

    def session_for(self, data: bytes) -> TlsSession | None:
        """Return a TLS session if a connection's first bytes start a handshake, otherwise None."""
        if self.state.config.metrics_tls == "no" or data[:1] != HANDSHAKE_BYTE:
            return None
        assert self.credentials is not None and self.credentials.for_metrics is not None
        return TlsSession(self.credentials.for_metrics, self.tls_buffers, True)


class HealthConnection(Receiver):
    """One HTTP connection."""

    def __init__(self, port: HealthPort) -> None:
        self.port = port
        self.transport: Transport | None = None
        # None on a plain connection, and before the first byte.
        self.session: TlsSession | None = None
        self.has_received = False
        self.ciphertext = b""  # received, but not yet processed
        self.is_waiting = False  # for the next handshake step
        self.http = h11.Connection(h11.SERVER, max_incomplete_event_size=REQUEST_BYTES_MAX)
        self.request: h11.Request | None = None
        self.is_answering = False
        self.deadline_s = 0.0
        self.timer: asyncio.TimerHandle | None = None

    # Called by the transport.

    def connection_made(self, transport: Transport) -> None:
        """Register the connection, or abort it if there are too many."""
        self.transport = transport
        if len(self.port.connections) >= CONNECTIONS_MAX:
            self.transport.abort()
            return
        self.port.connections.add(self)
        self.set_deadline(REQUEST_S_MAX)
        self.watch()

    def data_received(self, data: bytes) -> None:
        """Process input. A request's deadline starts at its first byte and is not extended."""
        if self.deadline_s > self.port.loop.time() + REQUEST_S_MAX:
            self.set_deadline(REQUEST_S_MAX)
        if not self.has_received:
            self.has_received = True
            self.session = self.port.session_for(data)
        if self.session is None:
            self.take(data)
            return
        self.ciphertext += data
        if self.session.is_established or self.port.is_busy:
            self.process_tls()
        elif not self.is_waiting:
            assert self.port.handshakes is not None and self.transport is not None
            self.is_waiting = True
            self.transport.pause_reading()
            self.port.handshakes.add(self.do_step, False)

    def do_step(self) -> None:
        """Run the queued handshake step."""
        self.is_waiting = False
        if self.transport is not None and not self.transport.is_closing():
            if not self.is_answering:
                self.transport.resume_reading()
            self.process_tls()

    def process_tls(self) -> None:
        session = self.session
        assert session is not None
        plaintext = self.decrypt(session)
        if plaintext:
            self.take(plaintext)
        if session.is_peer_closed and not self.is_answering:
            self.close()

    def take(self, data: bytes) -> None:
        """Pass plaintext to the HTTP parser."""
        try:
            self.http.receive_data(data)
        except h11.RemoteProtocolError as error:
            self.refuse(error)
            return
        self.advance()

    def decrypt(self, session: TlsSession) -> bytes:
        """Advance the handshake, and return any plaintext that is available."""
        ciphertext, self.ciphertext = self.ciphertext, b""
        try:
            plaintext = session.receive(ciphertext)
        except ssl.SSLError as error:
            log.log(VERBOSE, "Error accepting a connection to the metrics port: %s", error_reason(error))
            self.close()
            return b""
        self.write(b"")
        return plaintext

    def eof_received(self) -> bool:
        """Keep the connection open only while a response is in progress."""
        return self.is_answering

    def connection_lost(self, error: Exception | None) -> None:
        self.port.connections.discard(self)
        self.transport = None
        if self.timer is not None:
            self.timer.cancel()

    def resume_writing(self) -> None:
        """Start the idle timeout, because the peer has read the response."""
        self.set_deadline(IDLE_S_MAX)

    # Requests.

    def advance(self) -> None:
        """Process parser events until more input is needed or a request is complete."""
        while not self.is_answering and self.transport is not None:
            try:
                event = self.http.next_event()
            except h11.RemoteProtocolError as error:
                self.refuse(error)
                return
            if event is h11.NEED_DATA or event is h11.PAUSED:
                return
            if isinstance(event, h11.Request):
                self.request = event
            elif isinstance(event, h11.EndOfMessage):
                self.answer()
            elif isinstance(event, h11.ConnectionClosed):
                self.close()
                return

    def refuse(self, error: h11.RemoteProtocolError) -> None:
        """Respond to a malformed request, and close."""
        if self.http.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            self.respond(error.error_status_hint or 400, PLAIN, b"bad request\n")
        self.close()

    def answer(self) -> None:
        """Route a complete request."""
        request = self.request
        assert request is not None
        self.set_deadline(REQUEST_S_MAX)
        config = self.port.state.config
        target = urlsplit(request.target.decode("ascii", "replace"))
        if request.method not in (b"GET", b"HEAD"):
            self.respond(405, PLAIN, b"method not allowed: use GET\n")
        elif target.path == "/livez":
            self.respond(200, PLAIN, b"ok\n")
        elif target.path == "/primary-site":
            reasons = readiness.primary_site_reasons(self.port.state, self.port.clock_ms())
            self.respond(503 if reasons else 200, PLAIN, ("\n".join(reasons or ["ok"]) + "\n").encode())
        elif target.path == "/readyz":
            try:
                wait_s = float(parse_qs(target.query).get("wait", ["0"])[0])
            except ValueError:
                self.respond(400, PLAIN, b"wait must be a number of seconds\n")
            else:
                self.begin_answer()
                self.answer_readiness(self.port.loop.time() + min(wait_s, WAIT_S_MAX))
        elif target.path == "/metrics" and self.session is None and config.metrics_tls == "yes":
            self.respond(403, PLAIN, b"metrics require HTTPS because metrics-tls is yes\n")
        elif target.path == "/metrics":
            names = set(parse_qs(target.query).get("name[]", []))
            self.begin_answer()
            is_open = any(
                name == b"accept" and b"application/openmetrics-text" in value
                for name, value in request.headers
            )
            pieces = metrics.render(self.port.state, names, is_open)
            self.render(pieces, [], OPEN if is_open else TEXT)
        else:
            self.respond(404, PLAIN, b"/metrics, /livez, /readyz, /primary-site\n")

    def begin_answer(self) -> None:
        """Pause reading until `end_answer`, because the response takes several iterations."""
        self.is_answering = True
        if self.transport is not None:
            self.transport.pause_reading()

    def end_answer(self) -> None:
        self.is_answering = False
        if self.transport is not None and not self.transport.is_closing():
            self.transport.resume_reading()
            self.advance()

    def answer_readiness(self, until_s: float) -> None:
        """Respond with the readiness. A node that has never been ready may wait until `until_s`."""
        port = self.port
        if self.transport is None:
            return
        reasons = readiness.reasons(port.state, port.clock_ms())
        if reasons and not port.has_been_ready and not port.is_busy and port.loop.time() < until_s:
            port.loop.call_later(WAIT_POLL_S, self.answer_readiness, until_s)
            return
        port.has_been_ready = port.has_been_ready or not reasons
        body = "".join(f"not ready: {reason}\n" for reason in reasons) or "ok\n"
        self.respond(503 if reasons else 200, PLAIN, body.encode())
        self.end_answer()

    def render(self, pieces: Iterator[str], parts: list[str], kind: bytes) -> None:
        """Render metrics for one time slice, and respond after the last slice."""
        if self.transport is None:
            return
        until_s = perf_counter() + SLICE_S_MAX
        try:
            for piece in pieces:
                parts.append(piece)
                if perf_counter() >= until_s and not self.port.is_busy:
                    self.port.loop.call_soon(self.render, pieces, parts, kind)
                    return
        except Exception:
            log.exception("Failed to collect metrics")
            self.respond(500, PLAIN, b"failed to collect metrics, check the server log\n")
        else:
            self.respond(200, kind, "".join(parts).encode())
        self.end_answer()

    def respond(self, status: int, content_type: bytes, body: bytes) -> None:
        """Write a response, and prepare for the next request on a keep-alive connection.

        A client that pipelines requests is disconnected. It could block the event loop with thousands of
        requests in one packet.
        """
        transport = self.transport
        if transport is None:
            return
        headers = [(b"Content-Type", content_type), (b"Content-Length", b"%d" % len(body))]
        data = self.http.send(h11.Response(status_code=status, headers=headers)) or b""
        if self.request is None or self.request.method != b"HEAD":
            data += self.http.send(h11.Data(data=body)) or b""
        data += self.http.send(h11.EndOfMessage()) or b""
        self.write(data)
        self.request = None
        is_kept = self.http.our_state is h11.DONE and self.http.their_state is h11.DONE
        if not is_kept or self.http.trailing_data[0]:
            self.close()
        else:
            self.http.start_next_cycle()
            is_taken = transport.get_write_buffer_size() == 0
            self.set_deadline(IDLE_S_MAX if is_taken else REQUEST_S_MAX)

    def write(self, data: bytes) -> None:
        """Send bytes. On a TLS connection, encrypt them and include pending protocol records."""
        if self.transport is None:
            return
        if self.session is not None:
            data = self.session.take_records() + (self.session.encrypt(data) if data else b"")
        if data:
            self.transport.write(data)

    def close(self) -> None:
        """Close after the output is sent."""
        if self.transport is not None:
            if self.session is not None:
                self.session.shut_down()
                self.write(b"")
            self.transport.close()

    # Deadlines.

    def set_deadline(self, seconds: float) -> None:
        """Abort the connection after `seconds`, unless a new deadline is set first."""
        self.deadline_s = self.port.loop.time() + seconds
        if self.timer is not None and self.timer.when() > self.deadline_s:
            self.timer.cancel()
            self.watch()

    def watch(self) -> None:
        """Abort the connection if its deadline has passed. Otherwise check again at the deadline."""
        loop = self.port.loop
        if self.transport is None:
            return
        if loop.time() >= self.deadline_s:
            self.transport.abort()
            return
        self.timer = loop.call_at(self.deadline_s, self.watch)
