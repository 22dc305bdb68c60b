"""A blocking request to another server, for MIGRATE inside a transaction or a script.

A transaction or script is atomic, so no other command may run until the reply arrives. Only the cluster bus
and the health port are served meanwhile, as during a long script. The timeout applies to each wait, not to
the whole request, as the MIGRATE documentation specifies. Nothing is retried.
"""

from __future__ import annotations

import select
import socket
import ssl
import time
from collections.abc import Callable
from typing import Final

from redoubt.hooks.process import CONNECTING, READING, WRITING
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ProtocolError, Reply

# The longest wait between two heartbeats.
SLICE_S: Final = 0.1
READ_BYTES: Final = 256 * 1024
# The pieces of a shorter request are sent in one call.
JOINED_BYTES_MAX: Final = 1024 * 1024


class RequestTimeout(Exception):
    """The other server made no progress within the timeout."""


def send_blocking_request(
    host: str,
    port: int,
    request: list[bytes],
    count: int,
    timeout_ms: int,
    send_heartbeat: Callable[[], None],
    context: ssl.SSLContext | None = None,
) -> tuple[list[Reply], str]:
    """Send a request and read `count` replies, over TLS if `context` is given.

    Return the replies that arrived, and the stage that failed or an empty string.
    """
    replies: list[Reply] = []
    stage = CONNECTING
    try:
        with connect(host, port, timeout_ms, context) as link:
            link.setblocking(False)
            stage = WRITING
            is_short = sum([len(piece) for piece in request]) <= JOINED_BYTES_MAX
            for piece in [b"".join(request)] if is_short else request:
                send_all(link, piece, timeout_ms, send_heartbeat)
            stage = READING
            decoder = ReplyDecoder()
            while len(replies) < count:
                reply = decoder.next()
                if not isinstance(reply, NeedMore):
                    replies.append(reply)
                    continue
                # Read before polling: poll does not report bytes that OpenSSL has already buffered.
                try:
                    data = link.recv(READ_BYTES)
                except BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError:
                    wait_for(link, select.POLLIN, timeout_ms, send_heartbeat)
                    continue
                if not data:
                    return replies, stage
                decoder.feed(data)
    except (OSError, RequestTimeout, ProtocolError) as error:
        is_refused = isinstance(error, ConnectionRefusedError)
        return replies, WRITING if is_refused else stage  # Redis notices a refusal only on write.
    return replies, ""


def connect(host: str, port: int, timeout_ms: int, context: ssl.SSLContext | None) -> socket.socket:
    """Connect, with a TLS handshake if `context` is given. Raise OSError on failure."""
    try:
        link = socket.create_connection((host, port), timeout=timeout_ms / 1000)
    except UnicodeError as error:  # an invalid host name such as `a..b`
        raise OSError(str(error)) from error
    if context is None:
        return link
    try:
        return context.wrap_socket(link)
    except OSError:
        link.close()
        raise


def send_all(link: socket.socket, data: bytes, timeout_ms: int, send_heartbeat: Callable[[], None]) -> None:
    """Send all data, or raise OSError or RequestTimeout."""
    unsent = memoryview(data)
    while unsent:
        try:
            unsent = unsent[link.send(unsent) :]
        except BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError:
            wait_for(link, select.POLLOUT, timeout_ms, send_heartbeat)


def wait_for(link: socket.socket, event: int, timeout_ms: int, send_heartbeat: Callable[[], None]) -> None:
    """Wait until the socket is readable or writable, or raise RequestTimeout."""
    poll = select.poll()
    poll.register(link, event)
    deadline = time.monotonic() + timeout_ms / 1000
    while not poll.poll(min(SLICE_S * 1000, timeout_ms)):
        if time.monotonic() >= deadline:
            raise RequestTimeout
        send_heartbeat()
