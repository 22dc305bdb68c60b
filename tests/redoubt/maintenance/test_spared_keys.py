"""A managed server with a volatile policy evicts for its own writes, but not to fit a far smaller limit."""

import pytest

from redoubt.data.keyspace.memory import used_memory
from redoubt.resp.replies import OK
from tests.redoubt.harness import Harness

KEYS, VALUE = 200, "x" * 10_000
NODES_CONF = (
    f"{'a' * 40} 10.0.0.1:6379@16379 myself,master - 0 0 1 connected 0-16383\n"
    "vars currentEpoch 1 lastVoteEpoch 0\n"
).encode()


def start(files, *words, policy="volatile-lru", managed="yes"):
    options = ("--cluster-enabled", "yes", "--await-role", managed, "--maxmemory-policy", policy)
    harness = Harness(*options, *words, files=files)
    harness.advance(10_000)
    return harness, harness.connect()


@pytest.fixture
def saved():
    """Return the files of a server, and the size of its data."""
    harness, client = start({"nodes.conf": NODES_CONF}, managed="no")
    for number in range(KEYS):
        assert client.ask("SET", number, VALUE, "EX", 3_600) == OK
    assert client.ask("SAVE") == OK
    return dict(harness.files), used_memory(harness.node.state.keyspaces)


@pytest.mark.parametrize("is_set_later", [False, True])
def test_data_far_above_the_limit_stays_whole_until_the_limit_is_raised(saved, is_set_later):
    files, size = saved
    limit = str(size * 8 // 10)
    harness, client = start(files, "--maxmemory", "0" if is_set_later else limit)
    if is_set_later:
        assert client.ask("CONFIG", "SET", "maxmemory", limit) == OK
    assert client.ask("SET", "new", "1").text.startswith(b"OOM")
    harness.advance(5_000)
    assert client.ask("CONFIG", "SET", "maxmemory", 2 * size) == OK
    assert client.ask("SET", "new", "1") == OK
    assert client.ask("DBSIZE") == KEYS + 1


@pytest.mark.parametrize(
    ("percent", "options"),
    [(50, {"policy": "allkeys-lru"}), (50, {"managed": "no"})],
    ids=["a cache", "a server without an operator"],
)
def test_other_servers_evict_after_a_start(saved, percent, options):
    files, size = saved
    _, client = start(files, "--maxmemory", str(size * percent // 100), **options)
    assert client.ask("SET", "new", "1") == OK
    assert client.ask("DBSIZE") < KEYS


def test_a_full_server_evicts_only_for_new_writes(saved):
    files, size = saved
    harness, client = start(files, "--maxmemory", str(size * 93 // 100))
    assert client.ask("DBSIZE") == KEYS
    for number in range(5):
        assert client.ask("SET", f"new {number}", VALUE, "EX", 3_600) == OK
    harness.advance(1_000)
    assert KEYS - 2 <= client.ask("DBSIZE") <= KEYS


def test_deletions_make_room_without_evictions(saved):
    files, size = saved
    harness, client = start(files, "--maxmemory", str(size // 2))
    for number in range(KEYS * 2 // 3):
        assert client.ask("DEL", number) == 1
        harness.advance(200)
    assert client.ask("DBSIZE") == KEYS - KEYS * 2 // 3


def test_a_large_write_of_its_own_does_not_stop_eviction(saved):
    files, size = saved
    harness, client = start(files, "--maxmemory", str(size * 11 // 10))
    assert client.ask("SET", "large", "x" * (size // 2)) == OK
    harness.advance(1_000)
    assert client.ask("SET", "new", "1") == OK
    assert client.ask("DBSIZE") < KEYS


def test_eviction_resumes_after_deletions(saved):
    files, size = saved
    _, client = start(files, "--maxmemory", str(size // 2))
    for number in range(KEYS * 2 // 3):
        assert client.ask("DEL", number) == 1
    for number in range(KEYS):
        assert client.ask("SET", number, VALUE, "EX", 3_600) == OK
