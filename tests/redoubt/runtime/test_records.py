"""A session that the kernel has taken over exchanges any data with a session of Python's `ssl`."""

from __future__ import annotations

import ssl
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from redoubt.runtime.tls import records
from redoubt.runtime.tls.session import TlsBuffers, TlsSession
from tests.redoubt.twins import twin_of

SIZES = st.sampled_from([1, 2, 22, 300, 16_383, 16_384, 16_385, 16_406, 70_000])


@pytest.fixture(scope="module", params=[ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def connect(request, ca):
    for_client, for_server = ca.client_context(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    for_server.load_cert_chain(ca.path("server.crt"), ca.path("server.key"))
    for_server.maximum_version = request.param

    def pair(*modules):
        buffers = TlsBuffers(), TlsBuffers()
        buffers[0].take_over, buffers[1].take_over = (module.take_over for module in modules)
        client, server = (
            TlsSession(for_client, buffers[0], False, "localhost"),
            TlsSession(for_server, buffers[1], True),
        )
        for _ in range(3):
            client.receive(server.take_records())
            server.receive(client.take_records())
        return client, server

    return pair


@settings(max_examples=30)
@given(
    modules_order=st.sampled_from([1, -1]),
    sizes=st.lists(SIZES, max_size=4),
    cuts=st.lists(SIZES, max_size=6),
)
def test_split_records_arrive_whole_before_close_notify(connect, modules_order, sizes, cuts):
    client, server = connect(*(records, twin_of(records))[::modules_order])
    messages = [Random(size).randbytes(size) for size in sizes]
    for sender, receiver in ((client, server), (server, client)):
        wire, received = b"".join(map(sender.encrypt, messages)), b""
        if sender is server:
            sender.shut_down()
            wire += sender.take_records()
        for cut in [*cuts, len(wire)]:
            received += receiver.receive(wire[:cut]) if wire else b""
            wire = wire[cut:]
        assert received == b"".join(messages)
        assert receiver.is_peer_closed == (sender is server)


def test_a_changed_record_fails_and_alerts_the_peer(connect):
    client, server = connect(records, records)
    wire = client.encrypt(b"PING")
    with pytest.raises(ssl.SSLError, match=r"decrypt|record layer failure"):  # It depends on OpenSSL.
        server.receive(wire[:-1] + bytes([wire[-1] ^ 1]))
    with pytest.raises(ssl.SSLError, match="bad record mac"):
        client.receive(server.take_records())
    with pytest.raises(ssl.SSLError):
        server.encrypt(b"PONG")
