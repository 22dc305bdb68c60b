"""A client that sends before it reads is served within the limits, and the log names it beyond them."""

import pytest

from redoubt.clients import holds
from redoubt.hooks.process import ProcessHook
from redoubt.resp.replies import encode_command
from redoubt.state.wait_reasons import UNREAD_OUTPUT
from tests.redoubt.harness import Harness

MIB = 1 << 20
WRITE = encode_command([b"RPUSH", b"list", bytes(MIB)])


def backed_up(*words):
    harness = Harness("--maxmemory-clients", "16mb", "--memory-limit", "256mb", *words)
    client = harness.connect()
    client.ask("SET", "large", bytes(MIB))
    client.reads = False
    client.link.sent_ms = harness.now_ms
    client.send(b"GET large\r\n" * 11)
    assert client.session.holds == UNREAD_OUTPUT.bit
    return harness, client


def test_input_is_read_as_soon_as_the_client_stops_reading():
    harness, client = backed_up()
    client.send(WRITE)
    assert client.link.is_paused
    harness.advance(2 * holds.NOT_READING_MS)
    assert not client.link.is_paused


def test_commands_run_when_they_take_more_memory_than_the_replies():
    harness, client = backed_up()
    harness.advance(2 * holds.NOT_READING_MS)
    for _ in range(40):
        client.send(WRITE)
        assert client.session.input_bytes() < client.link.unsent_bytes + 2 * MIB
    client.read_again()
    assert client.ask("LLEN", "list") == 40


def test_input_beyond_the_memory_budget_is_a_logged_disconnection(caplog):
    class FullProcess(ProcessHook):
        def unreclaimable_bytes(self):
            return 241 * MIB

    harness, client = backed_up()
    harness.advance(2 * holds.NOT_READING_MS)
    harness.node.state.process = FullProcess()
    client.send(WRITE)
    assert client.is_closed and "do not fit in the memory limit" in caplog.text


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("client-query-buffer-limit", "1mb"),
        ("client-output-buffer-limit", "normal 1mb 0 0"),
        ("timeout", "1"),
    ],
)
def test_the_log_names_the_client_and_the_limit(caplog, name, value):
    harness, client = backed_up()
    harness.connect().ask("CONFIG", "SET", name, value)
    client.send(WRITE)
    harness.advance(1_200)
    assert client.is_closed and name in caplog.text and client.link.peer in caplog.text


def test_a_long_download_is_not_idle():
    harness, client = backed_up("--timeout", "1")
    for _ in range(6):
        harness.advance(500)
        client.link.sent_ms = harness.now_ms
    assert not client.is_closed
