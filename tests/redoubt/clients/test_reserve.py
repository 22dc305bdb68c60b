"""A server at maxclients accepts the control plane, and no other client."""

from __future__ import annotations

import pytest

from redoubt.clients import reserve
from redoubt.clients.reserve import CANDIDATE_MS_MAX, CANDIDATES_MAX, REFUSED_MAX, TOO_MANY
from redoubt.interfaces import LISTEN_CLIENT
from redoubt.resp.replies import OK, PONG, ErrorReply
from tests.redoubt.harness import Client, Harness

REFUSAL = ErrorReply(TOO_MANY[1:-2])


def full_server(*words: str) -> tuple[Harness, Client]:
    """Return a server with the password `secret`, and the client that has its only connection."""
    harness = Harness("--maxclients", "1", "--requirepass", "secret", *words)
    leak = harness.connect()
    assert leak.ask("AUTH", "secret") == OK
    return harness, leak


def control(harness: Harness) -> Client:
    client = harness.connect()
    assert client.pipeline("REDOUBT RESERVE", "AUTH secret", "ECHO in") == [OK, OK, b"in"]
    return client


@pytest.mark.parametrize(
    "first", [b"PING", b"AUTH secret", b"HELLO 3 AUTH default secret", b"PSYNC ? -1", b"nonsense", b"*x"]
)
def test_an_ordinary_client_gets_only_the_error_of_redis(first: bytes) -> None:
    harness, _ = full_server()
    client = harness.connect()
    client.send(first + b"\r\nREDOUBT RESERVE\r\n")
    assert (client.received, client.is_closed) == (TOO_MANY, True)


def test_a_silent_client_gets_the_error_later() -> None:
    harness, _ = full_server()
    client = harness.connect()
    harness.advance(CANDIDATE_MS_MAX + 100)
    assert (client.received, client.is_closed) == (TOO_MANY, True)


def test_a_reserved_connection_stays_and_takes_no_place_of_a_client() -> None:
    harness, leak = full_server()
    operator = control(harness)
    harness.advance(2 * CANDIDATE_MS_MAX)
    assert operator.ask("PING") == PONG
    leak.ask("QUIT")
    assert harness.connect().ask("AUTH", "secret") == OK
    operator.ask("QUIT")
    assert not harness.node.state.reserved_ids
    assert harness.connect().ask("AUTH", "secret") == REFUSAL


def test_a_waiting_client_takes_a_place_that_has_become_free() -> None:
    harness, leak = full_server()
    waiting = harness.connect()
    leak.ask("QUIT")
    assert waiting.pipeline("AUTH secret", "PING") == [OK, PONG]


@pytest.mark.parametrize(
    ("rules", "is_admitted"), [("+@all -@admin", False), ("+psync", True), ("+redoubt", True)]
)
def test_the_user_must_be_allowed_to_replicate_or_to_manage(rules: str, is_admitted: bool) -> None:
    harness, leak = full_server()
    assert leak.ask("ACL", "SETUSER", "u", "on", ">p", "+echo", *rules.split()) == OK
    replies = harness.connect().pipeline("REDOUBT RESERVE", "AUTH u p", "ECHO in")
    assert replies == [OK, OK, b"in" if is_admitted else REFUSAL]


def test_a_login_may_take_several_attempts_and_arrive_in_pieces() -> None:
    harness, _ = full_server()
    client = harness.connect()
    for byte in b"REDOUBT RESERVE\r\nPING\r\nAUTH old\r\nAUTH secret\r\nECHO in\r\n":
        client.send(bytes([byte]))
    assert [line[:7] for line in client.received.split(b"\r\n")] == [
        *(b"+OK", b"-NOAUTH", b"-WRONGP", b"+OK", b"$2", b"in", b"")
    ]


@pytest.mark.parametrize("sent", [b"", b"REDOUBT RESERVE\r\n", b"REDOUBT RESERVE\r\nAUTH wrong\r\n"])
def test_unauthenticated_connections_cannot_exhaust_the_reserve(sent: bytes) -> None:
    harness, _ = full_server()
    for _ in range(3 * CANDIDATES_MAX):
        harness.connect().send(sent)
    assert len(harness.node.state.sessions) == 1 + CANDIDATES_MAX
    control(harness)


def test_silent_connections_do_not_displace_a_login_in_progress() -> None:
    harness, _ = full_server()
    replica = harness.connect()
    assert replica.ask("REDOUBT", "RESERVE") == OK
    for _ in range(2 * CANDIDATES_MAX):
        harness.connect()
    assert replica.pipeline("AUTH secret", "ECHO in") == [OK, b"in"]


def test_connections_that_cannot_receive_the_error_are_bounded() -> None:
    harness, _ = full_server()
    for _ in range(3 * CANDIDATES_MAX):  # Without a handle, nothing is written, as before a TLS handshake.
        harness.node.accepted(LISTEN_CLIENT, "127.0.0.1:1", "127.0.0.1:6379", harness.now_ms)
        harness.turn()
    still_open = [one for one in harness.node.state.sessions.values() if not one.is_closed]
    assert len(still_open) <= 2 + CANDIDATES_MAX + REFUSED_MAX


@pytest.mark.parametrize("sent", [b"AUTH wrong\r\n" * 100, b"\r\n" * 40_000], ids=["commands", "bytes"])
def test_the_input_of_a_candidate_is_bounded(sent: bytes) -> None:
    harness, _ = full_server()
    client = harness.connect()
    client.send(b"REDOUBT RESERVE\r\n" + sent)
    assert client.is_closed and client.received.endswith(TOO_MANY)


def test_the_reserve_is_bounded() -> None:
    harness, _ = full_server()
    for _ in range(reserve.RESERVED_MAX):
        control(harness)
    assert harness.connect().pipeline("REDOUBT RESERVE", "AUTH secret") == [OK, OK, REFUSAL]


def test_the_limits_of_a_shared_user_do_not_apply_to_the_control_plane() -> None:
    harness, leak = full_server()
    assert leak.ask("CONFIG", "SET", "maxclients", 9, "user-limits", "default connections=1,commands=1") == OK
    assert harness.connect().ask("AUTH", "secret").text.startswith(REFUSAL.text)
    assert control(harness).pipeline(*["PING"] * 100) == [PONG] * 100


def test_protected_mode_also_guards_the_reserve() -> None:
    harness = Harness("--maxclients", "1")
    harness.connect()
    assert harness.connect("10.1.2.3:4000").received == TOO_MANY


def test_priority_subnets_have_a_part_of_maxclients() -> None:
    harness = Harness("--maxclients", "4", "--maxclients-reserved", "2", "--protected-mode", "no")
    admin = harness.connect("10.0.0.1:1")

    def admitted(*peers: str) -> list[bool]:
        return [harness.connect(peer).ask("PING") == PONG for peer in peers]

    assert admin.ask("CONFIG", "SET", "priority-subnets", "10.0.0.0/8,2001:db8::1") == OK
    assert admin.ask("CONFIG", "GET", "priority-subnets") == [b"priority-subnets", b"10.0.0.0/8 2001:db8::1"]
    assert admitted("192.0.2.1:1", "/run/socket:0", "192.0.2.1:2") == [True, True, False]
    assert admitted("[2001:db8::1]:1", "10.0.0.2:1") == [True, False]
    assert isinstance(admin.ask("CONFIG", "SET", "priority-subnets", "10.0.0.0/99"), ErrorReply)
    assert admin.ask("CONFIG", "SET", "priority-subnets", "", "maxclients", "5") == OK
    assert admitted("192.0.2.1:3", "192.0.2.1:4") == [True, False]
