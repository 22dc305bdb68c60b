"""While another server's data are brought in, that server decides what ends: `import-mode`, as in Valkey."""

from __future__ import annotations

from redoubt.resp.replies import ErrorReply
from tests.redoubt.harness import START_MS, Client, Harness


def importing(harness: Harness) -> Client:
    """Connect as one who brings data."""
    client = harness.connect()
    assert client.ask("CONFIG", "SET", "import-mode", "yes").text == b"OK"
    assert client.ask("CLIENT", "IMPORT-SOURCE", "ON").text == b"OK"
    return client


def test_expired_keys_are_visible_only_to_the_import_source() -> None:
    harness = Harness()
    source, reader = importing(harness), harness.connect()
    source.ask("SET", "session", "1", "PX", 50)
    source.ask("HSET", "hash", "field", "value")
    source.ask("HPEXPIRE", "hash", 50, "FIELDS", 1, "field")
    harness.advance(60_000)
    assert (source.ask("GET", "session"), reader.ask("GET", "session")) == (b"1", None)
    assert (source.ask("DBSIZE"), source.ask("HGET", "hash", "field")) == (2, b"value")
    assert source.ask("INCR", "session") == 2
    assert source.ask("PERSIST", "session") == 1
    assert reader.ask("GET", "session") == b"2"


def test_a_time_in_the_past_ends_nothing_that_is_imported() -> None:
    harness = Harness()
    source = importing(harness)
    source.ask("SET", "old", "value", "PXAT", START_MS - 1000)
    payload = source.ask("DUMP", "old")
    assert source.ask("RESTORE", "copy", START_MS - 1000, payload, "ABSTTL").text == b"OK"
    assert source.ask("EXISTS", "old", "copy") == 2


def test_expiry_resumes_when_import_mode_ends() -> None:
    harness = Harness()
    source = importing(harness)
    source.ask("SET", "session", "1", "PX", 50)
    harness.advance(1000)
    source.ask("CONFIG", "SET", "import-mode", "no")
    harness.advance(1000)
    assert source.ask("DBSIZE") == 0


def test_import_mode_refuses_writes_instead_of_evicting() -> None:
    harness = Harness("--maxmemory-policy", "allkeys-lru")
    source = importing(harness)
    for number in range(100):
        source.ask("SET", number, "x" * 1000)
    source.ask("CONFIG", "SET", "maxmemory", 50_000)
    harness.advance(1000)
    assert source.ask("DBSIZE") == 100
    refused = source.ask("SET", "one more", "value")
    assert isinstance(refused, ErrorReply) and refused.text.startswith(b"OOM")
    source.ask("CONFIG", "SET", "import-mode", "no")
    assert source.ask("SET", "one more", "value").text == b"OK"


def test_client_import_source_needs_import_mode() -> None:
    client = Harness().connect()
    assert client.ask("CLIENT", "IMPORT-SOURCE", "ON").text == b"ERR Server is not in import mode"
    assert client.ask("CLIENT", "IMPORT-SOURCE", "PERHAPS").text == b"ERR syntax error"


def test_a_history_without_slots_may_have_keys_of_several_that_are_here() -> None:
    harness = Harness("--cluster-enabled", "yes", "--cluster-require-full-coverage", "no")
    source = importing(harness)
    source.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16382)
    harness.advance(3000)
    assert source.ask("MSET", "a", "1", "b", "2").text == b"OK"
    source.ask("MULTI")
    source.ask("RENAME", "a", "c")
    source.ask("INCR", "b")
    assert len(source.ask("EXEC")) == 2
    assert source.ask("MGET", "a", "b", "c") == [None, b"3", b"1"]
    lost = source.ask("MSET", "a", "1", "{6ZJ}", "2")  # slot 16383
    assert isinstance(lost, ErrorReply) and lost.text == b"CLUSTERDOWN Hash slot not served"
