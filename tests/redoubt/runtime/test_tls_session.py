"""TLS sessions that share their buffers never see each other's bytes."""

from __future__ import annotations

import ssl
from contextlib import suppress

import pytest

from redoubt.runtime.tls.session import TlsBuffers, TlsSession


@pytest.fixture(params=[ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def pairs(request, ca):
    """Two clients with their servers, after interleaved handshakes on the same buffers."""
    context, buffers = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), TlsBuffers()
    context.load_cert_chain(ca.path("server.crt"), ca.path("server.key"))
    context.maximum_version = request.param
    made = [
        (TlsSession(ca.client_context(), buffers, False, "localhost"), TlsSession(context, buffers, True))
        for _ in range(2)
    ]
    for client, server in made * 3:
        client.receive(server.take_records())
        server.receive(client.take_records())
    return made


@pytest.mark.parametrize("step", [3, 1000, 20_000])
def test_incomplete_records_stay_with_their_session(pairs, step):
    messages, received = [b"a" * 40_000, b"b" * 40_000], [b"", b""]
    records = [client.encrypt(message) for (client, _), message in zip(pairs, messages, strict=True)]
    for start in range(0, len(records[0]), step):
        for index, (_, server) in enumerate(pairs):
            received[index] += server.receive(records[index][start : start + step])
    assert received == messages


@pytest.mark.parametrize("is_closed", [False, True])
def test_an_ended_session_leaves_nothing_behind(pairs, is_closed):
    (leaving, left), (client, server) = pairs
    if is_closed:
        leaving.shut_down()
    with suppress(ssl.SSLError):
        left.receive(leaving.take_records() + b"not a record" * 5000)
    left.shut_down()
    assert server.receive(client.encrypt(b"PING")) == b"PING"
    assert server.take_records() == b""
