"""Removed vectors and dropped indexes stop counting at once, so a write must not fail for their memory."""

import struct
from random import Random

from redoubt.data.keyspace.memory import used_memory
from redoubt.resp.replies import OK
from redoubt.search.loader import service_of
from tests.redoubt.harness import Harness
from tests.redoubt.maintenance.test_governor import LEVELS, VALUE, govern

SCRIPT = "for key = 1, tonumber(ARGV[1]) do redis.call('SET', key, ARGV[2]) end return 1"


def test_a_script_gets_the_memory_of_vectors_that_were_just_removed():
    harness, random = Harness("--maxmemory-policy", "allkeys-lru"), Random(1)
    client, keyspaces = harness.connect(), harness.node.state.keyspaces
    for number in range(2000):
        vector = struct.pack("1024f", *(random.random() for _ in range(1024)))
        assert client.ask("VADD", "set", "FP32", vector, number, "NOQUANT", "EF", 8) == 1
    harness.advance(1000)
    process, table = govern(harness), keyspaces[0].get(b"set").members.store.table
    process.held_by = lambda: sum(int(one.allocated_bytes() * one.masked_share()) for one in table.graphs)
    client.pipeline(*[f"VREM set {number}" for number in range(0, 2000, 2)])
    assert process.held_by() > 3 << 20

    count = (LEVELS.writes - used_memory(keyspaces) - (2 << 20)) // len(VALUE)
    assert client.ask("EVAL", SCRIPT, 0, count, VALUE) == 1
    assert (client.ask("DBSIZE"), client.ask("VCARD", "set")) == (count + 1, 1000)


def test_a_script_gets_the_memory_of_an_index_that_was_just_dropped():
    harness = Harness()
    client, state = harness.connect(), harness.node.state
    client.ask("FT.CREATE", "items", "SCHEMA", "body", "TEXT")
    client.pipeline(*[f"HSET item:{number} body word{number}" for number in range(2000)])
    harness.advance(1000)
    process = govern(harness)
    assert client.ask("FT.DROPINDEX", "items") == OK
    [work] = service_of(state).indexes._freeing
    process.held_by = lambda: 8 << 20 if work.gi_frame else 0
    assert client.ask("EVAL", SCRIPT, 0, (10 << 20) // len(VALUE), VALUE) == 1
    harness.advance(100)
    assert service_of(state).indexes._freeing == []
