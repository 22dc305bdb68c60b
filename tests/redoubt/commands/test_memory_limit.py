"""The hard memory limit refuses only a client's command that does not fit, and only before its change."""

from __future__ import annotations

from tests.redoubt.harness import Client, Harness
from tests.redoubt.replication.limited import MIB, limit_memory
from tests.redoubt.traced_memory import names_the_limit

ENTRY_COUNT = 6000


def long_stream() -> Client:
    """Return a client of a server that has no room to deliver its whole stream at once."""
    client = Harness().connect()
    client.pipeline(*[f"XADD s {number}-1 n {number}" for number in range(ENTRY_COUNT)])
    return client


def test_a_group_with_an_unknown_lag_reads_its_few_new_entries() -> None:
    client = long_stream()
    client.pipeline("XGROUP CREATE s late $", "XGROUP CREATE s early 1", "XADD s 9000-1 n new")
    limit_memory(client.harness, spare_bytes=MIB)
    assert names_the_limit(client.ask("XREADGROUP", "GROUP", "early", "c", "STREAMS", "s", ">"))
    reply = client.ask("XREADGROUP", "GROUP", "late", "c", "STREAMS", "s", ">")
    assert reply == [[b"s", [[b"9000-1", [b"n", b"new"]]]]]


def test_a_consumer_reads_its_history_however_much_is_pending_for_others() -> None:
    client = long_stream()
    client.pipeline(
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g idle COUNT 1 STREAMS s >",
        "XREADGROUP GROUP g busy STREAMS s >",
    )
    limit_memory(client.harness, spare_bytes=MIB)
    assert names_the_limit(client.ask("XREADGROUP", "GROUP", "g", "busy", "STREAMS", "s", "0"))
    assert client.ask("XREADGROUP", "GROUP", "g", "new", "STREAMS", "s", "0") == [[b"s", []]]
    reply = client.ask("XREADGROUP", "GROUP", "g", "idle", "STREAMS", "s", "0")
    assert reply == [[b"s", [[b"0-1", [b"n", b"0"]]]]]
