"""Fields of INFO that monitoring reads, and when they move."""

from __future__ import annotations

from redoubt.resp.replies import SimpleString
from tests.redoubt.harness import Harness


def test_a_payload_that_is_checked_counts() -> None:
    client = Harness().connect()
    client.ask("SADD", "set", "a")
    payload = client.ask("DUMP", "set")
    assert isinstance(payload, bytes)
    assert client.info("everything")["dump_payload_sanitizations"] == "0"
    assert client.ask("RESTORE", "copy", 0, payload) == SimpleString(b"OK")
    assert client.info("everything")["dump_payload_sanitizations"] == "1"


def test_info_shows_a_pause_and_its_remaining_time() -> None:
    made = Harness()
    client = made.connect()
    assert client.info("everything")["paused_actions"] == "none"
    client.ask("CLIENT", "PAUSE", 5000, "WRITE")
    made.advance(1000)
    found = client.info("everything")
    assert (found["paused_actions"], found["paused_timeout_milliseconds"]) == ("write", "4000")


def test_the_places_to_connect_to_are_listed() -> None:
    client = Harness("--bind", "127.0.0.1", "::1", "--port", "7000", "--unixsocket", "/run/x.sock").connect()
    found = client.info("everything")
    assert found["listener0"] == "name=tcp,bind=127.0.0.1,bind=::1,port=7000"
    assert found["listener1"] == "name=unix,bind=/run/x.sock"


def test_active_expiry_is_counted_apart_from_other_expiry() -> None:
    made = Harness()
    client = made.connect()
    client.ask("SET", "key", 1, "PX", 10)
    client.ask("HSETEX", "hash", "PX", 10, "FIELDS", 2, "a", 1, "b", 2)
    client.ask("SET", "read", 1, "PXAT", 1)
    assert client.ask("GET", "read") is None
    made.advance(5000)
    found = client.info("stats")
    assert [found[f"expired_{name}"] for name in ("keys", "keys_active", "subkeys_active")] == ["2", "1", "2"]


def test_slow_commands_are_counted_beyond_the_length_of_the_log() -> None:
    made = Harness("--slowlog-log-slower-than", "0", "--slowlog-max-len", "1")
    client = made.connect()
    client.ask("PING")
    client.ask("PING")
    assert client.info("stats")["slowlog_commands_count"] == "2"


def test_slow_commands_are_reported_in_milliseconds() -> None:
    made = Harness()
    for duration_us in (30_250, 12_000):
        made.node.state.statistics.count_slow_command(duration_us)
    found = made.connect().info("stats")
    assert [found[f"slowlog_commands_time_ms_{name}"] for name in ("max", "sum")] == ["30.25", "42.25"]


def test_a_certificate_without_a_matching_user_is_counted() -> None:
    made = Harness()
    client = made.connect()
    (session,) = made.node.state.sessions.values()
    for names in ([], [b"unknown", b"default"], [b"unknown"]):
        made.node.certificate_verified(session, names, [])
    assert client.info("stats")["acl_access_denied_tls_cert"] == "1"
