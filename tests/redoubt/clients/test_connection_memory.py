"""A connection that does not fit in the hard limit is refused, unless it belongs to the control plane."""

from __future__ import annotations

import pytest

from redoubt.clients.reserve import CANDIDATES_MAX
from redoubt.resp.replies import OK, PONG
from tests.redoubt.clients.test_reserve import REFUSAL
from tests.redoubt.maintenance.test_governor import LEVELS, server

TLS_BYTES = 20_000


def connect(harness, tls_bytes):
    client = harness.connect()
    harness.node.tls_resized(client.link, tls_bytes)
    return client


@pytest.mark.parametrize("tls_bytes", [0, TLS_BYTES])
def test_a_full_server_accepts_some_clients_and_then_only_the_control_plane(tls_bytes, caplog):
    harness, process, first = server()
    process.fixed = LEVELS.work
    replies = [connect(harness, tls_bytes).ask("PING") for _ in range(150)]
    assert replies[:10] == [PONG] * 10 and replies[-1] == REFUSAL
    assert caplog.text.count("Refusing new clients") == 1
    assert connect(harness, tls_bytes).pipeline("REDOUBT RESERVE", "ECHO in") == [OK, b"in"]
    assert first.ask("PING") == PONG
    process.fixed = 0
    assert connect(harness, tls_bytes).ask("PING") == PONG


def test_connections_that_were_accepted_together_cannot_all_begin_a_handshake():
    harness, process, _ = server()
    state = harness.node.state
    process.held_by = lambda: state.tls_bytes
    for client in [harness.connect() for _ in range(1000)]:
        harness.node.tls_resized(client.link, TLS_BYTES)
        harness.turn()
    assert LEVELS.work // 2 < state.tls_bytes < LEVELS.work + CANDIDATES_MAX * TLS_BYTES


def test_tls_state_is_reported_but_does_not_count_toward_maxmemory_clients():
    harness, _, _ = server("--maxmemory-clients", "200kb")
    for client in [connect(harness, TLS_BYTES) for _ in range(20)]:
        harness.advance(100)
        assert int(client.ask("CLIENT", "INFO").split(b"tot-mem=")[1].split()[0]) > TLS_BYTES
        client.close()
    assert harness.node.state.tls_bytes == 0


def test_an_idle_client_does_not_keep_its_last_request():
    _, _, client = server()
    assert client.ask("EXISTS", *[b"k" * 1000] * 40) == 0
    assert len(client.session.parser.buffer) == 0
